//! Stemmers, chosen to match Lucene's as closely as the available libraries allow.

use std::borrow::Cow;

use frostem::Algorithm;
use nltk_porter::{Mode, PorterStemmer};

use super::normalizer::Normalizer;
use super::tokenizer::TOKEN_CHARACTERS_MAX;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stemmer {
    Snowball(Algorithm),
    /// Approximates Lucene's light stemmers for Romance languages, whose stems have no accents.
    Unaccented(Algorithm),
    /// Porter's reference implementation, which differs slightly from the published algorithm that Snowball implements.
    Porter,
    EnglishPlural,
}

impl Stemmer {
    pub(super) fn stem(self, token: &str) -> Cow<'_, str> {
        match self {
            _ if token.chars().nth(TOKEN_CHARACTERS_MAX.into()).is_some() => token.into(),
            Self::Snowball(algorithm) => snowball(algorithm, token),
            Self::Unaccented(algorithm) => unaccented(algorithm, token).into(),
            Self::Porter | Self::EnglishPlural if token.chars().nth(2).is_none() => token.into(),
            Self::Porter => porter(token),
            Self::EnglishPlural => singular(token),
        }
    }
}

fn snowball(algorithm: Algorithm, token: &str) -> Cow<'_, str> {
    frostem::Stemmer::new(algorithm).stem(token)
}

fn unaccented(algorithm: Algorithm, token: &str) -> String {
    let remove_accents = |text: &str| Normalizer::RemoveAccents.apply(text);
    if algorithm == Algorithm::Portuguese {
        // The rules for common suffixes such as -ação and -ações need the accents.
        return remove_accents(&snowball(algorithm, token));
    }
    let token = remove_accents(token);
    let stem = snowball(algorithm, &token);
    // Without accents, Snowball removes only the last letter of the French feminine endings -ée and -ère.
    match stem.strip_suffix("er").or(stem.strip_suffix('e')) {
        Some(shorter) if algorithm == Algorithm::French && shorter.len() > 2 => shorter.into(),
        _ => stem.into_owned(),
    }
}

/// The exact stemmer allocates for every rule, so it runs only if Snowball's stem has an ending that it may shorten.
fn porter(token: &str) -> Cow<'_, str> {
    let stem = snowball(Algorithm::Porter, token);
    let ends_with_double = matches!(stem.as_bytes(), [.., a, b] if a == b && !b"lsz".contains(b));
    if ends_with_double || stem.ends_with("logi") || stem.ends_with("bli") {
        // The exact stemmer converts to lowercase, which Lucene's does not, so only the length of its stem is used.
        return stem.chars().take(PorterStemmer::new(Mode::Martin).stem(token).chars().count()).collect();
    }
    stem
}

/// Harman's S-stemmer.
fn singular(token: &str) -> Cow<'_, str> {
    match token.strip_suffix("ies") {
        Some(stem) if !stem.is_empty() && !stem.ends_with(['a', 'e']) => format!("{stem}y").into(),
        _ if ["us", "ss", "aes", "ees", "ies", "oes"].iter().any(|ending| token.ends_with(ending)) => token.into(),
        _ => token.strip_suffix('s').unwrap_or(token).into(),
    }
}
