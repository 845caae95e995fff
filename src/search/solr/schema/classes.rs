//! What the Java classes in a schema stand for.

use frostem::Algorithm;
use regex::Regex;

use super::fields::{Kind, Text};
use crate::search::solr::analysis::{
    Analyzer, Bigrams, CharFilter, Filter, Normalizer, Replacement, Stemmer, StopWords, TOKEN_CHARACTERS_MAX,
    Tokenizer, compile_regex,
};
use crate::search::solr::error::excerpt;
use crate::search::solr::value::Scalar;
use crate::search::solr::xml::Element;

const FILTERS_MAX: usize = 32;
/// Each such filter multiplies the work of those behind it.
const MULTIPLYING_FILTERS_MAX: usize = 2;

/// Filters that do nothing here: their word lists are only samples in Riak, they only make queries faster, or they refine
/// a language (`docs/coding/search.md#differences-from-solr`).
const IDLE_FILTERS: &str = "Standard Synonym KeywordMarker StemmerOverride RemoveDuplicatesToken ReversedWildcard \
    GermanNormalization HindiNormalization IndicNormalization SoraniNormalization BulgarianStem GalicianStem \
    LatvianStem SoraniStem JapaneseBaseForm JapaneseKatakanaStem JapanesePartOfSpeechStop";

const ENGLISH_STOP_FILE: &str = "lang/stopwords_en.txt";
const LOWER_CASE: Filter = Filter::Normalize(Normalizer::LowerCase);

/// Names what is not implemented.
struct Unknown(String);

fn unknown(element: &Element) -> Unknown {
    Unknown(excerpt(element.get("class").unwrap_or("a class without a name")))
}

fn unknown_value(element: &Element, attribute: &str) -> Unknown {
    let value = excerpt(element.get(attribute).unwrap_or_default());
    Unknown(format!("{} with {attribute}=\"{value}\"", unknown(element).0))
}

/// The name of one of Solr's own classes, without its package and its suffix.
fn class<'a>(element: &'a Element, suffix: &str) -> &'a str {
    let own = element.get("class").filter(|class| class.starts_with("solr.") || class.starts_with("org.apache."));
    own.and_then(|class| class.rsplit('.').next()?.strip_suffix(suffix)).unwrap_or_default()
}

fn number(element: &Element, attribute: &str, default: u16) -> Result<usize, Unknown> {
    let number = element.get(attribute).map_or(Ok(default), str::parse);
    number.map(usize::from).map_err(|_| unknown_value(element, attribute))
}

/// What an element `fieldType` declares.
pub(super) fn kind(element: &Element) -> Kind {
    Kind::Scalar(match class(element, "") {
        "StrField" => Scalar::Str,
        "BoolField" => Scalar::Bool,
        "TrieIntField" | "IntField" | "SortableIntField" => Scalar::Int,
        "TrieLongField" | "LongField" | "SortableLongField" => Scalar::Long,
        "TrieFloatField" | "FloatField" | "SortableFloatField" => Scalar::Float,
        "TrieDoubleField" | "DoubleField" | "SortableDoubleField" => Scalar::Double,
        "TrieDateField" | "DateField" => Scalar::Date,
        "UUIDField" => return Kind::Uuid,
        "TextField" => {
            return text(element).map_or_else(|Unknown(what)| Kind::Unsupported(what), |text| Kind::Text(text.into()));
        }
        "LatLonType" => return Kind::Place { suffix: element.get("subFieldSuffix").map(Into::into) },
        _ => return Kind::Unsupported(unknown(element).0),
    })
}

fn text(element: &Element) -> Result<Text, Unknown> {
    let of_type = |wanted| element.all("analyzer").find(|analyzer| analyzer.get("type").unwrap_or("index") == wanted);
    let index = analyzer(of_type("index").or(of_type("query")))?;
    let or_else =
        |wanted, default: &Analyzer| of_type(wanted).map_or_else(|| Ok(default.clone()), |own| analyzer(Some(own)));
    let query = or_else("query", &index)?;
    Ok(Text {
        multi_term: or_else("multiterm", &query)?,
        gap: number(element, "positionIncrementGap", 0)?,
        makes_phrases: element.flag("autoGeneratePhraseQueries").unwrap_or(false)
            || matches!(query.tokenizer, Tokenizer::Characters),
        index,
        query,
    })
}

