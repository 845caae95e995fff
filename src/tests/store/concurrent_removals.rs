//! A read that overlaps a removal must return the state from before or after that removal.

use std::pin::pin;
use std::sync::Arc;

use crate::domain::cell::Path;
use crate::domain::datatype::value::ValueBuilder;
use crate::domain::datatype::{DataType, FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{DeleteRequest, Engine, MemberRange, ReadOptions, Update, WriteOptions};
use crate::store::embedded::RowLimits;
use crate::support::receipt::Receipt;
use futures_util::FutureExt;

use super::slow::SlowStore;
use super::support::*;

fn name() -> ObjectName {
    ObjectName { bucket: BucketName::new(Some("maps".into()), bytes("b")), key: bytes("k") }
}

async fn update(engine: &Engine, operation: MapOperation) {
    let bucket = engine.data_type_bucket(&name().bucket).unwrap();
    let update = Update { operation: Operation::Map(operation), context: None, options: WriteOptions::default() };
    engine.plain_update(&name(), &bucket, update, None, &mut Receipt::default()).await.unwrap();
}

async fn write_map(engine: &Engine) {
    let operation = FieldOperation::Set(SetOperation { adds: vec![bytes("a"), bytes("b")], removes: Vec::new() });
    let updates = vec![FieldUpdate { name: bytes("s"), operation }];
    update(engine, MapOperation { updates, ..MapOperation::default() }).await;
}

/// Runs `remove` at each point at which `read` waits for the store.
async fn check_interleavings(engine: &Engine, read: impl AsyncFn(&Engine) -> String, remove: impl AsyncFn(&Engine)) {
    for polls in 0.. {
        write_map(engine).await;
        let before = read(engine).await;
        let mut reading = pin!(read(engine));
        if (0..polls).any(|_| reading.as_mut().now_or_never().is_some()) {
            return assert!(polls > 2, "the read never waited");
        }
        remove(engine).await;
        let (during, after) = (reading.await, read(engine).await);
        assert_ne!(before, after);
        assert!(during == before || during == after, "after {polls} polls: {during} is neither {before} nor {after}");
    }
}

async fn check(read: impl AsyncFn(&Engine) -> String) {
    let delete = async |engine: &Engine| {
        let (read, write) = Default::default();
        let request = DeleteRequest { context: None, rw: None, read, write };
        engine.plain_delete(&name(), request, &mut Receipt::default()).await.unwrap();
    };
    let removal = || MapOperation { removes: set("s").fields().to_vec(), ..MapOperation::default() };
    for rows in [RowLimits::default(), RowLimits { packed_cells_max: 0, ..RowLimits::default() }] {
        let store = Arc::new(SlowStore::with_rows(ACTOR, rows));
        let engine = Engine::start(store, engine_options()).await.unwrap();
        check_interleavings(&engine, &read, &delete).await;
        check_interleavings(&engine, &read, async |engine| update(engine, removal()).await).await;
    }
}

#[tokio::test]
async fn a_plain_get_does_not_return_a_deleted_map_as_empty() {
    check(async |engine| {
        let mut value = ValueBuilder::new(DataType::Map);
        let view = engine.get(&name(), ReadOptions::default(), Some(&mut value), &mut Receipt::default()).await;
        format!("{:?}", view.unwrap().typed.map(|_| value.finish()))
    })
    .await;
}

#[tokio::test]
async fn a_partial_read_does_not_return_a_deleted_map_as_empty() {
    check(async |engine| {
        let mut value = ValueBuilder::new(DataType::Map);
        let kind = engine.value_at(&name(), &Path::root(), &mut value, &mut Receipt::default()).await;
        format!("{:?}", kind.map(|_| value.finish()))
    })
    .await;
}

#[tokio::test]
async fn a_removed_collection_is_not_counted_as_zero() {
    for path in [set("s"), Path::root()] {
        check(async |engine| format!("{:?}", engine.count(&name(), &path, &mut Receipt::default()).await)).await;
    }
}

#[tokio::test]
async fn a_removed_set_is_not_listed_as_empty() {
    for from in [None, Some(bytes("b"))] {
        check(async |engine| {
            let range = MemberRange { from: from.clone(), count_max: 10, size_bytes_max: 100 };
            format!("{:?}", engine.members(&name(), &set("s"), range, &mut Receipt::default()).await)
        })
        .await;
    }
}
