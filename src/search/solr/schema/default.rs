//! The schema `_yz_default`, in which the end of a name gives the type.

use super::check::RIAK_FIELDS;

/// A type, whether values are stored, the fields with one value, and those with many.
const FIELDS: [(&str, bool, &str, &str); 14] = [
    ("string", true, "*_s *_register", "*_ss *_set set gset"),
    ("int", true, "*_i *_ti *_counter counter hll", "*_is"),
    ("long", true, "*_l *_tl _version_", "*_ls"),
    ("float", true, "*_f *_tf", "*_fs"),
    ("double", true, "*_d *_td", "*_ds"),
    ("boolean", true, "*_b *_flag", "*_bs"),
    ("date", true, "*_dt *_tdt", "*_dts"),
    ("text_general", false, "*_t", "*_ts text"),
    ("text_general", true, "*_tsd", "*_tssd *_bg *_cjk *_ckb *_cz *_fa *_gl *_ja *_lv *_th"),
    ("text_en", true, "", "*_en"),
    ("location", true, "*_p", ""),
    ("double", false, "*_coordinate", ""),
    ("random", false, "random_*", ""),
    ("ignored", false, "", "*_ig *"),
];

const LANGUAGES: [(&str, &str); 22] = [
    ("ar", "Arabic"),
    ("ca", "Catalan"),
    ("da", "Danish"),
    ("de", "German"),
    ("el", "Greek"),
    ("es", "Spanish"),
    ("eu", "Basque"),
    ("fi", "Finnish"),
    ("fr", "French"),
    ("ga", "Irish"),
    ("hi", "Hindi"),
    ("hu", "Hungarian"),
    ("hy", "Armenian"),
    ("id", "Indonesian"),
    ("it", "Italian"),
    ("nl", "Dutch"),
    ("no", "Norwegian"),
    ("pt", "Portuguese"),
    ("ro", "Romanian"),
    ("ru", "Russian"),
    ("sv", "Swedish"),
    ("tr", "Turkish"),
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
    let english = [filter("Stop", ""), filter("EnglishPossessive", ""), filter("PorterStem", "")];
    let mut types = text_type("general", "") + &text_type("en", &english.concat());
    for (code, language) in LANGUAGES {
        fields += &field(&format!("*_{code}"), &format!("text_{code}"), true, true);
        let elision = match code {
            "ca" | "fr" | "ga" | "it" => filter("Elision", &format!(r#" articles="lang/contractions_{code}.txt""#)),
            _ => String::new(),
        };
        types += &text_type(code, &(elision + &filter("SnowballPorter", &format!(r#" language="{language}""#))));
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

fn filter(class: &str, attributes: &str) -> String {
    format!("        <filter class=\"solr.{class}FilterFactory\"{attributes}/>\n")
}

fn text_type(name: &str, filters: &str) -> String {
    format!(
        r#"    <fieldType name="text_{name}" class="solr.TextField" positionIncrementGap="100">
      <analyzer>
        <tokenizer class="solr.StandardTokenizerFactory"/>
        <filter class="solr.LowerCaseFilterFactory"/>
{filters}      </analyzer>
    </fieldType>
"#
    )
}
