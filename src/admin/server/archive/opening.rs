//! Opens the store of a server that has an archive. An empty store is restored first, or refused if it should have data.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar};
use tokio::time::{Instant, sleep, timeout};

use super::config::{Archives, interval, map_choice};
use crate::admin::config::{Config, Settings, StoreKind, parse_history};
use crate::admin::control::answer_while_starting;
use crate::admin::server::cassandra::slots;
use crate::admin::server::error::ServerError;
use crate::admin::server::restore::{Purpose, Restore, settling_time};
use crate::admin::server::stores::OpenStore;
use crate::backup::archive::{ArchiveError, Choice, Content, Following, Overview, Plan, Storage};
use crate::backup::dump::check_empty;
use crate::store::FenceReason;
use crate::store::cassandra::slots::Usage;
use crate::store::embedded::Idleness;
use crate::store::embedded::offline::Staging;
use crate::store::records;
use crate::support::receipt::Receipt;
use crate::support::wall_clock;

/// How long an empty store waits for its archive. A primary and its standby may have been started together.
const ARCHIVE_WAIT_TIME: Duration = Duration::from_secs(60);
/// How long a server waits for the archive if it can also start without it.
const OPTIONAL_READ_TIME: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::admin::server) struct Opening<'a> {
    archives: &'a Archives,
    settings: &'a Settings,
    /// The progress through the base backup and through the log, once the restore has begun.
    progress: OnceLock<[ProgressBar; 2]>,
}

impl<'a> Opening<'a> {
    pub(in crate::admin::server) fn new(archives: &'a Archives, settings: &'a Settings) -> Self {
        Self { archives, settings, progress: OnceLock::new() }
    }

    /// `is_embedded` tells whether the process belongs to another program.
    pub(in crate::admin::server) async fn open(
        &self,
        idleness: &Arc<Idleness>,
        is_embedded: bool,
    ) -> Result<OpenStore, ServerError> {
        let (config, open) = (&self.settings.config, || OpenStore::open(self.settings, idleness.clone(), true));
        if self.archives.is_empty() {
            return self.checked(open().await?, Content::Data).await;
        }
        if may_have_data(config).await {
            let store = open().await?;
            let is_known = store.following.is_some() || store.lineage.exists();
            // A keyspace may contain an interrupted restore, which the next restore continues.
            if is_known || (config.store == StoreKind::Embedded && !is_empty(&store).await) {
                return self.checked(store, Content::Data).await;
            }
            store.close().await;
        }
        tokio::select! {
            biased;
            filled = self.fill() => filled.map_err(ServerError::Archive)?,
            never = answer_while_starting(&config.data_dir, || self.state(), is_embedded) => match never {},
        }
        self.checked(open().await?, Content::Nothing { is_intended: self.settings.config.archive_allow_empty_start })
            .await
    }

    /// Restores an empty store, or checks that it may stay empty.
    async fn fill(&self) -> Result<(), String> {
        let (config, origin) = (&self.settings.config, &self.archives.origin);
        let failed = |error| format!("the store is empty, and archive_restore_if_empty cannot restore it: {error}");
        let is_standby = self.archives.followed.is_some();
        if let Some(storage) = self.archives.written.as_ref().filter(|_| config.archive_restore_if_empty) {
            if !storage.is_missing().await {
                let overview = self.retry(|| Overview::read(storage, origin)).await.map_err(failed)?;
                if let Some(successor) = overview.promoted_successor().filter(|_| !is_standby) {
                    return Err(failed(format!(
                        "a standby has taken over from this server, in {successor}. Set standby_of_archive to follow it"
                    )));
                }
                let is_recovery = match is_standby {
                    true => self.retry(|| overview.should_resume(storage)).await.map_err(failed)?,
                    false => overview.has_data(),
                };
                if is_recovery {
                    return self.restore(storage, Choice::Recovery(origin), Purpose::Recovery).await.map_err(failed);
                }
            } else if !is_standby && !config.archive_allow_empty_start {
                return Err(failed(format!(
                    "{} does not contain an archive. Check that it is mounted. If this is a new database, start once \
                     with archive_allow_empty_start = true",
                    storage.url()
                )));
            }
        }
        if let Some(storage) = &self.archives.followed {
            let choice = Choice::Standby(parse_history(&config.standby_of_history).ok());
            let failed = |reason| format!("cannot become a standby of {}: {reason}", storage.url());
            return self.restore(storage, choice, Purpose::Standby).await.map_err(failed);
        }
        self.check_empty_start().await
    }

