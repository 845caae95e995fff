//! Reads a whole data directory, and changes nothing.

use std::path::Path;

use super::audit::Audit;
use super::findings::{Observer, subjects_in};
use crate::domain::atomix::Partitions;
use crate::store::embedded::directory::{self, Format, OpenError, TABLES_DIR};
use crate::store::embedded::examine::examine;
use crate::store::embedded::log::{LogError, Recovered};
use crate::store::embedded::log_entry::LogEntry;
use crate::store::embedded::migrate;
use crate::store::embedded::options::EmbeddedOptions;
use crate::store::embedded::tree::file_fault::{FaultKind, FileFault};
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::salvage::Salvage;
use crate::store::embedded::tree::table_files::TableFiles;
use crate::store::embedded::tree::table_list::FILES_DIR;

/// Checks a directory. Returns whether it is sound. If not, the observer has heard why.
pub(crate) fn check(
    options: &EmbeddedOptions,
    partitions: Partitions,
    observer: &dyn Observer,
) -> Result<bool, OpenError> {
    let _lock = directory::lock_shared(&options.dir)?;
    directory::refuse_half_repaired(&options.dir)?;
    let (tables, faults) = check_files(options, observer)?;
    if faults.is_empty() {
        return check_rows(&options.dir, &tables, partitions, observer);
    }
    faults.iter().for_each(|fault| observer.found(fault));
    let salvage = Salvage::new(&tables).map_err(|error| failed(&options.dir, error))?;
    salvage.gaps().flat_map(subjects_in).for_each(|subjects| observer.found(&format!("may be lost: {subjects}")));
    Ok(false)
}

pub(super) fn failed(dir: &Path, reason: impl ToString) -> OpenError {
    OpenError::Failed { dir: dir.to_owned(), reason: reason.to_string() }
}

/// Makes sure that a directory has data of the current format. Returns the fault of the file that says so, if any.
pub(crate) fn current_format(dir: &Path) -> Result<Option<FileFault>, OpenError> {
    directory::refuse_half_restored(dir)?;
    let has_tables = dir.join(TABLES_DIR).join(FILES_DIR).is_dir();
    let is_format = |text: &str| text.starts_with("ombak ") && text.ends_with('\n');
    let kind = match directory::read_format(dir) {
        Ok(format) if matches!(format, Format::Earlier { .. }) || migrate::has_engine(dir).unwrap_or(false) => {
            return Err(failed(
                dir,
                "the directory uses the format of an earlier release: run `ombak serve` to convert it",
            ));
        }
        Ok(Format::Current) => return Ok(None),
        Ok(_) if has_tables => FaultKind::Missing,
        Ok(_) => return Err(failed(dir, "there is no data directory at this path; specify one with --data-dir")),
        Err(OpenError::Format { found, .. }) if has_tables && !is_format(&found) => FaultKind::Damaged,
        Err(error) => return Err(error),
    };
    Ok(Some(FileFault::new(dir.join("FORMAT"), kind)))
}

/// Verifies all files. Returns the tables, and a line for each fault.
pub(super) fn check_files(
    options: &EmbeddedOptions,
    observer: &dyn Observer,
) -> Result<(TableFiles, Vec<String>), OpenError> {
    let (dir, tables_dir) = (&options.dir, options.dir.join(TABLES_DIR));
    let format = current_format(dir)?;
    let mut tables = TableFiles::open(&tables_dir, options.cache_size_bytes);
    observer.begin("verifying files", tables.size_bytes());
    tables.verify(&|bytes| observer.advance(bytes));
    if let Some(fault) = tables.faults.iter().find(|fault| matches!(fault.kind, FaultKind::Inaccessible(_))) {
        return Err(failed(dir, fault));
    }
    let mut faults: Vec<_> = format.iter().chain(&tables.faults).map(FileFault::to_string).collect();
    match examine(options, &tables_dir, false).map(|examined| decode_log(examined.recovered)) {
        Ok(Ok(())) => {}
        Ok(Err(LogError::Io(error))) | Err(OpenError::Log { error: LogError::Io(error), .. }) => {
            return Err(failed(dir, LogError::Io(error)));
        }
        Ok(Err(error)) | Err(OpenError::Log { error, .. }) => faults.push(error.to_string()),
        Err(error) => faults.extend(tables.faults.is_empty().then(|| error.to_string())),
    }
    Ok((tables, faults))
}

fn decode_log(mut recovered: Recovered) -> Result<(), LogError> {
    while let Some((_, entry)) = recovered.next()? {
        LogEntry::decode(entry)?;
    }
    Ok(())
}

/// Checks the rows of verified tables. Returns whether they agree with each other.
pub(super) fn check_rows(
    dir: &Path,
    tables: &TableFiles,
    partitions: Partitions,
    observer: &dyn Observer,
) -> Result<bool, OpenError> {
    let Some(set) = tables.set() else { return Ok(false) };
    observer.begin("reading objects", set.versions());
    let mut is_sound = true;
    let mut note = |_, _| {
        is_sound = false;
        Ok(())
    };
    let derived = Audit::new(&TreeView::of_tables(set), &[], observer, &mut note, false).run(partitions);
    if let derived @ 1.. = derived.map_err(|error| failed(dir, error))? {
        observer.found(&format!("{derived} rows, such as index entries, do not agree with their objects"));
    }
    Ok(is_sound)
}
