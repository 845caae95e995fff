//! How search extracts, converts and analyzes values. The expected results follow the rules of Solr 4.10 and of Riak's
//! XML extractor, but are not recordings.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};

use super::{ask, exchange, expect_status};
use crate::support::Server;

const JSON: &str = "Content-Type: application/json";

fn body(response: &str) -> &str {
    response.split_once("\r\n\r\n").unwrap().1
}

/// Stores the default schema with additional declarations, and returns the response.
fn put_schema(server: &Server, declarations: &str) -> String {
    let default = ask(server, "GET /search/schema/_yz_default", &[], "");
    let xml = body(&default).replace("</schema>", &format!("{declarations}</schema>"));
    ask(server, "PUT /search/schema/s", &["Content-Type: application/xml"], &xml)
}

/// Starts a server with an index of the documents, whose keys are 0, 1 and so on.
fn indexed(declarations: &str, documents: impl IntoIterator<Item = Json>) -> Server {
    let server = Server::start();
    for (key, document) in documents.into_iter().enumerate() {
        expect_status(204, &ask(&server, &format!("PUT /buckets/b/keys/{key}"), &[JSON], &document.to_string()));
    }
    expect_status(204, &put_schema(&server, declarations));
    expect_status(204, &ask(&server, "PUT /search/index/i", &[JSON], r#"{"schema":"s"}"#));
    expect_status(204, &ask(&server, "PUT /buckets/b/props", &[JSON], r#"{"props":{"search_index":"i"}}"#));
    server
}

fn search(server: &Server, key: usize, query: &str) -> Json {
    let query = utf8_percent_encode(query, NON_ALPHANUMERIC);
    let response = ask(server, &format!("GET /search/query/i?wt=json&fq=_yz_rk:{key}&q={query}"), &[], "");
    serde_json::from_str(body(&response)).unwrap()
}

/// Each case has a field, its value, the queries that match the value, and the queries that do not.
fn check(declarations: &str, cases: &[(&str, &str, &[&str], &[&str])]) -> Server {
    let server = indexed(declarations, cases.iter().map(|&(field, value, ..)| json!({ field: value })));
    let mut failures = Vec::new();
    for (key, (field, value, matching, others)) in cases.iter().enumerate() {
        for query in matching.iter().chain(*others) {
            let found = search(&server, key, &format!("{field}:{query}"))["response"]["numFound"].clone();
            if found != u8::from(matching.contains(query)) {
                failures.push(format!("{field}:{query} on {value:?} found {found}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    server
}

/// Declares a text field. Each part is a class name without `Factory`, optionally followed by attributes.
fn text_field(name: &str, parts: &[&str]) -> String {
    let mut xml =
        format!("<field name='{name}' type='{name}'/><fieldType name='{name}' class='solr.TextField'><analyzer>");
    for part in parts {
        let (class, attributes) = part.split_once(' ').unwrap_or((part, ""));
        let element = ["charFilter", "filter", "tokenizer"].into_iter().find(|element| class.ends_with(&element[1..]));
        xml += &format!("<{} class='solr.{class}Factory' {attributes}/>", element.unwrap());
    }
    xml + "</analyzer></fieldType>"
}

#[test]
fn range_bounds_and_regular_expressions_follow_lucene_syntax() {
    check(
        "",
        &[
            ("n_s", "", &["[* TO *]", r#""""#, r#"[* TO ""]"#], &[r#"["" TO *]"#, r#"["" TO ""]"#]),
            (
                "n_s",
                "a b",
                &[r#"["" TO *]"#, r#"["a b" TO "a b"]"#, r#"["z TO *]"#, r#"["z"z TO *]"#],
                &[r#"["z" TO *]"#],
            ),
            ("n_s", r#"a" ]"#, &[r#"["a\" ]" TO "a\" ]"]"#], &[]),
            ("n_s", "ann@host", &["/a@h.*/", "/@/", "/ann@?t/"], &[r"/a\@h.*/", "/a[@]h.*/"]),
        ],
    );
}

#[test]
fn dates_points_and_uuids_are_parsed_as_in_solr() {
    let (upper, lower) = ("ABCDEF01-0000-4000-8000-00000000000A", "abcdef01-0000-4000-8000-00000000000a");
    let server = check(
        "<fieldType name='uuid' class='solr.UUIDField'/><field name='u' type='uuid' default='NEW'/>",
        &[
            ("at_dt", "0000-00-00T00:00:00Z", &[r#""-0001-11-30T00:00:00Z""#, r#""0000-00-00T00:00:00Z""#], &[]),
            ("at_p", " 100  20", &[], &[]),
            ("u", upper, &[lower, upper, "ABC*"], &["NEW"]),
            ("at_dt", "2015-01-01T00:00:00+00:00Z", &["[2015-01-01T00:00:00-05:00Z TO 2015-01-01T00:00:00Z]"], &[]),
            ("at_dt", "2015-01-01T00:00:00.123456+02:00Z", &[r#""2015-01-01T00:00:00.123Z""#], &[]),
        ],
    );
    let stored = |key, query, field: &str| search(&server, key, query)["response"]["docs"][0][field].clone();
    assert_eq!(stored(0, "*:*", "at_dt"), "0002-11-30T00:00:00Z");
    assert_eq!(stored(1, "at_p_0_coordinate:20 AND at_p_1_coordinate:100", "at_p"), " 100  20");
    assert_eq!(stored(2, "*:*", "u"), lower);
    let generated = stored(0, "*:*", "u");
    assert_eq!(generated.as_str().unwrap().len(), 36);
    assert_ne!(generated, stored(1, "*:*", "u"));
    assert_eq!(search(&server, 0, &format!("u:{generated}"))["response"]["numFound"], 1);
}

#[test]
fn the_default_schema_analyzes_each_language() {
    check(
        "",
        &[
            ("x_en", "technology possibly trekking", &["technological", "possible", "trek"], &[]),
            ("x_t", "มะม่วง ໝາກມ່ວງ", &["มะม่วง", "มะม*", "ໝາກ*"], &["แมว", "ແມວ"]),
            ("x_t", &("a".repeat(255) + "tail"), &["tail", "aaa*"], &[]),
            ("x_th", "ฉันชอบมะม่วง", &["มะม่วง"], &["แมว"]),
            ("x_tr", "IRMAK İZMİR", &["ırmak", "izmir", "IRM*"], &["irmak"]),
            (
                "x_cjk",
                "北京大学 猫 ＡＢＣ ｶﾞｲﾄﾞ 한국어",
                &["北京", "\"京大学\"", "猫", "abc", "ガイド", "한국"],
                &["東京", "北"],
            ),
            ("x_ja", "北京の猫", &["北京", "猫"], &["東京"]),
            ("x_es", "vaso de agua por año, camión", &["vasos", "camion"], &["(casa de campo)", "ano"]),
            (
                "x_fr",
                "l'école et la première université fermée",
                &["ecole", "écoles", "éco*", "universite", "premier", "fermé"],
                &["et"],
            ),
            ("x_pt", "informação da água", &["informações", "agua"], &["da"]),
            ("x_it", "la città", &["citta"], &["la"]),
            ("x_de", "die Häuser", &["haus", "haeuser"], &["die"]),
            ("x_nl", "de boeken gelopen", &["boek"], &["de", "lopen"]),
            ("x_el", "και Οδός", &["ΟΔΟΣ", "οδ*"], &["ΚΑΙ"]),
            ("x_ga", "nAthair", &["athair"], &[]),
            ("x_cz", "hrady a lesy", &["hrad"], &["a"]),
            ("x_fa", "\u{6a9}تاب\u{200c}ها", &["\u{643}تاب"], &["ها"]),
            ("user_id", "dan", &["dan"], &[]),
        ],
    );
}

#[test]
fn tokenizers_and_filters_apply_their_options() {
    let fields = [
        text_field("plural", &["LowerCaseTokenizer", "EnglishMinimalStemFilter"]),
        text_field("short", &["StandardTokenizer maxTokenLength='4'"]),
        text_field("blank", &["WhitespaceTokenizer", "ApostropheFilter"]),
        text_field("pairs", &["StandardTokenizer", "CJKBigramFilter outputUnigrams='true' hangul='false'"]),
    ];
    check(
        &fields.concat(),
        &[
            ("plural", "Running ponies cats glass shoes", &["running", "pony", "cat"], &["run", "glas", "shoe"]),
            ("short", "ábcdefghi", &["ábcd", "efgh", "i"], &["ábcde*"]),
            ("blank", "a\u{a0}b c\u{1f}d e'f", &["a\u{a0}b", "d", "e"], &["a"]),
            ("pairs", "北京 한국어", &["北", "京", "北京*", "한국어"], &["한국"]),
        ],
    );
}

#[test]
fn schema_patterns_use_java_syntax() {
    let fields = [
        text_field("split", &["PatternTokenizer pattern=':'"]),
        text_field("group", &[r"PatternTokenizer pattern='\&lt;(\w+)\Q.\E' group='1'"]),
        text_field("dots", &[r"PatternReplaceCharFilter pattern='\.' replacement=' '", "StandardTokenizer"]),
        text_field(
            "swap",
            &[
                "KeywordTokenizer",
                r"PatternReplaceFilter pattern='(\d)[\p{Punct}](?&lt;n>\d)' replacement='${n}\$$10' replace='first'",
            ],
        ),
    ];
    check(
        &fields.concat(),
        &[
            ("split", ":a b::c", &[r"a\ b", "c", r#""a b:c""#], &["a"]),
            ("group", "<ab. <cd! <é.", &["/ab/"], &["c*", "é*"]),
            ("dots", "www.example.com", &["example", r#""example.com""#], &["www.*"]),
            ("swap", "1+2,3+4", &["2$10,3+4*"], &["1*"]),
        ],
    );
}

#[test]
fn an_unsupported_analyzer_disables_only_its_field() {
    let cases = [
        ("sound", &["StandardTokenizer", "DoubleMetaphoneFilter"][..], "solr.DoubleMetaphoneFilterFactory"),
        ("ahead", &["PatternTokenizer pattern='(?=a)'"], "with pattern="),
        ("large", &["PatternTokenizer pattern='(a{999}){999}'"], "with pattern="),
        ("group", &["PatternTokenizer pattern='a' group='1'"], "with group="),
        ("dollar", &["KeywordTokenizer", "PatternReplaceFilter pattern='a' replacement='$1'"], "with replacement="),
        ("zero", &["StandardTokenizer maxTokenLength='0'"], "with maxTokenLength="),
    ];
    let fields = cases.map(|(name, parts, _)| text_field(name, parts));
    let mut server = indexed(&fields.concat(), [json!({ "sound": "Smith", "n_s": "x" })]);
    assert_eq!(search(&server, 0, "n_s:x")["response"]["docs"][0]["sound"], "Smith");
    for (name, _, reason) in cases {
        let response = search(&server, 0, &format!("{name}:a"));
        assert!(response["error"]["msg"].as_str().unwrap().contains(reason), "{response}");
    }
    server.expect_warning("sound needs solr.DoubleMetaphoneFilterFactory");
}

#[test]
fn schema_patterns_are_limited_in_number_and_output() {
    let options = format!("pattern='.+' replacement='{}'", "$0".repeat(2000));
    let fields = [
        text_field("before", &[&format!("PatternReplaceCharFilter {options}"), "KeywordTokenizer"]),
        text_field("after", &["KeywordTokenizer", &format!("PatternReplaceFilter {options}")]),
    ];
    let server = indexed(&fields.concat(), []);
    for field in ["before", "after"] {
        let response = search(&server, 0, &format!("{field}:{}", "a".repeat(2100)));
        assert!(response["error"]["msg"].as_str().unwrap().contains("makes the text too long"), "{response}");
    }
    let many = (0..65).map(|number| text_field(&format!("f{number}"), &["PatternTokenizer pattern=':'"]));
    let response = put_schema(&server, &many.collect::<String>());
    assert!(response.contains("more than 64 regular expressions"), "{response}");
}

#[test]
fn xml_values_are_extracted_as_in_riak() {
    let server = Server::start();
    let utf16 = |bytes: fn(u16) -> [u8; 2]| Vec::from_iter("\u{feff}<a>é</a>".encode_utf16().flat_map(bytes));
    for (xml, expected) in [
        (&b"<a><n_s>\n <![CDATA[Gull]]>\n</n_s></a>"[..], r#"{"a.n_s":"Gull"}"#),
        (b"<a><n_i>5<!-- m -->\n</n_i></a>", r#"{"a.n_i":"5"}"#),
        (b"<a>x<![CDATA[y]]>z<?p?>&#32;</a>", r#"{"a":"x","a":"y","a":"z","a":" "}"#),
        (b"<a b='&c;&lt;&#49;'>x&nbsp;&amp;y</a>", r#"{"a@b":"&c;<1","a":"x&nbsp;&y"}"#),
        (b"<a>x</a>\0\xff", r#"{"a":"x"}"#),
        (b"<a>x</a><b>y", r#"{"a":"x"}"#),
        (b"<?xml version='1.0' encoding='ISO-8859-1'?><a>\xe9</a>", r#"{"a":"é"}"#),
        (&utf16(u16::to_le_bytes), r#"{"a":"é"}"#),
        (&utf16(u16::to_be_bytes), r#"{"a":"é"}"#),
        (b"<a>\xe9</a>", "bad_character at byte 3\n"),
        (b"<a b='\0'/>", "bad_character at byte 6\n"),
        (b"<a>x & y;</a>", "unknown entity  y\n"),
        (b"<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>", "unknown entity e\n"),
    ] {
        let head = "PUT /search/extract HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: text/xml";
        let request = [format!("{head}\r\nContent-Length: {}\r\n\r\n", xml.len()).as_bytes(), xml].concat();
        assert_eq!(body(&exchange(&server, &request)), expected, "{}", xml.escape_ascii());
    }
    for malformed in ["&fields;", "</schema><schema>"] {
        expect_status(400, &put_schema(&server, malformed));
    }
}
