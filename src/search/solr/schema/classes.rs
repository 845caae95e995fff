//! What the Java classes in a schema stand for.

use frostem::Algorithm;

use super::fields::{Kind, Text};
use crate::search::solr::analysis::{Analyzer, Filter, Tokenizer};
use crate::search::solr::error::excerpt;
use crate::search::solr::value::Scalar;
use crate::search::solr::xml::Element;

const FILTERS_MAX: usize = 32;
/// Each such filter multiplies the work of those behind it.
const MULTIPLYING_FILTERS_MAX: usize = 2;

/// Filters that do nothing here: their word lists are only samples in Riak, they only make queries faster, or they refine
/// a language (`search.md#differences-from-solr`).
const IDLE_FILTERS: &str = "Standard Synonym KeywordMarker StemmerOverride RemoveDuplicatesToken ReversedWildcard \
    Apostrophe ArabicNormalization GermanNormalization HindiNormalization IndicNormalization PersianNormalization \
    SoraniNormalization BulgarianStem CzechStem GalicianStem LatvianStem SoraniStem CJKBigram CJKWidth ThaiWord \
    JapaneseBaseForm JapaneseKatakanaStem JapanesePartOfSpeechStop";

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
        "StrField" | "UUIDField" => Scalar::Str,
        "BoolField" => Scalar::Bool,
        "TrieIntField" | "IntField" | "SortableIntField" => Scalar::Int,
        "TrieLongField" | "LongField" | "SortableLongField" => Scalar::Long,
        "TrieFloatField" | "FloatField" | "SortableFloatField" => Scalar::Float,
        "TrieDoubleField" | "DoubleField" | "SortableDoubleField" => Scalar::Double,
        "TrieDateField" | "DateField" => Scalar::Date,
        "TextField" => return text(element).map_or_else(|Unknown(what)| Kind::Unsupported(what), Kind::Text),
        "LatLonType" => return Kind::Place { suffix: element.get("subFieldSuffix").map(Into::into) },
        _ => return Kind::Unsupported(unknown(element).0),
    })
}

fn text(element: &Element) -> Result<Text, Unknown> {
    let of_type = |wanted| element.all("analyzer").find(|analyzer| analyzer.get("type").unwrap_or("index") == wanted);
    let index = of_type("index").or(of_type("query"));
    let query = of_type("query").or(index);
    Ok(Text {
        index: analyzer(index)?,
        query: analyzer(query)?,
        multi_term: analyzer(of_type("multiterm").or(query))?,
        gap: number(element, "positionIncrementGap", 0)?,
        makes_phrases: element.flag("autoGeneratePhraseQueries").unwrap_or(false),
    })
}

fn analyzer(element: Option<&Element>) -> Result<Analyzer, Unknown> {
    let Some(element) = element else { return Ok(Analyzer { tokenizer: Tokenizer::Keyword, filters: Vec::new() }) };
    if let Some(filter) = element.all("charFilter").find(|filter| class(filter, "CharFilterFactory") != "Persian") {
        return Err(unknown(filter));
    }
    let named = element.all("tokenizer").next().unwrap_or(element);
    let (tokenizer, mut filters) = match class(named, "").trim_end_matches("Factory") {
        "StandardTokenizer" | "JapaneseTokenizer" | "ThaiTokenizer" => (Tokenizer::Standard, vec![]),
        "StandardAnalyzer" => {
            (Tokenizer::Standard, vec![Filter::LowerCase, Filter::EnglishStop { ignores_case: false }])
        }
        "KeywordTokenizer" | "KeywordAnalyzer" => (Tokenizer::Keyword, vec![]),
        "WhitespaceTokenizer" | "WhitespaceAnalyzer" => (Tokenizer::Whitespace, vec![]),
        "LetterTokenizer" => (Tokenizer::Letter, vec![]),
        "LowerCaseTokenizer" | "SimpleAnalyzer" => (Tokenizer::Letter, vec![Filter::LowerCase]),
        _ => return Err(unknown(named)),
    };
    for element in element.all("filter") {
        filters.extend(filter(element)?);
    }
    if filters.len() > FILTERS_MAX
        || filters.iter().filter(|filter| filter.multiplies()).count() > MULTIPLYING_FILTERS_MAX
    {
        return Err(Unknown("an analyzer with this many filters".into()));
    }
    Ok(Analyzer { tokenizer, filters })
}

fn filter(element: &Element) -> Result<Option<Filter>, Unknown> {
    let flag = |name| element.flag(name).unwrap_or(false);
    let stem = |language: &str| Algorithm::from_name(&language.to_ascii_lowercase()).ok().map(Filter::Stem);
    Ok(Some(match class(element, "FilterFactory") {
        "LowerCase" | "GreekLowerCase" | "IrishLowerCase" | "TurkishLowerCase" => Filter::LowerCase,
        "ASCIIFolding" => Filter::AsciiFolding { keeps_original: flag("preserveOriginal") },
        "Stop" => match element.get("words") {
            None | Some("lang/stopwords_en.txt") => Filter::EnglishStop { ignores_case: flag("ignoreCase") },
            Some(file) if file == "stopwords.txt" || file.starts_with("lang/") => return Ok(None),
            Some(_) => return Err(unknown_value(element, "words")),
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
            stem(element.get("language").unwrap_or("English")).ok_or_else(|| unknown_value(element, "language"))?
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
        other => {
            let language = ["LightStem", "MinimalStem", "Stem"].iter().find_map(|suffix| other.strip_suffix(suffix));
            language.and_then(stem).ok_or_else(|| unknown(element))?
        }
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
