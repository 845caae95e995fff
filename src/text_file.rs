//! Job: reads the text that users write, from files and from standard input, however an editor or a shell has saved it.
//! Knows: UTF-8 and UTF-16, byte order marks, and the line ends LF, CRLF and CR.
//! Must not know: what the text means.
//!
//! Errors name the line, but not the file.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};
use std::path::Path;

use zeroize::Zeroizing;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads a file. See [`read_from`].
pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_from(BufReader::new(File::open(path)?))
}

/// Reads all of a text, such as `stdin().lock()` or a slice of bytes. Each line of the result ends with `\n`.
pub(crate) fn read_from(input: impl BufRead) -> io::Result<String> {
    Lines::new(input, usize::MAX)?.map(|line| Ok(line? + "\n")).collect()
}

/// Reads a password: the first line of a file. Its blanks are kept. An empty file gives an empty text.
pub(crate) fn read_secret(path: &Path) -> io::Result<Zeroizing<String>> {
    let bytes = Zeroizing::new(fs::read(path)?);
    let mut lines = Lines::new(&bytes[..], usize::MAX)?.map(|line| line.map(Zeroizing::new));
    let first = lines.next().transpose()?.unwrap_or_default();
    if first.is_empty() && lines.flatten().any(|line| !line.trim().is_empty()) {
        return Err(invalid(1, "is empty, but the password must be there"));
    }
    Ok(first)
}

/// A warning if a password has blanks that its author may not have seen.
pub(crate) fn secret_warning(path: &Path, secret: &str) -> Option<String> {
    (secret.trim() != secret)
        .then(|| format!("the password in {path:?} begins or ends with a blank, which is part of it"))
}

/// The lines of a text, without their ends. Only one line is in memory at a time.
///
/// A line that is too long or no text gives an error of the kind `InvalidData`. The next line can still be read.
pub(crate) struct Lines<R> {
    input: Chain<Cursor<Vec<u8>>, R>,
    /// Makes a code unit of two bytes, if the text is UTF-16.
    utf16: Option<fn([u8; 2]) -> u16>,
    line_bytes_max: usize,
    number: u64,
    /// Whether the last line ended with CR, so that an LF may belong to it.
    is_after_cr: bool,
}

impl<R: BufRead> Lines<R> {
    /// Detects the encoding. UTF-16 needs no byte order mark if its first character is ASCII.
    pub(crate) fn new(mut input: R, line_bytes_max: usize) -> io::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(2).read_to_end(&mut start)?;
        let utf16: Option<fn([u8; 2]) -> u16> = match start[..] {
            [0, 0] => return Err(invalid(1, NO_TEXT)),
            [0xff, 0xfe] | [_, 0] => Some(u16::from_le_bytes),
            [0xfe, 0xff] | [0, _] => Some(u16::from_be_bytes),
            _ => None,
        };
        Ok(Self { input: Cursor::new(start).chain(input), utf16, line_bytes_max, number: 0, is_after_cr: false })
    }

    /// The next line, which may be invalid UTF-8. This is for formats that ignore comments in any encoding.
    pub(crate) fn next_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.number += 1;
        let (mut line, end) = loop {
            let is_after_cr = self.is_after_cr;
            let (line, end) = match self.utf16 {
                Some(unit) => self.read_utf16(unit)?,
                None => self.read_utf8()?,
            };
            self.is_after_cr = end == Some(b'\r');
            let line = line.map_err(|reason| invalid(self.number, reason))?;
            if !(is_after_cr && line.is_empty() && end == Some(b'\n')) {
                break (line, end);
            }
        };
        if line.len() > self.line_bytes_max {
            return Err(invalid(self.number, &format!("is longer than {} bytes", self.line_bytes_max)));
        }
        // Where files were joined, each has its own mark.
        if line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        Ok((end.is_some() || !line.is_empty()).then_some(line))
    }

    fn read_utf8(&mut self) -> io::Result<RawLine> {
        let mut line = Vec::new();
        loop {
            let buffer = match self.input.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                buffer => buffer?,
            };
            let length = memchr::memchr2(b'\n', b'\r', buffer).unwrap_or(buffer.len());
            let end = buffer.get(length).copied();
            if line.len() <= self.line_bytes_max {
                line.extend_from_slice(&buffer[..length]);
            }
            self.input.consume(length + usize::from(end.is_some()));
            if end.is_some() || length == 0 {
                return Ok((Ok(line), end));
            }
        }
    }

    fn read_utf16(&mut self, unit: fn([u8; 2]) -> u16) -> io::Result<RawLine> {
        const BROKEN: &str = "is not valid UTF-16: save the file as UTF-8";
        let (mut units, mut bytes) = (Zeroizing::new(Vec::new()), self.input.by_ref().bytes());
        let end = loop {
            let Some(first) = bytes.next().transpose()? else { break None };
            let Some(second) = bytes.next().transpose()? else { return Ok((Err(BROKEN), None)) };
            match unit([first, second]) {
                0x0a => break Some(b'\n'),
                0x0d => break Some(b'\r'),
                unit if units.len() <= self.line_bytes_max => units.push(unit),
                _ => {}
            }
        };
        // A line that is too long may be cut inside a character. It is refused for its length.
        let is_cut = units.len() > self.line_bytes_max;
        let line = if is_cut { Ok(String::from_utf16_lossy(&units)) } else { String::from_utf16(&units) };
        Ok((line.map(String::into_bytes).or(Err(BROKEN)), end))
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_bytes().transpose()?.and_then(|line| {
            if line.contains(&0) {
                return Err(invalid(self.number, NO_TEXT));
            }
            String::from_utf8(line).map_err(|_| invalid(self.number, "is not UTF-8: save the file as UTF-8"))
        }))
    }
}

