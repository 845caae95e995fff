//! Conversions of case, accents and spelling variants. They apply to patterns and range bounds as well as to tokens.

use tantivy::tokenizer::{AsciiFoldingFilter, RawTokenizer, TokenFilter as _, TokenStream as _, Tokenizer as _};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::{compose, decompose_compatible};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Normalizer {
    LowerCase,
    /// Also removes accents, and replaces the final sigma.
    GreekLowerCase,
    /// Converts `nAthair` to `n-athair`.
    IrishLowerCase,
    /// Converts `I` to the dotless `ı`.
    TurkishLowerCase,
    AsciiFolding,
    /// Unifies the encodings of a letter, and removes accents, skin tones and invisible characters.
    PlainLetters,
    /// Applies to lowercase Latin vowels and `ç`. The Spanish `ñ` is a separate letter and is kept.
    RemoveAccents,
    /// Converts full-width ASCII and half-width katakana to their usual forms.
    CjkWidth,
    /// Unifies letter variants, and removes vowel marks and the elongation character.
    Arabic,
    /// Converts Persian letter variants to Arabic letters.
    Persian,
    /// Replaces the zero-width non-joiner with a space.
    NonJoinerToSpace,
}

impl Normalizer {
    pub(super) fn apply(self, text: &str) -> String {
        match self {
            Self::LowerCase => lower_case(text),
            Self::GreekLowerCase => lower_case(text).chars().map(greek).collect(),
            Self::IrishLowerCase => match text.split_at_checked(1) {
                Some((prefix @ ("n" | "t"), rest)) if rest.starts_with(|first| "AEIOUÁÉÍÓÚ".contains(first)) => {
                    format!("{prefix}-{}", lower_case(rest))
                }
                _ => lower_case(text),
            },
            Self::TurkishLowerCase => lower_case(&text.replace("I\u{307}", "i").replace('I', "ı")),
            _ if text.is_ascii() => text.into(),
            Self::PlainLetters => text.nfkd().filter(|character| !is_ignorable(*character)).nfc().collect(),
            Self::AsciiFolding => {
                let mut folder = AsciiFoldingFilter.transform(RawTokenizer::default());
                folder.token_stream(text).next().map(|token| token.text.clone()).unwrap_or_default()
            }
            Self::RemoveAccents => text.chars().map(remove_accent).collect(),
            Self::CjkWidth => cjk_width(text),
            Self::Arabic => text.chars().filter_map(arabic).collect(),
            Self::Persian => text.chars().filter_map(persian).collect(),
            Self::NonJoinerToSpace => text.replace('\u{200c}', " "),
        }
    }
}

/// Maps each character to one character regardless of its context, so that a prefix remains a prefix.
fn lower_case(text: &str) -> String {
    text.chars().map(|character| character.to_lowercase().next().unwrap_or(character)).collect()
}

fn is_ignorable(character: char) -> bool {
    matches!(
        u32::from(character),
        0x300..=0x36f | 0x5b0..=0x5bd | 0x64b..=0x655 // accents and vowel marks
        | 0xad | 0x200b..=0x200d | 0xfe00..=0xfe0f // soft hyphen, zero-width characters and variation selectors
        | 0x1f3fb..=0x1f3ff // skin tones
    )
}

fn base_letter(character: char) -> char {
    character.nfd().next().unwrap_or(character)
}

fn remove_accent(character: char) -> char {
    if matches!(character, 'à'..='ï' | 'ò'..='ü') { base_letter(character) } else { character }
}

fn greek(character: char) -> char {
    match character {
        'ς' => 'σ',
        '\u{390}'..='\u{3ce}' => base_letter(character),
        _ => character,
    }
}

fn cjk_width(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if !matches!(character, '\u{ff01}'..='\u{ff5e}' | '\u{ff65}'..='\u{ff9f}') {
            out.push(character);
            continue;
        }
        decompose_compatible(character, |usual| {
            // Half-width katakana have separate voicing marks.
            let voiced = out.chars().next_back().and_then(|previous| compose(previous, usual));
            if voiced.is_some() {
                out.pop();
            }
            out.push(voiced.unwrap_or(usual));
        });
    }
    out
}

fn arabic(character: char) -> Option<char> {
    match character {
        '\u{622}' | '\u{623}' | '\u{625}' => Some('\u{627}'), // alef
        '\u{649}' => Some('\u{64a}'),                         // yeh
        '\u{629}' => Some('\u{647}'),                         // heh
        '\u{640}' | '\u{64b}'..='\u{652}' => None,
        _ => Some(character),
    }
}

fn persian(character: char) -> Option<char> {
    match character {
        '\u{6cc}' | '\u{6d2}' => Some('\u{64a}'), // yeh
        '\u{6a9}' => Some('\u{643}'),             // kaf
        '\u{6c0}' | '\u{6c1}' => Some('\u{647}'), // heh
        '\u{654}' => None,                        // hamza above
        _ => Some(character),
    }
}
