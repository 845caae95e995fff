//! The index across segments, merges, limits and damage.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::domain::content::Content;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::key::{BucketName, ObjectName};
use crate::search::solr::{Documents, Schema, SolrRequest, default_schema, request};

const AMPLE: Limits = Limits { memory_bytes: 1 << 26, time: Duration::MAX };

fn empty() -> (TempDir, Index) {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::create(dir.path(), Arc::new(Schema::parse(default_schema().as_bytes()).unwrap())).unwrap();
    (dir, index)
}

fn name(bucket: &'static str, key: impl ToString) -> ObjectName {
    ObjectName { bucket: BucketName::new(None, bucket.into()), key: key.to_string().into() }
}

fn documents(index: &Index, name: &ObjectName, value: &Value) -> Documents {
    let content = Content {
        value: value.to_string().into(),
        content_type: Some("application/json".into()),
        ..Content::default()
    };
    Documents::of_siblings(index.schema(), name, &[(Dot { actor: ActorId(1), time: Time(1) }, &content)], 1 << 26)
        .unwrap()
}

/// Commits values under the keys 0, 1 and so on.
fn write(index: &Index, values: impl IntoIterator<Item = Value>) {
    let mut batch = Batch::default();
    for (key, value) in values.into_iter().enumerate() {
        batch.replace(&name("b", key), documents(index, &name("b", key), &value));
    }
    index.writer().unwrap().commit(batch, "payload").unwrap();
}

fn asking(parameters: &str) -> SolrRequest {
    let pairs = parameters.split('&').map(|pair| pair.split_once('=').unwrap());
    SolrRequest::parse(&request::parameters(pairs).unwrap(), request::Dialect::Solr, Duration::ZERO).unwrap()
}

type Condition = Box<dyn Fn(&Value) -> bool>;

/// A query, and what it means.
fn random_query(rng: &mut Rng, depth: u32) -> (String, Condition) {
    let (number, letter) = (rng.i64(-300..300), rng.char('a'..='e'));
    match rng.u8(..if depth == 0 { 4 } else { 9 }) {
        0 => (format!("n_i:[{number} TO *]"), Box::new(move |value| value["n_i"].as_i64() >= Some(number))),
        1 => (format!("s_s:{letter}"), Box::new(move |value| value["s_s"] == letter.to_string())),
        2 => ("s_s:?".into(), Box::new(|value| !value["s_s"].is_null())),
        3 => (
            format!("t_t:\"a {letter}\""),
            Box::new(move |value| value["t_t"].to_string().contains(&format!("a {letter}"))),
        ),
        kind => {
            let [(a, is_a), (b, is_b)] = [(); 2].map(|()| random_query(rng, depth - 1));
            match kind {
                4 => (format!("({a} AND {b})"), Box::new(move |value| is_a(value) && is_b(value))),
                5 => (format!("({a} -{b})"), Box::new(move |value| is_a(value) && !is_b(value))),
                6 => (format!("(+{a} {b})"), is_a),
                _ => (format!("({a} OR {b})"), Box::new(move |value| is_a(value) || is_b(value))),
            }
        }
    }
}

