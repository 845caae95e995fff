//! The clients of the soak test: over Riak's protocol, over gRPC, and Riak's own client for Python.

use std::io::{BufRead, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use ombak::client::{self as pbc, ClientError, Field, FieldValue, RpbContent, RpbPutReq};
use ombak::message::generated::map_field::MapFieldType;
use ombak::message::{Reply, Request};
use serde_json::{Value as Json, json};
use tokio::runtime::{Builder, Runtime};

use super::model::{Family, Value, Write};
use crate::grpc_client as grpc;
use crate::requests::{delete, fetch_req, field, get, in_counter, in_map, in_register, in_set, map, update};
use crate::support::{PATIENCE, Server, text};

/// Why a request has no result.
#[derive(Debug)]
pub struct Unanswered(pub String);

impl From<ClientError> for Unanswered {
    fn from(error: ClientError) -> Self {
        assert!(matches!(error, ClientError::Connection { .. } | ClientError::Closed { .. }), "{error}");
        Self(error.to_string())
    }
}

impl From<tonic::Status> for Unanswered {
    fn from(status: tonic::Status) -> Self {
        Self(status.to_string())
    }
}

pub trait Client {
    fn write(&mut self, key: &str, write: &Write) -> Result<(), Unanswered>;
    fn read(&mut self, key: &str) -> Result<Value, Unanswered>;
}

/// The Python that has Riak's client, if one is named.
pub fn python() -> Option<String> {
    std::env::var("OMBAK_SOAK_PYTHON").ok()
}

pub fn connect(family: Family, server: &Server) -> Box<dyn Client> {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    match family {
        Family::PythonMaps => Box::new(Python::start(server)),
        Family::Atomix => Box::new(Atomix { client: wait(&runtime, grpc::connect(server.grpc.unwrap())), runtime }),
        Family::Large | Family::Small | Family::Maps => {
            let client = wait(&runtime, pbc::Client::connect(&server.address.to_string())).unwrap();
            Box::new(Pbc { client, runtime, is_for_maps: family == Family::Maps })
        }
    }
}

fn wait<T>(runtime: &Runtime, request: impl Future<Output = T>) -> T {
    runtime.block_on(async { tokio::time::timeout(PATIENCE, request).await }).expect("an answer")
}

struct Pbc {
    client: pbc::Client,
    runtime: Runtime,
    is_for_maps: bool,
}

impl Client for Pbc {
    fn write(&mut self, key: &str, write: &Write) -> Result<(), Unanswered> {
        let request = match write {
            Write::Delete => delete(if self.is_for_maps { "maps" } else { "default" }, key),
            Write::Put(value) => Request::Put(Box::new(RpbPutReq {
                bucket: Some("b".into()),
                key: Some(key.to_owned().into()),
                content: Some(RpbContent { value: value.clone(), ..RpbContent::default() }),
                ..RpbPutReq::default()
            })),
            Write::Update { text, members } => {
                let members: Vec<_> = members.iter().map(String::as_str).collect();
                let inner = in_map("inner", &[], &[in_register("text", text), in_set("members", &members, &[])]);
                update("maps", key, map(&[], &[in_counter("visits", 1), in_map("outer", &[], &[inner])]))
            }
            Write::RemoveInner => {
                update("maps", key, map(&[], &[in_map("outer", &[field("inner", MapFieldType::Map)], &[])]))
            }
        };
        wait(&self.runtime, self.client.call(&request))?;
        Ok(())
    }

    fn read(&mut self, key: &str) -> Result<Value, Unanswered> {
        if self.is_for_maps {
            return Ok(match wait(&self.runtime, self.client.fetch(fetch_req("maps", key)))?.value {
                None => Value::Absent,
                Some(pbc::Value::Map(fields)) => Value::Map(json_of(&fields)),
                Some(other) => panic!("{key} is {other:?}"),
            });
        }
        let Reply::Get(mut reply) = wait(&self.runtime, self.client.call(&get("default", "b", key)))? else {
            panic!("no reply to a get")
        };
        assert!(reply.content.len() <= 1, "{key} has siblings");
        Ok(reply.content.pop().map_or(Value::Absent, |content| Value::Bytes(content.value)))
    }
}

fn json_of(fields: &[(Field, FieldValue)]) -> Json {
    let value_of = |value: &FieldValue| match value {
        FieldValue::Counter(number) => json!(number),
        FieldValue::Set(members) => members.iter().map(|member| text(member)).collect(),
        FieldValue::Register(value) => json!(text(value)),
        FieldValue::Flag(flag) => json!(flag),
        FieldValue::Map(fields) => json_of(fields),
    };
    fields.iter().map(|(field, value)| (text(&field.name), value_of(value))).collect()
}

struct Atomix {
    client: grpc::Client,
    runtime: Runtime,
}

impl Client for Atomix {
    fn write(&mut self, key: &str, write: &Write) -> Result<(), Unanswered> {
        if let Write::Put(value) = write {
            wait(&self.runtime, grpc::put(&mut self.client, key, value, 0))?;
        } else {
            wait(&self.runtime, grpc::remove(&mut self.client, key, 0))?;
        }
        Ok(())
    }

    fn read(&mut self, key: &str) -> Result<Value, Unanswered> {
        let found = wait(&self.runtime, grpc::get(&mut self.client, key))?;
        Ok(found.map_or(Value::Absent, |(value, _)| Value::Bytes(value.into())))
    }
}

struct Python {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Python {
    fn start(server: &Server) -> Self {
        let mut command = Command::new(python().unwrap());
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suites/clients/soak_maps.py"));
        command.arg(server.address.port().to_string()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        Self { answers: BufReader::new(process.stdout.take().unwrap()), process }
    }

    fn call(&mut self, call: &Json) -> Result<Json, Unanswered> {
        self.process.stdin.as_ref().unwrap().write_all(format!("{call}\n").as_bytes()).unwrap();
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        serde_json::from_str::<Result<Json, String>>(&line).expect("an answer of Python").map_err(Unanswered)
    }
}

impl Client for Python {
    fn write(&mut self, key: &str, write: &Write) -> Result<(), Unanswered> {
        let call = match write {
            Write::Delete => json!(["delete", key]),
            Write::Update { text, members } => json!(["update", key, text, members]),
            Write::RemoveInner => json!(["remove_inner", key]),
            Write::Put(_) => unreachable!("it writes only maps"),
        };
        self.call(&call).map(drop)
    }

    fn read(&mut self, key: &str) -> Result<Value, Unanswered> {
        // This client shows a missing map as an empty one.
        self.call(&json!(["read", key])).map(|map| if map == json!({}) { Value::Absent } else { Value::Map(map) })
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
