//! Durability `relaxed`. After a power failure, the writes that were not synced are gone. But the server never reuses a
//! version of a map entry that a client has seen.

use std::fs::File;
use std::io;
use std::num::NonZeroU32;
use std::os::unix::fs::FileExt;
use std::path::Path as DirPath;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::domain::atomix::{Condition, Digest, MapEntry, MapKey, MapName, PageLimits, Partitions, Versioned};
use crate::domain::datatype::Operation;
use crate::domain::dot::Time;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::{Property, PropsChange, SyncOnWrite};
use crate::engine::atomix::{MapError, MapOptions, Maps};
use crate::engine::{Engine, Update, WriteOptions};
use crate::store::embedded::{Disk, Durability, EmbeddedOptions, EmbeddedStore};
use crate::store::maps::MapStore;
use crate::store::{Control, RecordStore};
use crate::support::receipt::Receipt;
use tempfile::TempDir;

use super::support::*;

/// A disk that remembers the previous bytes of all parts that were written but not synced.
#[derive(Default)]
struct LosingDisk {
    unsynced: Mutex<Vec<(File, u64, Vec<u8>)>>,
}

impl Disk for LosingDisk {
    fn create(&self, path: &DirPath, _is_synced_at_once: bool) -> io::Result<File> {
        File::options().create_new(true).read(true).write(true).open(path)
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut before = vec![0; bytes.len()];
        // After the end of the file, the previous bytes count as zeros.
        let _ = file.read_at(&mut before, offset)?;
        self.unsynced.lock().unwrap().push((file.try_clone()?, offset, before));
        file.write_all_at(bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        self.unsynced.lock().unwrap().clear();
        file.sync_data()
    }
}

/// A store that syncs after an hour, or when it is asked to.
struct Powered {
    dir: TempDir,
    disk: Arc<LosingDisk>,
    store: Arc<EmbeddedStore>,
}

impl Powered {
    fn on() -> Self {
        Self::at(tempfile::tempdir().unwrap())
    }

    fn at(dir: TempDir) -> Self {
        let disk = Arc::new(LosingDisk::default());
        let durability = Durability::Relaxed(Duration::from_secs(3600));
        let options = EmbeddedOptions { durability, log_disk: disk.clone(), ..options(dir.path()) };
        Self { store: Arc::new(open_with(options)), dir, disk }
    }

    /// The content after the power failure. Nobody has written since then.
    fn after_power_failure(&self) -> Self {
        for (file, offset, before) in self.disk.unsynced.lock().unwrap().drain(..).rev() {
            file.write_all_at(&before, offset).unwrap();
        }
        let copied = tempfile::tempdir().unwrap();
        copy_in_use(self.dir.path(), copied.path());
        Self::at(copied)
    }

    /// The content after a clean stop.
    fn restarted(self) -> Self {
        drop(self.store);
        Self::at(self.dir)
    }

