//! Job: keep a continuous backup of the embedded store in S3 or a directory, restore from it, and follow it as a
//! standby (`archive-format.md`).
//! Knows: dumps, the entries of the write-ahead log, the backlog, and the engine's loader.
//! Must not know: sockets of the server, the configuration, front ends.
#![deny(clippy::indexing_slicing)]

mod base;
mod chain;
mod choice;
mod directory;
mod error;
mod history;
mod lineage;
mod names;
mod note;
mod plan;
mod replay;
mod retention;
mod roles;
mod s3;
mod segment;
mod shipper;
mod standby;
mod storage;
mod successors;
mod survey;
mod time;

pub(crate) use self::choice::choose_history;
pub(crate) use self::error::ArchiveError;
pub(crate) use self::history::History;
pub(crate) use self::lineage::is_replaced;
pub(crate) use self::plan::Plan;
pub(crate) use self::replay::{MapTarget, Replay};
pub(crate) use self::roles::Roles;
pub(crate) use self::s3::S3Options;
pub(crate) use self::shipper::{Shipper, ShipperOptions};
pub(crate) use self::standby::{Follower, Following, Promoted};
pub(crate) use self::storage::Storage;
pub(crate) use self::survey::{Survey, verify};
pub(crate) use self::time::Moment;
