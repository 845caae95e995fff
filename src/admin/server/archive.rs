//! The archive of the configuration: opens it, fills a new standby from it, and runs the shipper and the follower.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use indicatif::ProgressBar;
use sysinfo::System;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::cassandra::slots;
use super::error::StartError;
use super::guard::named;
use super::restore::{CASSANDRA_WRITES_MAX, MapChoice, Restore, settling_time};
use super::stores::OpenStore;
use crate::admin::config::{ArchiveUrl, Config, Settings, StoreKind, parse_history};
use crate::backup::archive::{
    ArchiveError, Follower, History, Plan, Replay, Roles, S3Options, Shipper, ShipperOptions, Storage, choose_history,
};
use crate::backup::dump::Target;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::security::Security;
use crate::store::cassandra::slots::Usage;
use crate::store::embedded::offline::Staging;
use crate::store::embedded::{Idleness, own_files};
use crate::support::receipt::Cause;
use crate::support::telemetry::task;

/// How long a start waits for its first look at the archive, before it serves.
const FIRST_LOOK_TIME: Duration = Duration::from_secs(3);
/// How long a stop waits for the archive to take the last writes.
const LAST_WRITES_TIME: Duration = Duration::from_secs(5);
/// How long a new standby waits for its archive to have a base. Both may have been started together.
const FIRST_BASE_TIME: Duration = Duration::from_secs(60);
/// How often it logs how far its restore is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The place of an archive. This makes no request.
///
/// # Errors
/// The text for the user.
pub(crate) fn storage(settings: &Settings, url: &str) -> Result<Storage, String> {
    let extra = &settings.extra;
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    match ArchiveUrl::parse(url)? {
        ArchiveUrl::Directory(dir) => {
            own_files::refuse(&settings.config.data_dir, &dir).map_err(|reason| format!("{url}: {reason}"))?;
            Ok(Storage::directory(url, dir))
        }
        ArchiveUrl::S3 { bucket, prefix } => {
            let options = S3Options {
                bucket,
                prefix,
                endpoint: given(&extra.archive_s3_endpoint),
                region: given(&extra.archive_s3_region),
                credentials_file: named(&extra.archive_s3_credentials_file),
                uses_instance_role: extra.archive_s3_instance_role,
                ca_file: named(&extra.archive_s3_ca_file),
            };
            Storage::s3(url, &options)
        }
    }
}

/// The archives that a server writes and follows.
pub(super) struct Archives {
    written: Option<Storage>,
    followed: Option<Storage>,
}

/// The tasks for them. They end when this is dropped.
pub(super) struct Running {
    pub(super) roles: Roles,
    tasks: Vec<AbortOnDropHandle<()>>,
}

impl Archives {
    pub(super) fn of(settings: &Settings) -> Result<Self, StartError> {
        let open = |key, url: &String| {
            let opened = (!url.is_empty()).then(|| storage(settings, url)).transpose();
            opened.map_err(|reason| StartError::Archive(format!("cannot use {key}: {reason}")))
        };
        let (written, followed) = (&settings.extra.archive_url, &settings.extra.standby_of_archive);
        Ok(Self { written: open("archive_url", written)?, followed: open("standby_of_archive", followed)? })
    }

    pub(super) fn has_followed(&self) -> bool {
        self.followed.is_some()
    }

    /// Opens the store. That of a new standby is filled first.
    pub(super) async fn open_store(
        &self,
        settings: &Settings,
        idleness: &Arc<Idleness>,
    ) -> Result<OpenStore, StartError> {
        let (config, open) = (&settings.config, || OpenStore::open(settings, idleness.clone(), true));
        let Some(storage) = &self.followed else { return checked(settings, open().await?).await };
        let may_be_filled = match config.store {
            StoreKind::Embedded => Staging::has_store(&config.data_dir),
            // A restore reads back what it writes, if anybody has had a slot.
            StoreKind::Cassandra => slots(config).await.is_ok_and(|slots| !slots.is_empty()),
        };
        if may_be_filled {
            match open().await? {
                store if store.following.is_some() => return checked(settings, store).await,
                store => store.close().await,
            }
        }
        Self::fill_standby(storage, settings, may_be_filled).await?;
        Ok(open().await?)
    }

    /// Restores all that the archive has: its base may lack the users who protect later writes.
    async fn fill_standby(storage: &Storage, settings: &Settings, has_store: bool) -> Result<(), StartError> {
        let failed = |reason| StartError::Archive(format!("cannot become a standby of {}: {reason}", storage.url()));
        let wanted = parse_history(&settings.extra.standby_of_history).ok();
        let how = if has_store {
            "standby_of_history, or remove standby_of_archive if this store is to stay as it is"
        } else {
            "standby_of_history"
        };
        let (deadline, mut has_waited) = (Instant::now() + FIRST_BASE_TIME, false);
        let plan = loop {
            match async { Plan::of(choose_history(storage, wanted, how).await?, None).await }.await {
                Ok(plan) => break plan,
                Err(error @ (ArchiveError::Storage(_) | ArchiveError::Empty(_))) if Instant::now() < deadline => {
                    if !std::mem::replace(&mut has_waited, true) {
                        tracing::warn!(
                            target: "ombak::server::archive",
                            %error,
                            "the standby waits up to a minute for its archive"
                        );
                    }
                    sleep(interval(settings).min(Duration::from_secs(1))).await;
                }
                Err(error) => return Err(failed(error.to_string())),
            }
        };
        let (history, time) = (plan.history().name(), plan.end_time());
        tracing::info!(
            target: "ombak::server::archive",
            history, until = %time, base_bytes = plan.dump_bytes(),
            "a new standby begins with a restore of its archive"
        );
        let (of_base, of_log) = (ProgressBar::hidden(), ProgressBar::hidden());
        let (dump, advance) = (Box::new(of_base.wrap_read(plan.dump())), |writes| of_log.set_position(writes));
        let restore = Restore { dump, plan: Some((&plan, &advance)), maps: map_choice(settings), is_standby: true };
        let restored = tokio::select! {
            restored = restore.run(settings) => restored.map_err(failed)?,
            never = log_progress(&plan, &of_base, &of_log) => match never {},
        };
        if let Some(names) = restored.left_out {
            tracing::warn!(target: "ombak::server::archive", names, "Atomix maps are left out");
        }
        Ok(())
    }

