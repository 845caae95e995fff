//! Token filters, which change, drop or multiply tokens.

use super::java_regex::Replacement;
use super::normalizer::Normalizer;
use super::stemmer::Stemmer;
use super::stop_words::StopWords;
use super::tokenizer::is_java_whitespace;

const APOSTROPHES: [char; 3] = ['\'', '\u{2019}', '\u{ff07}'];
/// A replacement may not grow a token beyond this size.
const REPLACED_TOKEN_BYTES_MAX: usize = 32 * 1024;

#[derive(Clone, Debug)]
pub(crate) enum Filter {
    Normalize(Normalizer),
    AsciiFoldingWithOriginal,
    Stop {
        words: StopWords,
        ignores_case: bool,
    },
    EnglishPossessive,
    /// Removes these space-separated articles before an apostrophe.
    Elision(&'static str),
    /// Removes the first apostrophe and everything after it.
    Apostrophe,
    Stem(Stemmer),
    Grams {
        min: usize,
        max: usize,
        only_at_edge: bool,
    },
    Length {
        min: usize,
        max: usize,
    },
    Replace(Replacement),
    Reverse,
    Trim,
}

impl Filter {
    pub(crate) fn multiplies(&self) -> bool {
        matches!(self, Self::Grams { .. } | Self::AsciiFoldingWithOriginal)
    }
}

/// Passes a token through all filters, and calls `take` with each resulting token.
pub(super) fn apply<E>(
    filters: &[Filter],
    token: &str,
    too_long: &dyn Fn() -> E,
    take: &mut dyn FnMut(&str) -> Result<(), E>,
) -> Result<(), E> {
    let Some((filter, rest)) = filters.split_first() else { return take(token) };
    let mut next = |token: &str| apply(rest, token, too_long, take);
    match *filter {
        Filter::Normalize(normalizer) => next(&normalizer.apply(token)),
        Filter::AsciiFoldingWithOriginal => {
            let folded = Normalizer::AsciiFolding.apply(token);
            next(&folded)?;
            if folded == token { Ok(()) } else { next(token) }
        }
        Filter::Stop { words, ignores_case } if words.contains(token, ignores_case) => Ok(()),
        Filter::Stop { .. } => next(token),
        Filter::EnglishPossessive => {
            next(token.strip_suffix(['s', 'S']).and_then(|rest| rest.strip_suffix(APOSTROPHES)).unwrap_or(token))
        }
        Filter::Elision(articles) => match token.split_once(APOSTROPHES) {
            Some((first, word)) if articles.split(' ').any(|article| article.eq_ignore_ascii_case(first)) => next(word),
            _ => next(token),
        },
        Filter::Apostrophe => next(token.split_once(APOSTROPHES).map_or(token, |(word, _)| word)),
        Filter::Stem(stemmer) => next(&stemmer.stem(token)),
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
        Filter::Replace(ref replacement) => {
            next(&replacement.apply(token, REPLACED_TOKEN_BYTES_MAX).ok_or_else(too_long)?)
        }
        Filter::Reverse => next(&token.chars().rev().collect::<String>()),
        Filter::Trim => next(token.trim_matches(is_java_whitespace)),
    }
}
