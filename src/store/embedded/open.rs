//! Opens a data directory. This replays the last log into the tables, makes a new log, and starts the threads.
//! Nothing changes before the directory is known to be complete.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::backlog::Backlog;
use super::commit::Commits;
use super::committer::{Committer, log_error};
use super::directory::{self, Format, LOG_DIR, OpenError, TABLES_DIR};
use super::disk_space::{Work, space_needed};
use super::examine::{Examined, examine};
use super::flusher::{Flusher, Frozen};
use super::log::{self, Log, LogOptions};
use super::memory::MemoryShares;
use super::merger::Merger;
use super::metadata::{self, NO_LOG, NewMetadata};
use super::open_files::LOG_FILES_KEPT_MAX;
use super::options::{Durability, EmbeddedOptions};
use super::replay::{Replayed, merge_if_behind, replay};
use super::store::{EmbeddedStore, GRANTED_US, LARGE_REPLACEMENTS_MAX, Threads};
use super::tree::Tree;
use super::tree::changes::ChangedRows;
use super::tree::tables::Tables;
use super::{actors, identity, migrate, row_key, threads, unsecured};
use crate::domain::atomix::Partitions;
use crate::domain::dot::{Dot, Time};
use crate::store::{Fence, Grant};
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{FailureKind, StoreError};
use crate::support::sorting::CollectTree;
use crate::support::telemetry::task::ThreadPool;
use crate::support::wall_clock;

/// The rows of one write may take half of the store's memory, and at least this much: 1.5 times the default frame limit.
const WRITE_BYTES_MIN: usize = 192 * 1024 * 1024;

impl EmbeddedStore {
    /// Opens a data directory, or makes a new one. This replays the commit log, and then makes a new log. If the
    /// disk is too full for that, the store is read-only until there is room. A copy of a directory keeps its actor
    /// until a server opens it.
    ///
    /// # Errors
    /// When the directory cannot be used, is in use, or lacks acknowledged writes.
    pub fn open(options: EmbeddedOptions) -> Result<Self, OpenError> {
        Self::open_for(options, None, None)
    }

    /// Opens the store, for a server if its number of partitions is given. A copy then gets the new actor, and no
    /// directory is converted whose Atomix maps have other partitions.
    pub(crate) fn open_for(
        options: EmbeddedOptions,
        server: Option<Partitions>,
        backlog: Option<Arc<Backlog>>,
    ) -> Result<Self, OpenError> {
        let dir = options.dir.clone();
        let claim = directory::claim(&dir, &*options.log_disk)?;
        directory::refuse_half_repaired(&dir)?;
        let is_migrated = bring_to_format(&options, claim.format, server)?;
        let tables_dir = dir.join(TABLES_DIR);
        let Examined { actor: known_actor, held, recovered, .. } = examine(&options, &tables_dir, is_migrated)?;
        let damaged = |error| OpenError::Damaged { dir: dir.clone(), error };
        let unreadable = |error| OpenError::Log { dir: dir.clone(), error };
        let io = |error| OpenError::Io { dir: dir.clone(), error };
        directory::extend_format(&dir).map_err(io)?;
        let tables = Tables::open(&tables_dir, options.cache_size_bytes).map_err(|error| failed(&dir, &error))?;
        tables.space().set_limits(options.unflushed_size_bytes_max as u64, options.log_file_size_bytes);
        tables.sizing.set_memory(shares_of(&options).all_bytes());
        let tree = Tree::new(tables, options.recent_size_bytes_max, claim.lock);
        // A clean stop ends with a flush, whose table has the highest number so far.
        if metadata::log_name(&tree.view()).map_err(damaged)?.is_some_and(|name| name != NO_LOG) {
            tree.tables().skip_ids(0);
        }
        tree.garbage().add(metadata::garbage_bytes(&tree.view()));
        let is_copy = server.is_some() && known_actor.is_some() && identity::is_copy(&dir);
        let actor = known_actor.filter(|_| !is_copy).unwrap_or(options.new_actor);
        // A command without `archive_url` must complete an existing backlog too, before its replay discards the log.
        let recovering = backlog.clone().unwrap_or_else(|| Arc::new(Backlog::new(&dir, u64::MAX)));
        recovering.recover(held);
        let replayed = replay(
            &tree,
            recovered,
            held,
            known_actor,
            options.rows,
            options.unflushed_size_bytes_max,
            Some(&recovering),
        );
        let Replayed { last: position, left_out, disk_full, unflushed, .. } = replayed.map_err(unreadable)?;
        recovering.end_replay(position);
        backlog.iter().for_each(|backlog| backlog.resume(position));
        let issued_before = metadata::clock_bound(&tree.view()).map_err(damaged)?;
        let granted_until = first_bound(options.durability, issued_before);
        let writing_actor = actors::current(&tree.view(), actor).map_err(damaged)?;
        let new = NewMetadata {
            actor: (known_actor != Some(actor)).then_some(actor),
            clock_bound: (granted_until > issued_before).then_some(granted_until),
            is_copy,
        };
        let mut start = LogStart {
            options: options.clone(),
            behind: position,
            is_last_log_needed: disk_full.is_some() || position == held,
            new_rows: new.rows(&tree.view()).map_err(|error| failed(&dir, &error))?,
            has_new_actor: known_actor != Some(actor),
            is_copy,
        };
        let log = match disk_full.map_or_else(|| merge_if_behind(&tree).and_then(|()| start.begin_log(&tree)), Err) {
            Err(error) if !error.is_disk_full() || known_actor.is_none() => return Err(failed(&dir, &error)),
            log => log,
        };
        if log.is_err() {
            // Readers will see writes that are only in the log. And the engine reads the new metadata only once.
            log::sync(&dir.join(LOG_DIR)).map_err(io)?;
            let rows: ChangedRows =
                start.new_rows.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect_tree();
            tree.write(&tree.active(), rows, position);
        }
        let mut commits = new_commits(tree, &options, position).map_err(damaged)?;
        commits.backlog = backlog;
        commits.queue().last_dot = server.map(|_| Dot { actor: writing_actor, time: issued_before });
        let commits = Arc::new(commits);
        if let Err(error) = &log {
            commits.flushed.reach(metadata::position_held(&commits.tree.view_of_tables()).map_err(damaged)?);
            commits.note_shortage(Work::Log, error);
        }
        let thread_error = |error: io::Error| OpenError::Failed { dir: dir.clone(), reason: error.to_string() };
        let threads = Some(start_threads(&commits, log, start, unflushed).map_err(thread_error)?);
        let shares = shares_of(&options);
        let readers = ThreadPool::new("reader", shares.readers()).map_err(thread_error)?;
        Ok(Self {
            dir,
            actor,
            grant: Mutex::new(Grant { actor: writing_actor, after: issued_before, until: granted_until }),
            used_keys: Default::default(),
            uncounted_keys: Mutex::new(Some(Bytes::from_static(row_key::used_keys()))),
            opened_at: Time::of(wall_clock::system_time()),
            large_replacements: Semaphore::new(LARGE_REPLACEMENTS_MAX),
            records_version: Mutex::default(),
            commits,
            writes_left_out: left_out,
            threads: Mutex::new(threads),
            readers,
            shares,
            fence: Arc::default(),
        })
    }