    /// Starts the tasks, and waits a moment for their first look at the archives.
    pub(super) async fn run(
        self,
        settings: &Settings,
        store: &OpenStore,
        (engine, maps, security): (&Engine, Option<&Maps>, &Security),
    ) -> Running {
        let (mut roles, mut tasks) = (Roles::default(), Vec::new());
        let (config, extra, fence) = (&settings.config, &settings.extra, store.fence.clone());
        roles.was_promoted = store.following.as_ref().is_some_and(|following| following.is_promoted);
        if let Some((storage, following)) = self.followed.zip(store.following.clone()).filter(|_| !roles.was_promoted) {
            let is_shared = config.store == StoreKind::Cassandra;
            let target =
                Target::new(store.objects(), engine.loader(), if is_shared { CASSANDRA_WRITES_MAX } else { 1 }, false);
            let history = History::new(storage, following.history);
            let follower = Follower {
                replay: Replay::new(target, map_choice(settings).target(store.maps(), config), is_shared),
                following,
                interval: interval(settings),
                settling_time: if is_shared { settling_time(config) } else { Duration::ZERO },
                fence: fence.clone(),
                engine: engine.clone(),
                maps: maps.cloned(),
                security: security.clone(),
            };
            let (standby, work) = follower.start(history);
            tasks.push(AbortOnDropHandle::new(task::spawn("the standby", work)));
            roles.standby = Some(standby);
        }
        if let Some((storage, shipped)) = self.written.zip(store.shipped()) {
            let data_dir = std::path::absolute(&config.data_dir).unwrap_or(config.data_dir.clone());
            let options = ShipperOptions {
                interval: interval(settings),
                retention: Duration::from_millis(extra.archive_retention_ms),
                base_interval: Duration::from_millis(extra.archive_base_interval_ms),
                origin: format!("{}:{}", System::host_name().unwrap_or_default(), data_dir.display()),
                data_dir,
                budget: engine.budget().clone(),
            };
            let shipper = Arc::new(Shipper::new(storage, shipped, fence, options));
            roles.shipper = Some(shipper.clone());
            tasks.push(AbortOnDropHandle::new(task::spawn("the archive", async move { match shipper.run().await {} })));
        }
        drop(timeout(FIRST_LOOK_TIME, roles.have_looked()).await);
        Running { roles, tasks }
    }
}

impl Running {
    /// Gives the archive some time to take the last writes.
    pub(super) async fn finish(self) {
        if let Some(shipper) = &self.roles.shipper
            && timeout(LAST_WRITES_TIME, shipper.finish()).await.is_err()
        {
            tracing::warn!(
                target: "ombak::server::archive",
                "the archive may lack the last writes until the next start"
            );
        }
        // Otherwise they would see the store or the runtime end, and report that as a failure.
        for task in self.tasks {
            task.abort();
            drop(task.await);
        }
    }
}

async fn log_progress(plan: &Plan, of_base: &ProgressBar, of_log: &ProgressBar) -> Infallible {
    loop {
        sleep(PROGRESS_INTERVAL).await;
        let base_bytes_left = plan.dump_bytes().saturating_sub(of_base.position());
        let writes_left = plan.writes().saturating_sub(of_log.position());
        tracing::info!(
            target: "ombak::server::archive",
            base_bytes_left, writes_left,
            "the standby restores its archive"
        );
    }
}

/// Refuses a standby or a former primary that does not fit the configuration.
async fn checked(settings: &Settings, store: OpenStore) -> Result<OpenStore, StartError> {
    let (config, extra) = (&settings.config, &settings.extra);
    let reason = match store.following.as_ref().filter(|it| !it.is_promoted).map(|it| it.history) {
        None if store.fence.cause() == Some(Cause::Replaced) && extra.archive_url.is_empty() => {
            "a standby has taken over from this store: start it with archive_url, and see `ombak promote --force`"
                .to_owned()
        }
        Some(_) if extra.standby_of_archive.is_empty() => {
            "this store is a standby: start it with standby_of_archive, and then run `ombak promote`".to_owned()
        }
        Some(history) if parse_history(&extra.standby_of_history).is_ok_and(|wanted| wanted != history) => {
            format!("this standby follows the history {history:016x}: another one needs an empty store")
        }
        Some(_) if config.store == StoreKind::Cassandra && !is_alone(config).await => {
            "another server follows the archive in this keyspace: start further ones after `ombak promote`".to_owned()
        }
        _ => return Ok(store),
    };
    store.close().await;
    Err(StartError::Archive(reason))
}

/// Whether no other server holds a slot. That of one which has crashed ends with its lease.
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

fn map_choice(settings: &Settings) -> MapChoice {
    let is_left_out = settings.extra.standby_without_atomix_maps;
    MapChoice { is_left_out, how: "standby_without_atomix_maps leaves them out", only: None }
}

fn interval(settings: &Settings) -> Duration {
    Duration::from_millis(settings.extra.archive_interval_ms.into())
}
