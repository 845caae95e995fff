//! The buckets that clients use, and the ways to read a whole bucket.
//!
//! Every write adds an *item*, which is a unique number. In a map, the item is a set member. In a plain object, it is
//! the value and also an index term.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::domain::cell::{Cell, Element, Payload};
use crate::domain::props::{Property, PropsChange};
use crate::store::Objects;
use crate::store::StoreFuture;
use serde_json::{Value, json};

use super::server::Server;

pub const EXPIRE_AFTER: Duration = Duration::from_secs(14);
/// All plain values have this index term in addition to their own.
pub const SHARED_TERM: Item = 0;

pub type Item = usize;
pub type Items = BTreeSet<Item>;
/// The items of each existing key.
pub type Contents = BTreeMap<String, Items>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bucket {
    Maps,
    ExpiringMaps,
    /// Maps whose counter is incremented with idempotency keys.
    Counters,
    Siblings,
    ExpiringSiblings,
    LastWriteWins,
    /// Plain objects that are written only with `If-Match` or `If-None-Match`.
    Conditional,
    Consistent,
}

impl Bucket {
    pub fn has_maps(self) -> bool {
        matches!(self, Self::Maps | Self::ExpiringMaps | Self::Counters)
    }

    pub fn has_index(self) -> bool {
        !self.has_maps() && self != Self::Consistent
    }

    pub fn expires(self) -> bool {
        matches!(self, Self::ExpiringMaps | Self::ExpiringSiblings)
    }

    pub fn is_conditional(self) -> bool {
        matches!(self, Self::Conditional | Self::Consistent)
    }

    fn path(self, rest: &str) -> String {
        format!("/v1/types/{self:?}/buckets/b/{rest}")
    }

    pub fn key(self, key: &str) -> String {
        self.path(&format!("keys/{key}"))
    }

    pub async fn create(self, server: &Server, has_feed: bool) {
        let retention = Duration::from_secs(if has_feed { 30 * 24 * 3_600 } else { 0 });
        let mut properties = vec![Property::ChangesRetentionMs(retention.as_millis() as u64)];
        properties.extend(self.has_maps().then(|| Property::Datatype("map".into())));
        properties.extend(self.expires().then(|| Property::ExpireAfterMs(EXPIRE_AFTER.as_millis() as u64)));
        properties.extend((self == Self::LastWriteWins).then_some(Property::AllowMult(false)));
        properties.extend((self == Self::Consistent).then_some(Property::Consistent(true)));
        let buckets = server.engine.buckets();
        buckets.create_type(format!("{self:?}").into(), PropsChange { properties }).await.unwrap();
        buckets.activate_type(format!("{self:?}").into()).await.unwrap();
    }

    /// The method and body of a request that adds an item. A large map needs two pages, and a large value a chunk.
    pub fn addition(self, item: Item, is_large: bool) -> (&'static str, Value) {
        if !self.has_maps() {
            let value = format!("{item}{}", " ".repeat(if is_large { 66_000 } else { 0 }));
            return ("PUT", json!({"value": value, "indexes": [["item_int", item], ["item_int", SHARED_TERM]]}));
        }
        let mut update = json!({"items_set": {"add": [item.to_string()]}, "writes_counter": 1});
        if is_large {
            update["filler_set"] = json!({"add": (0..260).map(|number| format!("f{number}")).collect::<Vec<_>>()});
        }
        ("POST", json!({"update": update}))
    }

    /// The listed keys, without their items.
    pub async fn listing(self, server: &Server) -> Result<Contents, String> {
        let page = self.page(server, "keys").await?;
        Ok(texts(&page["keys"]).map(|key| (key.to_owned(), Items::new())).collect())
    }

    /// The terms under which the index finds each key.
    pub async fn index(self, server: &Server) -> Result<Contents, String> {
        let page = self.page(server, "indexes/item_int?from=0&to=1000000&limit=1000").await?;
        let mut contents = Contents::new();
        for (key, term) in texts(&page["keys"]).zip(texts(&page["terms"])) {
            contents.entry(key.to_owned()).or_default().insert(term.parse().unwrap());
        }
        Ok(contents)
    }

    async fn page(self, server: &Server, rest: &str) -> Result<Value, String> {
        let response = server.get(&self.path(rest)).await;
        if response.status == 200 { Ok(response.body) } else { Err(format!("{rest}: {response:?}")) }
    }

    /// What a backup would contain.
    pub async fn snapshot(self, server: &Server) -> Result<Contents, String> {
        let item = |cell: &Cell| match (&cell.key.element, &cell.payload) {
            (Element::Member(member), _) => item_of(member),
            (_, Payload::Content(content)) => item_of(&content.value),
            _ => None,
        };
        let reading: StoreFuture<'_, Contents> = Box::pin(async {
            let (mut snapshot, mut contents) = (server.store.snapshot().await?, Contents::new());
            snapshot.records().await?;
            while let Some((name, mut object)) = snapshot.next_object().await? {
                if name.bucket.bucket_type == format!("{self:?}") {
                    let items = contents.entry(crate::tests::text(&name.key)).or_default();
                    items.extend(object.values.all().iter().filter_map(item));
                    while let page @ [_, ..] = &object.pages.next().await?[..] {
                        items.extend(page.iter().filter_map(item));
                    }
                }
            }
            Ok(contents)
        });
        let contents = server.link.ended.run_until_cancelled(reading).await.ok_or("the server has ended")?;
        contents.map_err(|error| format!("snapshot: {error}"))
    }
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn texts(array: &Value) -> impl Iterator<Item = &str> {
    elements(array).map(|text| text.as_str().unwrap())
}

fn item_of(value: &[u8]) -> Option<Item> {
    str::from_utf8(value.split(|byte| *byte == b' ').next()?).ok()?.parse().ok()
}

/// The items in the JSON form of an object.
pub fn items_of(object: &Value) -> Items {
    let values = elements(&object["siblings"]).filter_map(|sibling| sibling["value"].as_str());
    values.chain(texts(&object["value"]["items_set"])).filter_map(|text| item_of(text.as_bytes())).collect()
}

/// A copy of a bucket that a consumer of its change feed maintains.
#[derive(Default)]
pub struct Mirror {
    pub contents: Contents,
    /// How often the feed has returned 410.
    pub restarts: usize,
    token: Option<String>,
}

impl Mirror {
    pub async fn catch_up(&mut self, bucket: Bucket, server: &Server) -> Result<(), String> {
        loop {
            let since = self.token.as_ref().map(|token| format!("&since={token}")).unwrap_or_default();
            let response = server.get(&bucket.path(&format!("changes?values=true{since}"))).await;
            match response.status {
                200 => {}
                410 if self.token.is_some() => {
                    *self = Self { restarts: self.restarts + 1, ..Self::default() };
                    continue;
                }
                _ => return Err(format!("feed: {response:?}")),
            }
            for change in elements(&response.body["changes"]) {
                let key = change["key"].as_str().unwrap();
                match change["deleted"] == true {
                    true => self.contents.remove(key),
                    false => self.contents.insert(key.to_owned(), items_of(change)),
                };
            }
            self.token = response.body["next"].as_str().map(str::to_owned);
            if response.body["more"] == false {
                return Ok(());
            }
        }
    }
}
