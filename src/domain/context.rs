//! Causal contexts: what a client has seen of an object, and the opaque bytes that carry it.

use std::cmp::{Ordering, Reverse};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;

use super::cell::CellKey;
use super::dot::{ActorId, Dot, Time};
use super::key::ObjectName;
use super::listed_cells::ListedCells;

/// The writes to an object that a client has seen. For each actor, the context has a time, and the client has seen all
/// writes of this actor up to it.
///
/// Clones share a long list of entries. A request that removes many things needs the context of its client for each of
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CausalContext(Entries);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Entries {
    /// At most one entry. Nearly all contexts are short, since a server writes as one actor.
    Short(Option<(ActorId, Time)>),
    /// More entries, or listed cells.
    Long(Arc<Long>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Long {
    /// One entry for each actor, sorted by actor.
    entries: Vec<(ActorId, Time)>,
    listed: Option<Box<ListedCells>>,
}

impl Default for Entries {
    fn default() -> Self {
        Self::Short(None)
    }
}

impl CausalContext {
    /// A context that covers nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether the context covers nothing.
    pub fn is_empty(&self) -> bool {
        matches!(self.0, Entries::Short(None))
    }

    /// The cells that the client was shown in addition to the covered writes.
    pub(crate) fn listed(&self) -> Option<&ListedCells> {
        if let Entries::Long(long) = &self.0 { long.listed.as_deref() } else { None }
    }

    /// Adds listed cells, unless the context covers all of them. [`join`](Self::join) does not copy them.
    pub(crate) fn with_listed(self, listed: ListedCells) -> Self {
        if listed.latest().iter().all(|dot| self.covers(*dot)) {
            return self;
        }
        Self(Entries::Long(Arc::new(Long { entries: self.entries().to_vec(), listed: Some(Box::new(listed)) })))
    }

    /// Whether a cell is covered or listed. If the list is incomplete, the store refuses to remove a doubtful cell.
    pub(crate) fn may_have_shown(&self, key: &CellKey, dot: Dot) -> bool {
        self.covers(dot) || self.listed().is_some_and(|listed| listed.may_contain(key, dot))
    }

    /// The entries, sorted by actor.
    pub fn entries(&self) -> &[(ActorId, Time)] {
        match &self.0 {
            Entries::Short(entry) => entry.as_slice(),
            Entries::Long(long) => &long.entries,
        }
    }

    fn entry_mut(&mut self, at: usize) -> &mut (ActorId, Time) {
        match &mut self.0 {
            Entries::Short(entry) => &mut entry.as_mut_slice()[at],
            Entries::Long(long) => &mut Arc::make_mut(long).entries[at],
        }
    }

    /// The index of an actor's entry. If there is none, the error is the index at which to insert it.
    fn position(&self, actor: ActorId) -> Result<usize, usize> {
        self.entries().binary_search_by_key(&actor, |entry| entry.0)
    }

    /// The time up to which an actor's writes have been seen.
    pub fn time_of(&self, actor: ActorId) -> Option<Time> {
        self.position(actor).ok().map(|at| self.entries()[at].1)
    }

    /// Whether this context has seen the dot.
    pub fn covers(&self, dot: Dot) -> bool {
        self.time_of(dot.actor).is_some_and(|time| time >= dot.time)
    }

    /// Whether this context has seen everything that the other one has.
    pub fn covers_all(&self, other: &CausalContext) -> bool {
        other.entries().iter().all(|&(actor, time)| self.covers(Dot { actor, time }))
    }

    /// Adds a dot, and with it all earlier ones of its actor.
    pub fn see(&mut self, dot: Dot) {
        let entry = (dot.actor, dot.time);
        match self.position(dot.actor) {
            Ok(at) if self.entries()[at].1 >= dot.time => {}
            Ok(at) => *self.entry_mut(at) = entry,
            Err(at) => match &mut self.0 {
                Entries::Short(none @ None) => *none = Some(entry),
                Entries::Short(Some(other)) => {
                    let mut entries = vec![*other];
                    entries.insert(at, entry);
                    self.0 = Entries::Long(Arc::new(Long { entries, listed: None }));
                }
                Entries::Long(long) => Arc::make_mut(long).entries.insert(at, entry),
            },
        }
    }

    /// Adds everything that the other context has seen.
    pub fn join(&mut self, other: &CausalContext) {
        // A request that removes something twice joins its client's context with itself. That may be long.
        if let (Entries::Long(own), Entries::Long(others)) = (&self.0, &other.0)
            && Arc::ptr_eq(own, others)
        {
            return;
        }
        for &(actor, time) in other.entries() {
            self.see(Dot { actor, time });
        }
    }

    /// Lowers the entry of an actor to the last time that it has issued. So the context covers no dot that does not
    /// exist yet.
    pub fn clamp_to_issued(&mut self, actor: ActorId, issued: Time) {
        if let Ok(at) = self.position(actor)
            && self.entries()[at].1 > issued
        {
            self.entry_mut(at).1 = issued;
        }
    }
}

impl FromIterator<Dot> for CausalContext {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut dots = dots.into_iter().map(|dot| (dot.actor, dot.time));
        let Some(first) = dots.next() else { return Self::new() };
        let Some(second) = dots.next() else { return Self(Entries::Short(Some(first))) };
        let mut entries = vec![first, second];
        entries.extend(dots);
        Self::from_unsorted(entries)
    }
}

impl CausalContext {
    fn from_unsorted(mut entries: Vec<(ActorId, Time)>) -> Self {
        // A client may send very many entries in any order, so they are sorted once and not inserted one by one. The
        // latest entry of each actor comes first, and is kept.
        entries.sort_unstable_by_key(|&(actor, time)| (actor, Reverse(time)));
        entries.dedup_by_key(|entry| entry.0);
        match entries[..] {
            [only] => Self(Entries::Short(Some(only))),
            _ => Self(Entries::Long(Arc::new(Long { entries, listed: None }))),
        }
    }
}

impl Ord for CausalContext {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.entries(), self.listed()).cmp(&(other.entries(), other.listed()))
    }
}

