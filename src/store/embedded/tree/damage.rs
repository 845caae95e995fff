//! Tells damage in a table from other errors, and remembers the damaged tables.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use lsm_tree::Table;
use parking_lot::Mutex;
use rustix::io::Errno;

use crate::support::receipt::{FailureKind, StoreError};

/// The tables in which damage was found, by their numbers, with the texts of their errors.
#[derive(Default)]
pub(super) struct DamagedTables(Mutex<BTreeMap<u64, &'static str>>);

impl DamagedTables {
    /// The error for a failed read of a table. If the cause is damage, the table is noted.
    pub(super) fn note(&self, table: &Table, error: lsm_tree::Error) -> StoreError {
        if is_damage(&error) { self.add(table) } else { tables_error(error) }
    }

    /// Notes a damaged table, and logs it the first time. Returns the error for reads of the damaged part.
    pub(super) fn add(&self, table: &Table) -> StoreError {
        let mut tables = self.0.lock();
        let what = *tables.entry(table.id()).or_insert_with(|| {
            let file = table.path.display();
            tracing::error!(%file, "a table is damaged: until you run `ombak repair`, any request that reads the \
                damaged part will fail");
            // The error needs a static text. There is one for each damaged file.
            format!("a block of {} cannot be read; see `ombak repair --help`", file_name(table)).leak()
        });
        StoreError::Damaged { what }
    }

    /// The files of those tables that are damaged.
    pub(super) fn among<'a>(&self, tables: impl Iterator<Item = &'a Table>) -> Vec<String> {
        let damaged = self.0.lock();
        tables.filter(|table| damaged.contains_key(&table.id())).map(file_name).collect()
    }
}

/// The path of a table in the data directory.
fn file_name(table: &Table) -> String {
    format!("rows/tables/{}", table.id())
}

/// Whether a read has failed because of the file, and not for lack of rights, descriptors or memory.
pub(super) fn is_damage(error: &lsm_tree::Error) -> bool {
    match error {
        lsm_tree::Error::Io(error) => is_bad_file(error),
        _ => true,
    }
}

/// The same for an error of the system.
pub(super) fn is_bad_file(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData)
        || Errno::from_io_error(error) == Some(Errno::IO)
}

/// An error of the crate.
pub(super) fn tables_error(error: lsm_tree::Error) -> StoreError {
    match error {
        lsm_tree::Error::Io(error) if error.kind() == ErrorKind::WouldBlock => StoreError::DiskBusy,
        lsm_tree::Error::Io(error) => {
            StoreError::Failed { kind: FailureKind::of(&error), reason: format!("cannot write table files: {error}") }
        }
        error => StoreError::failed(format!("cannot write table files: {error}")),
    }
}
