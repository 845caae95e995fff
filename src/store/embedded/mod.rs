//! The embedded store: a commit log, memtables, and tables on disk.
//!
//! A write becomes rows in the memtable, where everybody sees it. It also becomes an entry of the commit log, which
//! makes it durable. Reads search the memtable first, and then the tables. From time to time, the memtable is flushed
//! to a table. So a write costs one append, which it shares with other writes. A row that changed a thousand times is
//! written to a table once.
//!
//! `docs/internals/store.md` describes the design.

// The interface for the engine.
mod actors;
mod expiry_queue;
mod expiry_rows;
mod field_entries;
mod field_indexes;
mod local;
mod memory;
mod open_files;
mod options;
pub(crate) mod own_files;
mod snapshot;
mod store;
mod used_keys;

// The rows: their storage, their keys and values, and how objects and maps are stored in them.
mod maps;
mod metadata;
mod objects;
mod row_key;
mod row_value;
mod tree;

// Writes, the commit log, and the threads.
mod backlog;
mod bucket_sizes;
mod change_log;
mod change_rows;
mod cleanup;
mod commit;
mod committer;
mod disk_space;
mod flusher;
mod group_commit;
mod idleness;
mod log;
mod log_entry;
mod long_keys;
mod merge_signal;
mod merger;
mod prepare;
mod reclaim;
mod sync_timer;
mod threads;
mod throttle;

// The start of a store.
mod directory;
mod examine;
mod identity;
mod migrate;
mod open;
mod replay;
mod unsecured;

// Work on the directory of a store that this process has not opened.
pub(crate) mod checkpoint;
pub(crate) mod offline;

#[cfg(fuzzing)]
pub mod fuzzing;
#[cfg(test)]
mod tests;

pub(crate) use self::backlog::{Backlog, BacklogFile, Commit};
pub use self::directory::OpenError;
pub(crate) use self::disk_space::without_space_needed;
pub use self::idleness::Idleness;
#[cfg(test)]
pub(crate) use self::log::LogError;
pub use self::log::disk::{Disk, SystemDisk};
pub(crate) use self::log_entry::LogEntry;
pub(crate) use self::memory::MemoryShares;
pub(crate) use self::open_files::open_files_max;
pub use self::options::{Durability, EmbeddedOptions, RowLimits};
pub use self::store::EmbeddedStore;
pub use self::tree::counts::RowCounts;
