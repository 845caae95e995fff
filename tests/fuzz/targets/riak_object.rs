//! Decodes bytes as the value of an object of Riak, for each data type. A state that decodes must give cells that its
//! clock covers, and it must merge with itself.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ombak::internals::domain::cell::Payload;
use ombak::internals::domain::content::Content;
use ombak::internals::domain::datatype::DataType;
use ombak::internals::domain::hll::Registers;
use ombak::internals::domain::riak_object::{RiakObject, StateError};
use ombak::internals::domain::selection::LiveCells;
use ombak_fuzz::heap;

// Deflate can make a thousand bytes of one.
fuzz_target!(|input: &[u8]| heap::bounded(input.len() * 64, || run(input)));

fn run(input: &[u8]) {
    let content = Content { value: Bytes::copy_from_slice(input), ..Content::default() };
    let buckets = DataType::ALL.map(|data_type| (data_type, false));
    for (data_type, is_default_type) in buckets.into_iter().chain([(DataType::Counter, true)]) {
        let decode = |copies| RiakObject::decode(vec![content.clone(); copies], Some(data_type), is_default_type);
        let Ok(object) = decode(1) else { continue };
        if object.cells.is_empty() {
            assert_eq!(object.siblings, std::slice::from_ref(&content));
            continue;
        }
        let clock = LiveCells::new(object.cells.clone()).data_type_clock();
        assert!(object.siblings.is_empty() && object.cells.iter().all(|cell| clock.covers(cell.dot)));
        for cell in &object.cells {
            // A store must be able to read them again.
            if let Payload::Hll(hll) = &cell.payload {
                assert_eq!(
                    Registers::from_packed(hll.precision(), hll.form(), hll.packed().clone()).as_ref(),
                    Some(hll)
                );
            }
        }
        let (value, _) = object.into_values(Some(data_type));
        match decode(2) {
            // A merge applies pending removals, which a broken state may not have seen yet.
            Ok(twice) => assert!(twice.into_values(Some(data_type)).0 == value || data_type.has_context()),
            Err(error) => assert!(matches!(error, StateError::TooLarge(_))),
        }
    }
}
