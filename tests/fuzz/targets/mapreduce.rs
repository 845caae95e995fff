//! Parses MapReduce jobs. Nothing may panic, and a term that is written must be the same when it is read again.
//! The first byte of the input is 0 for JSON, and any other byte for an external term. The text follows.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ombak::internals::erlang::external::{self, TermLimits};
use ombak::internals::erlang::{Term, json, print};
use ombak::internals::mapreduce::Job;
use ombak_fuzz::heap;

/// These limits are so low that short inputs reach them.
const LIMITS: TermLimits = TermLimits { depth_max: 16, terms_max: 500 };
const PRINTED_BYTES_MAX: usize = 60;

fuzz_target!(|input: &[u8]| {
    if let [form, text @ ..] = input {
        heap::bounded(input.len(), || run(*form == 0, &Bytes::copy_from_slice(text)));
    }
});

fn run(is_json: bool, text: &Bytes) {
    let term = if is_json { read_json(text) } else { external::decode(text, LIMITS).ok() };
    if let Some(term) = term {
        write(&term);
    }
    let content_type: &[u8] = if is_json { b"application/json" } else { b"application/x-erlang-binary" };
    // The client gets the error, which includes terms of the job.
    if let Err(error) = Job::parse(text, &Bytes::from_static(content_type), LIMITS) {
        assert!(!error.to_string().is_empty());
    }
}

fn read_json(text: &Bytes) -> Option<Term> {
    let term = json::parse(text, LIMITS.terms_max).ok()?;
    // A string can have half of a surrogate pair, and a name can be a fraction. These have no form in JSON.
    if let Ok(rendered) = json::render(&term) {
        let again = json::parse(rendered.as_bytes(), LIMITS.terms_max).expect("what was written is JSON");
        // Names that were not strings have become strings.
        assert_eq!(json::render(&again).as_ref(), Ok(&rendered), "{term:?} became {again:?}");
    }
    Some(term)
}

fn write(term: &Term) {
    // A text that was cut ends with three more bytes.
    assert!(print::term(term, PRINTED_BYTES_MAX).len() <= PRINTED_BYTES_MAX + 3);
    // Some terms have no form in JSON.
    let _ = json::render(term);
    let list = Term::List(vec![term.clone()]);
    let encoded = external::encode_list(std::slice::from_ref(term)).expect("what was read has no records");
    let limits = TermLimits { depth_max: usize::MAX, terms_max: usize::MAX };
    let again = external::decode(&encoded.into(), limits).expect("what was written is a term");
    assert!(same(&again, &list), "{list:?} became {again:?}");
}

fn same(left: &Term, right: &Term) -> bool {
    left.compare_exactly(right).is_eq()
}
