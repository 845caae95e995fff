//! Tokenizers, which split a text into words.

use std::iter;

use regex::Regex;
use unicode_segmentation::UnicodeSegmentation;

/// Lucene's tokenizers split longer words into pieces of this length.
pub(crate) const TOKEN_CHARACTERS_MAX: u16 = 255;

/// Receives all tokens at the next position.
type Take<'a, E> = &'a mut dyn FnMut(&[&str]) -> Result<(), E>;

#[derive(Clone, Debug)]
pub(crate) enum Tokenizer {
    /// Splits at Unicode word boundaries (UAX 29), but keeps a run of Southeast Asian letters together.
    Standard {
        characters_max: usize,
        bigrams: Option<Bigrams>,
    },
    /// Replaces the dictionary-based tokenizers for Japanese and Thai. It splits at every Unicode word boundary, which
    /// mostly yields single characters, so a query must match the tokens as a phrase.
    Characters,
    /// Splits at everything but letters and digits, and leaves an empty position after each word. An emoji is a word.
    /// In scripts without spaces, each character is a token, so a word must match as a phrase.
    Words,
    Keyword,
    Whitespace,
    Letter,
    /// Yields a capture group of each match or, without a group, the text between the matches.
    Pattern {
        regex: Regex,
        group: Option<usize>,
    },
}

/// Splits runs of characters in the selected scripts into overlapping pairs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bigrams {
    pub(crate) han: bool,
    pub(crate) hiragana: bool,
    pub(crate) katakana: bool,
    pub(crate) hangul: bool,
    pub(crate) keeps_unigrams: bool,
}

impl Tokenizer {
    pub(super) fn split<E>(&self, text: &str, take: Take<'_, E>) -> Result<(), E> {
        let default_max = usize::from(TOKEN_CHARACTERS_MAX);
        let (words, characters_max): (&mut dyn Iterator<Item = &str>, _) = match *self {
            Self::Keyword => return take(&[text]),
            Self::Standard { characters_max, .. } if text.is_ascii() => (&mut text.unicode_words(), characters_max),
            Self::Standard { characters_max, bigrams } => return standard(text, characters_max, bigrams, take),
            Self::Characters => (&mut text.unicode_words(), default_max),
            Self::Words => return words(text, take),
            Self::Whitespace => (&mut text.split(is_java_whitespace), default_max),
            Self::Letter => (&mut text.split(|character: char| !character.is_alphabetic()), default_max),
            Self::Pattern { ref regex, group: None } => (&mut regex.split(text), usize::MAX),
            Self::Pattern { ref regex, group: Some(group) } => {
                (&mut regex.captures_iter(text).filter_map(move |groups| Some(groups.get(group)?.as_str())), usize::MAX)
            }
        };
        for word in words {
            take_pieces(word, characters_max, take)?;
        }
        Ok(())
    }
}

fn standard<E>(text: &str, characters_max: usize, bigrams: Option<Bigrams>, take: Take<'_, E>) -> Result<(), E> {
    let bigrams_for = |word: &str| bigrams.filter(|bigrams| word.starts_with(|first| bigrams.applies_to(first)));
    let are_one_run = |words: [&str; 2]| {
        words.iter().all(|word| word.starts_with(is_southeast_asian))
            || words.iter().all(|word| bigrams_for(word).is_some())
    };
    let mut words = text.unicode_word_indices().peekable();
    while let Some((start, first)) = words.next() {
        let mut end = start + first.len();
        while let Some((_, next)) = words.next_if(|&(at, next)| at == end && are_one_run([first, next])) {
            end += next.len();
        }
        match bigrams_for(first) {
            Some(bigrams) => bigrams.split(&text[start..end], take)?,
            None => take_pieces(&text[start..end], characters_max, take)?,
        }
    }
    Ok(())
}

/// The role of a grapheme for [`Tokenizer::Words`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Letter,
    /// A letter of a script without spaces, or of Korean, which attaches particles to its words.
    Unspaced,
    Emoji,
    Separator,
}

