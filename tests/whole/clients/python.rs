//! Riak's own client for Python, which writes and reads nested maps.

use std::io::{BufRead, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value as Json, json};

use super::{Client, Failure, Outcome};
use crate::ledger::Ledger;
use crate::model::{Key, Value, Write};
use crate::program::Place;
use crate::settings::SETTINGS;

struct Python {
    process: Child,
    answers: BufReader<ChildStdout>,
}

pub fn connect(place: &Place) -> Outcome<Box<dyn Client>> {
    let mut command = Command::new(SETTINGS.python.as_ref().unwrap());
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suites/clients/soak_maps.py"));
    command.arg(place.pbc.port().to_string()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = command.spawn().unwrap();
    Ok(Box::new(Python { answers: BufReader::new(process.stdout.take().unwrap()), process }))
}

impl Python {
    fn call(&mut self, call: &Json) -> Outcome<Json> {
        self.process.stdin.as_ref().unwrap().write_all(format!("{call}\n").as_bytes()).unwrap();
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        serde_json::from_str::<Result<Json, String>>(&line).expect("an answer of Python").map_err(Failure::new)
    }
}

impl Client for Python {
    fn write(&mut self, ledger: &Ledger, key: Key, write: &Write) -> Outcome {
        let call = match write {
            Write::Delete => json!(["delete", ledger.bucket, key.name()]),
            Write::Update { text, members } => json!(["update", ledger.bucket, key.name(), text, members]),
            Write::RemoveInner => json!(["remove_inner", ledger.bucket, key.name()]),
            _ => unreachable!("it writes only nested maps"),
        };
        self.call(&call).map(drop)
    }

    fn read(&mut self, ledger: &Ledger, key: Key) -> Outcome<Value> {
        let map = self.call(&json!(["read", ledger.bucket, key.name()]))?;
        // This client shows a missing map as an empty one.
        Ok(if map == json!({}) { Value::Absent } else { Value::Map(map) })
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
