//! Fills the configured store from a dump or an archive, and keeps servers off it until that is complete.

use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use tokio::time::sleep;

use super::cassandra::{connect, create_missing, slots};
use super::options::{cassandra_options, map_options, offline_store_options};
use crate::admin::config::{Config, Settings, StoreKind};
use crate::backup::archive::{Following, MapTarget, Plan, Point, Replay, RestoredStore};
use crate::backup::dump::{self, Reader, Summary, Target};
use crate::domain::atomix::{PartitionSet, Partitions};
use crate::engine::Loader;
use crate::store::cassandra::slots::Usage;
use crate::store::embedded::offline::Staging;
use crate::store::embedded::{OpenError, without_space_needed};
use crate::store::{Control, Store, records};
use crate::support::receipt::Receipt;
use crate::support::telemetry::task::spawn_blocking;

/// A block has one value of any size, and less than this of other records.
const BLOCK_MARGIN_BYTES: usize = 16 * 1024 * 1024;
/// The number of objects that are written to Cassandra at the same time.
pub(super) const CASSANDRA_WRITES_MAX: usize = 64;
/// How long a restore into Cassandra waits for the clock to pass the latest write of the dump.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(60);

type Dump = Reader<Box<dyn Read + Send>>;

/// What a store is filled with.
pub(crate) struct Restore<'a> {
    pub(crate) dump: Box<dyn Read + Send>,
    /// The plan whose base the dump is, and who hears how many of its further writes are made.
    pub(crate) plan: Option<(&'a Plan, &'a (dyn Fn(u64) + Sync))>,
    pub(crate) maps: MapChoice,
    pub(crate) purpose: Purpose,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `ombak restore`
    Command,
    /// `archive_restore_if_empty`
    Recovery,
    /// The store continues to follow the plan's history.
    Standby,
}

/// Which Atomix maps a store gets.
#[derive(Clone)]
pub(crate) struct MapChoice {
    pub(crate) is_left_out: bool,
    /// Tells the user how to leave them out.
    pub(crate) how: &'static str,
    pub(crate) only: Option<PartitionSet>,
}

pub(crate) struct Restored {
    pub(crate) summary: Summary,
    /// The names of the Atomix maps that were left out.
    pub(crate) left_out: Option<String>,
    /// The last write from an archive.
    pub(crate) until: Option<Point>,
}

/// The size of the largest block that a dump may have.
pub(crate) fn block_bytes_max(config: &Config) -> usize {
    config.frame_size_bytes_max.max(config.map_value_size_bytes_max) + BLOCK_MARGIN_BYTES
}