    /// The same store behind a fence.
    pub(crate) fn behind(mut self, fence: Arc<Fence>) -> Self {
        self.fence = fence;
        self
    }

    /// The same store for a command that has it to itself. Its background work does not rest.
    pub(crate) fn without_clients(self) -> Self {
        self.commits.tree.tables().hurry();
        self
    }
}

/// Gives a directory the format of this release. Returns whether it was migrated. If so, its tables may not have the
/// name of the log yet.
fn bring_to_format(
    options: &EmbeddedOptions,
    format: Format,
    partitions: Option<Partitions>,
) -> Result<bool, OpenError> {
    let (dir, disk) = (&options.dir, &*options.log_disk);
    let io = |error: io::Error| match FailureKind::of(&error) {
        FailureKind::DiskFull => failed(dir, &write_error("the format", &error)),
        FailureKind::Other => OpenError::Io { dir: dir.clone(), error },
    };
    match format {
        // An earlier start may have migrated it, and may have crashed before it stored the name of the log.
        Format::Current => return migrate::has_engine(dir).map_err(io),
        Format::Earlier { has_log } => migrate::migrate(options, has_log, partitions)?,
        Format::None => {
            directory::begin_format(dir, disk).map_err(io)?;
            Tables::open(&dir.join(TABLES_DIR), 0).map_err(|error| failed(dir, &error))?;
        }
    }
    directory::write_format(dir, disk).map_err(io)?;
    Ok(format != Format::None)
}

/// The error for a start that could not write.
fn failed(dir: &Path, error: &StoreError) -> OpenError {
    let reason = if error.is_disk_full() { format!("{error}; {}", space_needed(0)) } else { error.to_string() };
    OpenError::Failed { dir: dir.to_owned(), reason }
}

fn write_error(what: &str, error: &io::Error) -> StoreError {
    StoreError::Failed { kind: FailureKind::of(error), reason: format!("{what}: {error}") }
}

fn shares_of(options: &EmbeddedOptions) -> MemoryShares {
    MemoryShares {
        unflushed_bytes: options.unflushed_size_bytes_max as u64,
        cache_bytes: options.cache_size_bytes,
        recent_bytes: options.recent_size_bytes_max as u64,
        rest_bytes: options.rest_size_bytes,
    }
}

/// The commits that continue after `position`.
fn new_commits(tree: Tree, options: &EmbeddedOptions, position: LogPosition) -> Result<Commits, StoreError> {
    let log_kept_bytes = LOG_FILES_KEPT_MAX as u64 * options.log_file_size_bytes;
    let mut commits = Commits::new(tree, options.rows, options.unflushed_size_bytes_max, log_kept_bytes, position)?;
    commits.write_bytes_max = WRITE_BYTES_MIN.max((shares_of(options).all_bytes() / 2) as usize);
    Ok(match options.durability {
        Durability::Relaxed(_) => commits.answering_before_sync(),
        Durability::Fsync | Durability::NoneForBenches => commits,
    })
}

