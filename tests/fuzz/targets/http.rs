//! Sends any bytes over an HTTP connection. The server must answer with HTTP or not at all. No request may panic.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ombak_fuzz::conversation::exchange_http;
use ombak_fuzz::heap;

fuzz_target!(|input: &[u8]| heap::bounded(input.len(), || run(input)));

fn run(input: &[u8]) {
    let answers = exchange_http(input);
    let is_http_2 = input.starts_with(b"PRI * HTTP/2.0");
    assert!(answers.is_empty() || is_http_2 || answers.starts_with(b"HTTP/1."), "{}", answers.escape_ascii());
    // Clients get this text if their request has panicked.
    let fault = b"because of an internal error";
    assert!(!answers.windows(fault.len()).any(|part| part == fault), "{}", answers.escape_ascii());
}
