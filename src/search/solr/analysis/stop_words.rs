//! Built-in replacements for the stop word files in Solr's `lang` directory.

use std::collections::HashMap;
use std::sync::LazyLock;

use ahash::AHashSet;

use super::normalizer::Normalizer;

/// The library's English list is several times as long as Lucene's.
const ENGLISH: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no", "not", "of",
    "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to", "was", "will", "with",
];

/// Solr's language codes. Japanese and Thai are omitted because their text is not split into words.
const LANGUAGES: &str = "ar bg ca ckb cz da de el en es eu fa fi fr ga gl hi hu hy id it lv nl no pt ro ru sv tr";

/// Shared by all schemas.
static FILES: LazyLock<HashMap<String, AHashSet<String>>> = LazyLock::new(|| {
    let irish_prefixes = ("lang/hyphenations_ga.txt".into(), ["h", "n", "t"].map(String::from).into());
    LANGUAGES
        .split(' ')
        .map(|code| (format!("lang/stopwords_{code}.txt"), load(code)))
        .chain([irish_prefixes])
        .collect()
});

#[derive(Clone, Copy, Debug)]
pub(crate) struct StopWords(&'static AHashSet<String>);

impl StopWords {
    pub(crate) fn of_file(name: &str) -> Option<Self> {
        FILES.get(name).map(Self)
    }

    pub(super) fn contains(self, token: &str, ignores_case: bool) -> bool {
        if ignores_case && token.contains(char::is_uppercase) {
            self.0.contains(&Normalizer::LowerCase.apply(token))
        } else {
            self.0.contains(token)
        }
    }
}

fn load(code: &str) -> AHashSet<String> {
    let words = match code {
        "en" => Some(&ENGLISH[..]),
        "ckb" => stop_words::lookup("ku"),
        "cz" => stop_words::lookup("cs"),
        _ => stop_words::lookup(code),
    };
    let normalize = |word: &&str| match code {
        // Persian tokens are normalized before they reach the stop filter.
        "fa" => Normalizer::Persian.apply(&Normalizer::Arabic.apply(word)),
        _ => (*word).to_owned(),
    };
    words.unwrap_or_default().iter().map(normalize).collect()
}
