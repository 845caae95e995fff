//! The limits that all indexes share.

const MIB: usize = 1024 * 1024;

pub(super) const INDEXES_MAX: usize = 256;
pub(super) const NAME_BYTES_MAX: usize = 255;
// Each server has all records in memory, and over Cassandra reads them in one request.
pub(super) const SCHEMAS_MAX: usize = 1000;
pub(super) const SCHEMA_BYTES_MAX: usize = 512 * 1024;
pub(super) const SCHEMAS_BYTES_MAX: usize = 8 * MIB;

/// Queries that run at once. Each has a few MiB, and takes more from the budget for answers.
pub(super) const QUERIES_MAX: usize = 4;
pub(super) const WINDOW_BYTES: usize = 4 * MIB;

// One index is written at a time. It has either a batch and the objects in work, or one large object.
pub(super) const BATCH_BYTES: usize = 48 * MIB;
pub(super) const SMALL_OBJECTS_TOGETHER: usize = 32;
pub(super) const SMALL_OBJECT_BYTES: usize = MIB;
pub(super) const MEDIUM_OBJECT_BYTES: usize = 16 * MIB;
pub(super) const LARGE_OBJECT_BYTES: usize = 160 * MIB;

/// One merge up to this size runs at a time, and one larger one. Each takes a quarter of its size in memory.
pub(super) const SMALL_MERGE_BYTES: u64 = 16 * MIB as u64;
/// Writers that stay open between two commits. Each has a few threads.
pub(super) const WRITERS_MAX: usize = 4;
