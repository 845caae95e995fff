//! Follows the bytes of a connection from request to request, and refuses requests whose length is ambiguous.
//!
//! If a request has both `Content-Length` and `Transfer-Encoding`, this server and a proxy in front of it may disagree
//! about the end of its body. Then one of them takes a part of the body for another request. The HTTP library chooses
//! one of the headers and hides the other. So this module damages a second or unusual header of this kind before the
//! library reads it. The library then refuses the request and ends the connection.

use std::mem;

use super::url_escapes::RequestLine;

/// A byte that headers may not have, and the end of the head. The library refuses a head with such a byte, but only
/// when it sees the end.
pub(super) const SPOILER: [u8; 3] = *b"\0\n\n";

/// The stored part of a line, in bytes. A header with the length of the body fits in it.
const KEPT_MAX: usize = 64;

/// The position in the stream of requests.
#[derive(Debug, Default)]
pub(super) enum Framing {
    /// Between requests.
    #[default]
    Rest,
    Head(Head),
    /// In a body, or in a chunk with the line end after it. This has the number of bytes that are left.
    Data {
        left: u64,
        is_chunk: bool,
    },
    /// In the line before a chunk.
    ChunkSize {
        size: u64,
        is_read: bool,
    },
    /// In the lines after the last chunk. This has the length of the current line.
    Trailer {
        length: usize,
    },
    /// In a damaged head. All further bytes are replaced with line ends.
    Spoilt,
    /// The bytes are not followed any more. They are HTTP/2, or the library refuses them.
    Lost,
}

/// The state of a head that is not complete.
#[derive(Debug, Default)]
pub(super) struct Head {
    /// The beginning of the current line.
    line: Vec<u8>,
    /// Whether the request line is complete.
    has_begun: bool,
    request_line: RequestLine,
    is_chunked: bool,
    length: Option<u64>,
}

impl Framing {
    /// Whether the head of a request is incomplete.
    pub(super) fn is_in_head(&self) -> bool {
        matches!(self, Self::Head(_) | Self::Spoilt)
    }

    /// Follows the next bytes of the connection, and damages ambiguous headers. Returns the indexes of the bytes that
    /// must be [percent-encoded](super::url_escapes).
    pub(super) fn pass(&mut self, bytes: &mut [u8]) -> Vec<usize> {
        let (mut unescaped, length) = (Vec::new(), bytes.len());
        let mut rest = bytes;
        while !rest.is_empty() && !matches!(self, Self::Lost) {
            let offset = length - rest.len();
            let passed = self.step(rest, |index| unescaped.push(offset + index));
            rest = &mut mem::take(&mut rest)[passed..];
        }
        unescaped
    }

    /// Follows some of the bytes. Returns their number, which is at least one.
    fn step(&mut self, bytes: &mut [u8], report_unescaped: impl FnMut(usize)) -> usize {
        let is_last = |bytes: &[u8]| bytes.last() == Some(&b'\n');
        match self {
            // There may be empty lines before a request.
            Self::Rest if bytes[0] == b'\r' || bytes[0] == b'\n' => 1,
            Self::Rest => {
                *self = Self::Head(Head::default());
                self.step(bytes, report_unescaped)
            }
            Self::Head(head) => {
                let line = line(bytes);
                let passed = line.len();
                head.request_line.scan(line, report_unescaped);
                if let Some(next) = head.pass(line) {
                    *self = next;
                }
                passed
            }
            Self::Data { left, is_chunk } => {
                let passed = bytes.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                *left -= passed as u64;
                match (*left, *is_chunk) {
                    (0, true) => *self = Self::ChunkSize { size: 0, is_read: false },
                    (0, false) => *self = Self::Rest,
                    _ => {}
                }
                passed
            }
            Self::ChunkSize { size, is_read } => {
                let line = line(bytes);
                for byte in line.iter() {
                    match char::from(*byte).to_digit(16) {
                        Some(digit) if !*is_read => *size = size.saturating_mul(16).saturating_add(digit.into()),
                        _ => *is_read = true,
                    }
                }
                match *size {
                    _ if !is_last(line) => {}
                    0 => *self = Self::Trailer { length: 0 },
                    // The line end after the chunk is included.
                    size => *self = Self::Data { left: size.saturating_add(2), is_chunk: true },
                }
                line.len()
            }
            Self::Trailer { length } => {
                let line = line(bytes);
                *length += line.iter().filter(|byte| !matches!(byte, b'\r' | b'\n')).count();
                match *length {
                    _ if !is_last(line) => {}
                    0 => *self = Self::Rest,
                    _ => *length = 0,
                }
                line.len()
            }
            Self::Spoilt => {
                bytes.fill(SPOILER[1]);
                bytes.len()
            }
            Self::Lost => bytes.len(),
        }
    }
}

/// The bytes up to the end of the line.
fn line(bytes: &mut [u8]) -> &mut [u8] {
    let end = bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |end| end + 1);
    &mut bytes[..end]
}

/// The length of the body is given a second time, or in an unknown way.
struct Unclear;

