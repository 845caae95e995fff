//! Makes a damaged data directory sound.
//!
//! All rows that can be read go to new tables, the log is replayed on them, and an [audit](super::audit) makes the rows
//! agree. Only then do the new tables replace the old ones, which are kept aside with the log. If a repair is cut off,
//! the directory is as before, or it has no tables, so that a start refuses it and the next repair finishes the work.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::audit::Audit;
use super::check::{check_files, check_rows, current_format, failed};
use super::findings::{Observer, subject, subjects_in};
use crate::domain::atomix::Partitions;
use crate::store::SECURITY_RECORD;
use crate::store::embedded::directory::{self, LOG_DIR, OpenError, REPAIRED_DIR, TABLES_DIR, remove_dir};
use crate::store::embedded::examine::whole_log;
use crate::store::embedded::log::{self, ExpectedLog, LogError};
use crate::store::embedded::maps::codec::encode_state;
use crate::store::embedded::metadata::{self, NO_LOG, NewMetadata};
use crate::store::embedded::objects::copy::find_moved;
use crate::store::embedded::objects::header::Header;
use crate::store::embedded::open::later_bound;
use crate::store::embedded::options::EmbeddedOptions;
use crate::store::embedded::replay::{flush, replay};
use crate::store::embedded::tree::Tree;
use crate::store::embedded::tree::changes::ChangedRows;
use crate::store::embedded::tree::salvage::{Salvage, Salvaged};
use crate::store::embedded::tree::table_files::TableFiles;
use crate::store::embedded::tree::tables::Tables;
use crate::store::embedded::tree::view::{Range, View};
use crate::store::embedded::{identity, maps, row_key, row_value, unsecured};
use crate::store::records::{HISTORY, MAP_GROUP, STANDBY, new_history};
use crate::support::file_lock::FileLock;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// The new tables and the report, while they are written.
const UNFINISHED_DIR: &str = "repair.new";
/// The old files, in a numbered directory for each repair.
const ASIDE_DIR: &str = "damaged";
const REPORT: &str = "REPORT";
/// Files in the backlog directory. The first names the archive's history, and the second says that a repair has ended it.
pub(crate) const LINEAGE_FILE: &str = "HISTORY";
pub(crate) const REPAIRED_FILE: &str = "REPAIRED";
/// Lost writes have used versions of Atomix keys. So many are skipped, and none is used twice.
const SKIPPED_VERSIONS: u64 = 1 << 32;

/// What a repair must know besides the options of the store.
pub(crate) struct RepairOptions {
    /// The number of partitions of the Atomix maps, if no row tells it any more.
    pub(crate) partitions: Partitions,
    /// Makes a record of users and permissions that lets nobody in, from one that may be outdated.
    pub(crate) lock_out: fn(Option<&[u8]>) -> Bytes,
}

/// The result of a repair.
pub(crate) enum Repaired {
    /// The directory was sound, and nothing has changed.
    Needless,
    /// The old files and the report are in this directory.
    Done(PathBuf),
}

/// Repairs a directory. The observer hears of everything that is lost or may be older.
pub(crate) fn repair(
    store: &EmbeddedOptions,
    options: &RepairOptions,
    observer: &dyn Observer,
) -> Result<Repaired, OpenError> {
    let dir = &store.dir;
    let io = |error| OpenError::Io { dir: dir.clone(), error };
    current_format(dir)?;
    let lock = directory::lock(dir)?;
    let (unfinished, finished) = (dir.join(UNFINISHED_DIR), dir.join(REPAIRED_DIR));
    if directory::refuse_half_repaired(dir).is_err() {
        return install(dir).map(Repaired::Done).map_err(io);
    }
    // The rename comes first, so that a part of the tables is never taken for all.
    remove_dir(&unfinished)
        .and_then(|_| rename(&finished, &unfinished))
        .and_then(|()| remove_dir(&unfinished))
        .map_err(io)?;
    let (tables, faults) = check_files(store, observer)?;
    let report = Report { observer, file: RefCell::new(None), error: Cell::new(None) };
    if faults.is_empty() && check_rows(dir, &tables, options.partitions, &report)? {
        return Ok(Repaired::Needless);
    }
    fs::create_dir(&unfinished).and_then(|()| report.open(&unfinished.join(REPORT))).map_err(io)?;
    faults.iter().for_each(|fault| report.found(fault));
    if let Err(error) = rebuild(store, options, &tables, lock.clone(), &report) {
        remove_dir(&unfinished).map_err(io)?;
        return Err(match error {
            LogError::Replay(error) if error.is_disk_full() => {
                let needed = tables.size_bytes();
                failed(
                    dir,
                    format!("a repair needs {needed} bytes of free disk space, plus the size of the write-ahead log"),
                )
            }
            LogError::Replay(error) => failed(dir, error),
            error => failed(dir, error),
        });
    }
    report.close().and_then(|()| File::open(&unfinished)?.sync_all()).map_err(io)?;
    directory::write_format(dir, &*store.log_disk).map_err(io)?;
    end_history(&dir.join(directory::BACKLOG_DIR)).map_err(io)?;
    let is_original = !identity::is_copy(dir);
    let aside = rename(&unfinished, &finished).and_then(|()| install(dir)).map_err(io)?;
    if is_original {
        identity::adopt(dir);
    }
    Ok(Repaired::Done(aside))
}

