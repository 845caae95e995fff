//! The sections of an object's partition. The key of each row begins with its section.

/// One row for each actor that has written content of a data type.
pub(super) const HEADS: i64 = 0;
/// Plain values and tombstones.
pub(super) const SIBLINGS: i64 = 1;
/// The content of a data type.
pub(super) const CONTENT: i64 = 2;
/// Parts of large values.
pub(super) const CHUNKS: i64 = 3;
/// Not a part of an object: which writes of an actor are complete.
pub(super) const PROGRESS: i64 = 4;
/// Not a part of an object: which servers run, or have left writes unfinished.
pub(super) const SERVERS: i64 = 5;
/// Shows that the write of an attempt with an idempotency key has arrived, until that key is noted as used.
pub(super) const PROOFS: i64 = 6;
/// Not a part of an object: idempotency keys, and the hours that have any.
pub(super) const KEYS: i64 = 7;
/// Not a part of an object: the entries of change feeds, and the buckets and minutes that have any.
pub(super) const CHANGES: i64 = 8;
/// Not a part of an object: the journal of writes, and how far each datacenter has read it.
pub(super) const DATACENTERS: i64 = 9;
/// Not a part of an object: the expiry queue, and the state that its readers share.
pub(super) const EXPIRY: i64 = 10;
/// Not a part of an object: whether an attempt with an idempotency key takes effect, and its intent.
pub(super) const DECISIONS: i64 = 11;
