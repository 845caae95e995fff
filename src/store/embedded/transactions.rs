//! [Transactions](crate::store::transactions), each of which is one entry of the log.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};

use super::log_entry::LogEntry;
use super::objects::read;
use super::store::{EmbeddedStore, afforded};
use super::tree::layers::TreeView;
use super::tree::view::View;
use super::{row_key, row_value};
use crate::domain::cell::{CellKey, Path};
use crate::domain::delta::Delta;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::store::transactions::{ReadView, Transactions};
use crate::store::{ObjectState, OpenObject, StoreFuture, records};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::work;

impl Transactions for EmbeddedStore {
    fn commit_together(
        &self,
        deltas: Vec<(ObjectName, Delta)>,
        mut key: Option<UsedKey>,
        rows_bytes_max: usize,
        receipt: &mut Receipt,
    ) -> Result<(), StoreError> {
        let keys = usize::from(key.is_some());
        let _replacing = key.as_ref().map(|key| self.lock_if_stored(&key.id)).transpose()?;
        let entry = |(name, delta)| match key.take() {
            Some(key) => LogEntry::Keyed(key, name, delta),
            None => LogEntry::Delta(name, delta),
        };
        let mut entries: Vec<_> = deltas.into_iter().map(entry).collect();
        entries.extend(key.map(|key| LogEntry::UsedKeys(vec![key])));
        if !entries.is_empty() {
            let position = work::in_store(|| self.commits.write_together(entries, rows_bytes_max))?;
            receipt.note(&self.commits.watermarks, position);
            self.used_keys.fetch_add(keys, Ordering::Relaxed);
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
}

struct PinnedView<'a> {
    store: &'a EmbeddedStore,
    view: Mutex<TreeView>,
}

impl PinnedView<'_> {
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&TreeView) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let view = self.view.lock().unwrap_or_else(PoisonError::into_inner).clone();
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
