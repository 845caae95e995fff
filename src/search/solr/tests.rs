//! What the recorded queries of `tests/suites/search` leave out.

use std::time::Duration;

use super::packed::Fields;
use super::query::{Parser, Query};
use super::value::Scalar;
use super::*;
use crate::domain::content::Content;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::key::{BucketName, ObjectName};

fn schema_with(declarations: &str) -> Result<Schema, String> {
    let xml = default_schema().replace("</schema>", &format!("{declarations}</schema>"));
    assert_eq!(check_schema(xml.as_bytes()), Ok(()));
    Schema::parse(xml.as_bytes()).map_err(|error| error.to_string())
}

/// The type `own`. Each filter is a class, and perhaps attributes after a blank.
fn text_type(tokenizer: &str, filters: &[&str]) -> String {
    let filter = |filter: &&str| {
        let (class, attributes) = filter.split_once(' ').unwrap_or((filter, ""));
        format!("<filter class='solr.{class}FilterFactory' {attributes}/>")
    };
    let analyzer = format!(
        "<tokenizer class='solr.{tokenizer}TokenizerFactory'/>{}",
        String::from_iter(filters.iter().map(filter))
    );
    format!("<fieldType name='own' class='solr.TextField'><analyzer>{analyzer}</analyzer></fieldType>")
}

/// The terms of a value as `field:term@position`, without those of its name, or the reason for its rejection.
fn indexed(schema: &Schema, value: &str) -> String {
    let content_type = Some(if value.starts_with('<') { "text/xml" } else { "application/json" }.into());
    let content = Content { value: value.to_owned().into(), content_type, ..Content::default() };
    let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
    match Documents::of_siblings(schema, &name, &[(Dot { actor: ActorId(1), time: Time(1) }, &content)], 1 << 20) {
        Ok(Documents(documents)) => {
            let fields = Fields(&documents[0].terms).chain(Fields(&documents[0].words));
            let fields = fields.filter(|(name, _)| !name.starts_with("_yz_r") && *name != "_yz_id");
            Vec::from_iter(fields.flat_map(|(name, terms)| terms.map(move |(at, term)| format!("{name}:{term}@{at}"))))
                .join(" ")
        }
        Err(rejection) => rejection.to_string(),
    }
}

fn parsed(schema: &Schema, name: &str, value: &str) -> Result<Query, QueryError> {
    let request = SolrRequest::parse(&request::parameters([(name, value)])?, request::Dialect::Solr, Duration::ZERO)?;
    sort::parse(super::query::Names::of_schema(schema), &request.sort)?;
    Parser::new(super::query::Names::of_schema(schema), &request).filtered_query()
}

#[test]
fn a_schema_must_have_what_riak_needs() {
    let field = r#"missing field /schema/fields/field[@name="_yz_ed" and @type="_yz_str" and @indexed="true" and @multiValued="false"]"#;
    for (old, new, reason) in [
        ("</schema>", "", "failed to parse "),
        (">_yz_id<", ">id<", "uniqueKey"),
        ("1.5", "1.4", "schema 'version' attribute must be 1.5"),
        ("_yz_ed", "other", field),
        ("sortMissingLast", "other", "missing field type /schema/types/fieldType["),
    ] {
        let error = check_schema(default_schema().replace(old, new).as_bytes()).unwrap_err();
        assert!(error.0.starts_with(reason), "{error}");
    }
}

#[test]
fn an_unknown_class_matters_only_where_it_is_needed() {
    let with = |field: &str| schema_with(&(text_type("Standard", &["Phonetic"]) + field));
    assert!(with("<field name='x' type='own' indexed='false'/>").is_ok());
    let by_name = with("<field name='x' type='own'/>").unwrap();
    assert!(parsed(&by_name, "q", "x:a").unwrap_err().0.contains("solr.PhoneticFilterFactory"));
    let by_pattern = with("<dynamicField name='x*' type='own'/>").unwrap();
    assert!(parsed(&by_pattern, "q", "xy:a").unwrap_err().0.contains("solr.PhoneticFilterFactory"));
    assert!(with("<field name='x' type='none'/>").unwrap_err().contains("unknown fieldType"));
    assert!(with("<field name='set' type='int'/>").unwrap_err().contains("twice"));
}

