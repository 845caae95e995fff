//! Decides whether an imported object came from the cluster that an import is following.

use std::collections::HashSet;

use parking_lot::Mutex;

use super::record::Record;
use crate::domain::riak_clock;

/// A ring has at most 1,024 vnodes, but they get new IDs over the years.
const VNODES_MAX: usize = 100_000;

/// Riak derives this from the node's name and the time, so no two clusters share one.
type VnodeId = [u8; 8];

pub(crate) struct Source {
    address: String,
    /// The writers of the objects that this source has returned so far.
    vnodes: Mutex<HashSet<VnodeId>>,
}

impl Source {
    pub(crate) fn at(address: &str) -> Self {
        Self { address: address.to_owned(), vnodes: Mutex::default() }
    }

    pub(crate) fn note_writers(&self, vclock: &[u8]) {
        let (writers, mut known) = (vnodes_in(vclock), self.vnodes.lock());
        if known.len() < VNODES_MAX {
            known.extend(writers);
        }
    }

    /// Records of 0.4.0 and earlier have no address, so their writers identify the cluster.
    pub(crate) fn is_origin_of(&self, record: &Record) -> bool {
        match record.source {
            Some(_) => record.is_from(&self.address),
            None => vnodes_in(&record.vclock).any(|vnode| self.vnodes.lock().contains(&vnode)),
        }
    }
}

/// An actor is a vnode ID, optionally followed by an epoch. Strongly consistent and write-once objects have fixed actors,
/// which are the same in every cluster.
fn vnodes_in(vclock: &[u8]) -> impl Iterator<Item = VnodeId> + use<> {
    let actors = riak_clock::entries(vclock).into_iter().flatten().map(|entry| entry.actor);
    actors.filter(|actor| !actor.ends_with(b"eseq")).filter_map(|actor| actor.first_chunk().copied())
}

#[cfg(test)]
#[test]
fn a_record_without_an_address_belongs_to_the_cluster_that_has_its_vnode() {
    // The Erlang term `[{Actor, 1}]`.
    let vclock = |actor: &[u8]| [b"\x83l\0\0\0\x01h\x02", actor, b"a\x01j"].concat();
    let [vnode, with_epoch, other, consistent, write_once] = [
        &b"m\0\0\0\x08vnode-01"[..],
        b"m\0\0\0\x0cvnode-01\0\0\0\x01",
        b"m\0\0\0\x08vnode-02",
        b"d\0\x04eseq",
        b"m\0\0\0\x01\0",
    ]
    .map(vclock);
    let source = Source::at("riak:8087");
    [&vnode, &consistent, &write_once].into_iter().for_each(|vclock| source.note_writers(vclock));
    let record = |vclock: Vec<u8>| Record { vclock: vclock.into(), ..Record::default() };
    let found = [with_epoch, other, consistent, write_once].map(|vclock| source.is_origin_of(&record(vclock)));
    assert_eq!(found, [true, false, false, false]);
    assert!(!source.is_origin_of(&Record { source: Some("other:8087".into()), ..record(vnode) }));
}
