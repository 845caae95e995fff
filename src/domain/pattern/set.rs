//! Sets of bytes, and the sets that have a name in PCRE. Each byte is a character of Latin-1.

use std::fmt;

use crate::domain::latin_1::{lower_case, upper_case};

/// A set of bytes, with one bit for each byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Set([u128; 2]);

impl Set {
    pub(super) const ALL: Self = Self([u128::MAX; 2]);

    pub(super) fn of(has: impl Fn(u8) -> bool) -> Self {
        let mut set = Self::default();
        for byte in 0..=u8::MAX {
            if has(byte) {
                set.insert(byte);
            }
        }
        set
    }

    pub(super) fn insert(&mut self, byte: u8) {
        self.0[usize::from(byte >> 7)] |= 1 << (byte & 127);
    }

    pub(super) fn has(&self, byte: u8) -> bool {
        self.0[usize::from(byte >> 7)] >> (byte & 127) & 1 == 1
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self([self.0[0] | other.0[0], self.0[1] | other.0[1]])
    }

    pub(super) fn complement(self) -> Self {
        Self(self.0.map(|bits| !bits))
    }

    pub(super) fn is_disjoint(self, other: Self) -> bool {
        self.0[0] & other.0[0] == 0 && self.0[1] & other.0[1] == 0
    }

    /// The set with both cases of its letters.
    pub(super) fn in_both_cases(self) -> Self {
        Self::of(|byte| self.has(byte) || self.has(lower_case(byte)) || self.has(upper_case(byte)))
    }

    /// The set of an escape sequence, such as `\d` and `\w`. A capital letter means all other bytes.
    pub(super) fn of_escape(letter: u8) -> Option<Self> {
        let set = match letter.to_ascii_lowercase() {
            b'd' => Self::of_class(b"digit")?,
            b'w' => Self::of_class(b"word")?,
            b's' => Self::of_class(b"space")?,
            b'h' => Self::of(|byte| matches!(byte, b'\t' | b' ' | 0xa0)),
            b'v' => Self::of(|byte| matches!(byte, b'\n'..=b'\r' | 0x85)),
            _ => return None,
        };
        Some(if letter.is_ascii_uppercase() { set.complement() } else { set })
    }

    /// The POSIX class of this name, as in `[[:name:]]`.
    pub(super) fn of_class(name: &[u8]) -> Option<Self> {
        let is_alpha = |byte: u8| char::from(byte).is_alphabetic();
        let is_alnum = |byte: u8| is_alpha(byte) || byte.is_ascii_digit();
        let is_graph = |byte: u8| byte != b' ' && !char::from(byte).is_control();
        Some(match name {
            b"alpha" => Self::of(is_alpha),
            b"lower" => Self::of(|byte| char::from(byte).is_lowercase()),
            b"upper" => Self::of(|byte| char::from(byte).is_uppercase()),
            b"alnum" => Self::of(is_alnum),
            b"ascii" => Self::ALL,
            b"blank" => Self::of(|byte| matches!(byte, b'\t' | b' ')),
            b"cntrl" => Self::of(|byte| char::from(byte).is_control()),
            b"digit" => Self::of(|byte| byte.is_ascii_digit()),
            b"graph" => Self::of(is_graph),
            b"print" => Self::of(|byte| !char::from(byte).is_control()),
            b"punct" => Self::of(|byte| is_graph(byte) && !is_alnum(byte)),
            b"space" => Self::of(|byte| matches!(byte, b'\t'..=b'\r' | b' ')),
            b"word" => Self::of(|byte| is_alnum(byte) || byte == b'_'),
            b"xdigit" => Self::of(|byte| byte.is_ascii_hexdigit()),
            _ => return None,
        })
    }

    /// The characters with a Unicode property. PCRE knows general categories, scripts, and some properties of its own.
    pub(super) fn of_property(name: &[u8]) -> Option<Self> {
        let in_categories = |initials: &str| Self::of(|byte| initials.contains(&category(byte)[..1]));
        let name = std::str::from_utf8(name).ok()?;
        Some(match name {
            "Any" => Self::ALL,
            "L&" => Self::of(|byte| matches!(category(byte), "Lu" | "Ll")),
            "Xan" => in_categories("LN"),
            "Xwd" => in_categories("LN").union(Self::of(|byte| byte == b'_')),
            "Xsp" | "Xps" => Self::of_escape(b'h')?.union(Self::of_escape(b'v')?),
            "Xuc" => Self::of(|byte| matches!(byte, b'$' | b'@' | b'`' | 0xa0..)),
            "Latin" => Self::of(|byte| category(byte).starts_with('L') && byte != 0xb5),
            "Common" => Self::of_property("Latin".as_bytes())?.complement(),
            "C" | "L" | "M" | "N" | "P" | "S" | "Z" => in_categories(name),
            _ if CATEGORIES.split(' ').any(|known| known == name) => Self::of(|byte| category(byte) == name),
            _ if SCRIPTS_BEYOND.split(' ').any(|known| known == name) => Self::default(),
            _ => return None,
        })
    }
}