fn compare(index: &Index, model: &BTreeMap<ObjectName, Value>, rng: &mut Rng) {
    let (query, holds) = random_query(rng, 3);
    let mut matches: Vec<_> = model.iter().filter(|(_, value)| holds(value)).collect();
    let (start, sort) =
        (rng.usize(..40).pow(rng.u32(1..3)), ["n_i asc", "s_s desc", "n_i desc,s_s asc"][rng.usize(..3)]);
    let fields = if rng.bool() { "score" } else { "*" };
    let request =
        asking(&format!("q={query}&sort={sort}&start={start}&fl={fields}&facet=on&facet.field=n_i&facet.limit=5"));
    assert!(index.keys(&request, AMPLE).unwrap().eq(matches.iter().map(|(name, _)| (*name).clone())), "{query}");

    let number = |value: &Value| value["n_i"].as_i64();
    match sort {
        "n_i asc" => matches.sort_by_cached_key(|(_, value)| number(value).unwrap_or(0)),
        "s_s desc" => matches.sort_by_cached_key(|(_, value)| Reverse(value["s_s"].as_str())),
        _ => {
            matches.sort_by_cached_key(|(_, value)| (-number(value).unwrap_or(0), value["s_s"].as_str().unwrap_or("z")))
        }
    }
    let answer = index.search(&request, AMPLE).unwrap();
    assert_eq!(answer.found, matches.len() as u64, "{query}");
    // Wherever a limit strikes, no part passes for the whole.
    let tight =
        Limits { memory_bytes: rng.usize(..300_000), time: Duration::from_micros(rng.u64(100..200) << rng.u8(..9)) };
    match index.search(&request, tight) {
        Ok(hurried) => assert_eq!(hurried.found, answer.found, "{query}"),
        Err(error) => assert!(matches!(error, IndexError::TooSlow | IndexError::TooLarge(_)), "{error}"),
    }
    let page = matches.iter().skip(start).take(10).map(|(name, _)| *name);
    assert_eq!(Vec::from_iter(answer.hits.iter().map(|hit| &hit.name)), Vec::from_iter(page), "{query} by {sort}");

    let mut counts: BTreeMap<_, u64> = model.values().filter_map(number).map(|number| (number, 0)).collect();
    matches.iter().filter_map(|(_, value)| number(value)).for_each(|number| *counts.entry(number).or_default() += 1);
    let mut counts: Vec<_> = counts.into_iter().map(|(number, count)| (Some(number.to_string()), count)).collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    assert_eq!(answer.facets.unwrap().fields[0].1, counts[..5], "{query}");
}

#[test]
fn results_equal_a_model_through_replacements_and_merges() {
    let seed = std::env::var("OMBAK_SEED").map_or(1, |seed| seed.parse().unwrap());
    let ((_dir, index), mut rng, mut model) = (empty(), Rng::with_seed(seed), BTreeMap::new());
    let (mut writer, mut merges) = (index.writer().unwrap(), 0);
    for round in 0..12 {
        let (mut batch, merging) =
            (Batch::default(), writer.next_merge().map(|merge| writer.start_merge(merge).unwrap()));
        // The first segment is larger than the window of tantivy's unions.
        for step in 0..if round == 0 { 7000 } else { 300 } {
            let name = name(["b", "b\0", "bb"][rng.usize(..3)], rng.u32(..5000));
            let text: String = (0..6).flat_map(|_| [rng.char('a'..='e'), ' ']).collect();
            let value = json!({ "n_i": rng.bool().then(|| rng.i32(-300..300)), "s_s": rng.bool().then(|| rng.char('a'..='e')), "t_t": text });
            if (round, step) == (9, 100) {
                batch.remove_bucket(&name.bucket);
                model.retain(|known: &ObjectName, _| known.bucket != name.bucket);
            } else if rng.u8(..8) == 0 {
                batch.replace(&name, Documents::default());
                model.remove(&name);
            } else {
                batch.replace(&name, documents(&index, &name, &value));
                model.insert(name, value);
            }
        }
        writer.commit(batch, "").unwrap();
        merges += merging.map(|merging| merging.wait().unwrap()).iter().count();
        (0..crate::support::test_sizes::sized(3, 8)).for_each(|_| compare(&index, &model, &mut rng));
    }
    assert!(merges > 0 && index.view().segments.len() < 8);
}

#[test]
fn a_query_beyond_its_limits_fails_as_a_whole() {
    let (_dir, index) = empty();
    write(&index, (0..2000).map(|number| json!({ "n_i": number })));
    let search = |parameters| index.search(&asking(parameters), Limits { memory_bytes: 64 * 1024, ..AMPLE });
    for modest in ["q=n_i:7&rows=18446744073709551615", "q=*:*&sort=n_i desc&facet=on&facet.field=n_i"] {
        assert!(!search(modest).unwrap().hits.is_empty());
    }
    let clauses = format!("q={}", "_yz_rk:1* ".repeat(100));
    for large in ["q=*:*&rows=500", "q=*:*&facet=on&facet.field=n_i&facet.limit=-1", &clauses] {
        assert!(matches!(search(large), Err(IndexError::TooLarge(_))), "{large}");
    }
    assert!(matches!(search("q=a_s:/.*a.{30}/"), Err(IndexError::Query(_))));
    assert!(matches!(
        index.search(&asking("q=*:*"), Limits { time: Duration::ZERO, ..AMPLE }),
        Err(IndexError::TooSlow)
    ));
}

