//! A client of `/v1`.

use std::io::Read;

use serde_json::json;

use super::http::{Http, JSON};
use super::riak_http::bucket_path;
use super::{Client, Interface, Outcome, fits_json, json};
use crate::ledger::Ledger;
use crate::model::{Key, Shape, Value, Write, term_of};

pub struct V1<R>(pub Http<R>);

pub const INTERFACE: Interface = Interface {
    connect: |place| Ok(Box::new(V1(Http::open(place)?))),
    carries: |key| !matches!(key.shape, Shape::Atomix(_)) && fits_json(key),
};

pub fn key_path(ledger: &Ledger, key: Key) -> String {
    format!("/v1{}/keys/{}", bucket_path(ledger), key.name())
}

impl<R: Read + Send> Client for V1<R> {
    fn write(&mut self, ledger: &Ledger, key: Key, write: &Write) -> Outcome {
        let (method, body) = match write {
            Write::Delete => ("DELETE", Vec::new()),
            Write::Put(value) => {
                let indexes = [("group_int", term_of(key.id).to_string())];
                let sibling =
                    json!({"value": json::of_bytes(key, value), "content_type": "text/plain", "indexes": indexes});
                ("PUT", serde_json::to_vec(&sibling).unwrap())
            }
            _ => ("POST", json::operation(key, write)),
        };
        self.0.call(method, &key_path(ledger, key), if body.is_empty() { "" } else { JSON }, &body)?.ok().map(drop)
    }

    fn read(&mut self, ledger: &Ledger, key: Key) -> Outcome<Value> {
        let object = self.0.get(&key_path(ledger, key))?.json_or_null()?;
        Ok(if object.is_null() { Value::Absent } else { json::value_of(key.shape, &object) })
    }
}
