//! Job: reads the text that users write, from files and from standard input, however an editor or a shell has saved it.
//! Knows: UTF-8 and UTF-16, byte order marks, and the line ends LF, CRLF and CR.
//! Must not know: what the text means.
//!
//! Errors name the line, but not the file.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};
use std::path::Path;

use encoding_rs::{DecoderResult, Encoding};
use zeroize::Zeroizing;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
const PIECE_BYTES: usize = 64 * 1024;

/// Reads a file. See [`read_from`].
pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_from(File::open(path)?)
}

/// Reads all of a text, such as `stdin().lock()` or a slice of bytes. Each line of the result ends with `\n`.
pub(crate) fn read_from(input: impl Read) -> io::Result<String> {
    Lines::new(input, usize::MAX)?.map(|line| Ok(line? + "\n")).collect()
}

/// Reads a password: the first line of a file. Its blanks are kept. An empty file gives an empty text.
pub(crate) fn read_secret(path: &Path) -> io::Result<Zeroizing<String>> {
    let bytes = Zeroizing::new(fs::read(path)?);
    let mut lines = Lines::new(&bytes[..], usize::MAX)?.map(|line| line.map(Zeroizing::new));
    let first = lines.next().transpose()?.unwrap_or_default();
    if first.is_empty() && lines.flatten().any(|line| !line.trim().is_empty()) {
        return Err(invalid(1, "is empty, but must contain the password"));
    }
    Ok(first)
}

/// A warning if a password has blanks that its author may not have seen.
pub(crate) fn secret_warning(path: &Path, secret: &str) -> Option<String> {
    (secret.trim() != secret).then(|| {
        format!("the password in {path:?} begins or ends with whitespace, which is treated as part of the password")
    })
}

/// Converts UTF-16 to UTF-8. Broken UTF-16 becomes a byte that is not valid UTF-8, so that its line is refused.
struct Decoder<R> {
    /// The first bytes, which were read ahead, and then the rest.
    input: BufReader<Chain<Cursor<Vec<u8>>, R>>,
    utf16: Option<encoding_rs::Decoder>,
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(utf16) = &mut self.utf16 {
            let bytes = self.input.fill_buf()?;
            let (is_last, room) = (bytes.is_empty(), out.len() - 1);
            let (result, read, written) = utf16.decode_to_utf8_without_replacement(bytes, &mut out[..room], is_last);
            self.input.consume(read);
            if let DecoderResult::Malformed(..) = result {
                out[written] = 0xff;
                return Ok(written + 1);
            }
            self.utf16.take_if(|_| is_last);
            if written > 0 {
                return Ok(written);
            }
        }
        self.input.read(out)
    }
}

/// The lines of a text, without their ends. Only one line is in memory at a time.
///
/// A line that is too long or is not text gives an error of the kind `InvalidData`. The next line can still be read.
pub(crate) struct Lines<R> {
    input: BufReader<Decoder<R>>,
    is_utf16: bool,
    line_bytes_max: usize,
    number: u64,
    /// Whether the last line ended with CR, so that an LF may belong to it.
    is_after_cr: bool,
    /// Whether a part of a line was read, and its end was not.
    is_in_line: bool,
}