/// The repaired data does not follow from the archived writes, so the next server must begin a new history.
fn end_history(backlog_dir: &Path) -> io::Result<()> {
    if !backlog_dir.join(LINEAGE_FILE).exists() {
        return remove_dir(backlog_dir).map(drop);
    }
    for entry in fs::read_dir(backlog_dir)? {
        let path = entry?.path();
        if !path.ends_with(LINEAGE_FILE) {
            fs::remove_file(path)?;
        }
    }
    File::create(backlog_dir.join(REPAIRED_FILE))?;
    File::open(backlog_dir)?.sync_all()
}

/// Writes the new tables.
fn rebuild(
    store: &EmbeddedOptions,
    options: &RepairOptions,
    old: &TableFiles,
    lock: FileLock,
    report: &dyn Observer,
) -> Result<(), LogError> {
    let salvage = Salvage::new(old)?;
    if !old.is_listed {
        report.found(
            "the list of tables is lost, so the repair uses every table file that it finds. Deleted data may \
             reappear, and missing tables cannot be detected",
        );
    }
    salvage.gaps().flat_map(subjects_in).for_each(|subjects| report.found(&format!("may be lost: {subjects}")));
    for (path, range) in &salvage.altered {
        let path = path.display();
        subjects_in(range)
            .for_each(|subjects| report.found(&format!("may be older, if {path} is from another copy: {subjects}")));
    }
    let tables = Tables::open(&store.dir.join(UNFINISHED_DIR).join(TABLES_DIR), store.cache_size_bytes)?;
    tables.skip_ids(old.last_id());
    report.begin("copying rows", old.versions());
    let latest = copy_rows(&salvage, &tables, report)?;
    let is_certain = |row: &Bytes| latest.contains(row) || !salvage.may_lack(row);
    let tree = Tree::new(tables, 0, lock);
    reconnect_moved_cells(&tree, &is_certain)?;
    let copied = tree.view_of_tables();
    let (position, is_log_whole) = replay_log(store, &tree, is_certain)?;
    report_partial(&salvage, &copied, &tree.view(), report)?;
    if !is_log_whole {
        report.found("may be lost or older: the most recent writes, because the write-ahead log is incomplete");
    }

    report.begin("reading objects", tree.stored().versions());
    let mut active = tree.active();
    let mut mend = |row, value| {
        tree.write(&active, ChangedRows::from([(row, value)]), position);
        let is_full = active.size_bytes() >= store.unflushed_size_bytes_max;
        if is_full { flush(&tree, &mut active, position, false) } else { Ok(()) }
    };
    let gaps: Vec<_> = salvage.gaps().cloned().collect();
    let view = tree.view_of_tables();
    Audit::new(&view, &gaps, report, &mut mend, true).run(options.partitions)?;
    drop(view);
    for mut state in maps::read::partitions(&tree.view())? {
        let row = row_key::map_numbers(state.partition);
        if !is_log_whole || !is_certain(&row) {
            state.numbers.timestamp = state.numbers.timestamp.saturating_add(SKIPPED_VERSIONS);
            mend(row, Some(encode_state(&state)))?;
        }
    }
    // The other members would rely on keys that may be lost here.
    let membership = row_key::record(MAP_GROUP.as_bytes()).row;
    if tree.view().get(&membership)?.is_some() {
        mend(membership, None)?;
        report.found(
            "the Atomix maps may be missing writes, so this server cannot rejoin its group; it can only start a new \
             group",
        );
    }
    let following = row_key::record(STANDBY.as_bytes()).row;
    if tree.view().get(&following)?.is_some() {
        mend(following, None)?;
        report.found(
            "this standby may be missing writes from its archive: create a new standby, or remove standby_of_archive",
        );
    }
    mend(row_key::own_expiry_progress().row, None)?;
    let history = row_key::record(HISTORY.as_bytes());
    mend(history.row.clone(), Some(row_value::encode_record(&history, &new_history())))?;
    let security = row_key::record(SECURITY_RECORD);
    let record = tree.view().get(&security.row)?.map(row_value::content).transpose()?;
    let is_unsecured = record.is_none() && unsecured::is_marked(&store.dir);
    let is_altered = salvage.altered.iter().any(|(_, range)| range.meets(&security.row));
    let is_latest = old.is_listed && !is_altered && is_log_whole && is_certain(&security.row);
    if !is_unsecured && !is_latest {
        let locked = row_value::encode_record(&security, &(options.lock_out)(record.as_deref()));
        mend(security.row, Some(locked))?;
        report.found(
            "users and permissions may be lost or outdated. As a precaution, security is enabled with no sources, so \
             nobody can log in. Review the users and permissions, then run `ombak security add-source` or `ombak \
             security disable`",
        );
    }
    flush(&tree, &mut active, position, true)?;
    // Lost writes have used times, which clients may still have in their contexts.
    let clock_bound = Some(later_bound(metadata::clock_bound(&tree.view()).unwrap_or_default()));
    let actor = Some(metadata::actor(&tree.view()).ok().flatten().unwrap_or(store.new_actor));
    Ok(metadata::name_log(&tree, NO_LOG, &NewMetadata { actor, clock_bound, is_copy: false }.rows(&tree.view())?)?)
}

