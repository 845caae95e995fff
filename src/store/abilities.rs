//! What only some stores can do. Each ability is a small trait, and the engine has a way without it.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::StoreFuture;
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::BucketName;
use crate::receipt::Receipt;

/// The abilities of a store.
#[derive(Clone, Copy, Default)]
pub(crate) struct Abilities<'a> {
    pub(crate) ages: Option<&'a dyn Ages>,
    pub(crate) shared_records: Option<&'a dyn SharedRecords>,
}

/// Has records that other servers change too. So its copy of them may be stale.
pub(crate) trait SharedRecords: Sync {
    /// Afterwards, [the records](super::StoreBase::records) have each change that any server acknowledged before this call.
    ///
    /// # Errors
    /// When they cannot be read.
    fn refresh(&self) -> StoreFuture<'_, ()>;

    /// The version of the records that a request which begins now must go by, and the time until which it should wait
    /// for them. This is cheap, and waits only briefly for a database that does not answer.
    fn due(&self) -> BoxFuture<'_, (u64, Instant)>;

    /// Waits until the version that this server knows is [due](Self::due) at all servers.
    fn propagate(&self) -> BoxFuture<'_, ()>;
}

/// Tells when objects were written last, at a cost that does not depend on their size.
pub(crate) trait Ages: Sync {
    /// For each key, the time of its [last write](crate::domain::expiry::last_write). Keys may repeat.
    ///
    /// # Errors
    /// When an object cannot be read.
    fn last_writes<'a>(
        &'a self,
        bucket: &BucketName,
        keys: &mut dyn Iterator<Item = &[u8]>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Option<Duration>>>;

    /// Does the same as [`Store::postings`](super::Store::postings). A posting may come with a time that is not after its object's last write.
    ///
    /// # Errors
    /// When they cannot be read.
    fn dated_postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<(Posting, Option<Duration>)>>;
}
