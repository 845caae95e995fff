//! The ways to read a whole bucket: gets, listings, indexes, change feeds, search and backups.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde_json::{Value as Json, json};

use super::model::{Content, Family};
use super::servers::Servers;
use crate::clients::http::{Http, JSON};
use crate::clients::{Failure, Outcome, json};
use crate::failover::trace;
use crate::program::{self, Place};
use crate::support::text;

pub const SEARCH_INDEX: &str = "all";

/// The existing objects of a bucket, by key.
pub type View = BTreeMap<u64, Content>;

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn number(text: &Json) -> u64 {
    text.as_str().and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("{text} is not a string of digits"))
}

/// Adds the fields of a map, a stored document or a search result.
fn add_fields(content: &mut Content, fields: &Json) {
    content.marks.extend(items(&fields["marks_set"]).chain(fields.get("mark_s")).map(|mark| number(mark) as usize));
    content.count += fields["n_counter"].as_u64().unwrap_or(0) as usize;
}

/// Reads an object of `/v1` or of an export. Returns `None` if the object is absent or deleted.
pub fn content_of(object: &Json) -> Option<Content> {
    let siblings = items(&object["siblings"]).filter(|sibling| sibling["deleted"] != true);
    let documents = siblings.map(|sibling| json::parse(&json::bytes_of(&sibling["value"])));
    let mut content = None;
    for fields in documents.chain(object.get("value").cloned()) {
        add_fields(content.get_or_insert_default(), &fields);
    }
    content
}

fn view_of<'a>(objects: impl Iterator<Item = &'a Json>) -> View {
    objects.filter_map(|object| Some((number(&object["key"]), content_of(object)?))).collect()
}

pub fn expect_equal<T: Debug + PartialEq>(found: &BTreeMap<u64, T>, expected: &BTreeMap<u64, T>) -> Outcome {
    match found.keys().chain(expected.keys()).find(|key| found.get(key) != expected.get(key)) {
        Some(key) => Err(Failure::new(format!("key {key} has {:?}, not {:?}", found.get(key), expected.get(key)))),
        None => Ok(()),
    }
}

pub fn gets(place: &Place, family: Family, keys: &[u64]) -> Outcome<View> {
    let (mut http, mut view) = (Http::open(place)?, View::new());
    for keys in keys.chunks(50) {
        let body = json!({ "keys": Vec::from_iter(keys.iter().map(u64::to_string)) }).to_string();
        let answer = http.call("POST", &format!("{}/get", family.path()), JSON, body.as_bytes())?.json()?;
        view.extend(view_of(items(&answer["objects"])));
    }
    Ok(view)
}

fn only_page(place: &Place, path: &str) -> Outcome<Json> {
    let page = Http::open(place)?.get(path)?.json()?;
    assert!(page["next"].is_null(), "{path} has several pages");
    Ok(page)
}

pub fn listing(place: &Place, family: Family) -> Outcome<BTreeMap<u64, ()>> {
    let page = only_page(place, &format!("{}/keys?limit=1000", family.path()))?;
    Ok(items(&page["keys"]).map(|key| (number(key), ())).collect())
}

pub fn index(place: &Place, family: Family) -> Outcome<View> {
    let page = only_page(place, &format!("{}/indexes/mark_int?from=0&to=1000000&limit=1000", family.path()))?;
    let mut view = View::new();
    for (key, term) in items(&page["keys"]).zip(items(&page["terms"])) {
        view.entry(number(key)).or_default().marks.insert(number(term) as usize);
    }
    Ok(view)
}

pub fn search(place: &Place, family: Family) -> Outcome<View> {
    let path = format!("/search/query/{SEARCH_INDEX}?wt=json&rows=5000&q=_yz_rt:{family:?}");
    let (answer, mut view) = (Http::open(place)?.get(&path)?.json()?, View::new());
    for document in items(&answer["response"]["docs"]) {
        add_fields(view.entry(number(&document["_yz_rk"])).or_default(), document);
    }
    Ok(view)
}

pub fn consistent_count(place: &Place, query: &str) -> Outcome<Json> {
    Ok(only_page(place, &format!("/v1/search/{SEARCH_INDEX}?consistent=true&limit=0&q={query}"))?["total"].take())
}

/// A copy of a bucket that is built only from its change feed.
#[derive(Default)]
pub struct Mirror {
    token: Option<String>,
    view: View,
}

impl Mirror {
    pub fn catch_up(&mut self, place: &Place, family: Family) -> Outcome<&View> {
        loop {
            let since = self.token.as_ref().map(|token| format!("&since={token}")).unwrap_or_default();
            let answer = Http::open(place)?.get(&format!("{}/changes?values=true{since}", family.path()))?;
            if answer.status == 410 && self.token.is_some() {
                trace(format!("a mirror of {family:?} starts again after 410"));
                *self = Self::default();
                continue;
            }
            let page = answer.json()?;
            for change in items(&page["changes"]) {
                self.view.remove(&number(&change["key"]));
                self.view.extend(view_of([change].into_iter()));
            }
            self.token = page["next"].as_str().map(str::to_owned);
            if page["more"] != true {
                return Ok(&self.view);
            }
        }
    }
}

/// A dump, after it has been restored into an embedded store.
pub struct Backup {
    pub has_warning: bool,
    objects: Vec<Json>,
}

impl Backup {
    pub fn take(servers: &Servers, server: usize) -> Outcome<Self> {
        let dir = tempfile::tempdir()?;
        let (dump, data_dir) = (format!("{}/dump", dir.path().display()), dir.path().join("data"));
        let has_warning = servers.run(server, &["backup", "--to", &dump])?.contains("may lack writes");
        let run = |arguments: &[&str]| program::finish(program::command(&data_dir, arguments).spawn()?, arguments);
        run(&["restore", "--from", &dump])?;
        let objects = text(&run(&["export"])?).lines().map(|line| json::parse(line.as_bytes())).collect();
        Ok(Self { has_warning, objects })
    }

    pub fn view(&self, family: Family) -> View {
        view_of(self.objects.iter().filter(|object| object["bucket_type"] == format!("{family:?}")))
    }
}
