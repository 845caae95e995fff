//! The commit log makes writes durable.
//!
//! Entries are appended in the order of their positions. All entries of one *frame* are on disk after one sync. The
//! tables get the rows later, from memory.
//!
//! The log consists of files of the same size. Their blocks are written before they are needed. So a later sync writes
//! data, and no metadata of the file system. Once the tables have all entries of a file durably, the file is used again
//! from its beginning. Each process has its own log. The next process replays the log into the tables, and then begins
//! a new one.

mod block;
pub(crate) mod disk;
mod file_list;
mod files;
mod frame;
mod recovery;
mod writer;

pub(crate) use self::disk::KEPT_BUFFER_BYTES_MAX;
pub(crate) use self::files::{LogOptions, files, is_left, remove, sync, write_empty};
pub(crate) use self::frame::{FrameBuilder, FrameLimits};
pub(crate) use self::recovery::LogError;
pub(crate) use self::recovery::{ExpectedLog, Recovered, check_sizes, recover, salvage};
pub(crate) use self::writer::Log;