    async fn check_empty_start(&self) -> Result<(), String> {
        let (config, Some(storage)) = (&self.settings.config, &self.archives.written) else { return Ok(()) };
        let unreachable = |error| {
            format!(
                "the data directory is empty, and the archive cannot be checked for this server's data: {error}. If \
                 this is a new database, start once with archive_allow_empty_start = true"
            )
        };
        let overview = match config.archive_allow_empty_start || storage.is_missing().await {
            true => self.overview(Some(storage)).await,
            false => Some(self.retry(|| Overview::read(storage, &self.archives.origin)).await.map_err(unreachable)?),
        };
        let Some(overview) = overview else { return Ok(()) };
        if let Some(successor) = overview.promoted_successor() {
            return Err(format!(
                "the data directory is empty, and a promotion has replaced this server: the database continues in \
                 {successor}. Set standby_of_archive to follow it. To start a new database, use another archive_url"
            ));
        }
        match overview.used_history().filter(|_| !config.archive_allow_empty_start) {
            None => Ok(()),
            Some(history) => Err(format!(
                "the data directory is empty, but the archive has data, in {history}. Check that the data volume is \
                 mounted. To restore the data, set archive_restore_if_empty = true. To follow that database, set \
                 standby_of_archive. To start an empty database, use another archive_url, or start once with \
                 archive_allow_empty_start = true"
            )),
        }
    }

    /// `None` if the archive is unreachable.
    async fn overview(&self, storage: Option<&Storage>) -> Option<Overview> {
        timeout(OPTIONAL_READ_TIME, Overview::read(storage?, &self.archives.origin)).await.ok()?.ok()
    }

    async fn retry<T, F: Future<Output = Result<T, ArchiveError>>>(&self, read: impl Fn() -> F) -> Result<T, String> {
        let (deadline, mut has_waited) = (Instant::now() + ARCHIVE_WAIT_TIME, false);
        loop {
            match read().await {
                Err(error) if error.may_pass() && Instant::now() < deadline => {
                    if !std::mem::replace(&mut has_waited, true) {
                        tracing::warn!(%error, "waiting up to a minute for the archive");
                    }
                    sleep(interval(self.settings).min(Duration::from_secs(1))).await;
                }
                result => return result.map_err(|error| error.to_string()),
            }
        }
    }

    /// Restores everything before the server listens: the base backup may lack the users who protect later writes.
    async fn restore(&self, storage: &Storage, choice: Choice<'_>, purpose: Purpose) -> Result<(), String> {
        let plan = self.retry(|| Plan::of(storage, choice, None)).await?;
        tracing::info!(history = plan.history().name(), until = %plan.end_time(), base_bytes = plan.dump_bytes(),
            "the store is empty, and is being restored from the archive"
        );
        for warning in &plan.warnings {
            tracing::warn!("{warning}");
        }
        let [base, log] = self.progress.get_or_init(|| [ProgressBar::hidden(), ProgressBar::hidden()]);
        base.set_length(plan.dump_bytes());
        log.set_length(plan.writes());
        let (dump, advance) = (Box::new(base.wrap_read(plan.dump())), |writes| log.set_position(writes));
        let restore = Restore { dump, plan: Some((&plan, &advance)), maps: map_choice(self.settings), purpose };
        let restored = tokio::select! {
            restored = restore.run(self.settings) => restored?,
            never = log_progress(base, log) => match never {},
        };
        // The new store has no other record of the time.
        wall_clock::resume(None, false, wall_clock::now().checked_sub(plan.end_time().age()));
        if let Some(names) = restored.left_out {
            tracing::warn!(names, "Atomix maps are left out");
        }
        Ok(())
    }

    fn state(&self) -> String {
        let Some([base, log]) = self.progress.get() else { return "waiting for the archive".to_owned() };
        let (bytes, writes) = (HumanBytes(remaining(base)), remaining(log));
        format!("restoring from the archive: {bytes} of the base backup and {writes} later writes remain")
    }

    async fn checked(&self, mut store: OpenStore, content: Content) -> Result<OpenStore, ServerError> {
        if let Err(error) = self.check_role(&mut store, content).await {
            store.close().await;
            return Err(ServerError::Archive(error.to_string()));
        }
        Ok(store)
    }