#[test]
fn every_language_of_the_default_schema_is_indexed() {
    let schema = schema_with("").unwrap();
    for code in
        "ar bg ca cjk ckb cz da de el en es eu fa fi fr ga gl hi hu hy id it ja lv nl no pt ro ru sv th tr".split(' ')
    {
        assert_eq!(indexed(&schema, &format!(r#"{{"a_{code}": "X7"}}"#)), format!("a_{code}:x7@0"));
    }
    assert_eq!(indexed(&schema, r#"{"a_fr": ["L'avion", "chevaux"]}"#), "a_fr:avion@0 a_fr:cheval@101");
}

#[test]
fn analyzers_make_tokens_at_their_positions() {
    for (tokenizer, filters, text, expected) in [
        ("Whitespace", &["EdgeNGram minGramSize='2' maxGramSize='3'"][..], "é-cd e fg", "x:é-@0 x:é-c@0 x:fg@2"),
        ("Keyword", &["Trim", "ReverseString", "NGram minGramSize='2'"], " abc ", "x:cb@0 x:ba@0"),
        ("Letter", &["Stop ignoreCase='true'", "Length min='2'"], "The1x2yz", "x:yz@2"),
        ("LowerCase", &["ASCIIFolding preserveOriginal='true'"], "É a", "x:e@0 x:é@0 x:a@1"),
        ("Standard", &["Stop words='stopwords.txt'", "Synonym synonyms='synonyms.txt'"], "the", "x:the@0"),
    ] {
        let schema = schema_with(&(text_type(tokenizer, filters) + "<field name='x' type='own'/>")).unwrap();
        assert_eq!(indexed(&schema, &format!("<x>{text}</x>")), expected);
    }
}

#[test]
fn values_are_flattened_marked_as_malformed_or_rejected() {
    let schema = schema_with("<copyField source='c_*' dest='*_s' maxChars='2'/>").unwrap();
    for (value, expected) in [
        ("<n:a xmlns:n='u' n:b_s='&#49;'> <c_ss>x&amp;<![CDATA[<]]></c_ss></n:a>", "a@b_s:1@0 a.c_ss:x&@0 a.c_ss:<@0"),
        ("<!DOCTYPE a [<!ENTITY e SYSTEM 'other.xml'>]><a_s>&e;</a_s>", "_yz_err:1@0"),
        ("<a><b_i>x</b_i>", "_yz_err:1@0"),
        ("<a_s>x</a_s><b/>", "a_s:x@0"),
        (&"[".repeat(1000), "_yz_err:1@0"),
        (r#"{"c_x": "éab"}"#, "x_s:éa@0"),
        (
            r#"{"\n_i": 2147483648}"#,
            r"field '\n_i': the value is not of the type int: it exceeds 32 bits, so use the type long in the schema",
        ),
        (r#"{"a_p": "91,0"}"#, "field 'a_p': the value is not 'lat,lon'"),
        (
            r#"{"_yz_rk": "other"}"#,
            "field '_yz_rk': the field has several values, but the schema does not declare it multiValued",
        ),
        (&format!("<a_s>{}</a_s>", "x".repeat(32_767)), "field 'a_s': a term is longer than 32766 bytes"),
        (&format!("<a_t>{}</a_t>", "x ".repeat(20_000)), &BadDocument::too_large().to_string()),
    ] {
        assert_eq!(indexed(&schema, value), expected);
    }
    let strict = schema_with("<field name='x' type='int' required='true'/>").unwrap();
    assert_eq!(indexed(&strict, "{}"), "field 'x': it is required");
}

#[test]
fn terms_sort_as_their_values_and_give_them_back() {
    for (scalar, values) in [
        (Scalar::Long, "-9223372036854775808 -1 0 9 10 9223372036854775807"),
        (Scalar::Float, "-Infinity -1.0E7 -0.1 -0.0 0.0 1.5E-4 9.1 30.0 Infinity NaN"),
        (Scalar::Date, "0001-01-01T00:00:00Z 1969-12-31T23:59:59.999Z 2014-06-15T12:30:40.12Z 10000-01-01T00:00:10Z"),
    ] {
        let terms: Vec<_> = values.split(' ').map(|value| scalar.term(value, Duration::ZERO).unwrap()).collect();
        assert!(terms.is_sorted_by(|a, b| a < b), "{values}");
        assert_eq!(Vec::from_iter(terms.iter().map(|term| scalar.text(term))).join(" "), values);
    }
    let date = |text| date::parse(text, Duration::from_secs(30 * 86_400 + 1)).map(date::print);
    assert_eq!(date("NOW/DAY+1MONTH-1HOURS").unwrap(), "1970-02-27T23:00:00Z");
    assert_eq!(["NOW+DAY", "NOW/1DAY", "NOWé", "NOW+4000000000YEARS", "NOW+1WEEK"].map(date), [const { None }; 5]);
}

#[test]
fn what_is_not_supported_or_too_large_is_refused_by_name() {
    let schema = schema_with("").unwrap();
    let names = "defType hl mlt shards qt stream.url facet.pivot facet.interval wt TZ";
    for name in names.split(' ') {
        assert_eq!(parsed(&schema, name, "true").unwrap_err().0, format!("the parameter {name}=true is not supported"));
    }
    let clauses = |count| "a_s:x ".repeat(count);
    for (name, value) in [("group", "false"), ("defType", "lucene"), ("indent", "on"), ("q", &clauses(1024))] {
        assert!(parsed(&schema, name, value).is_ok(), "{name}");
    }
    for (name, value, reason) in [
        ("q", "_val_:1", "_val_"),
        ("q", "a_s:/a&b/", "operator &"),
        ("fl", "sum(a_i)", "function"),
        ("sort", "random_1 asc", "RandomSortField"),
        ("sort", "a_t asc", "tokenized"),
        ("q", &clauses(1025), "too many boolean clauses"),
        ("q", &"(".repeat(100_000), "nested"),
        ("q", &format!("a_s:/{}/", "(".repeat(1000)), "brackets"),
        ("q", &format!("a_t:{}", "x-".repeat(50_000)), "too many terms"),
        ("q", &"x".repeat(300_000), "bytes in total"),
    ] {
        let error = parsed(&schema, name, value).unwrap_err().0;
        assert!(error.contains(reason) && error.len() < 400, "{error}");
    }
}
