//! A client of Riak's HTTP API.

use std::io::Read;

use super::http::{Http, JSON};
use super::{Client, Interface, Outcome, fits_json, json};
use crate::ledger::Ledger;
use crate::model::{Key, Shape, Value, Write, term_of};

pub struct RiakHttp<R>(pub Http<R>);

pub const INTERFACE: Interface = Interface {
    connect: |place| Ok(Box::new(RiakHttp(Http::open(place)?))),
    carries: |key| match key.shape {
        Shape::Object(_) => true,
        Shape::Atomix(_) => false,
        // Riak's JSON has no form for other bytes.
        _ => key.has_text() && fits_json(key),
    },
};

pub fn bucket_path(ledger: &Ledger) -> String {
    format!("/types/{}/buckets/{}", ledger.family.bucket_type, ledger.bucket)
}

impl<R: Read + Send> Client for RiakHttp<R> {
    fn write(&mut self, ledger: &Ledger, key: Key, write: &Write) -> Outcome {
        let path = |resource| format!("{}/{resource}/{}", bucket_path(ledger), key.name());
        let answer = match write {
            Write::Delete => self.0.call("DELETE", &path("keys"), "", &[])?,
            Write::Put(value) => {
                let headers = format!("Content-Type: text/plain\r\nX-Riak-Index-group_int: {}\r\n", term_of(key.id));
                self.0.call("PUT", &path("keys"), &headers, value)?
            }
            _ => self.0.call("POST", &path("datatypes"), JSON, &json::operation(key, write))?,
        };
        if answer.status == 404 && matches!(write, Write::Delete) { Ok(()) } else { answer.ok().map(drop) }
    }

    fn read(&mut self, ledger: &Ledger, key: Key) -> Outcome<Value> {
        let is_object = matches!(key.shape, Shape::Object(_));
        let resource = if is_object { "keys" } else { "datatypes" };
        let answer = self.0.get(&format!("{}/{resource}/{}", bucket_path(ledger), key.name()))?;
        Ok(match answer.status {
            404 => Value::Absent,
            _ if is_object => Value::Bytes(answer.ok()?.into()),
            _ => json::value_of(key.shape, &answer.json()?),
        })
    }
}
