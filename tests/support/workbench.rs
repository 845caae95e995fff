//! An engine with an embedded store, without a network. It makes large objects, and measures the cost of operations on
//! them.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::path::Path as DirPath;
use std::sync::Arc;

use bytes::Bytes;
use ombak::internals::domain::cell::{FieldKind, FieldName, Path};
use ombak::internals::domain::datatype::value::{Value, ValueBuilder};
use ombak::internals::domain::datatype::{
    DataType, FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation,
};
use ombak::internals::domain::dot::ActorId;
use ombak::internals::domain::key::{BucketName, ObjectName};
use ombak::internals::engine::{Engine, EngineError, EngineOptions, ReadOptions, Update, WriteOptions};
use ombak::internals::receipt::Receipt;
use ombak::internals::store::embedded::{EmbeddedOptions, EmbeddedStore, RowCounts, RowLimits};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// The number of members or fields that a request adds while an object grows.
const PER_REQUEST: u64 = 10_000;

pub struct Workbench {
    pub store: Arc<EmbeddedStore>,
    pub engine: Engine,
    pub runtime: Runtime,
}

impl Workbench {
    pub fn open(options: EmbeddedOptions) -> Workbench {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let store = Arc::new(EmbeddedStore::open(options).unwrap());
        let options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
        let engine = runtime.block_on(Engine::start(store.clone(), options)).unwrap();
        Workbench { store, engine, runtime }
    }

    pub fn update(&self, name: &ObjectName, operation: Operation) {
        self.try_update(name, operation).unwrap();
    }

    pub fn try_update(&self, name: &ObjectName, operation: Operation) -> Result<(), EngineError> {
        let bucket = self.engine.data_type_bucket(&name.bucket).unwrap();
        let update = Update { operation, context: None, options: WriteOptions::default() };
        self.runtime
            .block_on(self.engine.update(name, &bucket, update, &Default::default(), None, &mut Receipt::default()))
            .map(|_| ())
    }

    /// Updates several objects at the same time. The updates of each object follow each other.
    pub fn update_side_by_side(&self, updates: Vec<(ObjectName, Vec<Operation>)>) {
        let one = |engine: Engine, name: ObjectName, operations: Vec<Operation>| async move {
            let bucket = engine.data_type_bucket(&name.bucket).unwrap();
            for operation in operations {
                let update = Update { operation, context: None, options: WriteOptions::default() };
                engine
                    .update(&name, &bucket, update, &Default::default(), None, &mut Receipt::default())
                    .await
                    .map(drop)
                    .unwrap();
            }
        };
        self.runtime.block_on(async {
            let tasks = updates.into_iter().map(|(name, operations)| one(self.engine.clone(), name, operations));
            tasks.collect::<JoinSet<_>>().join_all().await;
        });
    }

    pub fn fetch(&self, name: &ObjectName, data_type: DataType) -> Value {
        let bucket = self.engine.data_type_bucket(&name.bucket).unwrap();
        let mut value = ValueBuilder::new(data_type);
        let mut receipt = Receipt::default();
        let fetched = self.engine.fetch(name, &bucket, ReadOptions::default(), &mut value, &mut receipt);
        self.runtime.block_on(fetched).unwrap();
        value.finish()
    }

    /// Makes a set with this many members.
    pub fn grow_set(&self, name: &ObjectName, members: u64) {
        for numbers in requests(members) {
            self.update(name, add(numbers.map(number)));
        }
    }

    /// Makes a map with this many counters.
    pub fn grow_map(&self, name: &ObjectName, fields: u64) {
        for numbers in requests(fields) {
            self.update(name, increment(numbers.map(number)));
        }
    }

    /// Makes a map with one set, which has this many members.
    pub fn grow_field(&self, name: &ObjectName, members: u64) {
        for numbers in requests(members) {
            let operation = FieldOperation::Set(SetOperation { adds: numbers.map(number).collect(), removes: vec![] });
            self.update(name, update_field("tags", operation));
        }
    }

    /// Measures the rows that an operation reads and writes. The lowest of three runs counts, because one of them may
    /// also write the next grant of the clock.
    pub fn cost(&self, mut operation: impl FnMut(u64)) -> RowCounts {
        let run = |number| {
            let before = self.store.counts();
            operation(number);
            self.store.counts().since(before)
        };
        (0..3).map(run).min_by_key(|counts| (counts.put, counts.read)).unwrap()
    }
}

/// Options for counting rows. Nothing is swept in the background, because that would count as well.
pub fn options(dir: &DirPath) -> EmbeddedOptions {
    let rows = RowLimits { rows_swept_per_step_max: 0, ..RowLimits::default() };
    EmbeddedOptions { rows, ..EmbeddedOptions::new(dir.join("data"), ActorId(7)) }
}

fn requests(count: u64) -> impl Iterator<Item = std::ops::Range<u64>> {
    (0..count).step_by(PER_REQUEST as usize).map(move |first| first..count.min(first + PER_REQUEST))
}

/// A name for a number. All names have the same length.
pub fn number(number: u64) -> Bytes {
    format!("{number:010}").into()
}

pub fn object(bucket_type: &'static str, key: impl Into<String>) -> ObjectName {
    let bucket = BucketName::new(Some(bucket_type.into()), "b".into());
    ObjectName { bucket, key: key.into().into() }
}

pub fn add(members: impl Iterator<Item = Bytes>) -> Operation {
    Operation::Set(SetOperation { adds: members.collect(), removes: vec![] })
}

pub fn remove(members: impl Iterator<Item = Bytes>) -> Operation {
    Operation::Set(SetOperation { adds: vec![], removes: members.collect() })
}

pub fn increment(fields: impl Iterator<Item = Bytes>) -> Operation {
    let update = |name| FieldUpdate { name, operation: FieldOperation::Counter(1) };
    Operation::Map(MapOperation { updates: fields.map(update).collect(), ..MapOperation::default() })
}

pub fn update_field(name: &'static str, operation: FieldOperation) -> Operation {
    let updates = vec![FieldUpdate { name: name.into(), operation }];
    Operation::Map(MapOperation { updates, ..MapOperation::default() })
}

pub fn remove_field(name: Bytes, kind: FieldKind) -> Operation {
    Operation::Map(MapOperation { removes: vec![FieldName { name, kind }], ..MapOperation::default() })
}

pub fn field(name: impl Into<Bytes>, kind: FieldKind) -> Path {
    Path::root().child(FieldName { name: name.into(), kind })
}