    async fn maps(&self) -> Maps {
        let options = MapOptions {
            partitions: Partitions::new(NonZeroU32::MIN),
            protocols: vec![],
            key_size_bytes_max: 1024,
            value_size_bytes_max: 1024,
            name_size_bytes_max: 1024,
            tombstone_retention: Duration::from_secs(3600),
            request_timeout: Duration::from_secs(60),
        };
        Maps::start(self.store.clone(), options).await.unwrap()
    }
}

fn key(key: &str) -> MapKey {
    MapKey { map: MapName::default(), key: bytes(key) }
}

fn first(maps: &Maps) -> crate::domain::atomix::Partition {
    maps.partitions().get(1).unwrap()
}

async fn put(maps: &Maps, name: &str) -> u64 {
    let mut receipt = Receipt::default();
    let version = maps.put(first(maps), key(name), bytes(name), Condition::None, &mut receipt).await.unwrap();
    receipt.await.unwrap();
    version
}

async fn get(maps: &Maps, name: &str) -> Result<Option<Versioned>, MapError> {
    maps.get(first(maps), &key(name), &mut Receipt::default()).await
}

/// Applies an entry of another primary, and waits until clients may see it.
async fn apply(maps: &Maps, name: &str, entry: MapEntry) {
    let mut receipt = Receipt::default();
    maps.apply(first(maps), vec![vec![(key(name), entry)]], &mut receipt).await.unwrap();
    receipt.await.unwrap();
}

/// Updates a counter with a new engine. Returns the time of the update.
async fn time_of_an_update(powered: &Powered) -> Time {
    let engine = Engine::start(powered.store.clone(), engine_options()).await.unwrap();
    let name = counter("b");
    count(&engine, &name).await;
    read_all(&*powered.store, &name).await.all()[0].dot.time
}

/// A counter in a bucket.
fn counter(bucket: &str) -> ObjectName {
    let bucket = BucketName { bucket_type: bytes("counters"), bucket: bytes(bucket) };
    ObjectName { bucket, key: bytes("k") }
}

/// Adds one to a counter, and waits until clients may see it.
async fn count(engine: &Engine, name: &ObjectName) {
    let bucket = engine.data_type_bucket(&name.bucket).unwrap();
    let update = Update { operation: Operation::Counter(1), context: None, options: WriteOptions::default() };
    let mut receipt = Receipt::default();
    engine.plain_update(name, &bucket, update, None, &mut receipt).await.unwrap();
    receipt.await.unwrap();
}

#[tokio::test]
async fn a_bucket_may_ask_for_the_disk() {
    let powered = Powered::on();
    let engine = Engine::start(powered.store.clone(), engine_options()).await.unwrap();
    let change = PropsChange { properties: vec![Property::SyncOnWrite(SyncOnWrite::One)] };
    engine.buckets().set_props(counter("synced").bucket, change).await.unwrap();
    count(&engine, &counter("synced")).await;
    count(&engine, &counter("other")).await;
    let after = powered.after_power_failure();
    assert!(!read_all(&*after.store, &counter("synced")).await.all().is_empty());
    assert!(read_all(&*after.store, &counter("other")).await.all().is_empty());
}

const PAGE: PageLimits = PageLimits { entries_max: 100, size_bytes_max: 1 << 20 };

/// Writes a record, and waits until the store calls it durable. Returns a receipt that resolves when the record is
/// synced.
async fn write(store: &EmbeddedStore, value: &str) -> Receipt {
    let mut synced = Receipt::until_synced();
    store.put_record(bytes("r"), Some(bytes(value)), None, &mut synced).await.unwrap();
    let mut durable = synced.clone();
    durable.wait_for_durable();
    durable.await.unwrap();
    synced
}

#[tokio::test]
async fn writes_are_answered_before_they_are_synced_and_synced_when_that_is_asked_for() {
    let powered = Powered::on();
    let store = &powered.store;
    assert!(store.answers_before_sync());
    let mut first = write(store, "1").await;
    assert!(!first.is_durable());
    assert!(is_pending(&mut first).await);
    let second = write(store, "2").await;
    assert!(is_pending(&mut first).await);
    store.hasten_sync();
    first.await.unwrap();
    second.clone().await.unwrap();
    let third = write(store, "3").await;
    assert!(second.is_durable() && !third.is_durable(), "what was asked for, once");
    let after = powered.after_power_failure();
    assert_eq!(after.store.records().await.unwrap().records, [(bytes("r"), bytes("2"))]);
}

/// Whether a future is still not ready, after all other tasks have run.
async fn is_pending(future: &mut (impl Future + Unpin)) -> bool {
    tokio::time::timeout(Duration::from_millis(50), future).await.is_err()
}

#[tokio::test]
async fn versions_do_not_come_again_after_a_power_failure() {
    let powered = Powered::on();
    let maps = powered.maps().await;
    let mut told = 0;
    for _ in 0..10 {
        told = put(&maps, "before").await;
    }
    assert_eq!(told, 10);
    // The power fails twice, because the second server has not reserved any versions yet.
    let failed = powered.after_power_failure().after_power_failure();
    let maps = failed.maps().await;
    assert_eq!(get(&maps, "before").await.unwrap(), None, "the failure took nothing");
    let mut versions = vec![];
    for _ in 0..2 {
        let version = put(&maps, "after").await;
        assert!(version > told, "{version} has been told before");
        told = version;
        versions.push(get(&maps, "after").await.unwrap().unwrap().version);
    }
    assert_eq!(versions[1], versions[0] + 1, "they count on");
}

#[tokio::test]
async fn versions_of_another_primary_do_not_come_again_after_a_power_failure() {
    let powered = Powered::on();
    let maps = powered.maps().await;
    // This is far above the versions that the server has reserved.
    let timestamp = 1 << 40;
    let entry = MapEntry { digest: Digest { term: 3, timestamp }, value: Some(bytes("v")) };
    apply(&maps, "foreign", entry).await;
    let failed = powered.after_power_failure();
    let maps = failed.maps().await;
    assert_eq!(get(&maps, "foreign").await.unwrap().unwrap().version, timestamp, "it was answered");
    assert!(put(&maps, "after").await > timestamp);
}

#[tokio::test]
async fn a_clean_end_leaves_out_no_version() {
    let powered = Powered::on();
    let maps = powered.maps().await;
    for version in 1..=3 {
        assert_eq!(put(&maps, "k").await, version);
    }
    maps.close().await;
    drop(maps);
    let powered = powered.restarted();
    let maps = powered.maps().await;
    assert_eq!(put(&maps, "k").await, 4);
    // The server has made no version since its start. It must still keep what an earlier process has reserved.
    let failed = powered.after_power_failure();
    failed.maps().await.close().await;
    let failed = failed.restarted();
    assert!(put(&failed.maps().await, "k").await > 4);
}

#[tokio::test]
async fn more_numbers_are_used_than_are_reserved_at_a_time() {
    let powered = Powered::on();
    let maps = powered.maps().await;
    let mut told = 0;
    for step in 1..=5_u64 {
        // Each put begins a new term.
        let digest = Digest { term: 2 * step, timestamp: step * 50_000 };
        apply(&maps, "jump", MapEntry { digest, value: None }).await;
        told = put(&maps, "k").await;
        assert_eq!(told, step * 50_000 + 1);
    }
    let failed = powered.after_power_failure();
    assert!(put(&failed.maps().await, "k").await > told);
}

/// After a crash the clock runs ahead of the wall clock. So the wall clock does not keep the times of two starts apart.
#[tokio::test]
async fn times_do_not_come_again_after_a_power_failure() {
    let powered = Powered::on();
    // An actor that is more than a minute ahead would be replaced.
    let ahead = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(25);
    let bound = powered.store.grant(Time(u64::try_from(ahead.as_micros()).unwrap())).unwrap().until;
    let powered = powered.restarted();
    let told = time_of_an_update(&powered).await;
    assert!(told > bound);
    let failed = powered.after_power_failure();
    assert!(failed.store.grant(Time(0)).unwrap().after >= told);
    assert!(time_of_an_update(&failed).await > told);
}

#[tokio::test]
async fn a_standby_is_fed_what_no_power_failure_takes_back() {
    let powered = Powered::on();
    let maps = powered.maps().await;
    put(&maps, "a").await;
    put(&maps, "b").await;
    let mut synced = maps.synced_position(first(&maps));
    assert_eq!(*synced.borrow_and_update(), 0, "followers were told of what is not synced");
    let fed = maps.changes(first(&maps), 0, PAGE).await.unwrap();
    assert_eq!(fed.len(), 2);
    synced.changed().await.unwrap();
    put(&maps, "c").await;
    let listed = maps.keys(first(&maps), bytes(""), PAGE).await.unwrap();
    put(&maps, "d").await;
    let entry = maps.entry(first(&maps), &key("d")).await.unwrap();
    put(&maps, "e").await;
    maps.settle().await.unwrap();
    assert_eq!(*synced.borrow_and_update(), 5, "whoever asks gets what was answered by then");
    put(&maps, "lost").await;

    let failed = powered.after_power_failure();
    let maps = failed.maps().await;
    assert_eq!(maps.changes(first(&maps), 0, PAGE).await.unwrap()[..2], fed);
    assert_eq!(maps.keys(first(&maps), bytes(""), PAGE).await.unwrap().keys[..3], listed.keys);
    assert_eq!(maps.entry(first(&maps), &key("d")).await.unwrap(), entry);
    assert_eq!(maps.key_count().await.unwrap(), 5);
}

#[tokio::test]
async fn followers_are_told_when_a_sync_comes_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let durability = Durability::Relaxed(Duration::from_millis(20));
    let store = Arc::new(open_with(EmbeddedOptions { durability, ..options(dir.path()) }));
    let powered = Powered { dir, disk: Arc::default(), store };
    let maps = powered.maps().await;
    let mut synced = maps.synced_position(first(&maps));
    for position in 1..=3 {
        put(&maps, "k").await;
        synced.wait_for(|&synced| synced == position).await.unwrap();
    }
}