impl PartialOrd for CausalContext {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The first byte of every context. Riak's own begin with 0x83 or 0x6b, so they are not taken for ours.
pub(super) const MAGIC: u8 = 0x0b;
/// The second byte: the version of the format.
const VERSION: u8 = 1;
/// The length of magic, version and object identity.
const HEAD_BYTES: usize = 2 + 8;
/// The length of an actor and its time.
const ENTRY_BYTES: usize = 8 + 8;
/// The length of the checksum, which is the CRC-32 of all before it.
const CHECKSUM_BYTES: usize = 4;
/// Listed cells follow a whole context, where release 0.4.0 ignores them. They start with these bytes and end with a
/// second checksum. Their length is odd, so [`checked_part`] cannot mistake them for entries.
const LIST_START: [u8; 3] = [MAGIC, 0, b'L'];

/// Why bytes are not a context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ContextError {
    /// There are too few bytes.
    #[error("the context is larger than {0} bytes")]
    Length(usize),
    /// The first two bytes are not those of a context of this version.
    #[error("the context has an unknown format version")]
    Version,
    /// The bytes were changed on their way, or their end is missing.
    #[error("the context's checksum does not match its content")]
    Checksum,
}

/// A hash that says to which object a context belongs. A context of another object counts as empty. All objects of a
/// server have the same actor, so its times would cover cells that the client never saw (`ARCHITECTURE.md#the-model`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectIdentity(u64);

impl ObjectIdentity {
    /// The identity of the object of this name.
    pub fn of(name: &ObjectName) -> Self {
        // This is FNV-1a over the parts of the name, each behind its length. The hash must never change, and need only
        // tell apart the keys that one client uses.
        let parts: [&[u8]; 3] = [&name.bucket.bucket_type, &name.bucket.bucket, &name.key];
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        for part in parts {
            let length = (part.len() as u64).to_be_bytes();
            let add = |hash: u64, &byte: &u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
            hash = length.iter().chain(part).fold(hash, add);
        }
        Self(hash)
    }
}

impl CausalContext {
    /// Encodes the context for clients. Equal contexts of one object have equal bytes, in every process and release.
    pub fn encode(&self, object: ObjectIdentity) -> Bytes {
        let mut out = BytesMut::with_capacity(HEAD_BYTES + self.entries().len() * ENTRY_BYTES + CHECKSUM_BYTES);
        out.put_u8(MAGIC);
        out.put_u8(VERSION);
        out.put_u64(object.0);
        for (actor, time) in self.entries() {
            out.put_u64(actor.0);
            out.put_u64(time.0);
        }
        let checksum = crc32fast::hash(&out);
        out.put_u32(checksum);
        if let Some(listed) = self.listed() {
            out.put_slice(&LIST_START);
            listed.encode(&mut out);
            let checksum = crc32fast::hash(&out);
            out.put_u32(checksum);
        }
        out.freeze()
    }

    /// The length of a context with so many actors, in bytes.
    pub fn bytes_of(actors: usize) -> usize {
        HEAD_BYTES + actors * ENTRY_BYTES + CHECKSUM_BYTES
    }

    /// How many actors a context names, by its length alone. The bytes are not checked.
    pub fn actors_in(bytes: &[u8]) -> usize {
        bytes.len().saturating_sub(HEAD_BYTES + CHECKSUM_BYTES) / ENTRY_BYTES
    }