fn analyzer(element: Option<&Element>) -> Result<Analyzer, Unknown> {
    let Some(element) = element else {
        return Ok(Analyzer { char_filters: Vec::new(), tokenizer: Tokenizer::Keyword, filters: Vec::new() });
    };
    let mut char_filters = element.all("charFilter").map(char_filter).collect::<Result<Vec<_>, _>>()?;
    let (mut tokenizer, mut filters) = tokenizer(element.all("tokenizer").next().unwrap_or(element))?;
    let has_filter = |name| element.all("filter").any(|filter| class(filter, "FilterFactory") == name);
    let (has_arabic_stemmer, converts_width) = (has_filter("ArabicStem"), has_filter("CJKWidth"));
    for element in element.all("filter") {
        // The filters that move token boundaries are implemented by the tokenizer.
        match (class(element, "FilterFactory"), &mut tokenizer) {
            ("CJKBigram", Tokenizer::Standard { bigrams, .. }) => {
                let [han, hiragana, katakana, hangul] =
                    ["han", "hiragana", "katakana", "hangul"].map(|script| element.flag(script).unwrap_or(true));
                let keeps_unigrams = element.flag("outputUnigrams").unwrap_or(false);
                *bigrams = Some(Bigrams { han, hiragana, katakana, hangul, keeps_unigrams });
                char_filters.extend(converts_width.then_some(CharFilter::Normalize(Normalizer::CjkWidth)));
            }
            ("ThaiWord", Tokenizer::Standard { .. }) => tokenizer = Tokenizer::Characters,
            ("CJKBigram" | "ThaiWord", _) => {}
            // Snowball's Arabic stemmer needs the original spelling, and normalizes the stem itself.
            ("ArabicNormalization", _) if has_arabic_stemmer => {}
            _ => filters.extend(filter(element)?),
        }
    }
    if filters.len().max(char_filters.len()) > FILTERS_MAX
        || filters.iter().filter(|filter| filter.multiplies()).count() > MULTIPLYING_FILTERS_MAX
    {
        return Err(Unknown("an analyzer with this many filters".into()));
    }
    Ok(Analyzer { char_filters, tokenizer, filters })
}

fn char_filter(element: &Element) -> Result<CharFilter, Unknown> {
    match class(element, "CharFilterFactory") {
        "Persian" => Ok(CharFilter::Normalize(Normalizer::NonJoinerToSpace)),
        "PatternReplace" => replacement(element).map(CharFilter::Replace),
        _ => Err(unknown(element)),
    }
}

/// Returns the tokenizer of a tokenizer or analyzer class, and the filters that the class includes.
fn tokenizer(element: &Element) -> Result<(Tokenizer, Vec<Filter>), Unknown> {
    let standard = || match element.get("maxTokenLength").map_or(Ok(usize::from(TOKEN_CHARACTERS_MAX)), str::parse) {
        Ok(characters_max @ 1..) => Ok(Tokenizer::Standard { characters_max, bigrams: None }),
        _ => Err(unknown_value(element, "maxTokenLength")),
    };
    Ok(match class(element, "").trim_end_matches("Factory") {
        "StandardTokenizer" => (standard()?, vec![]),
        "StandardAnalyzer" => (standard()?, [LOWER_CASE].into_iter().chain(stop(ENGLISH_STOP_FILE, false)).collect()),
        "JapaneseTokenizer" | "ThaiTokenizer" => (Tokenizer::Characters, vec![]),
        "KeywordTokenizer" | "KeywordAnalyzer" => (Tokenizer::Keyword, vec![]),
        "WhitespaceTokenizer" | "WhitespaceAnalyzer" => (Tokenizer::Whitespace, vec![]),
        "LetterTokenizer" => (Tokenizer::Letter, vec![]),
        "LowerCaseTokenizer" | "SimpleAnalyzer" => (Tokenizer::Letter, vec![LOWER_CASE]),
        "PatternTokenizer" => {
            let regex = pattern(element)?;
            match element.get("group").unwrap_or("-1").parse::<i32>().map(|group| usize::try_from(group).ok()) {
                Ok(group) if group.is_none_or(|group| group < regex.captures_len()) => {
                    (Tokenizer::Pattern { regex, group }, vec![])
                }
                _ => return Err(unknown_value(element, "group")),
            }
        }
        _ => return Err(unknown(element)),
    })
}

fn pattern(element: &Element) -> Result<Regex, Unknown> {
    element.get("pattern").and_then(compile_regex).ok_or_else(|| unknown_value(element, "pattern"))
}

fn replacement(element: &Element) -> Result<Replacement, Unknown> {
    let matches_max = match element.get("replace") {
        None | Some("all") => usize::MAX,
        Some("first") => 1,
        Some(_) => return Err(unknown_value(element, "replace")),
    };
    Replacement::new(pattern(element)?, element.get("replacement").unwrap_or_default(), matches_max)
        .ok_or_else(|| unknown_value(element, "replacement"))
}