/// How far the latest write of a dump is in the future.
pub(crate) fn ahead_of_clock(summary: &Summary) -> Duration {
    Duration::from_micros(summary.latest.0).saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// How long after a write over Cassandra every context covers it (`cassandra-store.md#causal-context-correctness`).
pub(super) fn settling_time(config: &Config) -> Duration {
    let options = cassandra_options(config, 0);
    options.write_deadline + 2 * options.clock_skew_max
}

impl MapChoice {
    /// What becomes of the writes of maps, in a store that may hold them.
    pub(super) fn target(&self, store: Option<Arc<dyn crate::store::maps::MapStore>>, config: &Config) -> MapTarget {
        match store {
            _ if self.is_left_out => MapTarget::LeftOut,
            Some(store) => {
                MapTarget::Store { store, partitions: map_options(config).partitions, only: self.only.clone() }
            }
            None => MapTarget::Refused(self.how),
        }
    }

    /// Reads the beginning of a dump, and returns the names of the maps that are left out. This blocks.
    fn open(
        &self,
        input: Box<dyn Read + Send>,
        block_bytes_max: usize,
        partitions: Option<Partitions>,
    ) -> Result<(Dump, Option<String>), String> {
        let mut dump = Reader::open(input, block_bytes_max).map_err(text)?;
        let skipped = (self.is_left_out || partitions.is_none()).then(|| dump.skip_maps()).transpose().map_err(text)?;
        let left_out = skipped.map(|names| names.join(", ")).filter(|names| !names.is_empty());
        if let Some(names) = left_out.as_ref().filter(|_| !self.is_left_out) {
            return Err(format!("Cassandra cannot hold the Atomix maps of the dump ({names}): {}", self.how));
        }
        if let Some(found) = dump.map_partitions().filter(|found| Some(*found) != partitions) {
            return Err(format!("the Atomix maps of the dump need map_partitions = {}", found.count()));
        }
        self.only.as_ref().map_or(Ok(()), |kept| dump.keep_only(kept)).map_err(text)?;
        Ok((dump, left_out))
    }
}

impl Restore<'_> {
    pub(crate) async fn run(self, settings: &Settings) -> Result<Restored, String> {
        match settings.config.store {
            StoreKind::Embedded => self.into_directory(&settings.config).await,
            StoreKind::Cassandra => self.into_keyspace(settings).await,
        }
    }

    /// The directory is marked before the first read, since a dump may be cut off there too.
    async fn into_directory(self, config: &Config) -> Result<Restored, String> {
        let (is_standby, Self { dump, plan, maps, purpose }) = (self.purpose == Purpose::Standby, self);
        let staging = Staging::claim(offline_store_options(config).map_err(text)?).map_err(not_opened)?;
        if let Some(present) = staging.present().map_err(not_opened)? {
            dump::check_empty(present).await.map_err(text)?;
        }
        let (choice, bytes_max, partitions) = (maps.clone(), block_bytes_max(config), map_options(config).partitions);
        let loading = spawn_blocking("a restore", move || {
            let loaded = staging.load(|tables| {
                let (dump, left_out) = choice.open(dump, bytes_max, Some(partitions))?;
                Ok::<_, String>((dump::load(dump, tables).map_err(text)?, left_out))
            });
            (staging, loaded)
        });
        let (staging, loaded) = loading.await.map_err(unfinished)?;
        let (loaded, left_out) = loaded.map_err(not_opened).and_then(|loaded| loaded).map_err(unfinished)?;
        let store = Arc::new(staging.open().map_err(not_opened).map_err(unfinished)?);
        let target = Target::new(store.clone(), Loader::new(store.clone()).map_err(unfinished)?, 1, false);
        let summary = target.complete(loaded).await.map_err(unfinished)?;
        let mut restored = Restored { summary, left_out, until: None };
        let mut replay = Replay::new(target, maps.target(Some(store.clone()), config), false);
        restored.replay(&mut replay, plan, is_standby).await?;
        dump::note_copy(&*store, false).await.map_err(unfinished)?;
        if let Some(((plan, _), at)) = plan.zip(restored.until).filter(|_| !is_standby) {
            let restored = RestoredStore {
                backlog_dir: &staging.backlog_dir(),
                actor: store.identity(),
                position: store.position(),
                at,
                is_complete: restored.left_out.is_none() && maps.only.is_none(),
                is_automatic: purpose == Purpose::Recovery,
            };
            plan.record_source(&restored).map_err(unfinished)?;
        }
        staging.commit(&store).map_err(|error| unfinished(not_opened(error)))?;
        Ok(restored)
    }

    async fn into_keyspace(self, settings: &Settings) -> Result<Restored, String> {
        let (Self { dump, plan, maps, purpose }, config) = (self, &settings.config);
        let is_standby = purpose == Purpose::Standby;
        let (choice, bytes_max) = (maps.clone(), block_bytes_max(config));
        let opening = spawn_blocking("a restore", move || choice.open(dump, bytes_max, None));
        let (dump, left_out) = opening.await.map_err(text)??;
        if !config.cassandra_replication.is_empty() {
            create_missing(settings).await.map_err(text)?;
        }
        let slots = slots(config)
            .await
            .map_err(|error| format!("{error}; `ombak cassandra schema --apply` creates the tables"))?;
        if slots.iter().any(|slot| slot.usage == Usage::Held) {
            return Err(
                "the keyspace is in use: stop its servers, and wait until `ombak cassandra slots` shows no held slot"
                    .to_owned(),
            );
        }
        let store = Arc::new(connect(settings).await.map_err(text)?);
        let filled = async {
            let mut mark = Mark::set(store.clone(), &dump, plan.map(|(plan, _)| plan)).await?;
            // Whoever has deleted anything here has had a slot.
            let may_have_floors = !slots.is_empty() && !mark.has_log;
            let loader = Loader::new(store.clone()).map_err(text)?;
            let mut target = Target::new(store.clone(), loader, CASSANDRA_WRITES_MAX, may_have_floors);
            let mut restored =
                Restored { summary: target.restore(dump).await.map_err(unfinished)?, left_out, until: None };
            if let Some((plan, _)) = plan {
                mark.put(Some([&mark.id[..], plan.end_time().to_string().as_bytes()].concat().into())).await?;
            }
            let mut replay = Replay::new(target, maps.target(None, config), true);
            restored.replay(&mut replay, plan, is_standby).await?;
            // The mark of a standby stays until its promotion.
            if !is_standby {
                let options = cassandra_options(config, 0);
                let ahead = ahead_of_clock(&restored.summary).min(CLOCK_WAIT_MAX);
                sleep(settling_time(config).max(ahead + 2 * options.clock_skew_max)).await;
                mark.put(None).await?;
            }
            Ok(restored)
        };
        let filled = filled.await;
        // Otherwise the lease ends by itself.
        let _ = store.leave().await;
        filled
    }
}

