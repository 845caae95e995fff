//! Text analysis: splits text into tokens, and passes each token through filters.

mod analyzer;
mod filter;
mod java_regex;
mod normalizer;
mod stemmer;
mod stop_words;
mod tokenizer;

pub(super) use self::analyzer::{Analyzer, CharFilter};
pub(super) use self::filter::Filter;
pub(super) use self::java_regex::{Replacement, compile_regex};
pub(super) use self::normalizer::Normalizer;
pub(super) use self::stemmer::Stemmer;
pub(super) use self::stop_words::StopWords;
pub(super) use self::tokenizer::{Bigrams, TOKEN_CHARACTERS_MAX, Tokenizer};