impl Head {
    /// Takes a line or a part of one. Returns the next state if the head ends.
    fn pass(&mut self, part: &mut [u8]) -> Option<Framing> {
        let ends = part.last() == Some(&b'\n');
        let mut known = mem::take(&mut self.line);
        // Most lines arrive as a whole.
        let is_whole = ends && known.is_empty();
        if !is_whole {
            known.extend_from_slice(&part[..part.len().min(KEPT_MAX - known.len())]);
        }
        if !ends {
            self.line = known;
            return None;
        }
        let line = if is_whole { &part[..part.len().min(KEPT_MAX)] } else { &known };
        let next = self.read(line.trim_ascii_end());
        known.clear();
        self.line = known;
        next.unwrap_or_else(|Unclear| {
            // The line end stays, unless it arrived alone.
            part[part.len().saturating_sub(2)] = SPOILER[0];
            Some(Framing::Spoilt)
        })
    }

    /// Reads a line. Returns the next state if it ends the head.
    fn read(&mut self, line: &[u8]) -> Result<Option<Framing>, Unclear> {
        if mem::replace(&mut self.has_begun, true) {
            self.note_length(line)?;
        } else if line == b"PRI * HTTP/2.0" {
            return Ok(Some(Framing::Lost));
        }
        Ok(match self.length {
            _ if !line.is_empty() => None,
            _ if self.is_chunked => Some(Framing::ChunkSize { size: 0, is_read: false }),
            Some(left @ 1..) => Some(Framing::Data { left, is_chunk: false }),
            _ => Some(Framing::Rest),
        })
    }

    /// Reads the length of the body from a header, if this one has it.
    fn note_length(&mut self, line: &[u8]) -> Result<(), Unclear> {
        // The names of both headers have these lengths.
        let name = match (line.get(14), line.get(17)) {
            (Some(b':'), _) => &line[..14],
            (_, Some(b':')) => &line[..17],
            _ => return Ok(()),
        };
        let value = line[name.len() + 1..].trim_ascii_start();
        if name.eq_ignore_ascii_case(b"content-length") {
            let length = std::str::from_utf8(value).ok().and_then(|value| value.parse().ok()).ok_or(Unclear)?;
            // The same length twice is allowed.
            if self.is_chunked || self.length.is_some_and(|known| known != length) {
                return Err(Unclear);
            }
            self.length = Some(length);
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            let is_second = mem::replace(&mut self.is_chunked, true) || self.length.is_some();
            if is_second || !value.eq_ignore_ascii_case(b"chunked") {
                return Err(Unclear);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes after the check, and the final state.
    fn passed(text: &str, piece: usize) -> (String, Framing) {
        let mut bytes = text.as_bytes().to_vec();
        let mut framing = Framing::default();
        for piece in bytes.chunks_mut(piece) {
            framing.pass(piece);
        }
        (String::from_utf8(bytes).unwrap(), framing)
    }

    #[test]
    fn requests_follow_each_other() {
        let requests = concat!(
            "\r\nGET /a:b HTTP/1.1\r\nHost: x\r\n\r\n",
            "PUT /a HTTP/1.1\r\ncontent-LENGTH:  12\r\nX: y\r\n\r\ntransfer-enc",
            "PUT /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1A;x=y\r\nContent-Length: 5\r\n\r\n12345\r\n0\r\nX: y\r\n\r\n",
            "POST / HTTP/1.1\nContent-Length: 0\n\n",
        );
        for piece in [1, 2, 3, 7, 1000] {
            let (text, framing) = passed(requests, piece);
            assert_eq!(text, requests);
            assert!(matches!(framing, Framing::Rest), "{framing:?}");
            assert!(passed(&format!("{requests}G"), piece).1.is_in_head());
        }
    }

    #[test]
    fn what_says_a_length_twice_or_unclearly_is_spoilt() {
        let far = " ".repeat(KEPT_MAX);
        for headers in [
            "Content-Length: 5\r\nTransfer-Encoding: chunked",
            "transfer-encoding:chunked\r\nX: y\r\ncontent-length:5",
            "Content-Length: 5\r\nContent-Length: 6",
            &format!("Content-Length:{far}5"),
            "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
            "Transfer-Encoding: gzip, chunked",
            &format!("Transfer-Encoding:{far}chunked"),
        ] {
            let head = format!("PUT / HTTP/1.1\r\n{headers}\r\n");
            for piece in [1, 5, 1000] {
                let (text, framing) = passed(&format!("{head}\r\n"), piece);
                assert!(text.contains('\0') && text.ends_with("\n\n"), "{headers}");
                assert!(matches!(framing, Framing::Spoilt));
            }
        }
        let twice = "PUT / HTTP/1.1\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\n12345";
        assert!(matches!(passed(twice, 7), (text, Framing::Rest) if text == twice));
    }

    #[test]
    fn other_protocols_are_left_alone() {
        let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nContent-Length: 5\r\nTransfer-Encoding: x\r\n";
        let (text, framing) = passed(preface, 4);
        assert_eq!(text, preface);
        assert!(matches!(framing, Framing::Lost));
    }
}
