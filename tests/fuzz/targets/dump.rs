//! Reads bytes as a dump, and as the records of a dump with correct checksums. A sound dump must be refused once it is cut.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ombak::internals::dump::{BlockWriter, DumpError, verify};
use ombak_fuzz::heap;

/// With more, a short input could decompress to lists that exceed its memory.
const BLOCK_BYTES_MAX: usize = 32 * 1024;

fuzz_target!(|input: &[u8]| heap::bounded(input.len(), || run(input)));

fn run(input: &[u8]) {
    read(input);
    let mut dump = Vec::new();
    BlockWriter::new(&mut dump).unwrap().write(input).unwrap();
    read(&dump);
}

fn read(dump: &[u8]) {
    match verify(dump, BLOCK_BYTES_MAX) {
        Ok(summary) => {
            assert!(!summary.to_string().contains(|letter: char| letter.is_control() && letter != '\n'));
            assert!(verify(&dump[..dump.len() - 1], BLOCK_BYTES_MAX).is_err());
        }
        Err(DumpError::Unreadable { offset, .. }) => assert!(offset <= dump.len() as u64),
        Err(error) => panic!("a refusal without a place: {error}"),
    }
}