/// Writes the set for the crate `regex`.
impl fmt::Display for Set {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::default() {
            return out.write_str(r"[^\x{0}-\x{10ffff}]");
        }
        out.write_str("[")?;
        let mut from = None;
        for byte in 0..=u8::MAX {
            if !self.has(byte) {
                continue;
            }
            let first = *from.get_or_insert(byte);
            if byte == u8::MAX || !self.has(byte + 1) {
                write!(out, r"\x{{{first:x}}}-\x{{{byte:x}}}")?;
                from = None;
            }
        }
        out.write_str("]")
    }
}

const CATEGORIES: &str = "Cc Cf Cn Co Cs Ll Lm Lo Lt Lu Mc Me Mn Nd Nl No Pc Pd Pe Pf Pi Po Ps Sc Sk Sm So Zl Zp Zs";

/// The general category of a character in Unicode.
fn category(byte: u8) -> &'static str {
    match byte {
        0..=0x1f | 0x7f..=0x9f => "Cc",
        b' ' | 0xa0 => "Zs",
        b'A'..=b'Z' | 0xc0..=0xd6 | 0xd8..=0xde => "Lu",
        b'a'..=b'z' | 0xb5 | 0xdf..=0xf6 | 0xf8..=0xff => "Ll",
        0xaa | 0xba => "Lo",
        b'0'..=b'9' => "Nd",
        0xb2 | 0xb3 | 0xb9 | 0xbc..=0xbe => "No",
        b'_' => "Pc",
        b'-' => "Pd",
        b'(' | b'[' | b'{' => "Ps",
        b')' | b']' | b'}' => "Pe",
        0xab => "Pi",
        0xbb => "Pf",
        b'$' | 0xa2..=0xa5 => "Sc",
        b'^' | b'`' | 0xa8 | 0xaf | 0xb4 | 0xb8 => "Sk",
        b'+' | b'<'..=b'>' | b'|' | b'~' | 0xac | 0xb1 | 0xd7 | 0xf7 => "Sm",
        0xa6 | 0xa9 | 0xae | 0xb0 => "So",
        0xad => "Cf",
        b'!'..=b'/' | b':'..=b'@' | b'\\' | 0xa1 | 0xa7 | 0xb6 | 0xb7 | 0xbf => "Po",
    }
}

/// The scripts that have no character in Latin-1.
const SCRIPTS_BEYOND: &str = "\
    Arabic Armenian Avestan Balinese Bamum Bassa_Vah Batak Bengali Bopomofo Brahmi Braille Buginese Buhid \
    Canadian_Aboriginal Carian Caucasian_Albanian Chakma Cham Cherokee Coptic Cuneiform Cypriot Cyrillic Deseret \
    Devanagari Duployan Egyptian_Hieroglyphs Elbasan Ethiopic Georgian Glagolitic Gothic Grantha Greek Gujarati \
    Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi \
    Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Khojki Khudawadi Lao Lepcha \
    Limbu Linear_A Linear_B Lisu Lycian Lydian Mahajani Malayalam Mandaic Manichaean Meetei_Mayek Mende_Kikakui \
    Meroitic_Cursive Meroitic_Hieroglyphs Miao Modi Mongolian Mro Myanmar Nabataean New_Tai_Lue Nko Ogham Ol_Chiki \
    Old_Italic Old_North_Arabian Old_Permic Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya Pahawh_Hmong \
    Palmyrene Pau_Cin_Hau Phags_Pa Phoenician Psalter_Pahlavi Rejang Runic Samaritan Saurashtra Sharada Shavian \
    Siddham Sinhala Sora_Sompeng Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Takri Tamil \
    Telugu Thaana Thai Tibetan Tifinagh Tirhuta Ugaritic Vai Warang_Citi Yi";