#[test]
fn relevance_repeated_words_and_long_fuzzy_terms() {
    let (_dir, index) = empty();
    write(&index, ["a b c d", "a b a", "c abcdefghijklmnopqrstuvwxyz"].map(|text| json!({ "t_t": text })));
    for (query, keys) in [
        ("a", "10"),
        ("a^0.1 d", "01"),
        (r#""a a"~9"#, "1"),
        (r#""c b a"~3"#, ""),
        (r#""c b a"~4"#, "0"),
        ("abcdefghijklmnoqprstuvwxyz~1", "2"),
        ("abcdefghijklmnopqrstuvw___~2", ""),
    ] {
        let hits = index.search(&asking(&format!("df=t_t&q={query}")), AMPLE).unwrap().hits;
        assert_eq!(String::from_iter(hits.iter().map(|hit| char::from(hit.name.key[0]))), keys, "{query}");
    }
}

#[test]
fn one_huge_replaced_document_is_merged_away() {
    let (_dir, index) = empty();
    write(&index, [json!({ "x_ss": vec!["x".repeat(30_000); 20] }), json!({}), json!({}), json!({})]);
    write(&index, [json!({})]);
    let mut writer = index.writer().unwrap();
    writer.start_merge(writer.next_merge().unwrap()).unwrap().wait().unwrap();
    assert!(index.size_bytes() < 10_000 && index.document_count() == 4 && writer.next_merge().is_none());
}

#[test]
fn damage_to_any_file_is_found_when_it_is_opened() {
    let (dir, index) = empty();
    write(&index, [json!({ "t_t": "a b" }), json!({ "t_t": "c" })]);
    write(&index, [json!({ "t_t": "d" })]);
    let schema = Arc::clone(index.schema());
    drop(index);
    let open = || Index::open(dir.path(), Arc::clone(&schema));
    let files = fs::read_dir(dir.path()).unwrap().map(Result::unwrap);
    let files: Vec<_> =
        files.filter(|file| !file.file_name().to_string_lossy().starts_with('.')).map(|file| file.path()).collect();
    assert!(files.len() > 12);
    for file in files {
        let whole = fs::read(&file).unwrap();
        let flipped = |at: usize| [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat();
        for damaged in [flipped(0), flipped(whole.len() - 12), whole[..5].to_vec(), whole[..whole.len() / 2].to_vec()] {
            fs::write(&file, damaged).unwrap();
            assert!(matches!(open(), Err(IndexError::Damaged(_))), "{file:?}: {:?}", open().err());
        }
        fs::remove_file(&file).unwrap();
        assert!(matches!(open(), Err(IndexError::Damaged(_))), "without {file:?}");
        fs::write(&file, whole).unwrap();
    }
    assert_eq!(open().unwrap().payload().unwrap().unwrap(), "payload");
}

#[test]
fn damage_is_not_merged() {
    let (dir, index) = empty();
    write(&index, [json!({ "x_ss": vec!["x".repeat(30_000); 20] }), json!({})]);
    write(&index, [json!({})]);
    let mut writer = index.writer().unwrap();
    let merge = writer.next_merge().unwrap();
    let file =
        fs::File::options().write(true).open(dir.path().join(merge.segments[0].uuid_string() + ".store")).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"y", 1000).unwrap();
    assert!(matches!(writer.start_merge(merge), Err(IndexError::Damaged(_))));
}

#[test]
fn a_deleted_folder_is_reported_as_damage_and_not_as_a_lock_error() {
    let (dir, index) = empty();
    write(&index, [json!({})]);
    let mut writer = index.writer().unwrap();
    dir.close().unwrap();
    // Tantivy does this after each commit and merge, and logs a lock error itself.
    let collected = index.inner.clone().directory_mut().garbage_collect(HashSet::new);
    assert!(!matches!(collected, Err(tantivy::TantivyError::LockFailure(..))), "{:?}", collected.err());
    assert!(matches!(index.refresh(), Err(IndexError::Damaged(_))));
    assert!(matches!(writer.commit(Batch::default(), "payload"), Err(IndexError::Damaged(_))));
    drop(writer);
    assert!(matches!(index.writer(), Err(IndexError::Damaged(_))));
}
