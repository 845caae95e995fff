//! The commands for data as a client.

use super::{Client, Interface, Outcome, fits_json, json};
use crate::ledger::Ledger;
use crate::model::{Key, Shape, Value, Write, term_of};
use crate::program::Place;

struct Cli(Place);

pub const INTERFACE: Interface = Interface { connect: |place| Ok(Box::new(Cli(place.clone()))), carries: fits_json };

impl Cli {
    /// Runs a command on the map of the client for gRPC.
    fn on_map(&self, command: &str, key: Key, value: Option<&[u8]>) -> Outcome<Vec<u8>> {
        let name = key.name();
        let mut arguments = vec!["map", command, "--protocol", "default/test", "app/m", &name];
        arguments.extend(value.map(|_| "-"));
        self.0.run_with_input(&arguments, value.unwrap_or_default())
    }
}

/// `None` if the command has failed because there is no such key.
fn if_found(outcome: Outcome<Vec<u8>>) -> Outcome<Option<Vec<u8>>> {
    match outcome {
        Err(failure) if failure.text.contains("not found") => Ok(None),
        outcome => outcome.map(Some),
    }
}

impl Client for Cli {
    fn write(&mut self, ledger: &Ledger, key: Key, write: &Write) -> Outcome {
        let (bucket, name, index) = (&ledger.path(), &key.name(), &format!("group_int={}", term_of(key.id)));
        match write {
            Write::Delete if ledger.is_atomix() => return if_found(self.on_map("remove", key, None)).map(drop),
            Write::Put(value) if ledger.is_atomix() => self.on_map("put", key, Some(value)),
            Write::Delete => self.0.run(&["del", bucket, name]),
            Write::Put(value) => self.0.run_with_input(&["put", bucket, name, "-", "--index", index], value),
            _ => self.0.run_with_input(&["update", bucket, name, "-"], &json::operation(key, write)),
        }
        .map(drop)
    }

    fn read(&mut self, ledger: &Ledger, key: Key) -> Outcome<Value> {
        let printed = if_found(match key.shape {
            Shape::Atomix(_) => self.on_map("get", key, None),
            Shape::Object(_) => self.0.run(&["get", &ledger.path(), &key.name()]),
            _ => self.0.run(&["fetch", &ledger.path(), &key.name()]),
        })?;
        Ok(printed.map_or(Value::Absent, |printed| json::value_of(key.shape, &json::parse(&printed))))
    }
}
