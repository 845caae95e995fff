//! Regular expressions for the terms of indexes and for keys (`riak-behaviour.md#index-queries`).
//!
//! Riak takes the syntax of PCRE and applies it to bytes, which it reads as Latin-1. The crate `regex` has another
//! syntax, but matches in linear time. So `parse` reads the syntax of PCRE, and `node` writes the same expression for
//! the crate. What `regex` cannot do is refused, such as look-around and back references.
//!
//! The crate matches texts. It gets a term as the text whose characters have the numbers of the term's bytes.

mod error;
mod node;
mod parse;
mod set;

use std::borrow::Cow;

use regex::{Regex, RegexBuilder};

use self::error::PATTERN_BYTES_MAX;
pub(crate) use self::error::PatternError;

/// The greatest memory of a compiled pattern, in bytes. Nested repeats can need far more memory than their text.
const COMPILED_SIZE_BYTES_MAX: usize = 1024 * 1024;
/// The greatest memory for the cache of a search, in bytes.
const SEARCH_CACHE_SIZE_BYTES_MAX: usize = 1024 * 1024;
/// The greatest number of patterns in a request.
const PATTERNS_MAX: usize = 2048;
/// The greatest memory of all compiled patterns of a request, and of all their caches, in bytes.
const SHARED_SIZE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The greatest depth of the expression for `regex`. `node` adds groups around those of the pattern.
const NEST_LIMIT: u32 = 1024;

/// A compiled pattern. It matches anywhere in a term, unless it has anchors.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// When the pattern is malformed, not supported, or too large.
    pub fn compile(pattern: &[u8]) -> Result<Self, PatternError> {
        Self::compile_one_of(1, pattern)
    }

    /// Compiles one of `count` patterns of a request, which share their memory.
    pub(crate) fn compile_one_of(count: usize, pattern: &[u8]) -> Result<Self, PatternError> {
        if count > PATTERNS_MAX {
            return Err(PatternError::TooLarge);
        }
        let share_bytes = SHARED_SIZE_BYTES_MAX / count.max(1);
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        let compiled = RegexBuilder::new(&parse::parse(pattern)?.to_regex()?)
            .size_limit(COMPILED_SIZE_BYTES_MAX.min(share_bytes))
            .dfa_size_limit(SEARCH_CACHE_SIZE_BYTES_MAX.min(share_bytes))
            .nest_limit(NEST_LIMIT)
            .build();
        // The expression is well formed, so it can only be too large.
        compiled.map(Self).map_err(|_| PatternError::TooLarge)
    }

    /// Whether the pattern matches a term.
    pub fn is_match(&self, term: &[u8]) -> bool {
        let text = match std::str::from_utf8(term) {
            Ok(text) if text.is_ascii() => Cow::Borrowed(text),
            _ => term.iter().copied().map(char::from).collect(),
        };
        self.0.is_match(&text)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde::Deserialize;

    use super::*;

    /// The answers of Erlang's `re` (PCRE 8.44, OTP 25). Each character of a text stands for the byte with its number.
    #[derive(Deserialize)]
    struct Recorded {
        pattern: String,
        /// All bytes that match as a term of one byte.
        bytes: Option<String>,
        #[serde(default)]
        found: Vec<String>,
        #[serde(default)]
        missed: Vec<String>,
        refused: Option<String>,
        #[serde(default)]
        offset: usize,
    }

    fn bytes(text: &str) -> Vec<u8> {
        text.chars().map(|character| u8::try_from(character).unwrap()).collect()
    }

    fn compile(pattern: &[u8]) -> Pattern {
        Pattern::compile(pattern).unwrap_or_else(|error| panic!("{}: {error}", pattern.escape_ascii()))
    }

    fn refused(pattern: &[u8]) -> String {
        Pattern::compile(pattern).unwrap_err().to_string()
    }

    #[test]
    fn patterns_mean_what_they_mean_to_pcre() {
        for line in include_str!("../../../tests/vectors/patterns.jsonl").lines() {
            let recorded: Recorded = serde_json::from_str(line).unwrap();
            let pattern = bytes(&recorded.pattern);
            if let Some(reason) = recorded.refused {
                let error = Pattern::compile(&pattern).unwrap_err();
                assert_eq!((error.to_string(), error.offset()), (reason, recorded.offset), "{line}");
                continue;
            }
            let pattern = compile(&pattern);
            if let Some(all) = recorded.bytes {
                let found: Vec<u8> = (0..=u8::MAX).filter(|&byte| pattern.is_match(&[byte])).collect();
                assert_eq!(found, bytes(&all), "{line}");
            }
            for (terms, expected) in [(&recorded.found, true), (&recorded.missed, false)] {
                for term in terms {
                    assert_eq!(pattern.is_match(&bytes(term)), expected, "{term:?} in {line}");
                }
            }
        }
    }

    #[test]
    fn what_cannot_be_matched_in_linear_time_is_refused() {
        for pattern in ["a(?=b)", "(?<!a)b", r"(a)\1", r"(?<n>a)\k<n>", "(?R)", "(a)(?(1)b)", "a(*SKIP)b"] {
            assert!(refused(pattern.as_bytes()).ends_with("not supported"), "{pattern}");
        }
        // With these, PCRE gives up matches that a linear search finds.
        for pattern in ["a*+a", "^(?>a|ab)$", r"\w++\b", "(?:(?>a|ab)){2}"] {
            assert!(refused(pattern.as_bytes()).contains("that affects the match"), "{pattern}");
        }
        assert!(refused(br"a$\n").contains("after $"));
    }

    #[test]
    fn patterns_are_bounded() {
        assert_eq!(Pattern::compile(b"((a{1000}){1000}){1000}").unwrap_err(), PatternError::TooLarge);
        assert_eq!(Pattern::compile(&[b'a'; PATTERN_BYTES_MAX + 1]).unwrap_err(), PatternError::TooLong);
        let nested = |depth| [b"(".repeat(depth), b"a".to_vec(), b")*".repeat(depth)].concat();
        assert!(compile(&nested(250)).is_match(b"b"));
        assert_eq!(refused(&nested(251)), "parentheses are too deeply nested");
    }

    proptest! {
        #[test]
        fn strange_patterns_are_refused_or_work_and_nothing_panics(
            pattern in proptest::collection::vec(prop_oneof![
                any::<u8>(),
                proptest::sample::select(&b"[]^:{},\\()|*+?&~-<>$.#PQExiaz09"[..]),
            ], 0..24),
            term in proptest::collection::vec(any::<u8>(), 0..16),
        ) {
            if let Ok(pattern) = Pattern::compile(&pattern) {
                let _ = pattern.is_match(&term);
            }
        }

        #[test]
        fn an_escaped_term_finds_itself(term in proptest::collection::vec(any::<u8>(), 0..16)) {
            let escaped: Vec<u8> = term.iter().flat_map(|byte| format!("\\x{byte:02x}").into_bytes()).collect();
            prop_assert!(compile(&escaped).is_match(&term));
        }
    }
}