    /// Whether these bytes claim to be a context of the object. Such a context can be empty, if its read saw only writes
    /// that are still arriving from another datacenter.
    pub(crate) fn is_of(bytes: &[u8], object: ObjectIdentity) -> bool {
        bytes.strip_prefix(&[MAGIC, VERSION]).is_some_and(|rest| rest.starts_with(&object.0.to_be_bytes()))
    }

    /// Decodes a context that [`encode`](Self::encode) wrote. The result is empty when there are no bytes, or when they
    /// are the context of another object. Most writers send none, so `object` is called only when there is one.
    ///
    /// Like Riak, this ignores what follows the context. Some clients send the context once for each sibling.
    ///
    /// # Errors
    /// When the bytes are not a context, or were changed.
    pub fn decode(bytes: &[u8], object: impl FnOnce() -> ObjectIdentity) -> Result<Self, ContextError> {
        if bytes.is_empty() {
            return Ok(Self::new());
        }
        if bytes.len() < HEAD_BYTES + CHECKSUM_BYTES {
            return Err(ContextError::Length(bytes.len()));
        }
        if !bytes.starts_with(&[MAGIC, VERSION]) {
            return Err(ContextError::Version);
        }
        let content = checked_part(bytes).ok_or(ContextError::Checksum)?;
        let (head, entries) = content.split_first_chunk::<HEAD_BYTES>().ok_or(ContextError::Length(bytes.len()))?;
        let [_, _, identity @ ..] = head;
        if u64::from_be_bytes(*identity) != object().0 {
            return Ok(Self::new());
        }
        let entry = |entry: &[u8; ENTRY_BYTES]| {
            let both = u128::from_be_bytes(*entry);
            Dot { actor: ActorId((both >> 64) as u64), time: Time(both as u64) }
        };
        let context: Self = entries.as_chunks().0.iter().map(entry).collect();
        let Some(mut rest) = bytes[content.len() + CHECKSUM_BYTES..].strip_prefix(&LIST_START) else {
            return Ok(context);
        };
        let listed = ListedCells::decode(&mut rest).ok_or(ContextError::Checksum)?;
        let checksum = crc32fast::hash(&bytes[..bytes.len() - rest.len()]);
        if rest.starts_with(&checksum.to_be_bytes()) {
            Ok(context.with_listed(listed))
        } else {
            Err(ContextError::Checksum)
        }
    }
}

