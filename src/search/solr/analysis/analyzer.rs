//! Runs character filters, a tokenizer and token filters in order.

use std::borrow::Cow;

use super::filter::{self, Filter};
use super::java_regex::Replacement;
use super::normalizer::Normalizer;
use super::stemmer::Stemmer;
use super::tokenizer::Tokenizer;

/// A character filter may not grow a text beyond this size.
const REPLACED_TEXT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Changes a text before it is tokenized.
#[derive(Clone, Debug)]
pub(crate) enum CharFilter {
    Normalize(Normalizer),
    Replace(Replacement),
}

#[derive(Clone, Debug)]
pub(crate) struct Analyzer {
    pub(crate) char_filters: Vec<CharFilter>,
    pub(crate) tokenizer: Tokenizer,
    pub(crate) filters: Vec<Filter>,
}

impl Analyzer {
    /// Calls `take` with each token and its position, and returns the number of positions. Tokens that come from one
    /// word share its position, and a dropped word leaves a gap. If analysis fails, `error` is called with the reason.
    pub(crate) fn tokens<E>(
        &self,
        text: &str,
        error: impl Fn(&str) -> E,
        mut take: impl FnMut(usize, &str) -> Result<(), E>,
    ) -> Result<usize, E> {
        let too_long = || error("the schema's pattern replacement makes the text too long");
        let mut text = Cow::Borrowed(text);
        for filter in &self.char_filters {
            text = Cow::Owned(match filter {
                CharFilter::Normalize(normalizer) => normalizer.apply(&text),
                CharFilter::Replace(replacement) => {
                    replacement.apply(&text, REPLACED_TEXT_BYTES_MAX).ok_or_else(too_long)?
                }
            });
        }
        let mut positions = 0;
        self.tokenizer.split(&text, &mut |words| {
            for word in words {
                filter::apply(&self.filters, word, &too_long, &mut |token| take(positions, token))?;
            }
            positions += 1;
            Ok::<_, E>(())
        })?;
        Ok(positions)
    }

    /// Normalizes a pattern or a range bound, without splitting or stemming it.
    pub(crate) fn normalize(&self, text: &str) -> String {
        self.filters.iter().fold(text.into(), |text, filter| match filter {
            Filter::Normalize(normalizer) => normalizer.apply(&text),
            Filter::AsciiFoldingWithOriginal => Normalizer::AsciiFolding.apply(&text),
            Filter::Stem(Stemmer::Unaccented(_)) => Normalizer::RemoveAccents.apply(&text),
            _ => text,
        })
    }

    /// Whether no text gives more than one token.
    pub(crate) fn gives_one_token(&self) -> bool {
        matches!(self.tokenizer, Tokenizer::Keyword) && !self.filters.iter().any(Filter::multiplies)
    }
}
