//! Job: keep the Atomix maps of several servers equal, and make one of them the primary (`group-design.md`).
//! Knows: the view and the leases in etcd, the maps of this member, what a primary asks of a backup.
//! Must not know: how members reach each other, clients, which store it is.
//!
//! `view`, `membership`, `machine`, `lead` and `link` do no I/O, and `simulation` runs them. The other modules give them
//! a clock, a disk and etcd.

mod admin;
mod admission;
mod cluster;
mod driver;
mod etcd;
mod lead;
mod link;
mod machine;
mod member;
mod membership;
mod options;
mod peers;
mod record;
mod roster;
#[cfg(test)]
mod simulation;
mod status;
mod view;

pub(crate) use self::admin::ChangeError;
pub(crate) use self::cluster::Location;
pub(crate) use self::driver::{Dial, Running};
pub(crate) use self::etcd::EtcdOptions;
pub(crate) use self::link::{Backup, Listing, Round};
pub(crate) use self::machine::{Call, LinkError, RejectedCall};
pub(crate) use self::member::Group;
pub(crate) use self::options::{GroupOptions, Rules};
pub(crate) use self::peers::{Follower, Link};
pub(crate) use self::record::{doubt_of_stopped, note_start_alone};
pub(crate) use self::roster::{Shard, Topology};
pub(crate) use self::status::{ClusterStatus, Status};
pub(crate) use self::view::Share;
