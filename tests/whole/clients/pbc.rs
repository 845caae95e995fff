//! A client of Riak's Protocol Buffers.

use std::io::{Read, Write as _};
use std::net::TcpStream;

use bytes::Bytes;
use ombak::internals::client::encode_request;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use super::{Client, Failure, Outcome, dial};
use crate::ledger::Ledger;
use crate::model::{Key, Shape, Value, Write, term_of};
use crate::program::Place;
use crate::requests::{field, in_counter, in_map, in_register, in_set, map};
use crate::support::text;

/// It reads the replies through `R`.
pub struct Pbc<R = TcpStream> {
    requests: TcpStream,
    replies: R,
}

pub fn connect(place: &Place) -> Outcome<Box<dyn Client>> {
    Ok(Box::new(Pbc::open(place)?))
}

pub fn some(text: impl ToString) -> Option<Bytes> {
    Some(text.to_string().into())
}

impl Pbc {
    pub fn open(place: &Place) -> Outcome<Self> {
        Self::through(place, |stream| stream)
    }
}

impl<R: Read> Pbc<R> {
    pub fn through(place: &Place, reader: impl FnOnce(TcpStream) -> R) -> Outcome<Self> {
        let requests = dial(place.pbc)?;
        Ok(Self { replies: reader(requests.try_clone()?), requests })
    }

    /// Returns the first reply.
    pub fn call(&mut self, request: &Request) -> Outcome<Reply> {
        let sent = self.requests.write_all(&encode_request(request).unwrap());
        sent.map_err(Failure::from)
            .and_then(|()| self.receive())
            .map_err(|failure| failure.within(request.code().name()))
    }

    pub fn receive(&mut self) -> Outcome<Reply> {
        let mut head = [0; 5];
        self.replies.read_exact(&mut head)?;
        let mut payload = vec![0; u32::from_be_bytes(head[..4].try_into().unwrap()) as usize - 1];
        self.replies.read_exact(&mut payload)?;
        match Reply::decode(head[4], payload.into()).unwrap() {
            Reply::Error(error) => Err(Failure::new(String::from_utf8_lossy(&error.errmsg))),
            reply => Ok(reply),
        }
    }
}

impl<R: Read + Send> Client for Pbc<R> {
    fn write(&mut self, ledger: &Ledger, key: Key, write: &Write) -> Outcome {
        let (r#type, bucket, term) = (some(ledger.family.bucket_type), some(&ledger.bucket), term_of(key.id));
        let key = some(key.name());
        let op = match write {
            Write::Delete => {
                return self.call(&Request::Delete(RpbDelReq { r#type, bucket, key, ..Default::default() })).map(drop);
            }
            Write::Put(value) => {
                let indexes = vec![RpbPair { key: some("group_int"), value: some(term) }];
                let content_type = some("text/plain");
                let content = Some(RpbContent { value: value.clone(), content_type, indexes, ..Default::default() });
                let put = RpbPutReq { r#type, bucket, key, content, ..Default::default() };
                return self.call(&Request::Put(Box::new(put))).map(drop);
            }
            Write::Assign(value) => {
                map(&[], &[MapUpdate { register_op: Some(value.clone()), ..in_register("blob", "") }])
            }
            Write::Add(members) => {
                DtOp { set_op: Some(SetOp { adds: members.clone(), removes: vec![] }), ..DtOp::default() }
            }
            Write::Update { text, members } => {
                let members: Vec<_> = members.iter().map(String::as_str).collect();
                let inner = in_map("inner", &[], &[in_register("text", text), in_set("members", &members, &[])]);
                map(&[], &[in_counter("visits", 1), in_map("outer", &[], &[inner])])
            }
            Write::RemoveInner => map(&[], &[in_map("outer", &[field("inner", MapFieldType::Map)], &[])]),
        };
        let update = DtUpdateReq { r#type, bucket, key, op: Some(op), ..Default::default() };
        self.call(&Request::DtUpdate(Box::new(update))).map(drop)
    }

    fn read(&mut self, ledger: &Ledger, key: Key) -> Outcome<Value> {
        let (r#type, bucket, shape) = (some(ledger.family.bucket_type), some(&ledger.bucket), key.shape);
        let key = some(key.name());
        let request = match shape {
            Shape::Object(_) => Request::Get(RpbGetReq { r#type, bucket, key, ..Default::default() }),
            _ => Request::DtFetch(DtFetchReq { r#type, bucket, key, ..Default::default() }),
        };
        Ok(match self.call(&request)? {
            Reply::Get(reply) => value_of(reply),
            Reply::DtFetch(reply) => match (reply.value, shape) {
                (None, _) => Value::Absent,
                (Some(value), Shape::Set { .. }) => Value::Set(value.set_value),
                (Some(value), Shape::Register(_)) if value.map_value.len() == 1 => {
                    Value::Bytes(value.map_value[0].register_value.clone().unwrap())
                }
                (Some(value), _) => Value::Map(json_of(&value.map_value)),
            },
            reply => panic!("{} answers a read", reply.code().name()),
        })
    }
}

pub fn value_of(mut reply: RpbGetResp) -> Value {
    assert!(reply.content.len() <= 1, "an object has siblings");
    reply.content.pop().map_or(Value::Absent, |content| Value::Bytes(content.value))
}

fn json_of(entries: &[MapEntry]) -> Json {
    let value_of = |entry: &MapEntry| match entry.field.r#type() {
        MapFieldType::Counter => json!(entry.counter_value),
        MapFieldType::Set => entry.set_value.iter().map(|member| text(member)).collect(),
        MapFieldType::Register => json!(text(entry.register_value())),
        MapFieldType::Flag => json!(entry.flag_value),
        MapFieldType::Map => json_of(&entry.map_value),
    };
    entries.iter().map(|entry| (text(entry.field.name()), value_of(entry))).collect()
}
