//! Counts requests by bucket, key and client while `ombak top` takes a sample. Otherwise, a request only reads a flag.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;

use super::sketch::Sketch;
use super::snapshot::{bucket_text, name_text};
use crate::support::telemetry::registry::{self, Listed};

/// A bucket or an Atomix map, or a key in one of them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) bucket: String,
    pub(super) key: Option<String>,
    pub(super) is_atomix: bool,
}

/// The connections that `ombak top` shows in one line.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) address: Option<IpAddr>,
    pub(super) user: Option<String>,
    pub(super) protocol: &'static str,
}

impl Origin {
    pub(super) fn of(protocol: &'static str, peer: Option<SocketAddr>, user: Option<&str>) -> Self {
        let user = user.map(|user| name_text(user.as_bytes()));
        Self { address: peer.map(|peer| peer.ip()), user, protocol }
    }
}

#[derive(Default)]
pub(super) struct Counts {
    pub(super) buckets: Sketch<Target>,
    pub(super) keys: Sketch<Target>,
    pub(super) clients: Sketch<Origin>,
}

/// Requests are counted until this is dropped.
pub(super) struct Counting {
    counts: Arc<Mutex<Counts>>,
    _listed: Listed,
}

impl Counting {
    pub(super) fn start() -> Self {
        let counts = Arc::<Mutex<Counts>>::default();
        Self { _listed: registry::add_observer(counts.clone()), counts }
    }

    pub(super) fn finish(self) -> Counts {
        std::mem::take(&mut self.counts.lock())
    }
}

fn samples() -> Vec<Arc<Mutex<Counts>>> {
    registry::entries::<Arc<Mutex<Counts>>>()
}

/// Whether requests are being counted. Check this before you prepare the arguments of the functions below.
#[inline]
pub(crate) fn is_on() -> bool {
    registry::has_observer::<Arc<Mutex<Counts>>>()
}

/// Counts a request for a bucket, or one item of a batch.
pub(crate) fn count_bucket(bucket_type: &[u8], bucket: &[u8], key: Option<&[u8]>) {
    count(bucket_type, bucket, key, false);
}

/// Counts a request for a key of an Atomix map.
pub(crate) fn count_atomix(namespace: &[u8], name: &[u8], key: &[u8]) {
    count(namespace, name, Some(key), true);
}

fn count(space: &[u8], name: &[u8], key: Option<&[u8]>, is_atomix: bool) {
    let target = |key: Option<&[u8]>| Target { bucket: bucket_text(space, name), key: key.map(name_text), is_atomix };
    for counts in samples() {
        let mut counts = counts.lock();
        counts.buckets.count((space, name, is_atomix), || target(None));
        if key.is_some() {
            counts.keys.count((space, name, key, is_atomix), || target(key));
        }
    }
}

pub(in crate::support::telemetry) fn count_client(
    protocol: &'static str,
    peer: Option<SocketAddr>,
    user: Option<&str>,
) {
    for counts in samples() {
        let mut counts = counts.lock();
        counts.clients.count((peer.map(|peer| peer.ip()), user, protocol), || Origin::of(protocol, peer, user));
    }
}
