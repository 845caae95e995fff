//! Decodes bytes as the header row of an object in the embedded store, and then reads and changes its packed cells.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ombak::internals::store::embedded::fuzzing::use_header;
use ombak_fuzz::heap;

// Each cell has the path of all fields around it.
fuzz_target!(|input: &[u8]| heap::bounded(input.len() * 64, || use_header(&Bytes::copy_from_slice(input))));