    /// Refuses a store whose role does not match the configuration.
    async fn check_role(&self, store: &mut OpenStore, content: Content) -> Result<(), ArchiveError> {
        let (config, Archives { written, followed, .. }) = (&self.settings.config, self.archives);
        let refused = |reason: &str| Err(ArchiveError::Refused(reason.to_owned()));
        if let Some(history) = store.following.as_ref().filter(|it| !it.is_promoted).map(|it| it.history) {
            if followed.is_none() {
                return refused(
                    "this store is a standby: start it with standby_of_archive, and then run `ombak promote`",
                );
            }
            if let Ok(wanted) = parse_history(&self.settings.config.standby_of_history)
                && wanted != history
                && self.overview(followed.as_ref()).await.is_some_and(|it| it.are_unrelated(wanted, history))
            {
                let reason =
                    format!("this standby follows history {history:016x}: an unrelated one needs an empty store");
                return refused(&reason);
            }
            if config.store == StoreKind::Cassandra && !is_alone(config).await {
                return refused(
                    "another server follows the archive in this keyspace: add servers after `ombak promote`",
                );
            }
        } else if store.fence.cause() == Some(FenceReason::Replaced) {
            if written.is_none() {
                return refused("a standby has taken over from this store: start it with archive_url");
            }
        } else if followed.is_some() && store.following.is_none() {
            self.check_former_primary(store).await?;
        }
        if written.is_some() && !store.lineage.exists() && store.fence.cause().is_none() {
            store.lineage.begin(store.objects().identity(), content)?;
        }
        Ok(())
    }

    /// With `standby_of_archive`, a store that was never a standby must either have been replaced, or have been
    /// restored in the place of the promoted standby that is the current primary.
    async fn check_former_primary(&self, store: &mut OpenStore) -> Result<(), ArchiveError> {
        let overview = match &self.archives.written {
            Some(storage) => {
                Some(self.retry(|| Overview::read(storage, &self.archives.origin)).await.map_err(|error| {
                    ArchiveError::Refused(format!("cannot check whether a standby has replaced this server: {error}"))
                })?)
            }
            None => None,
        };
        let is_new = store.lineage.is_new_history() || !store.lineage.exists();
        match overview {
            Some(overview) if is_new && overview.was_promoted_here() => {
                let record = store.following.insert(Following::of_primary()).encode()?;
                store
                    .objects()
                    .put_record(records::STANDBY.into(), Some(record), None, &mut Receipt::default())
                    .await?;
            }
            Some(overview) if overview.has_replaced(&store.lineage) => store.fence.close(FenceReason::Replaced),
            _ => {
                let reason = "cannot become a standby: the store is not empty, and the archive at archive_url does not \
                              show that a standby has taken over from it. If this server is meant to be the primary, \
                              remove standby_of_archive. If it is meant to be a standby, give it a new, empty directory";
                return Err(ArchiveError::Refused(reason.to_owned()));
            }
        }
        Ok(())
    }
}

async fn may_have_data(config: &Config) -> bool {
    match config.store {
        StoreKind::Embedded => Staging::has_store(&config.data_dir),
        // Opening a keyspace takes a slot, after which a restore has to read back everything that it writes.
        StoreKind::Cassandra => slots(config).await.is_ok_and(|slots| !slots.is_empty()),
    }
}

async fn is_empty(store: &OpenStore) -> bool {
    let Ok(snapshot) = store.objects().snapshot().await else { return false };
    check_empty(snapshot).await.is_ok()
}

/// Whether no other server holds a slot. The slot of a crashed server is released when its lease ends.
async fn is_alone(config: &Config) -> bool {
    let deadline = Instant::now() + Duration::from_millis(config.cassandra_lease_ms) + settling_time(config);
    while Instant::now() < deadline {
        if slots(config).await.is_ok_and(|slots| slots.iter().filter(|slot| slot.usage == Usage::Held).count() <= 1) {
            return true;
        }
        sleep(Duration::from_secs(1)).await;
    }
    false
}

fn remaining(progress: &ProgressBar) -> u64 {
    progress.length().unwrap_or(0).saturating_sub(progress.position())
}

async fn log_progress(base: &ProgressBar, log: &ProgressBar) -> Infallible {
    loop {
        sleep(PROGRESS_INTERVAL).await;
        let (base_bytes_left, writes_left) = (remaining(base), remaining(log));
        tracing::info!(base_bytes_left, writes_left, "restoring from the archive");
    }
}