/// Copies the rows that can be read. Returns the keys of those metadata, records and numbers of partitions that are
/// known to be the latest.
fn copy_rows(salvage: &Salvage, tables: &Tables, report: &dyn Observer) -> Result<BTreeSet<Bytes>, StoreError> {
    let mut latest = BTreeSet::new();
    tables.load(salvage.rows(|| report.advance(1)).map(|row| {
        let Salvaged { key, value, may_be_older } = row?;
        if may_be_older {
            subject(&key, &value).inspect(|subject| report.found(&format!("may be older: {subject}")));
        } else if [row_key::own(), row_key::records(), row_key::all_map_numbers()].contains(&row_key::table(&key)) {
            latest.insert(key.clone());
        }
        Ok((key, value))
    }))?;
    // This moves them to the last level.
    tables.merge_some()?;
    Ok(latest)
}

/// Points outdated headers at the cells that a cleanup has moved since. The audit would otherwise delete those cells.
fn reconnect_moved_cells(tree: &Tree, is_certain: &dyn Fn(&Bytes) -> bool) -> Result<(), StoreError> {
    let (view, mut headers) = (tree.view_of_tables(), BTreeMap::new());
    let mut rows = view.iter(Range::prefix(row_key::names()));
    while let Some((row, value)) = rows.next()? {
        if let Ok(mut header) = Header::of_row(&value)
            && let Some(old) = header.spread_data_type().filter(|_| !is_certain(&row))
            && let Some(moved) = find_moved(&view, old)?
        {
            header.data_type = Some(moved);
            headers.insert(row.clone(), header.encode(&row_value::key_of(row, &value)?));
        }
    }
    if headers.is_empty() { Ok(()) } else { tree.put_in_tables(headers) }
}

