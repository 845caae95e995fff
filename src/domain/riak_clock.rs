//! Recognises the vclocks and data type contexts that Riak makes. Programs that copy objects from Riak send them along.
//! They name only Riak's actors, so they cover nothing here.

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::{DeflateDecoder, ZlibDecoder};

use crate::erlang::Term;
use crate::erlang::external::{TermLimits, decode};

/// The largest clock, before and after it is inflated. This is enough for a thousand actors; Riak prunes at 50.
const BYTES_MAX: usize = 64 * 1024;
const LIMITS: TermLimits = TermLimits { depth_max: 8, terms_max: 16 * 1024 };

/// Whether the bytes begin with a clock in one of Riak's encodings.
pub(crate) fn is_riak_clock(bytes: &[u8]) -> bool {
    matches!(clock(&bytes[..bytes.len().min(BYTES_MAX)]), Some(Term::List(entries)) if entries.iter().all(is_entry))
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

/// Whether a term is `{Actor, Counter}` or `{Actor, {Counter, Seconds}}`. Any term can be an actor.
fn is_entry(entry: &Term) -> bool {
    let Term::Tuple(pair) = entry else { return false };
    match &pair[..] {
        [_, Term::Integer(0..)] => true,
        [_, Term::Tuple(count)] => matches!(count[..], [Term::Integer(0..), Term::Integer(_)]),
        _ => false,
    }
}
