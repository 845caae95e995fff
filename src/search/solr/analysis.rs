//! Splits text into tokens, and passes each through filters.

use frostem::{Algorithm, Stemmer};
use tantivy::tokenizer::{AsciiFoldingFilter, RawTokenizer, TokenFilter as _, TokenStream as _, Tokenizer as _};
use unicode_segmentation::UnicodeSegmentation;

/// Lucene's standard tokenizer leaves out longer words. They are not stemmed either.
const WORD_CHARACTERS_MAX: usize = 255;

const ENGLISH_STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no", "not", "of",
    "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to", "was", "will", "with",
];
const APOSTROPHES: [char; 3] = ['\'', '\u{2019}', '\u{ff07}'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tokenizer {
    /// Words by Unicode's rules (UAX 29).
    Standard,
    Keyword,
    Whitespace,
    Letter,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Filter {
    LowerCase,
    AsciiFolding {
        keeps_original: bool,
    },
    EnglishStop {
        ignores_case: bool,
    },
    EnglishPossessive,
    /// Removes these articles before an apostrophe. Blanks separate them.
    Elision(&'static str),
    Stem(Algorithm),
    Grams {
        min: usize,
        max: usize,
        only_at_edge: bool,
    },
    Length {
        min: usize,
        max: usize,
    },
    Reverse,
    Trim,
}

#[derive(Clone, Debug)]
pub(super) struct Analyzer {
    pub(super) tokenizer: Tokenizer,
    pub(super) filters: Vec<Filter>,
}

impl Analyzer {
    /// Calls `take` with each token and its position, and returns the number of positions. Tokens that come from one
    /// word share its position, and a dropped word leaves a gap.
    pub(super) fn tokens<E>(&self, text: &str, mut take: impl FnMut(usize, &str) -> Result<(), E>) -> Result<usize, E> {
        let split = |at: fn(char) -> bool| text.split(at).filter(|word| !word.is_empty());
        let words: &mut dyn Iterator<Item = &str> = match self.tokenizer {
            Tokenizer::Standard => &mut text.unicode_words(),
            Tokenizer::Keyword => &mut std::iter::once(text),
            Tokenizer::Whitespace => &mut split(char::is_whitespace),
            Tokenizer::Letter => &mut split(|character| !character.is_alphabetic()),
        };
        let mut position = 0;
        for word in words {
            if self.tokenizer != Tokenizer::Standard || !is_long(word) {
                pass(&self.filters, word, &mut |token| take(position, token))?;
            }
            position += 1;
        }
        Ok(position)
    }

    /// What a pattern or a bound becomes. It is neither split nor stemmed.
    pub(super) fn normalize(&self, text: &str) -> String {
        self.filters.iter().fold(text.into(), |text, filter| match filter {
            Filter::LowerCase => lower_case(&text),
            Filter::AsciiFolding { .. } => fold(&text),
            _ => text,
        })
    }

    /// Whether no text gives more than one token.
    pub(super) fn gives_one_token(&self) -> bool {
        self.tokenizer == Tokenizer::Keyword && !self.filters.iter().any(Filter::multiplies)
    }
}

impl Filter {
    pub(super) fn multiplies(&self) -> bool {
        matches!(self, Self::Grams { .. } | Self::AsciiFolding { keeps_original: true })
    }
}

fn is_long(word: &str) -> bool {
    word.chars().nth(WORD_CHARACTERS_MAX).is_some()
}

fn pass<E>(filters: &[Filter], token: &str, take: &mut dyn FnMut(&str) -> Result<(), E>) -> Result<(), E> {
    let Some((filter, rest)) = filters.split_first() else { return take(token) };
    let mut next = |token: &str| pass(rest, token, take);
    match *filter {
        Filter::LowerCase => next(&lower_case(token)),
        Filter::AsciiFolding { keeps_original } => {
            let folded = fold(token);
            next(&folded)?;
            if keeps_original && folded != token { next(token) } else { Ok(()) }
        }
        Filter::EnglishStop { ignores_case } => {
            let is_it = |word: &&str| if ignores_case { word.eq_ignore_ascii_case(token) } else { *word == token };
            if ENGLISH_STOP_WORDS.iter().any(is_it) { Ok(()) } else { next(token) }
        }
        Filter::EnglishPossessive => {
            next(token.strip_suffix(['s', 'S']).and_then(|rest| rest.strip_suffix(APOSTROPHES)).unwrap_or(token))
        }
        Filter::Elision(articles) => match token.split_once(APOSTROPHES) {
            Some((first, word)) if articles.split(' ').any(|article| article.eq_ignore_ascii_case(first)) => next(word),
            _ => next(token),
        },
        // Porter's own program, which Lucene follows, leaves the shortest words alone.
        Filter::Stem(Algorithm::Porter) if token.len() <= 2 => next(token),
        Filter::Stem(_) if is_long(token) => next(token),
        Filter::Stem(algorithm) => next(&Stemmer::new(algorithm).stem(token)),
        Filter::Grams { min, max, only_at_edge } => {
            for (start, _) in token.char_indices().take(if only_at_edge { 1 } else { usize::MAX }) {
                for (at, last) in token[start..].char_indices().take(max).skip(min - 1) {
                    next(&token[start..start + at + last.len_utf8()])?;
                }
            }
            Ok(())
        }
        Filter::Length { min, max } if (min..=max).contains(&token.chars().count()) => next(token),
        Filter::Length { .. } => Ok(()),
        Filter::Reverse => next(&token.chars().rev().collect::<String>()),
        Filter::Trim => next(token.trim()),
    }
}

/// Each character becomes one, whatever its neighbours are. So a prefix stays a prefix.
fn lower_case(text: &str) -> String {
    text.chars().map(|character| character.to_lowercase().next().unwrap_or(character)).collect()
}

fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.into();
    }
    let mut folder = AsciiFoldingFilter.transform(RawTokenizer::default());
    folder.token_stream(text).next().map(|token| token.text.clone()).unwrap_or_default()
}