impl Restored {
    async fn replay(
        &mut self,
        replay: &mut Replay,
        plan: Option<(&Plan, &(dyn Fn(u64) + Sync))>,
        is_standby: bool,
    ) -> Result<(), String> {
        let Some((plan, advance)) = plan else { return Ok(()) };
        let at = *self.until.insert(replay.of_plan(plan, advance).await.map_err(unfinished)?);
        if replay.has_left_out_maps {
            self.left_out.get_or_insert("those that were written after the base backup".to_owned());
        }
        if is_standby {
            let record = plan.standby_record(at).map_err(unfinished)?;
            replay.loader().put_record(records::STANDBY.as_bytes(), Some(&record)).await.map_err(unfinished)?;
        }
        Ok(())
    }
}

/// The record [`records::RESTORE`]: the id of the dump and, once the log of an archive follows, the time of its end.
struct Mark {
    store: Arc<dyn Store>,
    id: [u8; 8],
    version: u64,
    /// Whether an earlier attempt has come as far as the log.
    has_log: bool,
}

impl Mark {
    async fn set(store: Arc<dyn Store>, dump: &Dump, plan: Option<&Plan>) -> Result<Self, String> {
        let (present, id) = (store.records().await.map_err(text)?, dump.id().to_be_bytes());
        let begun = records::find(&present.records, records::RESTORE);
        let is_before = |end: &[u8]| plan.is_some_and(|plan| end <= plan.end_time().to_string().as_bytes());
        let has_log = match begun.map(|begun| begun.strip_prefix(&id)) {
            _ if Following::find(&present.records).map_err(text)?.is_some() => {
                return Err("the keyspace is or was a standby: use a new keyspace".to_owned());
            }
            None => dump::check_empty(store.snapshot().await.map_err(text)?).await.map(|()| false).map_err(text)?,
            // The same writes can be made again.
            Some(Some([])) => false,
            Some(Some(end)) if is_before(end) => true,
            Some(_) => {
                return Err(
                    "the keyspace has a part of another dump: restore that one, or use a new keyspace".to_owned()
                );
            }
        };
        store
            .put_record(records::HISTORY.into(), Some(records::new_history()), None, &mut Receipt::default())
            .await
            .map_err(text)?;
        let mut mark = Self { store, id, version: present.version, has_log };
        let value = begun.cloned().unwrap_or_else(|| Bytes::copy_from_slice(&id));
        mark.put(Some(value)).await.map(|()| mark)
    }

    async fn put(&mut self, value: Option<Bytes>) -> Result<(), String> {
        let mut receipt = Receipt::default();
        let put = self.store.put_record(records::RESTORE.into(), value, Some(self.version), &mut receipt).await;
        self.version = put.map_err(unfinished)?;
        Ok(())
    }
}

/// The text for a data directory that a command cannot open.
pub(crate) fn not_opened(error: OpenError) -> String {
    match error {
        OpenError::Locked { .. } => format!("{error}: stop the server first"),
        OpenError::Failed { dir, reason } => format!("{}: {reason}", dir.display()),
        error => error.to_string(),
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn unfinished(error: impl std::fmt::Display) -> String {
    format!("{}. No server starts on this store until a restore is complete", without_space_needed(&error.to_string()))
}
