//! Reads the vclocks and data type contexts that Riak makes. They name only Riak's actors, so they cover nothing here
//! but what was [imported](super::imported).

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::{DeflateDecoder, ZlibDecoder};

use super::context::MAGIC;
use crate::support::erlang::Term;
use crate::support::erlang::external::{TermLimits, decode, encode};

/// The largest clock, before and after it is inflated. This is enough for a thousand actors; Riak prunes at 50.
const BYTES_MAX: usize = 64 * 1024;
const LIMITS: TermLimits = TermLimits { depth_max: 8, terms_max: 16 * 1024 };

/// What a clock has seen of one actor.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ClockEntry {
    pub(crate) actor: Bytes,
    pub(crate) count: u64,
    /// The count, if it has more than 64 bits and `count` is at its limit. So it is in the vclock of a consistent object.
    wide_count: Option<i128>,
    /// The time of the last count. Only a vclock has it.
    pub(crate) seconds: Option<i128>,
}

/// Whether the bytes are something else than a context of Ombak. This does not decode them.
pub(crate) fn may_be_riak_clock(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| *first != MAGIC)
}

/// Whether the bytes begin with a clock in one of Riak's encodings.
pub(crate) fn is_riak_clock(bytes: &[u8]) -> bool {
    entries(bytes).is_some()
}

/// Whether the bytes are none at all, or a clock of Riak without entries.
pub(crate) fn is_empty(bytes: &[u8]) -> bool {
    bytes.is_empty() || (may_be_riak_clock(bytes) && entries(bytes).is_some_and(|entries| entries.is_empty()))
}

/// The entries of the clock that the bytes begin with.
pub(crate) fn entries(bytes: &[u8]) -> Option<Vec<ClockEntry>> {
    let Term::List(entries) = clock(&bytes[..bytes.len().min(BYTES_MAX)])? else { return None };
    entries.iter().map(entry).collect()
}

/// A vclock is deflated, or is in a pair with the name of its encoding. A context is a bare term.
fn clock(bytes: &[u8]) -> Option<Term> {
    let deflated = |bytes: &[u8]| term(&inflate(DeflateDecoder::new(bytes))?);
    match term(bytes) {
        None => deflated(bytes),
        Some(Term::Tuple(pair)) => match &pair[..] {
            [encoding, clock] if encoding.is_atom("encode_raw") => Some(clock.clone()),
            [encoding, Term::Binary(clock)] if encoding.is_atom("encode_zlib") => deflated(clock),
            _ => None,
        },
        bare => bare,
    }
}

fn term(bytes: &[u8]) -> Option<Term> {
    let bytes = match bytes {
        // A compressed term has the tag 80 and its length after the version.
        [version, 80, _, _, _, _, compressed @ ..] => {
            inflate([*version].as_slice().chain(ZlibDecoder::new(compressed)))?
        }
        plain => Bytes::copy_from_slice(plain),
    };
    decode(&bytes, LIMITS).ok()
}

fn inflate(decoder: impl Read) -> Option<Bytes> {
    let mut inflated = Vec::new();
    decoder.take(BYTES_MAX as u64).read_to_end(&mut inflated).ok()?;
    Some(inflated.into())
}

/// Reads `{Actor, Counter}` or `{Actor, {Counter, Seconds}}`. Any term can be an actor.
fn entry(entry: &Term) -> Option<ClockEntry> {
    let (actor, counted) = entry.as_pair()?;
    let (count, seconds) = match (counted, counted.as_pair()) {
        (&Term::Integer(count @ 0..), _) => (count, None),
        (_, Some((&Term::Integer(count @ 0..), &Term::Integer(seconds)))) => (count, Some(seconds)),
        _ => return None,
    };
    let actor = actor.as_binary().cloned().or_else(|| encode(actor).ok().map(Bytes::from))?;
    let narrow = u64::try_from(count).ok();
    Some(ClockEntry {
        actor,
        count: narrow.unwrap_or(u64::MAX),
        wide_count: narrow.is_none().then_some(count),
        seconds,
    })
}
