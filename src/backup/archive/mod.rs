//! Job: keep a continuous backup of the embedded store in S3 or a directory, restore from it, and follow it as a
//! standby (`archive-format.md`).
//! Knows: dumps, the entries of the write-ahead log, the backlog, and the engine's loader.
//! Must not know: sockets of the server, the configuration, front ends.
#![deny(clippy::indexing_slicing)]

mod backend;
mod base;
mod chain;
mod choice;
mod decide;
mod directory;
mod error;
mod failover;
mod following;
mod heartbeat;
mod history;
mod lineage;
mod lineage_file;
mod log;
mod marks;
mod merge;
mod names;
mod plan;
mod problem;
mod record;
mod replay;
mod replica;
mod report;
mod resync;
mod retention;
mod roles;
mod s3;
mod segment;
mod shipper;
#[cfg(test)]
mod simulation;
mod startup;
mod storage;
mod survey;
mod time;
mod timeline;
mod tree;
mod write_count;

pub(crate) use self::choice::Choice;
pub(crate) use self::decide::promotion::PromotionMode;
pub(crate) use self::error::ArchiveError;
pub(crate) use self::failover::{Options, Promoted};
pub(crate) use self::following::Following;
pub(crate) use self::lineage_file::LineageFile;
pub(crate) use self::log::{LogCoverage, LogQuery, LoggedWrite};
pub(crate) use self::merge::{Merge, MergeOptions, MergeSummary};
pub(crate) use self::names::Point;
pub(crate) use self::plan::Plan;
pub(crate) use self::replay::{MapTarget, Replay};
pub(crate) use self::replica::{Applier, Replica};
pub(crate) use self::roles::Roles;
pub(crate) use self::s3::S3Options;
pub(crate) use self::shipper::{Shipper, ShipperOptions};
pub(crate) use self::startup::{Content, Overview, RestoredStore};
pub(crate) use self::storage::Storage;
pub(crate) use self::survey::{Survey, verify};
pub(crate) use self::time::Moment;
pub(crate) use self::write_count::dismiss;
