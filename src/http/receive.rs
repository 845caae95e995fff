//! Reads the bodies of requests, within limits.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::{Instant, timeout_at};

use super::riak::error::Refusal;
use crate::door::{Budget, Share};

/// The limits for a body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The greatest size, in bytes.
    pub(super) bytes_max: usize,
    /// The greatest size for which no part of the budget is needed, in bytes.
    pub(super) small_bytes_max: usize,
    /// The time for the body to arrive.
    pub(super) patience: Duration,
}

/// Reads the body of a request. A large body waits for its part of the budget.
pub(super) async fn read(body: Incoming, bounds: Bounds, budget: &Budget) -> Result<(Bytes, Share), Refusal> {
    let Bounds { bytes_max, small_bytes_max, patience } = bounds;
    let announced = body.size_hint().upper();
    if announced.is_some_and(|bytes| bytes > bytes_max as u64) {
        return Err(Refusal::BodyTooLarge { bytes_max });
    }
    let mut share = Share::default();
    // Without a known length, only a small part of the body is read at first. Then it waits for the budget of the
    // largest body.
    let mut free = small_bytes_max;
    if let Some(bytes) = announced.map(|bytes| bytes as usize).filter(|bytes| *bytes > small_bytes_max) {
        share = budget.bytes(bytes).await;
        free = bytes;
    }
    let mut deadline = Instant::now() + patience;
    let mut body = body;
    let mut first = Bytes::new();
    let mut more = BytesMut::new();
    loop {
        let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(|_| Refusal::BodyTimeout)? else { break };
        let Ok(data) = frame.map_err(Refusal::Body)?.into_data() else { continue };
        let bytes = first.len().max(more.len()) + data.len();
        if bytes > bytes_max {
            return Err(Refusal::BodyTooLarge { bytes_max });
        }
        if bytes > free {
            share = budget.bytes(bytes_max).await;
            free = bytes_max;
            // The client is not responsible for this wait.
            deadline = Instant::now() + patience;
        }
        if first.is_empty() {
            // Most bodies arrive in one piece, which needs no copy.
            first = data;
            continue;
        }
        if more.is_empty() {
            more.reserve(announced.map_or(bytes, |bytes| bytes as usize));
            more.extend_from_slice(&first);
        }
        more.extend_from_slice(&data);
    }
    Ok((if more.is_empty() { first } else { more.freeze() }, share))
}
