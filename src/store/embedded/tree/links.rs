//! Gives another directory the tables of one list, as hard links.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::file_fault::FileFault;
use super::table_list::{CURRENT, FILES_DIR, TableList};
use super::verified;

/// The size of the tables, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Linked {
    pub(crate) size_bytes: u64,
    /// The part of it that had to be copied, as to another file system.
    pub(crate) copied_bytes: u64,
}

/// Fills the new directory `to`. Nothing is synced. If a store runs on `from`, it may replace a file meanwhile: the
/// inner error then names it.
pub(crate) fn link_tables(from: &Path, to: &Path) -> io::Result<Result<Linked, FileFault>> {
    fs::create_dir_all(to.join(FILES_DIR))?;
    let list = match TableList::read(from) {
        Ok(list) => list,
        Err(fault) => return Ok(Err(fault)),
    };
    let missing = |path: &Path, error: io::Error| match error.kind() {
        ErrorKind::NotFound => Ok(Err(FileFault::of_read(path, error))),
        _ => Err(error),
    };
    for name in [CURRENT, &format!("v{}", list.version)] {
        if let Err(error) = fs::copy(from.join(name), to.join(name)) {
            return missing(&from.join(name), error);
        }
    }
    // The copy of `current` may name the next list already.
    if let Err(fault) = TableList::read(to) {
        return Ok(Err(fault));
    }
    match fs::copy(from.join(verified::NAME), to.join(verified::NAME)) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut linked = Linked::default();
    for table in list.tables {
        let [table, link] = [from, to].map(|dir| dir.join(FILES_DIR).join(table.id.to_string()));
        match fs::hard_link(&table, &link).map(|()| 0).or_else(|_| copy_table(&table, &link)) {
            Ok(copied_bytes) => linked.copied_bytes += copied_bytes,
            Err(error) => return missing(&table, error),
        }
        linked.size_bytes += link.metadata()?.len();
    }
    Ok(Ok(linked))
}

/// Whether the current list of `from` is still the one that `to` has got.
pub(crate) fn has_same_list(from: &Path, to: &Path) -> io::Result<bool> {
    Ok(fs::read(from.join(CURRENT))? == fs::read(to.join(CURRENT))?)
}

/// The copy keeps the time of the table, by which backup tools see that it has not changed.
fn copy_table(from: &Path, to: &Path) -> io::Result<u64> {
    let (mut table, mut copy) = (fs::File::open(from)?, fs::File::create_new(to)?);
    let size_bytes = io::copy(&mut table, &mut copy)?;
    // This fails if the server has deleted the table meanwhile, which may have cut it short.
    copy.set_modified(from.metadata()?.modified()?)?;
    Ok(size_bytes)
}
