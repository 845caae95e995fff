//! The disk is full at each write of the commit log in turn, and then has room again.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path as DirPath;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::store::embedded::{Disk, Durability, EmbeddedOptions, SystemDisk};
use crate::store::{Control, RecordStore};
use crate::support::receipt::StoreError;
use futures_util::StreamExt;

use super::support::{BLOCK_BYTES, bytes, copy_in_use, durable, open, open_with, options, put_record};

struct FillingDisk {
    /// The number of writes before the disk is full.
    writes_left: AtomicU64,
    fails_syncs: AtomicBool,
}

impl Disk for FillingDisk {
    fn create(&self, path: &DirPath, _is_synced_at_once: bool) -> io::Result<File> {
        SystemDisk.create(path, false)
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        if self.writes_left.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok() {
            return file.write_all_at(bytes, offset);
        }
        file.write_all_at(&bytes[..bytes.len() / 2], offset)?;
        Err(ErrorKind::StorageFull.into())
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        if self.fails_syncs.load(Ordering::SeqCst) { Err(ErrorKind::StorageFull.into()) } else { file.sync_data() }
    }

    fn block_bytes(&self, _dir: &DirPath) -> Option<usize> {
        Some(BLOCK_BYTES)
    }
}

fn with_disk(dir: &DirPath) -> (EmbeddedOptions, Arc<FillingDisk>) {
    let disk = Arc::new(FillingDisk { writes_left: u64::MAX.into(), fails_syncs: false.into() });
    (EmbeddedOptions { log_file_size_bytes: 4 * BLOCK_BYTES as u64, log_disk: disk.clone(), ..options(dir) }, disk)
}

async fn fill_and_free(writes_left: u64, durability: Durability) {
    let (dir, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (options, disk) = with_disk(dir.path());
    let store = open_with(EmbeddedOptions { durability, ..options });
    disk.writes_left.store(writes_left, Ordering::SeqCst);
    let mut expected = Vec::new();
    for number in 0..16 {
        // Some frames are larger than a file.
        let record = (bytes(format!("{number:02}")), bytes("v".repeat(if number % 5 == 4 { 3000 } else { 10 })));
        match durable(put_record(&store, record.0.clone(), Some(record.1.clone())).await).await {
            Ok(()) => expected.push(record),
            Err(error) => {
                assert!(error.is_disk_full(), "{error}");
                expected.extend((!error.is_certain()).then_some(record));
                disk.writes_left.store(u64::MAX, Ordering::SeqCst);
                let began = Instant::now();
                while let Some(failure) = store.failure() {
                    assert!(began.elapsed() < Duration::from_secs(60), "after {writes_left} writes: {failure}");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        }
    }
    assert!(disk.writes_left.load(Ordering::SeqCst) > writes_left, "the disk was never full");
    copy_in_use(&dir.path().join("data"), &crashed.path().join("data"));
    assert_eq!(store.records().await.unwrap().records, expected, "after {writes_left} writes");
    assert_eq!(open(crashed.path()).records().await.unwrap().records, expected, "after {writes_left} writes");
}

#[tokio::test]
async fn the_log_goes_on_wherever_it_had_no_room_and_only_refused_writes_are_missing() {
    // Each case mostly waits for the store to retry, so several run concurrently.
    let cases = futures_util::stream::iter(0..14).for_each_concurrent(5, |writes_left| async move {
        fill_and_free(writes_left, Durability::Fsync).await;
        fill_and_free(writes_left, Durability::Relaxed(Duration::from_secs(1))).await;
    });
    cases.await;
}

#[tokio::test]
async fn a_sync_that_had_no_room_is_not_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let (options, disk) = with_disk(dir.path());
    let store = open_with(options);
    disk.fails_syncs.store(true, Ordering::SeqCst);
    assert!(!durable(put_record(&store, bytes("r"), None).await).await.unwrap_err().is_disk_full());
    disk.fails_syncs.store(false, Ordering::SeqCst);
    let refused = put_record(&store, bytes("r"), None).await.unwrap_err();
    assert!(matches!(refused, StoreError::ReadOnly { .. }) && !refused.is_disk_full(), "{refused}");
}