fn stop(file: &str, ignores_case: bool) -> Option<Filter> {
    StopWords::of_file(file).map(|words| Filter::Stop { words, ignores_case })
}

fn snowball(language: &str) -> Option<Stemmer> {
    let algorithm = match language.to_ascii_lowercase().as_str() {
        // Snowball has renamed or merged these algorithms since Solr 4.10.
        "dutch" => Algorithm::DutchPorter,
        "kp" => Algorithm::Dutch,
        "german2" => Algorithm::German,
        other => Algorithm::from_name(other).ok()?,
    };
    Some(Stemmer::Snowball(algorithm))
}

fn stemmer(class: &str) -> Option<Stemmer> {
    Some(match class {
        "PorterStem" => Stemmer::Porter,
        "EnglishMinimalStem" => Stemmer::EnglishPlural,
        "FrenchLightStem" => Stemmer::Unaccented(Algorithm::French),
        "ItalianLightStem" => Stemmer::Unaccented(Algorithm::Italian),
        "PortugueseLightStem" => Stemmer::Unaccented(Algorithm::Portuguese),
        "SpanishLightStem" => Stemmer::Unaccented(Algorithm::Spanish),
        _ => snowball(["LightStem", "MinimalStem", "Stem"].iter().find_map(|suffix| class.strip_suffix(suffix))?)?,
    })
}

fn filter(element: &Element) -> Result<Option<Filter>, Unknown> {
    let flag = |name| element.flag(name).unwrap_or(false);
    Ok(Some(match class(element, "FilterFactory") {
        "LowerCase" => LOWER_CASE,
        "GreekLowerCase" => Filter::Normalize(Normalizer::GreekLowerCase),
        "IrishLowerCase" => Filter::Normalize(Normalizer::IrishLowerCase),
        "TurkishLowerCase" => Filter::Normalize(Normalizer::TurkishLowerCase),
        "ArabicNormalization" => Filter::Normalize(Normalizer::Arabic),
        "PersianNormalization" => Filter::Normalize(Normalizer::Persian),
        "CJKWidth" => Filter::Normalize(Normalizer::CjkWidth),
        "ASCIIFolding" if flag("preserveOriginal") => Filter::AsciiFoldingWithOriginal,
        "ASCIIFolding" => Filter::Normalize(Normalizer::AsciiFolding),
        "Apostrophe" => Filter::Apostrophe,
        "PatternReplace" => Filter::Replace(replacement(element)?),
        "Stop" => match element.get("words").unwrap_or(ENGLISH_STOP_FILE) {
            file if file == "stopwords.txt" || file.starts_with("lang/") => return Ok(stop(file, flag("ignoreCase"))),
            _ => return Err(unknown_value(element, "words")),
        },
        "Synonym" if element.get("synonyms") != Some("synonyms.txt") => return Err(unknown_value(element, "synonyms")),
        "EnglishPossessive" => Filter::EnglishPossessive,
        "Elision" => Filter::Elision(match element.get("articles") {
            None | Some("lang/contractions_fr.txt") => "c d j l m n qu s t jusqu lorsqu puisqu quoiqu",
            Some("lang/contractions_it.txt") => {
                "c d l m s t v un all coll dall dell nell sull gl agl dagl degl negl sugl"
            }
            Some("lang/contractions_ca.txt") => "d l m n s t",
            Some("lang/contractions_ga.txt") => "b d m",
            Some(_) => return Err(unknown_value(element, "articles")),
        }),
        "SnowballPorter" => {
            let stemmer = snowball(element.get("language").unwrap_or("English"));
            Filter::Stem(stemmer.ok_or_else(|| unknown_value(element, "language"))?)
        }
        "EdgeNGram" if element.get("side").is_some_and(|side| side != "front") => {
            return Err(unknown_value(element, "side"));
        }
        "EdgeNGram" => grams(element, true)?,
        "NGram" => grams(element, false)?,
        "Length" => Filter::Length { min: number(element, "min", 0)?, max: number(element, "max", u16::MAX)? },
        "ReverseString" => Filter::Reverse,
        "Trim" => Filter::Trim,
        other if IDLE_FILTERS.split(' ').any(|idle| idle == other) => return Ok(None),
        other => Filter::Stem(stemmer(other).ok_or_else(|| unknown(element))?),
    }))
}

fn grams(element: &Element, only_at_edge: bool) -> Result<Filter, Unknown> {
    let min = number(element, "minGramSize", 1)?;
    let max = number(element, "maxGramSize", if only_at_edge { 1 } else { 2 })?;
    if !(1..=max).contains(&min) {
        return Err(unknown_value(element, "minGramSize"));
    }
    Ok(Filter::Grams { min, max, only_at_edge })
}