/// Names the objects that the log has made anew, although they may have had content in a gap.
fn report_partial(
    salvage: &Salvage,
    copied: &dyn View,
    replayed: &dyn View,
    report: &dyn Observer,
) -> Result<(), StoreError> {
    salvage.gaps().filter(|gap| gap.meets(row_key::names())).try_for_each(|gap| {
        replayed.scan(gap.clone(), &mut |row, value| {
            if row.starts_with(row_key::names()) && copied.get(&row)?.is_none() && salvage.may_lack(&row) {
                report.found(&format!("may be incomplete or older: {}", subject(&row, &value).unwrap_or_default()));
            }
            Ok(ControlFlow::Continue(()))
        })
    })
}

/// Replays as much of the log as can be read. Returns the last position, and whether no entry is missing.
fn replay_log(
    store: &EmbeddedOptions,
    tree: &Tree,
    is_certain: impl Fn(&Bytes) -> bool,
) -> Result<(LogPosition, bool), LogError> {
    let held = metadata::position_held(&tree.view()).unwrap_or_default();
    let expected = match metadata::log_name(&tree.view()) {
        Ok(Some(NO_LOG)) if is_certain(&row_key::own_log().row) => ExpectedLog::None,
        Ok(Some(name)) if is_certain(&row_key::own_log().row) => ExpectedLog::Named(name),
        _ => ExpectedLog::Any,
    };
    let whole = whole_log(store, held, expected);
    let is_whole = whole.is_ok();
    let is_held_certain = is_certain(&row_key::own_position().row);
    let entries = whole.or_else(|_| log::salvage(&store.dir.join(LOG_DIR), held, is_held_certain, expected))?;
    // The repair replaces an actor or a bound of the clock that it cannot read.
    let actor = metadata::clock_bound(&tree.view()).and(metadata::actor(&tree.view())).unwrap_or_default();
    let replayed = replay(tree, entries, held, actor, store.rows, store.unflushed_size_bytes_max, None)?;
    replayed.disk_full.map_or(Ok((replayed.last, is_whole)), |error| Err(error.into()))
}

/// Moves the old files aside, and the new tables into their place. Returns the directory with the old files.
fn install(dir: &Path) -> io::Result<PathBuf> {
    let finished = dir.join(REPAIRED_DIR);
    let numbered = |number: u64| dir.join(ASIDE_DIR).join(number.to_string());
    let free = (1..u64::MAX).find(|&number| !numbered(number).exists()).unwrap_or_default();
    let is_resumed = !finished.join(REPORT).exists();
    let aside = numbered(free - u64::from(is_resumed));
    fs::create_dir_all(&aside)?;
    [dir, &dir.join(ASIDE_DIR)].into_iter().try_for_each(|dir| File::open(dir)?.sync_all())?;
    rename(&finished.join(REPORT), &aside.join(REPORT))?;
    for name in [TABLES_DIR, LOG_DIR] {
        rename(&dir.join(name), &aside.join(name))?;
    }
    rename(&finished.join(TABLES_DIR), &dir.join(TABLES_DIR))?;
    fs::remove_dir(finished)?;
    Ok(aside)
}

/// Renames a file or directory durably, if it exists.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        renamed => renamed?,
    }
    [to, from].into_iter().filter_map(Path::parent).try_for_each(|dir| File::open(dir)?.sync_all())
}

/// Passes findings on, and writes them to a file. It drops those from before the file is open, since the repair comes
/// to them again.
struct Report<'a> {
    observer: &'a dyn Observer,
    file: RefCell<Option<BufWriter<File>>>,
    error: Cell<Option<io::Error>>,
}

impl Report<'_> {
    fn open(&self, path: &Path) -> io::Result<()> {
        self.file.replace(Some(BufWriter::new(File::create(path)?)));
        Ok(())
    }

    fn close(self) -> io::Result<()> {
        self.error.into_inner().map_or(Ok(()), Err)?;
        self.file.into_inner().map_or(Ok(()), |file| file.into_inner()?.sync_all())
    }
}

impl Observer for Report<'_> {
    fn begin(&self, step: &'static str, total: u64) {
        self.observer.begin(step, total);
    }

    fn advance(&self, units: u64) {
        self.observer.advance(units);
    }

    fn found(&self, line: &str) {
        let Some(file) = &mut *self.file.borrow_mut() else { return };
        self.observer.found(line);
        if let Err(error) = writeln!(file, "{line}") {
            self.error.set(Some(error));
        }
    }
}
