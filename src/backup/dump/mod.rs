//! Job: write all that a store holds as one stream, read it, and fill another store from it (`dump-format.md`).
//! Knows: the traits of stores, cells, and which records belong to the data.
//! Must not know: any particular store, sockets, the configuration, front ends.
#![deny(clippy::indexing_slicing)]

mod batches;
mod blocks;
mod convert;
mod error;
mod generated;
mod last_backup;
mod reader;
mod restore;
mod summary;
mod writer;

pub(crate) use self::batches::{Batch, read_ahead};
pub use self::blocks::BlockWriter;
pub(crate) use self::blocks::VERSION;
pub use self::error::DumpError;
pub(crate) use self::error::shown_object;
pub(crate) use self::last_backup::{last_backup_seconds, note_backup};
pub(crate) use self::reader::Reader;
pub use self::reader::verify;
pub(crate) use self::restore::{Target, check_empty, load, map_delta, note_copy};
pub(crate) use self::summary::Summary;
pub(crate) use self::writer::{Backup, Chunk, Progress};
