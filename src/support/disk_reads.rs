//! Keeps reads that need the disk off the threads that serve requests.
//!
//! `lsm-tree` has no hook for its reads, so the binary passes every `pread` to [`read_at`] (`process/pread.rs`).

use std::cell::Cell;
use std::collections::BTreeSet;
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::telemetry::health::Notice;

/// A read or sync that takes this long is reported.
pub(crate) const SLOW_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    MayWait,
    CacheOnly,
    /// A read in the previous mode has failed.
    Missed,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::MayWait) };
}

/// The reads that are waiting for the disk, the oldest first.
static WAITING: Mutex<BTreeSet<(Instant, RawFd)>> = Mutex::new(BTreeSet::new());

/// Runs work whose reads fail unless the system has cached their data. Returns `None` if one of them has failed.
#[inline]
pub(crate) fn from_cache<T>(work: impl FnOnce() -> T) -> Option<T> {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            MODE.set(Mode::MayWait);
        }
    }
    MODE.set(Mode::CacheOnly);
    let (_reset, result) = (Reset, work());
    (MODE.get() == Mode::CacheOnly).then_some(result)
}

/// Reads from the system's cache, or else calls `read_from_disk` while another thread takes over this thread's tasks.
///
/// # Errors
/// `EAGAIN` if the read needs the disk, but must not wait.
#[cfg(target_os = "linux")]
pub fn read_at(
    file: std::os::fd::BorrowedFd<'_>,
    buffer: &mut [u8],
    offset: u64,
    read_from_disk: impl FnOnce(&mut [u8]) -> std::io::Result<usize>,
) -> std::io::Result<usize> {
    use std::os::fd::AsRawFd;

    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    use super::telemetry::task::{block_in_place, has_workers};

    /// Half of the runtime's threads for blocking work. If all of them waited, none could take over a worker's tasks.
    const WAITING_MAX: usize = 256;
    const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

    let is_in_memory = || rustix::fs::fstatfs(file).is_ok_and(|system| system.f_type == TMPFS_MAGIC);
    match preadv2(file, &mut [std::io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
        Ok(length) if length == buffer.len() => return Ok(length),
        Err(Errno::OPNOTSUPP) if is_in_memory() => return read_from_disk(buffer),
        _ => {}
    }
    if MODE.get() != Mode::MayWait {
        MODE.set(Mode::Missed);
        return Err(Errno::AGAIN.into());
    }
    if has_workers() && WAITING.lock().len() >= WAITING_MAX {
        return Err(Errno::AGAIN.into());
    }
    let entry = (Instant::now(), file.as_raw_fd());
    WAITING.lock().insert(entry);
    let read = block_in_place(|| read_from_disk(buffer));
    WAITING.lock().remove(&entry);
    read
}

/// The age and the file of the oldest unfinished read, if that read is slow.
pub(crate) fn slow_read() -> Option<(Duration, PathBuf)> {
    // The lock keeps the file open.
    let waiting = WAITING.lock();
    let (began, file) = waiting.first().filter(|(began, _)| began.elapsed() >= SLOW_AFTER)?;
    Some((began.elapsed(), std::fs::read_link(format!("/proc/self/fd/{file}")).unwrap_or_default()))
}

pub(crate) fn notice() -> Option<Notice> {
    slow_read().map(|(age, file)| Notice {
        name: "disk".to_owned(),
        text: format!("a read of {} has not finished after {} s", file.display(), age.as_secs()),
        problem: Some("requests for data that is not in memory are stalled: check the disk".to_owned()),
    })
}