/// The bytes up to a CR or LF, or why they cannot be decoded, and that CR or LF. Bytes far beyond the limit are dropped.
type RawLine = (Result<Vec<u8>, &'static str>, Option<u8>);

const NO_TEXT: &str = "has a zero byte, so it is binary or in another encoding: save the file as UTF-8";

fn invalid(line: u64, reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line} {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encodings(text: &str) -> [Vec<u8>; 3] {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    }

    fn lines(bytes: &[u8], line_bytes_max: usize) -> Vec<String> {
        let lines = Lines::new(BufReader::with_capacity(1, bytes), line_bytes_max).unwrap();
        lines.map(|line| line.unwrap_or_else(|error| error.to_string())).collect()
    }

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text_in_pieces_of_any_size() {
        // In UTF-16, the last character has the bytes of CR and LF.
        let clean = "a é\n\n 🌊 \u{d0a}\n";
        for (mark, end) in ["", "\u{feff}"].into_iter().flat_map(|mark| ["\n", "\r\n", "\r"].map(|end| (mark, end))) {
            let text = mark.to_owned() + &clean.replace('\n', end);
            for bytes in [&text, text.trim_end()].into_iter().flat_map(encodings) {
                for piece in [1, 2, 3, 100] {
                    assert_eq!(read_from(BufReader::with_capacity(piece, &bytes[..])).unwrap(), clean, "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn empty_short_and_joined_files_are_read() {
        for (text, clean) in [("", ""), ("\u{feff}", ""), ("a", "a\n"), ("\u{feff}a\r\n\u{feff}b\n", "a\nb\n")] {
            for bytes in encodings(text) {
                assert_eq!(read_from(&bytes[..]).unwrap(), clean);
            }
        }
    }

    #[test]
    fn a_bad_line_is_named_and_the_next_is_read() {
        for bytes in encodings("abc\r\nabc🌊def\r\nd") {
            assert_eq!(lines(&bytes, 3), ["abc", "line 2 is longer than 3 bytes", "d"]);
        }
        assert_eq!(lines(b"a\n\xe9\nb", 9), ["a", "line 2 is not UTF-8: save the file as UTF-8", "b"]);
        let broken = |line| format!("line {line} is not valid UTF-16: save the file as UTF-8");
        assert_eq!(lines(b"\xff\xfe\0\xd8\r\0\n\0a\0\n\0b", 9), [broken(1), "a".into(), broken(3)]);
        for utf32 in [b"\xff\xfe\0\0a\0\0\0", b"\0\0\xfe\xff\0\0\0a"] {
            assert!(read_from(&utf32[..]).unwrap_err().to_string().starts_with("line 1 has a zero byte"));
        }
    }
}
