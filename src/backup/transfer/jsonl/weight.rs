//! Tells from the text of a line how much memory its import takes, before it is parsed.

/// The memory of an element of a list, with the operation that is made of it, in bytes.
const ELEMENT_BYTES: usize = 144;
/// The further memory of an object, and that of each of its members.
const OBJECT_BYTES: usize = 200;
const MEMBER_BYTES: usize = 250;

/// The weight of a line that is seen in pieces.
#[derive(Debug, Default)]
pub(crate) struct Weight {
    line_bytes: usize,
    /// The size of its strings after parsing, or a little more.
    string_bytes: usize,
    structure_bytes: usize,
    in_string: bool,
    is_escaped: bool,
    /// The digits of a `\u` that are still to come.
    digits_left: usize,
}

impl Weight {
    pub(crate) fn add(&mut self, mut piece: &[u8]) {
        self.line_bytes += piece.len();
        loop {
            if self.in_string && !self.is_escaped {
                let (plain, rest) = piece.split_at(memchr::memchr2(b'"', b'\\', piece).unwrap_or(piece.len()));
                let digits = self.digits_left.min(plain.len());
                self.digits_left -= digits;
                self.string_bytes += plain.len() - digits;
                piece = rest;
            }
            let Some((&byte, rest)) = piece.split_first() else { return };
            piece = rest;
            match byte {
                _ if self.is_escaped => {
                    (self.is_escaped, self.digits_left) = (false, if byte == b'u' { 4 } else { 0 });
                    self.string_bytes += 1;
                }
                b'\\' => self.is_escaped = self.in_string,
                b'"' => self.in_string = !self.in_string,
                b',' | b'[' => self.structure_bytes += ELEMENT_BYTES,
                b'{' => self.structure_bytes += OBJECT_BYTES,
                b':' => self.structure_bytes += MEMBER_BYTES,
                _ => {}
            }
        }
    }

    pub(crate) fn line_bytes(&self) -> usize {
        self.line_bytes
    }

    /// The memory for the line, for its strings, for what their base64 stands for, and for its structure.
    pub(crate) fn bytes(&self) -> usize {
        self.line_bytes + self.string_bytes * 7 / 4 + self.structure_bytes
    }

    /// About the most that a member or field with so many bytes of a name and a value adds.
    pub(super) fn of_element(size_bytes: usize) -> usize {
        2 * (ELEMENT_BYTES + OBJECT_BYTES + MEMBER_BYTES) + 4 * size_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structure_counts_only_outside_of_strings_wherever_the_line_is_cut() {
        let line = br#"{"a":["\\","\"{[:,\u0000"]}"#;
        for size in 1..=line.len() {
            let mut weight = Weight::default();
            line.chunks(size).for_each(|piece| weight.add(piece));
            assert_eq!(weight.bytes(), line.len() + 8 * 7 / 4 + OBJECT_BYTES + MEMBER_BYTES + 2 * ELEMENT_BYTES);
        }
    }
}
