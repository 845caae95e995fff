//! A disk that can be filled: a tmpfs in a mount namespace of the test's own.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

/// Every error that a full disk causes contains one of these.
pub const FULL_MESSAGES: [&str; 2] = ["disk is full", "No space left on device"];

const INSIDE: &str = "OMBAK_WHOLE_IN_NAMESPACE";

/// The size of the disk while nobody fills it. Only what is used takes memory.
const WIDE_BYTES: u64 = 64 << 30;

/// Runs a test again in a new namespace. `None` if the caller has to run it: it is inside, or there can be none.
pub fn run_in_namespace(test: &str) -> Option<ExitStatus> {
    if can_mount() {
        return None;
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount"]);
        command
    };
    match unshare().args(["mount", "-t", "tmpfs", "tmpfs"]).arg(env::temp_dir()).output() {
        Ok(output) if output.status.success() => {
            let arguments = ["--exact", test, "--nocapture"];
            Some(unshare().arg(env::current_exe().unwrap()).args(arguments).env(INSIDE, "1").status().unwrap())
        }
        refusal => {
            println!("skipped: disks that fill, since this user cannot mount one in a namespace: {refusal:?}");
            None
        }
    }
}

pub fn can_mount() -> bool {
    env::var_os(INSIDE).is_some()
}

pub struct Disk {
    dir: PathBuf,
}

/// A file that takes room. When it is dropped, the disk is wide again.
pub struct Ballast<'a> {
    disk: &'a Disk,
    file: File,
}

impl Disk {
    pub fn mount(dir: &Path) -> Self {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={WIDE_BYTES}"), "tmpfs"]).arg(dir);
        assert!(mount.status().unwrap().success());
        Self { dir: dir.to_owned() }
    }

    /// Fails if more than that is in use.
    fn resize(&self, bytes: u64) -> bool {
        let mut mount = Command::new("mount");
        mount.args(["--options-mode", "ignore", "-o", &format!("remount,size={bytes}")]).arg(&self.dir);
        mount.output().unwrap().status.success()
    }

    pub fn free_bytes(&self) -> u64 {
        let disk = statvfs(&self.dir).unwrap();
        disk.f_bavail * disk.f_frsize
    }

    /// Adds ballast, and shrinks the disk until `room_bytes` are left. Ballast for a wide disk would take too much memory.
    pub fn fill(&self, ballast_bytes: u64, room_bytes: u64) -> Ballast<'_> {
        let file = File::create(self.dir.join("ballast")).unwrap();
        fallocate(&file, FallocateFlags::empty(), 0, ballast_bytes).unwrap();
        assert!((0..100).any(|_| self.resize(WIDE_BYTES - self.free_bytes() + room_bytes)), "the disk does not shrink");
        Ballast { disk: self, file }
    }
}

impl Ballast<'_> {
    pub fn bytes(&self) -> u64 {
        self.file.metadata().unwrap().len()
    }

    pub fn give_back(&self, bytes: u64) {
        self.file.set_len(self.bytes().saturating_sub(bytes)).unwrap();
    }

    /// Takes all that is free, unless the server is faster.
    pub fn take_the_rest(&self) {
        let _ = fallocate(&self.file, FallocateFlags::empty(), self.bytes(), self.disk.free_bytes());
    }
}

impl Drop for Ballast<'_> {
    fn drop(&mut self) {
        self.give_back(u64::MAX);
        assert!(self.disk.resize(WIDE_BYTES));
    }
}

/// Keeps a disk full until it is dropped, like another program that takes any space that the server frees.
pub struct Filler {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Filler {
    pub fn start(disk: Arc<Disk>) -> Self {
        let ((stop, stopped), (full, is_full)) = (mpsc::channel(), mpsc::channel());
        let thread = thread::spawn(move || {
            let ballast = disk.fill(1, 0);
            full.send(()).unwrap();
            while stopped.recv_timeout(Duration::from_millis(2)).is_err() {
                ballast.take_the_rest();
            }
        });
        is_full.recv().unwrap();
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        self.stop.send(()).unwrap();
        self.thread.take().unwrap().join().unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.dir).status();
    }
}

/// The size of the files in a directory, of which some may go meanwhile.
pub fn files_bytes(dir: &Path) -> u64 {
    fs::read_dir(dir).unwrap().filter_map(|entry| entry.ok()?.metadata().ok()).map(|file| file.len()).sum()
}
