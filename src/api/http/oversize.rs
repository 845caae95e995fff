//! Adds a sentence to the answers for heads that are too large or malformed. The library sends these answers itself,
//! without a body, and has no hook for them.

use bytes::Bytes;

/// The beginning of each such answer, and its sentence.
const SENTENCES: [(&str, &str); 3] = [
    ("HTTP/1.1 400 ", "The request headers are malformed or did not arrive in time. In a URL, write a space as %20.\n"),
    ("HTTP/1.1 414 ", "The URL is longer than 65534 bytes. Use the Protocol Buffers API for longer names.\n"),
    (
        "HTTP/1.1 431 ",
        "The URL and headers are too long, or there are too many headers: see http_header_size_bytes_max and \
         http_headers_max.\n",
    ),
];

/// The answer to send in place of this one, if it is one of those.
pub(super) fn explained(answer: &[u8]) -> Option<Bytes> {
    let (_, sentence) = SENTENCES.iter().find(|(status, _)| answer.starts_with(status.as_bytes()))?;
    let (before, after) = std::str::from_utf8(answer).ok()?.split_once("Content-Length: 0\r\n")?;
    // The API has answers with the same status, and the text may be in the body of one.
    if before.contains("\r\n\r\n") {
        return None;
    }
    let length = sentence.len();
    Some(format!("{before}Content-Type: text/plain\r\nContent-Length: {length}\r\n{after}{sentence}").into())
}