impl Class {
    fn of(grapheme: &str) -> Self {
        const CJK: Bigrams = Bigrams { han: true, hiragana: true, katakana: true, hangul: true, keeps_unigrams: false };
        match grapheme.chars().next().unwrap_or_default() {
            first if first.is_alphanumeric() => {
                if CJK.applies_to(first) || is_southeast_asian(first) {
                    Self::Unspaced
                } else {
                    Self::Letter
                }
            }
            // Text from PDF files often has these radicals in place of Chinese characters.
            '\u{2f00}'..='\u{2fdf}' => Self::Unspaced,
            '\u{2300}'..='\u{23ff}' | '\u{25a0}'..='\u{27bf}' | '\u{2b00}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}' => {
                Self::Emoji
            }
            _ => Self::Separator,
        }
    }
}

fn words<E>(text: &str, take: Take<'_, E>) -> Result<(), E> {
    let characters_max = TOKEN_CHARACTERS_MAX.into();
    if text.is_ascii() {
        let mut words = text.split(|character: char| !character.is_alphanumeric()).filter(|word| !word.is_empty());
        return words.try_for_each(|word| take_pieces(word, characters_max, take).and_then(|()| take(&[])));
    }
    // A reader cannot see a soft hyphen or a zero-width space, so they do not end a word.
    let visible = text.grapheme_indices(true).filter(|(_, grapheme)| !matches!(*grapheme, "\u{ad}" | "\u{200b}"));
    let mut graphemes = visible.map(|(at, grapheme)| (at..at + grapheme.len(), Class::of(grapheme))).peekable();
    while let Some((mut token, class)) = graphemes.find(|(_, class)| *class != Class::Separator) {
        while let Some((next, _)) = graphemes.next_if(|(_, next)| class == Class::Letter && *next == class) {
            token.end = next.end;
        }
        take_pieces(&text[token], characters_max, take)?;
        if class != Class::Unspaced || graphemes.peek().is_none_or(|(_, next)| *next != class) {
            take(&[])?;
        }
    }
    Ok(())
}

/// Splits a long word into pieces, and drops an empty word.
fn take_pieces<E>(mut word: &str, characters_max: usize, take: Take<'_, E>) -> Result<(), E> {
    while word.len() > characters_max
        && let Some((end, _)) = word.char_indices().nth(characters_max)
    {
        take(&[&word[..end]])?;
        word = &word[end..];
    }
    if word.is_empty() { Ok(()) } else { take(&[word]) }
}

impl Bigrams {
    fn applies_to(self, character: char) -> bool {
        match u32::from(character) {
            0x3005 | 0x3007 | 0x3400..=0x9fff | 0xf900..=0xfaff | 0x20000..=0x3ffff => self.han,
            0x3040..=0x309f => self.hiragana,
            0x30a0..=0x30ff | 0x31f0..=0x31ff | 0xff66..=0xff9f => self.katakana,
            0x1100..=0x11ff | 0x3130..=0x318f | 0xac00..=0xd7ff => self.hangul,
            _ => false,
        }
    }

    fn split<E>(self, run: &str, take: Take<'_, E>) -> Result<(), E> {
        let following = run.chars().skip(1).map(Some).chain(iter::once(None));
        for ((start, character), next) in run.char_indices().zip(following) {
            let end = start + character.len_utf8();
            let unigram = &run[start..end];
            match next.map(|next| &run[start..end + next.len_utf8()]) {
                Some(bigram) if self.keeps_unigrams => take(&[unigram, bigram])?,
                Some(bigram) => take(&[bigram])?,
                None if self.keeps_unigrams || start == 0 => take(&[unigram])?,
                None => {}
            }
        }
        Ok(())
    }
}

/// Thai, Lao, Myanmar, Khmer and the Tai scripts, which are written without spaces between words.
fn is_southeast_asian(character: char) -> bool {
    matches!(
        u32::from(character),
        0xe00..=0xeff | 0x1000..=0x109f | 0x1780..=0x17ff | 0x1950..=0x19df | 0x1a20..=0x1aaf | 0xaa60..=0xaadf
    ) && !character.is_numeric()
}

/// Java excludes no-break spaces and the next-line character, and includes the ASCII separators.
pub(super) fn is_java_whitespace(character: char) -> bool {
    match character {
        '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}' => false,
        '\u{1c}'..='\u{1f}' => true,
        _ => character.is_whitespace(),
    }
}
