//! Sends listings of keys and of buckets as a stream.

use bytes::Bytes;

use crate::api::pbc::message::Reply;
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::api::pbc::service::stream::{MakeReplies, Next};
use crate::engine::Listing;
use crate::support::receipt::Receipt;

/// Makes a frame for each page of names. A last frame is empty and marks the end.
pub(super) struct ListingFrames<F> {
    pub(super) listing: Listing,
    /// Makes a frame from names. The second argument is the field `done`.
    pub(super) frame: F,
}

impl<F> MakeReplies for ListingFrames<F>
where
    F: Fn(Vec<Bytes>, Option<bool>) -> Reply + Send + Sync + 'static,
{
    async fn next(&mut self, receipt: &mut Receipt) -> Result<Next, PbcRefusal> {
        Ok(match self.listing.next(receipt).await? {
            Some(names) => Next::More((self.frame)(names, None)),
            None => Next::Last((self.frame)(Vec::new(), Some(true))),
        })
    }
}
