//! A client of Atomix maps over gRPC. All ledgers share one map.

use tokio::runtime::{Builder, Runtime};

use super::{Client, Outcome, PATIENCE};
use crate::grpc_client as grpc;
use crate::ledger::Ledger;
use crate::model::{Key, Value, Write};
use crate::program::Place;

struct Atomix {
    client: grpc::Client,
    runtime: Runtime,
}

pub fn connect(place: &Place) -> Outcome<Box<dyn Client>> {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let client = wait(&runtime, grpc::Client::connect(format!("http://{}", place.grpc.unwrap())))?;
    Ok(Box::new(Atomix { client, runtime }))
}

fn wait<T, E: std::error::Error>(runtime: &Runtime, request: impl Future<Output = Result<T, E>>) -> Outcome<T> {
    Ok(runtime.block_on(async { tokio::time::timeout(PATIENCE, request).await })??)
}

impl Client for Atomix {
    fn write(&mut self, _: &Ledger, key: Key, write: &Write) -> Outcome {
        match write {
            Write::Put(value) => wait(&self.runtime, grpc::put(&mut self.client, &key.name(), value, 0)).map(drop),
            _ => wait(&self.runtime, grpc::remove(&mut self.client, &key.name(), 0)).map(drop),
        }
    }

    fn read(&mut self, _: &Ledger, key: Key) -> Outcome<Value> {
        let found = wait(&self.runtime, grpc::get(&mut self.client, &key.name()))?;
        Ok(found.map_or(Value::Absent, |(value, _)| Value::Bytes(value.into())))
    }
}
