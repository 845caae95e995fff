//! Data directories of every earlier format, as a killed server has left them (`fixtures/make.sh`). Each must open, and
//! hold what was written.

use std::path::Path as DirPath;
use std::process::Command;
use std::sync::Arc;

use crate::domain::cell::{Element, Path, Payload};
use crate::domain::dot::Time;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::{BucketProps, Hook, ModFun, Property, PropsChange, ReplicationMode};
use crate::domain::quorum::Quorum;
use crate::domain::selection::Selection;
use crate::engine::{BucketType, Engine};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
use crate::store::{Control, RecordStore};

use super::support::*;

pub fn unpack(name: &str, dir: &DirPath) {
    let archive = DirPath::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name);
    let data = dir.join("data");
    std::fs::create_dir(&data).unwrap();
    let status = Command::new("tar").arg("-xzSf").arg(archive).arg("-C").arg(data).status().unwrap();
    assert!(status.success());
}

fn named(bucket_type: &str, key: &str) -> ObjectName {
    let bucket = BucketName { bucket_type: bytes(bucket_type), bucket: bytes("b") };
    ObjectName { bucket, key: bytes(key) }
}

async fn holds_what_was_written(archive: &str) {
    let dir = tempfile::tempdir().unwrap();
    unpack(archive, dir.path());
    // Each is opened twice: as it was found, and as the first start has left it.
    for _ in 0..2 {
        let options = EmbeddedOptions::new(dir.path().join("data"), ACTOR);
        check(&open_with(options)).await;
    }
    let format = std::fs::read_to_string(dir.path().join("data/FORMAT")).unwrap();
    assert_eq!(format, "ombak 7\n");
}

pub async fn check(store: &EmbeddedStore) {
    let grant = store.grant(Time(0)).unwrap();
    assert_ne!(grant.actor, ACTOR, "the directory keeps its identity");
    let values = read(store, &named("kept", "siblings"), &Selection::values()).await;
    let mut texts: Vec<_> = values.siblings().map(|(_, content)| content.value.clone()).collect();
    texts.sort();
    assert_eq!(texts, ["one", "two"]);
    let kept = BucketName { bucket_type: bytes("kept"), bucket: bytes("b") };
    for number in ["1", "2"] {
        let range = between("n_int", number, number);
        assert_eq!(postings(store, &kept, &range, 10).await.len(), 1);
    }
    assert_eq!(keys(store, &kept, 10).await, ["siblings"]);
    let plain = read(store, &named("default", "plain"), &Selection::values()).await;
    assert_eq!(plain.siblings().next().unwrap().1.value, "value");

    let of = async |name: &ObjectName| read(store, name, &[Selection::Subtree(Path::root())]).await;
    let counter = of(&named("counters", "c")).await;
    let share = |payload: &Payload| if let Payload::Counter(share) = payload { Some(share.value()) } else { None };
    assert_eq!(counter.all().iter().find_map(|cell| share(&cell.payload)), Some(5));
    let members = async |key: &str| {
        let cells = of(&named("sets", key)).await;
        cells.all().iter().filter(|cell| matches!(cell.key.element, Element::Member(_))).count()
    };
    assert_eq!((members("small").await, members("large").await), (3, 400));
    let map = of(&named("maps", "m")).await;
    assert_eq!(map.all().iter().find_map(|cell| share(&cell.payload)), Some(3));
    let hll = of(&named("hlls", "h")).await;
    assert!(hll.all().iter().any(|cell| matches!(cell.payload, Payload::Hll(_))));
    let records = store.records().await.unwrap().records;
    assert!(records.iter().any(|(name, _)| name == "type/kept"), "{records:?}");
    assert!(grant.after > Time(0));
}

/// An engine on a data directory.
async fn engine(dir: &DirPath) -> Engine {
    let store = open_with(EmbeddedOptions::new(dir.join("data"), ACTOR));
    Engine::start(Arc::new(store), engine_options()).await.unwrap()
}

/// The properties of these releases had no version, and lacked `node_confirms`, `sync_on_write` and `stat_tracked`.
#[tokio::test]
async fn bucket_properties_without_a_version_are_read() {
    let dir = tempfile::tempdir().unwrap();
    unpack("v3-properties.tar.gz", dir.path());
    let hook = |function: &str| Hook::ModFun(ModFun { module: bytes("m"), function: bytes(function) });
    let mod_fun = |function: &str| ModFun { module: bytes("m"), function: bytes(function) };
    let every = BucketProps {
        n_val: 2,
        allow_mult: false,
        last_write_wins: true,
        dvv_enabled: false,
        precommit: vec![Hook::Name(bytes("f"))],
        postcommit: vec![hook("f")],
        chash_keyfun: mod_fun("c"),
        linkfun: mod_fun("l"),
        old_vclock: 1,
        young_vclock: 2,
        big_vclock: 3,
        small_vclock: 4,
        pr: 1,
        r: Quorum::ONE.0,
        w: Quorum::ALL.0,
        pw: Quorum::QUORUM.0,
        dw: 0,
        rw: 2,
        basic_quorum: true,
        notfound_ok: false,
        backend: Some(bytes("disk")),
        search: Some(false),
        repl: Some(ReplicationMode::RealTime),
        search_index: Some(bytes("i")),
        ..BucketProps::of_new_type(3)
    };
    let own = BucketName { bucket_type: bytes("kept"), bucket: bytes("own") };
    // They are read twice: as they were found, and as a change has left them.
    for node_confirms in [0, 1] {
        let engine = engine(dir.path()).await;
        let buckets = engine.buckets();
        assert_eq!(buckets.find_type(b"every").unwrap(), BucketType { props: every.clone(), active: false });
        let props = buckets.props(&own).unwrap();
        assert_eq!((props.n_val, &props.postcommit[..], props.node_confirms), (1, &[hook("f")][..], node_confirms));
        let change = PropsChange { properties: vec![Property::NodeConfirms(Quorum(1))] };
        buckets.set_props(own.clone(), change).await.unwrap();
    }
}

#[tokio::test]
async fn a_directory_without_a_commit_log_is_taken_over() {
    holds_what_was_written("v1.tar.gz").await;
}

#[tokio::test]
async fn a_directory_with_an_unflushed_commit_log_is_replayed() {
    holds_what_was_written("v2.tar.gz").await;
}

#[tokio::test]
async fn a_directory_with_tables_of_its_own_is_replayed() {
    holds_what_was_written("v3.tar.gz").await;
}
