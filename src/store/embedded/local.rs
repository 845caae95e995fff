//! Transactions and maintenance. Each transaction is one entry of the log.

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::log_entry::LogEntry;
use super::objects::{read, tombstones};
use super::store::{EmbeddedStore, afforded};
use super::tree::layers::TreeView;
use super::tree::view::View;
use super::{bucket_sizes, row_key, row_value};
use crate::domain::cell::{CellKey, Path};
use crate::domain::delta::Delta;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::store::local::{ReadView, TombstonePage};
use crate::store::{Control, LocalStore, ObjectState, OpenObject, StoreFuture, records};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task::spawn_blocking;
use crate::support::telemetry::top::snapshot::DiskUsage;
use crate::support::telemetry::work;

impl LocalStore for EmbeddedStore {
    fn commit_together(
        &self,
        deltas: Vec<(ObjectName, Delta)>,
        mut key: Option<UsedKey>,
        rows_bytes_max: Option<usize>,
        receipt: &mut Receipt,
    ) -> Result<(), StoreError> {
        let counted = key;
        let entry = |(name, delta)| match key.take() {
            Some(key) => LogEntry::Keyed(key, name, delta),
            None => LogEntry::Delta(name, delta),
        };
        let mut entries: Vec<_> = deltas.into_iter().map(entry).collect();
        entries.extend(key.map(|key| LogEntry::UsedKeys(vec![key])));
        if !entries.is_empty() {
            self.note_written(work::in_store(|| self.commits.write_together(entries, rows_bytes_max)), receipt)?;
            counted.iter().for_each(|key| self.used_keys.add(key));
        }
        Ok(())
    }

    fn read_view(&self, receipt: &mut Receipt) -> Result<Box<dyn ReadView + '_>, StoreError> {
        let view = self.commits.tree.view();
        let following = view.get(&row_key::record(records::STANDBY.as_bytes()).row)?;
        records::check_one_moment(following.map(row_value::content).transpose()?.as_ref())?;
        receipt.note(&self.commits.watermarks, self.commits.queue().position);
        Ok(Box::new(PinnedView { store: self, view: Mutex::new(view) }))
    }

    fn tombstones(&self, after: Option<Bytes>) -> StoreFuture<'_, TombstonePage> {
        Box::pin(async move {
            let view = self.tree().view();
            let found = spawn_blocking("a scan", move || tombstones::search(&view, after));
            found.await.unwrap_or(Err(StoreError::Closed))
        })
    }

    fn compact(&self) -> StoreFuture<'_, (u64, u64)> {
        Box::pin(async move {
            let before = self.tree().stored().size_bytes();
            let (order, done) = oneshot::channel();
            self.commits.merge_signal.order(order);
            done.await.unwrap_or_else(|_| Err(self.failure().unwrap_or(StoreError::Closed)))?;
            Ok((before, self.tree().stored().size_bytes()))
        })
    }

    fn pin_tables(&self) -> StoreFuture<'_, Box<dyn Send>> {
        Box::pin(async move {
            if !self.tree().stored().damaged_files().is_empty() {
                return Err(StoreError::Damaged { what: "a table cannot be read; see `ombak repair --help`" });
            }
            self.commits.flush_for_copy().await?;
            Ok(Box::new(self.tree().stored()) as Box<dyn Send>)
        })
    }

    fn bucket_sizes(&self) -> StoreFuture<'static, DiskUsage> {
        let tree = self.tree().clone();
        let estimate = move || bucket_sizes::estimate(&tree, &|| tree.tables().is_stopping());
        Box::pin(async {
            spawn_blocking("an estimate of bucket sizes", estimate).await.map_err(|_| StoreError::Closed)?
        })
    }

    fn can_spare(&self, bytes: u64) -> bool {
        self.commits.space().admit_compaction(bytes).is_ok()
    }
}

struct PinnedView<'a> {
    store: &'a EmbeddedStore,
    view: Mutex<TreeView>,
}

impl PinnedView<'_> {
    async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&TreeView) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let view = self.view.lock().clone();
        self.store.read_with(&mut Receipt::default(), move |_| read(&view)).await
    }
}

impl ReadView for PinnedView<'_> {
    fn inspect<'a>(&'a self, name: &'a ObjectName) -> StoreFuture<'a, ObjectState> {
        let name = name.clone();
        Box::pin(self.read(move |view| read::inspect(view, &name)))
    }

    fn open<'a>(
        &'a self,
        name: &'a ObjectName,
        register: Option<&'a CellKey>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        Box::pin(async move {
            loop {
                let name = name.clone();
                let register = register.cloned();
                let room = receipt.memory.room();
                let open =
                    move |view: &TreeView| read::open(view, &name, (Path::root(), None), register.as_ref(), room);
                match afforded(self.read(open).await?, |object| &object.values, receipt) {
                    Ok(object) => return Ok(object),
                    Err(bytes) => receipt.memory.make_room(bytes).await?,
                }
            }
        })
    }
}