/// Starts the three threads. If the disk was too full for a log, they finish the start once there is room.
fn start_threads(
    commits: &Arc<Commits>,
    log: Result<Log, StoreError>,
    mut start: LogStart,
    unflushed: Option<Frozen>,
) -> io::Result<Threads> {
    if let Some(idleness) = &start.options.idleness {
        let commits = Arc::downgrade(commits);
        idleness.when_complete(move || {
            if let Some(commits) = commits.upgrade() {
                commits.end_gathering();
            }
        });
    }
    // The last process may have left tables to merge.
    commits.tables_changed();
    let commit = move |commits: &Commits| {
        let log = log.or_else(|full| start.begin_log_later(commits, &full)).inspect_err(|error| commits.fail(error));
        Some(Committer::new(commits, log.ok()?, start.options.durability, start.options.idleness).run())
    };
    let committer = threads::spawn("committer", commits, commit)?;
    let flusher = threads::spawn("flusher", commits, |commits| Flusher::new(commits).beginning_with(unflushed).run())?;
    let merger = threads::spawn("merger", commits, |commits| Merger::new(commits).run())?;
    commits.merge_signal.want();
    Ok(Threads { committer, flusher, merger })
}

/// The first bound of the clock after a start.
///
/// If a power failure can take acknowledged writes, it can also take the bound of the clock for them. So the tables get
/// a first bound, and are synced before anything is written. Without it, the next start might issue the same times
/// again, until the wall clock has passed the last bound.
fn first_bound(durability: Durability, issued_before: Time) -> Time {
    if !matches!(durability, Durability::Relaxed(_)) {
        return issued_before;
    }
    later_bound(issued_before)
}

/// A bound of the clock beyond this one, and beyond every grant that follows the wall clock.
pub(super) fn later_bound(bound: Time) -> Time {
    Time(bound.max(Time::of(wall_clock::system_time())).0.saturating_add(GRANTED_US))
}

/// The last step of a start.
struct LogStart {
    options: EmbeddedOptions,
    /// The position of the last write of the earlier process.
    behind: LogPosition,
    /// Whether the tables on disk may still name the last log. Only the last flush of a replay has synced them.
    is_last_log_needed: bool,
    new_rows: BTreeMap<Bytes, Bytes>,
    has_new_actor: bool,
    is_copy: bool,
}

impl LogStart {
    /// Makes a new log. The tables already have everything from the last one.
    ///
    /// While the old log is removed and the new one is made, the tables note that there is no log. They get the name of
    /// the new one once it is completely on disk. So after a crash, there is either a complete log, or no log is needed.
    /// No write takes place before this returns.
    ///
    /// # Errors
    /// When the system reports one. If the disk is full, this can be repeated.
    fn begin_log(&mut self, tree: &Tree) -> Result<Log, StoreError> {
        let options = &self.options;
        let dir = options.dir.join(LOG_DIR);
        if self.is_last_log_needed && log::is_left(&dir).map_err(log_error)? {
            metadata::name_log(tree, NO_LOG, &BTreeMap::new())?;
        }
        self.is_last_log_needed = false;
        if dir.try_exists().map_err(log_error)? {
            log::remove(&dir).map_err(log_error)?;
        }
        let log_options = LogOptions {
            dir,
            name: new_log_name().map_err(log_error)?,
            size_bytes: options.log_file_size_bytes,
            is_synced_at_once: matches!(options.durability, Durability::Fsync),
            disk: options.log_disk.clone(),
        };
        let name = log_options.name;
        let log = Log::create(log_options, self.behind).map_err(log_error)?;
        metadata::name_log(tree, name, &self.new_rows)?;
        // As long as fjall's directory exists, a start assumes that the tables do not have the name of the log.
        migrate::remove_engine(&options.dir)
            .map_err(|error| StoreError::failed(format!("cannot remove the files of the old format: {error}")))?;
        if self.has_new_actor {
            identity::adopt(&options.dir);
        } else {
            identity::renew(&options.dir);
        }
        if self.is_copy {
            tracing::info!("the data directory is a copy and has been assigned a new identity");
        }
        unsecured::update(&options.dir, &tree.view());
        Ok(log)
    }

    /// Begins the log beside the other threads, once they have flushed the replayed rows and the disk has room.
    fn begin_log_later(&mut self, commits: &Commits, full: &StoreError) -> Result<Log, StoreError> {
        while !commits.flushed.is_reached(self.behind) || commits.are_flushes_stopped() {
            // This asks for the flush.
            commits.note_shortage(Work::Log, full);
            if !commits.space().pause() {
                return Err(full.clone());
            }
        }
        commits.with_room(Work::Log, || self.begin_log(&commits.tree))
    }
}

fn new_log_name() -> io::Result<u64> {
    let mut name = [0; 8];
    getrandom::fill(&mut name).map_err(io::Error::other)?;
    // The name must not be `NO_LOG`.
    Ok(u64::from_be_bytes(name).max(NO_LOG + 1))
}
