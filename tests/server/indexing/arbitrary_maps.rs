//! A property test: every valid map is found by its key and by each value that can be indexed.

use std::cell::Cell;
use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use serde_json::{Value as Json, json};

use super::any_store::{delete, found_consistently, indexing, update};
use crate::support::{Server, sized};
use crate::v1::Client;

const TERM_BYTES_MAX: usize = 32_766;
const NAME_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug)]
enum Value {
    Counter(i64),
    Flag(bool),
    Register(Vec<u8>),
    Set(Vec<Vec<u8>>),
    Map(Map),
}

/// The keys are the names and type suffixes of the fields.
type Map = BTreeMap<(Vec<u8>, &'static str), Value>;

impl Value {
    fn suffix(&self) -> &'static str {
        match self {
            Self::Counter(_) => "_counter",
            Self::Flag(_) => "_flag",
            Self::Register(_) => "_register",
            Self::Set(_) => "_set",
            Self::Map(_) => "_map",
        }
    }
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        6 => vec(any::<char>(), 0..6).prop_map(|text| String::from_iter(text).into_bytes()),
        1 => vec(any::<u8>(), 1..6),
        1 => select(vec![TERM_BYTES_MAX, TERM_BYTES_MAX + 1, 70_000]).prop_map(|length| vec![b'x'; length]),
    ]
}

fn map_of(values: impl Strategy<Value = Value>) -> impl Strategy<Value = Map> {
    let names = prop_oneof![
        12 => select(vec!["a", "a_map.a"]).prop_map(Vec::from),
        4 => select(vec!["", ".", "a.b", "_yz_rk", "random_", "*"]).prop_map(Vec::from),
        4 => vec(any::<char>(), 1..4).prop_map(|text| String::from_iter(text).into_bytes()),
        1 => vec(any::<u8>(), 1..4),
        1 => (NAME_BYTES_MAX - 12..NAME_BYTES_MAX).prop_map(|length| vec![b'n'; length]),
    ];
    vec((names, values), 1..6)
        .prop_map(|fields| fields.into_iter().map(|(name, value)| ((name, value.suffix()), value)).collect())
}

fn maps() -> impl Strategy<Value = Map> {
    let leaves = prop_oneof![
        prop_oneof![any::<i64>(), select(vec![i64::MIN, 0, 1 << 31, i64::MAX])].prop_map(Value::Counter),
        any::<bool>().prop_map(Value::Flag),
        bytes().prop_map(Value::Register),
        btree_set(bytes(), 1..4).prop_map(|members| Value::Set(Vec::from_iter(members))),
    ];
    map_of(leaves.prop_recursive(2, 8, 3, |inner| map_of(inner).prop_map(Value::Map)))
}

fn operation(map: &Map) -> Json {
    let binary = |bytes: &Vec<u8>| json!({ "base64": BASE64_STANDARD.encode(bytes) });
    let fields = map.iter().map(|((name, suffix), value)| {
        let change = match value {
            Value::Counter(number) => json!(number),
            Value::Flag(is_enabled) => json!(is_enabled),
            Value::Register(bytes) => binary(bytes),
            Value::Set(members) => json!({ "add_all": Vec::from_iter(members.iter().map(binary)) }),
            Value::Map(inner) => operation(inner),
        };
        let name =
            String::from_utf8(name.clone()).unwrap_or_else(|_| format!("base64:{}", BASE64_STANDARD.encode(name)));
        (name + *suffix, change)
    });
    json!({ "update": Json::from_iter(fields) })
}

/// Collects the values of a map by the names of their search fields.
fn flatten(map: &Map, prefix: &[u8], fields: &mut BTreeMap<Vec<u8>, Vec<Vec<u8>>>) {
    for ((name, suffix), value) in map {
        let path = [prefix, name, suffix.as_bytes()].concat();
        let values = match value {
            Value::Counter(number) => vec![number.to_string().into_bytes()],
            Value::Flag(is_enabled) => vec![is_enabled.to_string().into_bytes()],
            Value::Register(bytes) => vec![bytes.clone()],
            Value::Set(members) => members.clone(),
            Value::Map(inner) => {
                flatten(inner, &[&path[..], b"."].concat(), fields);
                continue;
            }
        };
        fields.entry(path).or_default().extend(values);
    }
}

/// Escapes text for a query in a URL. Returns `None` if the text cannot be indexed.
fn escaped(text: &[u8], bytes_max: usize) -> Option<String> {
    let escape = |character: char| match character.is_ascii_alphanumeric() {
        true => character.to_string(),
        false => Vec::from_iter(format!("\\{character}").bytes().map(|byte| format!("%{byte:02X}"))).concat(),
    };
    Some(str::from_utf8(text).ok().filter(|text| text.len() <= bytes_max)?.chars().map(escape).collect())
}

fn check(server: &Server, key: &str, map: &Map) {
    update(server, "maps/b", key, operation(map));
    assert_eq!(found_consistently(server, &format!("_yz_rk:{key}")), key);
    let (mut fields, mut is_incomplete) = (BTreeMap::new(), false);
    flatten(map, b"", &mut fields);
    for (name, values) in fields {
        let query = |value: &Vec<u8>| {
            Some(format!("{}:%22{}%22", escaped(&name, NAME_BYTES_MAX)?, escaped(value, TERM_BYTES_MAX)?))
        };
        let queries = Vec::from_iter(values.iter().filter_map(query));
        let matching = queries.iter().filter(|query| found_consistently(server, query) == key).count();
        // Names with dots can give two map fields the same search field, and only that of a set takes several values.
        let indexable = if name.ends_with(b"_set") { queries.len() } else { queries.len().min(1) };
        assert!(matching >= indexable, "no match for one of {:.200}", queries.join(" "));
        is_incomplete |= indexable < values.len();
    }
    let problems = Client::of(server).get("/v1/search/i/problems");
    assert_eq!(
        [&problems["missing"], &problems["incomplete"]],
        [0, u64::from(is_incomplete)].map(Json::from).each_ref()
    );
}

#[test]
fn every_map_is_found_by_its_key_and_by_each_indexable_value() {
    let (server, case) = (&indexing(Server::start(), "maps/b"), Cell::new(0));
    let cases = sized(12, 3000) as u32;
    let config = ProptestConfig { cases, max_shrink_iters: 200, failure_persistence: None, ..Default::default() };
    let outcome = TestRunner::new(config).run(&maps(), |map| {
        delete(server, "maps/b", &case.replace(case.get() + 1).to_string());
        check(server, &case.get().to_string(), &map);
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{:.2000}", failure.to_string()));
}
