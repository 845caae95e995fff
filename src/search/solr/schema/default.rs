//! The schema `_yz_default`, in which the end of a name gives the type.

use super::check::RIAK_FIELDS;

/// A type, whether values are stored, the fields with one value, and those with many.
const FIELDS: [(&str, bool, &str, &str); 13] = [
    ("string", true, "*_s *_register", "*_ss *_set set gset"),
    ("int", true, "*_i *_ti", "*_is"),
    ("long", true, "*_l *_tl _version_ *_counter counter hll", "*_ls"),
    ("float", true, "*_f *_tf", "*_fs"),
    ("double", true, "*_d *_td", "*_ds"),
    ("boolean", true, "*_b *_flag", "*_bs"),
    ("date", true, "*_dt *_tdt", "*_dts"),
    ("text_general", false, "*_t", "*_ts text"),
    ("text_general", true, "*_tsd", "*_tssd"),
    ("location", true, "*_p", ""),
    ("double", false, "*_coordinate", ""),
    ("random", false, "random_*", ""),
    ("ignored", false, "", "*_ig *"),
];

/// Each language code with its filters, in the short form that [`filter`] expands.
const LANGUAGES: [(&str, &str); 32] = [
    ("ar", "LowerCase Stop ArabicStem"),
    ("bg", "LowerCase Stop"),
    ("ca", "Elision LowerCase Stop Snowball:Catalan"),
    ("cjk", "CJKWidth LowerCase CJKBigram"),
    ("ckb", "LowerCase Stop"),
    ("cz", "LowerCase Stop CzechStem"),
    ("da", "LowerCase Stop Snowball:Danish"),
    ("de", "LowerCase Stop GermanLightStem"),
    ("el", "GreekLowerCase Stop GreekStem"),
    ("en", "LowerCase Stop EnglishPossessive PorterStem"),
    ("es", "LowerCase Stop SpanishLightStem"),
    ("eu", "LowerCase Stop Snowball:Basque"),
    ("fa", "LowerCase ArabicNormalization PersianNormalization Stop"),
    ("fi", "LowerCase Stop Snowball:Finnish"),
    ("fr", "Elision LowerCase Stop FrenchLightStem"),
    ("ga", "Elision Hyphenations IrishLowerCase Stop Snowball:Irish"),
    ("gl", "LowerCase Stop"),
    ("hi", "LowerCase Stop HindiStem"),
    ("hu", "LowerCase Stop Snowball:Hungarian"),
    ("hy", "LowerCase Stop Snowball:Armenian"),
    // No stop words, because most fields named `*_id` contain identifiers rather than Indonesian text.
    ("id", "LowerCase IndonesianStem"),
    ("it", "Elision LowerCase Stop ItalianLightStem"),
    ("ja", "CJKWidth LowerCase"),
    ("lv", "LowerCase Stop"),
    ("nl", "LowerCase Stop Snowball:Dutch"),
    ("no", "LowerCase Stop Snowball:Norwegian"),
    ("pt", "LowerCase Stop PortugueseLightStem"),
    ("ro", "LowerCase Stop Snowball:Romanian"),
    ("ru", "LowerCase Stop Snowball:Russian"),
    ("sv", "LowerCase Stop Snowball:Swedish"),
    ("th", "LowerCase"),
    ("tr", "TurkishLowerCase Stop Snowball:Turkish"),
];

const PLAIN_TYPES: &str = r#"    <fieldType name="_yz_str" class="solr.StrField" sortMissingLast="true"/>
    <fieldType name="string" class="solr.StrField" sortMissingLast="true"/>
    <fieldType name="boolean" class="solr.BoolField" sortMissingLast="true"/>
    <fieldType name="int" class="solr.TrieIntField"/>
    <fieldType name="long" class="solr.TrieLongField"/>
    <fieldType name="float" class="solr.TrieFloatField"/>
    <fieldType name="double" class="solr.TrieDoubleField"/>
    <fieldType name="date" class="solr.TrieDateField"/>
    <fieldType name="location" class="solr.LatLonType" subFieldSuffix="_coordinate"/>
    <fieldType name="random" class="solr.RandomSortField"/>
    <fieldType name="ignored" class="solr.StrField" indexed="false" stored="false" multiValued="true"/>
"#;

/// The XML of the default schema.
pub(crate) fn default_schema() -> String {
    let mut fields = String::new();
    for (name, is_stored) in RIAK_FIELDS {
        fields += &field(name, "_yz_str", is_stored, false);
    }
    for (kind, is_stored, single, multiple) in FIELDS {
        fields.extend(single.split_whitespace().map(|name| field(name, kind, is_stored, false)));
        fields.extend(multiple.split_whitespace().map(|name| field(name, kind, is_stored, true)));
    }
    let mut types = text_type("general", "LowerCase");
    for (code, filters) in LANGUAGES {
        fields += &field(&format!("*_{code}"), &format!("text_{code}"), true, true);
        types += &text_type(code, filters);
    }
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<schema name="default" version="1.5">
  <fields>
{fields}  </fields>
  <uniqueKey>_yz_id</uniqueKey>
  <types>
{PLAIN_TYPES}{types}  </types>
</schema>
"#
    )
}

fn field(name: &str, kind: &str, is_stored: bool, is_multi_valued: bool) -> String {
    let element = if name.contains('*') { "dynamicField" } else { "field" };
    let is_indexed = kind != "ignored";
    let flags = format!(r#"indexed="{is_indexed}" stored="{is_stored}" multiValued="{is_multi_valued}""#);
    let required = if name == "_yz_id" { r#" required="true""# } else { "" };
    format!("    <{element} name=\"{name}\" type=\"{kind}\" {flags}{required}/>\n")
}

fn filter(code: &str, name: &str) -> String {
    let (class, attributes) = match (name, name.strip_prefix("Snowball:")) {
        (_, Some(language)) => ("SnowballPorter", format!(r#" language="{language}""#)),
        ("Elision", _) => (name, format!(r#" articles="lang/contractions_{code}.txt" ignoreCase="true""#)),
        ("Hyphenations", _) => ("Stop", format!(r#" words="lang/hyphenations_{code}.txt" ignoreCase="true""#)),
        ("Stop", _) => (name, format!(r#" words="lang/stopwords_{code}.txt""#)),
        _ => (name, String::new()),
    };
    format!("        <filter class=\"solr.{class}FilterFactory\"{attributes}/>\n")
}

fn text_type(code: &str, filters: &str) -> String {
    let char_filter = if code == "fa" { "        <charFilter class=\"solr.PersianCharFilterFactory\"/>\n" } else { "" };
    let tokenizer = match code {
        "ja" => "Japanese",
        "th" => "Thai",
        _ => "Standard",
    };
    let filters: String = filters.split(' ').map(|name| filter(code, name)).collect();
    format!(
        r#"    <fieldType name="text_{code}" class="solr.TextField" positionIncrementGap="100">
      <analyzer>
{char_filter}        <tokenizer class="solr.{tokenizer}TokenizerFactory"/>
{filters}      </analyzer>
    </fieldType>
"#
    )
}