impl<R: Read> Lines<R> {
    /// The text is UTF-8, unless it begins with the byte order mark of UTF-16.
    pub(crate) fn new(mut input: R, line_bytes_max: usize) -> io::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(2).read_to_end(&mut start)?;
        let utf16 = Encoding::for_bom(&start).map(|(encoding, _)| encoding.new_decoder_with_bom_removal());
        let is_utf16 = utf16.is_some();
        let input = BufReader::new(Decoder { input: BufReader::new(Cursor::new(start).chain(input)), utf16 });
        Ok(Self { input, is_utf16, line_bytes_max, number: 0, is_after_cr: false, is_in_line: false })
    }

    /// The next line, which may be invalid UTF-8. This is for formats that ignore comments in any encoding.
    pub(crate) fn next_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some((line, has_end)) = self.next_part(self.line_bytes_max)? else { return Ok(None) };
        if has_end && line.len() <= self.line_bytes_max {
            return Ok(Some(line));
        }
        while self.is_in_line {
            self.next_part(PIECE_BYTES)?;
        }
        Err(invalid(self.number, &format!("is longer than {} bytes", self.line_bytes_max)))
    }

    /// The whole text in small pieces, with `\n` at the end of each line. Lines may have any length.
    pub(crate) fn pieces(mut self) -> impl Iterator<Item = io::Result<String>> {
        std::iter::from_fn(move || {
            let part = self.next_part(PIECE_BYTES).transpose()?;
            Some(part.and_then(|(piece, has_end)| Ok(self.text(piece)? + if has_end { "\n" } else { "" })))
        })
    }

    /// The rest of the current line, or the characters that are just more than `bytes_max`. Also whether the line ends.
    fn next_part(&mut self, bytes_max: usize) -> io::Result<Option<(Vec<u8>, bool)>> {
        let is_start = !self.is_in_line;
        self.number += u64::from(is_start);
        let (mut part, end) = loop {
            let is_after_cr = self.is_after_cr;
            let (part, end) = self.read_part(bytes_max)?;
            (self.is_after_cr, self.is_in_line) = (end == End::Line(b'\r'), end == End::Piece);
            if !(is_after_cr && part.is_empty() && end == End::Line(b'\n')) {
                break (part, end);
            }
        };
        if self.is_utf16 && part.contains(&0xff) {
            return Err(invalid(self.number, "is not valid UTF-16: save the file as UTF-8"));
        }
        // Where files were joined, each has its own mark.
        if is_start && part.starts_with(BYTE_ORDER_MARK) {
            part.drain(..BYTE_ORDER_MARK.len());
        }
        Ok((!is_start || end != End::Input || !part.is_empty()).then_some((part, end != End::Piece)))
    }

    fn read_part(&mut self, bytes_max: usize) -> io::Result<(Vec<u8>, End)> {
        let mut part = Vec::new();
        loop {
            let buffer = match self.input.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                buffer => buffer?,
            };
            let Some(&first) = buffer.first() else { return Ok((part, End::Input)) };
            if matches!(first, b'\n' | b'\r') {
                self.input.consume(1);
                return Ok((part, End::Line(first)));
            }
            // A character has at most three bytes that continue it.
            let excess = part.len().saturating_sub(bytes_max);
            if excess > 3 || (excess > 0 && first & 0xc0 != 0x80) {
                return Ok((part, End::Piece));
            }
            let wanted = &buffer[..buffer.len().min(bytes_max.saturating_sub(part.len()).max(1))];
            let length = memchr::memchr2(b'\n', b'\r', wanted).unwrap_or(wanted.len());
            part.extend_from_slice(&wanted[..length]);
            self.input.consume(length);
        }
    }

    fn text(&self, bytes: Vec<u8>) -> io::Result<String> {
        if bytes.contains(&0) {
            return Err(invalid(self.number, NO_TEXT));
        }
        String::from_utf8(bytes).map_err(|_| invalid(self.number, "is not UTF-8: save the file as UTF-8"))
    }
}

impl<R: Read> Iterator for Lines<R> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_bytes().transpose()?.and_then(|line| self.text(line)))
    }
}

/// What has ended a part of a line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// A CR or an LF.
    Line(u8),
    Input,
    /// The line goes on.
    Piece,
}

const NO_TEXT: &str = "has a zero byte, so the file is binary or uses another encoding: save the file as UTF-8";

fn invalid(line: u64, reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line} {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encodings(text: &str) -> [Vec<u8>; 3] {
        let marked = "\u{feff}".to_owned() + text.strip_prefix('\u{feff}').unwrap_or(text);
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    }

    fn lines(bytes: &[u8], line_bytes_max: usize) -> Vec<String> {
        let lines = Lines::new(BufReader::with_capacity(1, bytes), line_bytes_max).unwrap();
        lines.map(|line| line.unwrap_or_else(|error| error.to_string())).collect()
    }

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text_in_pieces_of_any_size() {
        // In UTF-16, the last character has the bytes of CR and LF.
        let clean = "a é\u{fffd}\n\n 🌊 \u{d0a}\n";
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
    fn long_lines_come_in_pieces_of_whole_characters() {
        for start in 0..4 {
            let line = "a".repeat(start) + &"🌊".repeat(PIECE_BYTES);
            for bytes in encodings(&format!("b\r\n{line}\r\n{line}")) {
                let pieces: Vec<_> = Lines::new(&bytes[..], 0).unwrap().pieces().map(Result::unwrap).collect();
                assert!(pieces.iter().all(|piece| piece.len() < 3 * PIECE_BYTES));
                assert!(pieces.concat() == format!("b\n{line}\n{line}\n"));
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
        // UTF-32, and UTF-16 without a byte order mark.
        for other in [&b"\xff\xfe\0\0a\0\0\0"[..], b"\0\0\xfe\xff\0\0\0a", b"a\0\n\0", b"\0a\0\n"] {
            assert!(read_from(other).unwrap_err().to_string().starts_with("line 1 has a zero byte"));
        }
    }
}
