//! Job: keep cells. A store reads the cells that an operation needs, commits deltas, and lists names.
//! Knows: the domain's cells, floors and deltas, and their rows.
//! Must not know: operations, requests, the engine above it, any protocol.
//!
//! A [`Store`] consists of six required parts, and has one of two [modes](Mode). A caller takes only the part that it
//! needs. The embedded store also keeps [Atomix maps](maps).
//!
//! # The contract of every store
//!
//! - A delta is applied as a whole or not at all. Reads see it once `commit` has returned. The caller passes in a
//!   [`Receipt`], which resolves once the delta is durable.
//! - Every read takes a receipt too. The receipt notes the writes that the read has seen, even if the read fails. Once
//!   it resolves, the result may be passed on to others.
//! - A read takes the memory for large plain values from its receipt before it loads them, and may wait for that.
//! - A reader that rests between two pages holds nothing that writers need.
//! - Times are issued under a [`Grant`]. Nothing is written under a grant that has ended.
//! - No two deltas have the same dot, even if they change different objects. For each object, the times of one actor
//!   rise. So a put replaces the cell that its actor already has at the same key.
//! - A delta may [merge](Delta::merging) cells of other writers. They keep their dots, and may arrive in any order and
//!   more than once. The latest cell of each actor at a key counts.
//! - A server makes its updates of one object one after another. It holds the lock of the object from the read until
//!   the write is made. Reads may run at any time.
//! - A write that has begun is completed, even if its future is dropped. If writes take time, the store makes them in
//!   tasks of its own. Later writes of the object, and reads that prepare a write, then wait for them.
//! - Every delta with cells of a data type also writes the presence cell of the root. That cell says whether the object
//!   has a data type. Only a floor of the root's subtree removes it.
//! - Reads return live cells only. These are the cells that no floor covers.
//! - An object is in an index under the terms of all its values, as soon as its delta is visible.
//! - An object is listed as long as it has a data type, or a value that is no tombstone.
//! - Records change by compare and set. If other servers can change them too, the store reports these changes.
//!
//! # With one server that writes
//!
//! - A read shows the state of one moment, even if it continues page by page.
//! - Writes become durable in their order. So after a crash, the store has all writes up to one of them, and none after
//!   it.
//! - A store may call writes durable before they are on disk. Then a power failure may take the last ones. It never
//!   takes a write whose receipt has [waited for the disk](Receipt::wait_for_sync), nor an earlier one.
//! - The store deletes a floor once everything that it covers is deleted. It has received all writes in its context by
//!   then, and none of them arrives again.
//! - After a write that failed, or may have failed, the store takes no more writes. All later ones get
//!   [`StoreError::ReadOnly`]. If the error says that [the disk is full](StoreError::is_disk_full), writes resume once
//!   the disk has free space. The writes whose outcome was unknown then become durable, before any later one.
//!
//! # With several servers that write
//!
//! - Each server writes as an actor of its own. Two servers may update the same object, and neither has seen the update
//!   of the other.
//! - A cell may arrive after the floor that covers it, and is not live then either. So the store keeps floors for as
//!   long as such cells may arrive.
//! - Reads see all of a delta once its `commit` has returned. Before that they may see a part of it.
//! - A snapshot shows each object at a moment of its own, which comes after the request for the snapshot.
//! - If a write fails, or its outcome is unknown, other requests go on as before.

mod backoff;
pub(crate) mod cassandra;
pub(crate) mod change_log;
mod control;
mod datacenter_report;
pub(crate) mod embedded;
mod encoding;
pub(crate) mod expiry_queue;
mod fence;
mod field_indexes;
mod grant;
pub(crate) mod local;
pub(crate) mod map_copies;
pub(crate) mod maps;
mod objects;
pub(crate) mod pacing;
mod partition;
pub(crate) mod records;
mod shared;
pub(crate) mod used_keys;
pub(crate) mod write_budget;

use self::change_log::ChangeLog;
use self::expiry_queue::ExpiryQueue;
use self::objects::{RegisterOf, values_bytes};
use self::used_keys::UsedKeys;

pub(crate) use self::backoff::Backoff;
pub use self::control::Control;
pub(crate) use self::control::Mode;
pub(crate) use self::fence::{Fence, FenceReason};
pub(crate) use self::field_indexes::FieldIndexes;
pub(crate) use self::grant::Grant;
pub(crate) use self::local::{BulkLoad, LocalStore};
pub(crate) use self::objects::{Ahead, DatedPosting, Layout, ObjectState, Resolve, Seen, StoreFuture};
pub use self::objects::{CellPages, CellRange, Demand, Objects, OpenObject, Snapshot};
pub use self::records::{RecordStore, Records};
pub(crate) use self::shared::{
    DatacenterStatus, OtherDatacenters, PreparedClaim, Recovery, Replication, ResolveRace, Scan, SharedRecords,
    SharedStore,
};

/// The name of the record with users and permissions.
pub(crate) const SECURITY_RECORD: &[u8] = records::SECURITY.as_bytes();

/// The file in a data directory whose time is that of the last backup.
pub(crate) const LAST_BACKUP_FILE: &str = "LAST_BACKUP";
/// The file in a data directory that has a recent jump of the clock.
pub(crate) const CLOCK_FILE: &str = "CLOCK";

/// The folder of the search indexes in a data directory. No store reads or copies it.
pub(crate) const SEARCH_DIR: &str = "search";

pub trait Store: Objects + RecordStore {
    fn used_keys(&self) -> &dyn UsedKeys;

    fn change_log(&self) -> &dyn ChangeLog;

    fn expiry_queue(&self) -> &dyn ExpiryQueue;

    fn field_indexes(&self) -> &dyn FieldIndexes;
}