/// Finds the end of the context at the beginning of the bytes, and returns what comes before its checksum.
///
/// A context does not say how long it is, so the checksum is tried at each possible end. All bytes together come first.
/// So a whole context is never taken for a shorter one.
fn checked_part(bytes: &[u8]) -> Option<&[u8]> {
    let (whole, checksum) = bytes.split_last_chunk()?;
    if whole.len() % ENTRY_BYTES == HEAD_BYTES && crc32fast::hash(whole).to_be_bytes() == *checksum {
        return Some(whole);
    }
    let mut end = HEAD_BYTES;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(bytes.get(..end)?);
    while hasher.clone().finalize().to_be_bytes() != *bytes.get(end..)?.first_chunk()? {
        hasher.update(bytes.get(end..end + ENTRY_BYTES)?);
        end += ENTRY_BYTES;
    }
    bytes.get(..end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::key::BucketName;

    fn dot(actor: u64, time: u64) -> Dot {
        Dot { actor: ActorId(actor), time: Time(time) }
    }

    fn identity(key: &'static str) -> ObjectIdentity {
        let bucket = BucketName::new(None, Bytes::from_static(b"b"));
        ObjectIdentity::of(&ObjectName { bucket, key: Bytes::from_static(key.as_bytes()) })
    }

    #[test]
    fn equal_contexts_are_equal_however_they_came_about() {
        let dots = [dot(2, 7), dot(1, 3), dot(1, 5)];
        for count in 0..=dots.len() {
            let gathered = CausalContext::from_iter(dots[..count].iter().copied());
            let mut seen = CausalContext::new();
            dots[..count].iter().for_each(|&dot| seen.see(dot));
            assert_eq!(gathered, seen);
            assert_eq!(gathered.cmp(&seen), Ordering::Equal);
        }
        assert_eq!(CausalContext::from_iter([dot(1, 3), dot(1, 5)]), CausalContext::from_iter([dot(1, 5)]));
        let ordered = [vec![], vec![dot(1, 3)], vec![dot(1, 3), dot(2, 1)], vec![dot(1, 4)], vec![dot(2, 1)]];
        assert!(ordered.map(CausalContext::from_iter).is_sorted());
    }

    #[test]
    fn covers_what_it_has_seen_and_no_more() {
        let context: CausalContext = [dot(1, 5), dot(2, 7), dot(1, 3)].into_iter().collect();
        assert!(context.covers(dot(1, 5)) && context.covers(dot(1, 1)) && context.covers(dot(2, 7)));
        assert!(!context.covers(dot(1, 6)) && !context.covers(dot(3, 1)));
        assert!(context.covers_all(&CausalContext::new()));
        assert!(!CausalContext::new().covers_all(&context));
    }

    #[test]
    fn many_entries_in_the_worst_order_are_read_at_once() {
        let dots = || (0..200_000).rev().flat_map(|actor| [dot(actor, 1), dot(actor, 2)]);
        let bytes = dots().collect::<CausalContext>().encode(identity("k"));
        let context = CausalContext::decode(&bytes, || identity("k")).unwrap();
        assert!(context.entries().iter().map(|&(actor, _)| actor).eq((0..200_000).map(ActorId)));
        assert!(dots().all(|dot| context.covers(dot)));
    }

    #[test]
    fn clamp_lowers_one_actor_only() {
        let mut context: CausalContext = [dot(1, 9), dot(2, 9)].into_iter().collect();
        context.clamp_to_issued(ActorId(1), Time(4));
        assert!(!context.covers(dot(1, 5)) && context.covers(dot(1, 4)) && context.covers(dot(2, 9)));
    }

    #[test]
    fn bytes_come_back_for_the_same_object_only() {
        let context: CausalContext = [dot(u64::MAX, 1), dot(2, u64::MAX)].into_iter().collect();
        let bytes = context.encode(identity("k"));
        assert_eq!(CausalContext::decode(&bytes, || identity("k")), Ok(context));
        assert_eq!(CausalContext::decode(&bytes, || identity("other")), Ok(CausalContext::new()));
        assert_eq!(CausalContext::decode(b"", || identity("k")), Ok(CausalContext::new()));
    }

    #[test]
    fn what_follows_a_context_is_ignored() {
        for actors in 0..4 {
            let context: CausalContext = (0..actors).map(|actor| dot(actor, 1)).collect();
            let bytes = context.encode(identity("k"));
            let newer = [dot(1, 9)].into_iter().collect::<CausalContext>().encode(identity("k"));
            for more in [&[0][..], &[0; ENTRY_BYTES], &bytes, &newer, &newer[..5]] {
                let joined = [&bytes, more].concat();
                assert_eq!(CausalContext::decode(&joined, || identity("k")), Ok(context.clone()), "{joined:?}");
            }
        }
    }

    #[test]
    fn the_actors_of_a_context_are_counted_unread() {
        for count in 0..4 {
            let context: CausalContext = (0..count).map(|actor| dot(actor, 1)).collect();
            let bytes = context.encode(identity("k"));
            assert_eq!(CausalContext::actors_in(&bytes), count as usize);
            assert_eq!(CausalContext::bytes_of(count as usize), bytes.len());
        }
        assert_eq!(CausalContext::actors_in(b""), 0);
    }

    #[test]
    fn damaged_or_strange_bytes_are_refused() {
        let context: CausalContext = [dot(1, 1)].into_iter().collect();
        let bytes = context.encode(identity("k"));
        for end in 1..bytes.len() {
            assert!(CausalContext::decode(&bytes[..end], || identity("k")).is_err(), "cut at {end}");
        }
        for i in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[i] ^= 0x40;
            assert!(CausalContext::decode(&damaged, || identity("k")).is_err(), "byte {i}");
        }
        assert_eq!(CausalContext::decode(&[0x83; 14], || identity("k")), Err(ContextError::Version));
    }

    #[test]
    fn listed_cells_follow_a_context_that_earlier_releases_can_read() {
        use crate::domain::cell::{Element, Path};

        let member = |name: &'static str| CellKey { path: Path::root(), element: Element::Member(name.into()) };
        let (plain, mut listed) = (CausalContext::from_iter([dot(1, 5)]), ListedCells::new(7));
        listed.add(&member("x"), dot(1, 9));
        let context = plain.clone().with_listed(listed);
        let shown = [("x", 9), ("y", 5), ("x", 8), ("y", 9)]
            .map(|(name, time)| context.may_have_shown(&member(name), dot(1, time)));
        assert_eq!(shown, [true, true, false, false]);

        let (bytes, plain) = (context.encode(identity("k")), plain.encode(identity("k")));
        assert_eq!(checked_part(&bytes), checked_part(&plain));
        assert_eq!(CausalContext::decode(&bytes.repeat(2), || identity("k")), Ok(context));
        assert_eq!(CausalContext::decode(&bytes, || identity("other")), Ok(CausalContext::new()));
        for at in plain.len() + LIST_START.len()..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 0x80;
            for bad in [&bytes[..at], &damaged[..]] {
                assert_eq!(CausalContext::decode(bad, || identity("k")), Err(ContextError::Checksum), "byte {at}");
            }
        }
    }
}
