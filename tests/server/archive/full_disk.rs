//! Every acknowledged write reaches a healthy archive, even when the primary's disk is full.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use ombak::internals::message::{Reply, Request};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::Site;
use super::s3::Fault;
use crate::archives::*;
use crate::company::noise;
use crate::dumps::succeeded;
use crate::requests::put;
use crate::support::{Env, Server, after_shell, serve, skip, text, unconfigured, wait_until};

const MIB: usize = 1024 * 1024;

/// A small tmpfs for the primary. A separate process keeps it mounted across restarts.
struct Disk<'a> {
    site: &'a Site,
    holder: Child,
}

impl<'a> Disk<'a> {
    fn mount(site: &'a Site) -> Option<Self> {
        fs::create_dir(site.path("disk")).unwrap();
        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-c", "mount -t tmpfs -o size=150m,nr_inodes=200 disk \"$0\" && echo && exec cat"]);
        let holder = command.arg(site.path("disk")).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        if let Ok(mut disk) = holder.map(|holder| Self { site, holder })
            && disk.holder.stdout.as_mut().unwrap().read_exact(&mut [0]).is_ok()
        {
            return Some(disk);
        }
        skip("mounting a small file system needs user namespaces (`unshare -rm`)");
        None
    }

    /// A path on the disk, as seen from outside its namespace.
    fn path(&self, name: &str) -> PathBuf {
        format!("/proc/{}/root{}/{name}", self.holder.id(), self.site.path("disk").display()).into()
    }

    fn primary(&self, env: Env) -> Server {
        let (mut command, serve) = (unconfigured("nsenter"), serve(&self.site.path("disk/data")));
        command.args(["--user", "--mount", "--preserve-credentials", "--target", &self.holder.id().to_string()]);
        command.arg(serve.get_program()).args(serve.get_args());
        command.envs(serve.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.envs(self.site.env.iter().cloned()).env("OMBAK_ARCHIVE_URL", &self.site.url).envs(env.iter().copied());
        let mut server = Server::try_spawn(command, &self.path("data"), &self.site.path("primary.log")).unwrap();
        server.warnings();
        server
    }

    fn archived_primary(&self) -> Server {
        let server = self.primary(&[]);
        wait_until_shipped(&server);
        server
    }

    fn fill(&self) {
        fs::create_dir_all(self.path("ballast")).unwrap();
        let mut file = File::options().create(true).append(true).open(self.path("ballast/blocks")).unwrap();
        while file.write_all(&[1; 64 * 1024]).is_ok() {}
    }

    /// Prevents the creation of empty files too, as some file systems do when they are full.
    fn fill_inodes(&self) {
        while File::create(self.path(&format!("ballast/{}", fastrand::u64(..)))).is_ok() {}
    }

    fn free(&self) {
        fs::remove_dir_all(self.path("ballast")).unwrap();
    }
}

impl Drop for Disk<'_> {
    fn drop(&mut self) {
        // This closes the input of `cat`.
        drop(self.holder.wait());
    }
}

/// Returns whether the put was acknowledged.
fn put_large(server: &Server, key: usize, size_bytes: usize) -> bool {
    let Request::Put(mut request) = put("default", "large", &key.to_string(), "") else { unreachable!() };
    request.content.as_mut().unwrap().value = noise(key as u64, size_bytes).into();
    matches!(server.connect().ask(&Request::Put(request)), Reply::Put(_))
}

fn large_keys(server: &Server) -> usize {
    server.printed(&["keys", "large"]).lines().count()
}

fn wait_until_writable(server: &Server) {
    wait_until("the store accepts writes", || server.metric("ombak_store_failed") == 0.0);
}

/// Checks that the first base and a log without gaps or overlaps restore `count` writes. Returns the restored server.
#[track_caller]
fn expect_complete_log(site: &Site, primary: &Server, count: u64) -> Server {
    assert_eq!(metric(primary, "gaps_total"), Some(0.0));
    wait_until_shipped(primary);
    assert_eq!((site.histories().len(), site.times_of_bases().len()), (1, 1));
    let segments = files(&site.pieces.join(history_of(primary)).join("log"));
    // A large segment has several pieces, whose numbers follow a dot.
    let is_first_piece = |name: &&str| !name.contains('.') || name.ends_with("-0000000000000000");
    let names = segments.iter().filter_map(|path| path.file_name()?.to_str().filter(is_first_piece));
    let field = |name: &str, index| u64::from_str_radix(name.split('-').nth(index).unwrap(), 16).unwrap();
    let ranges: Vec<_> = names.map(|name| (field(name, 3), field(name, 0))).collect();
    assert!(ranges.is_sorted_by(|(_, last), (first, _)| last + 1 == *first), "{ranges:?}");
    let name = format!("restored-{count}");
    succeeded(site.restore(&name, &[]));
    let restored = site.start(&name, &[]);
    assert_eq!(State::of(&restored), State::after(count));
    restored
}

#[test]
fn privileged_a_standby_keeps_following_while_the_disk_is_full() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let (primary, standby) = (disk.archived_primary(), site.standby("standby", &[]));
    make(&primary, 0..10);
    disk.fill();
    make(&primary, 10..150);
    expect_complete_log(&site, &primary, 150);
    wait_until("the standby follows", || State::of(&standby) == State::after(150));
    disk.free();
    make(&primary, 150..160);
    expect_complete_log(&site, &primary, 160);
    wait_until("the standby follows", || State::of(&standby) == State::after(160));
}

#[test]
fn privileged_restarts_on_a_full_disk_archive_each_write_once() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let mut primary = disk.archived_primary();
    disk.fill();
    make(&primary, 0..100);
    expect_complete_log(&site, &primary, 100);
    site.s3.set(Fault::Refuses);
    make(&primary, 100..200);
    primary.kill();
    site.s3.set(Fault::None);
    let primary = disk.primary(&[]);
    expect_complete_log(&site, &primary, 200);
    stop(primary);
    let primary = disk.archived_primary();
    disk.free();
    wait_until_writable(&primary);
    make(&primary, 200..210);
    expect_complete_log(&site, &primary, 210);
}

#[test]
fn privileged_a_restart_skips_archived_writes_if_no_file_could_record_their_upload() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let mut primary = disk.archived_primary();
    disk.fill();
    disk.fill_inodes();
    make(&primary, 0..20);
    expect_complete_log(&site, &primary, 20);
    site.s3.set(Fault::Refuses);
    make(&primary, 20..40);
    primary.kill();
    site.s3.set(Fault::None);
    disk.free();
    let primary = disk.primary(&[]);
    make(&primary, 40..50);
    expect_complete_log(&site, &primary, 50);
}

#[test]
fn privileged_writes_held_in_memory_survive_a_flush_and_a_crash() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let mut primary = disk.primary(&[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    wait_until_shipped(&primary);
    // The file has room in its last block, so the disk fills in the middle of a commit.
    make(&primary, 0..10);
    disk.fill();
    make(&primary, 10..150);
    disk.free();
    primary.printed(&["compact"]);
    primary.kill();
    expect_complete_log(&site, &disk.primary(&[]), 150);
}

#[test]
fn privileged_the_memory_limit_refuses_writes_instead_of_leaving_a_gap() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let primary = disk.primary(&[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    wait_until_shipped(&primary);
    // After the flush, the write-ahead log has reusable files for more than the limit. The largest value fills the last
    // backlog file, and the smallest keeps the tables small.
    assert!([MIB; 24].into_iter().chain([8 * MIB, 1]).all(|size_bytes| put_large(&primary, 0, size_bytes)));
    primary.printed(&["compact"]);
    // If the server deleted a large file later, the backlog could use that space.
    wait_until("full backlog files are uploaded early, and no large file is left", || {
        let mut paths = ["data/backlog", "data/rows"].into_iter().flat_map(|dir| files(&disk.path(dir)));
        paths.all(|path| path.metadata().is_ok_and(|file| file.len() < 64 * 1024))
    });
    site.s3.set(Fault::Refuses);
    disk.fill();
    // The last acknowledged write crosses the limit of 16 MiB.
    let acknowledged = (1..).take_while(|&key| put_large(&primary, key, MIB)).count();
    assert_eq!(acknowledged, 16);
    assert_eq!(metric(&primary, "gaps_total"), Some(0.0));
    drop(primary);
    site.s3.set(Fault::None);
    assert_eq!(large_keys(&expect_complete_log(&site, &disk.primary(&[]), 0)), 1 + acknowledged);
}

#[test]
fn privileged_a_base_backup_needs_no_free_space() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let mut primary = disk.primary(&[("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", "1MiB")]);
    wait_until_shipped(&primary);
    disk.fill();
    make(&primary, 0..20);
    assert!(put_large(&primary, 0, 2 * MIB));
    wait_until_shipped(&primary);
    assert_eq!((site.times_of_bases().len(), site.restored(&[])), (2, State::after(20)));
    primary.kill();
    disk.free();
    let primary = disk.primary(&[]);
    make(&primary, 20..30);
    wait_until_shipped(&primary);
    assert_eq!((site.times_of_bases().len(), site.restored(&[])), (2, State::after(30)));
}

#[test]
fn privileged_a_full_primary_hands_over_without_loss() {
    // Small values are eventually refused. The large one is accepted, but then does not fit into the write-ahead log.
    for size_bytes in [MIB / 4, 9 * MIB] {
        let site = Site::new();
        let Some(disk) = Disk::mount(&site) else { return };
        let (primary, standby) = (disk.archived_primary(), site.standby("standby", &[]));
        disk.fill();
        make(&primary, 0..20);
        let acknowledged = (0..).take_while(|&key| put_large(&primary, key, size_bytes)).count();
        standby.printed(&["promote", "--lossless"]);
        assert_eq!((State::of(&standby), large_keys(&standby)), (State::after(20), acknowledged));
        make(&standby, 20..30);
        disk.free();
        assert!(primary.connect().refused(&write(20)).contains("promoted"));
        stop(primary);
        assert_eq!(large_keys(&disk.primary(&[])), acknowledged);
    }
}

#[test]
fn privileged_a_primary_that_restarted_on_a_full_disk_notices_a_promotion() {
    let site = Site::new();
    let Some(disk) = Disk::mount(&site) else { return };
    let (mut primary, standby) = (disk.archived_primary(), site.standby("standby", &[]));
    disk.fill();
    make(&primary, 0..20);
    primary.kill();
    let primary = disk.primary(&[]);
    assert_eq!(text(&standby.ombak(&["promote"]).stderr), "");
    assert_eq!((State::of(&standby), metric(&primary, "replaced")), (State::after(20), Some(1.0)));
    make(&standby, 20..30);
    disk.free();
    wait_until_writable(&primary);
    assert!(primary.connect().refused(&write(20)).contains("promoted"));
}

#[test]
#[ignore = "stress test, which waits 30 seconds for uploads to count as stalled"]
fn a_large_backlog_is_dropped_if_space_runs_out_during_an_archive_outage() {
    let site = Site::new();
    let mut command = serve(&site.path("data"));
    command.envs(site.env.iter().cloned()).env("OMBAK_ARCHIVE_URL", &site.url);
    let command = after_shell("trap '' XFSZ", &command);
    let mut primary = Server::try_spawn(command, &site.path("data"), &site.path("log")).unwrap();
    wait_until_shipped(&primary);
    site.s3.set(Fault::Refuses);
    assert!((0..18).all(|key| put_large(&primary, key, MIB)));
    let limit = Rlimit { current: Some(MIB as u64), maximum: None };
    prlimit(Pid::from_raw(primary.pid().try_into().unwrap()), Resource::Fsize, limit).unwrap();
    assert!(!put_large(&primary, 18, MIB));
    wait_until("the gap is reported", || metric(&primary, "gaps_total") == Some(1.0));
    assert!(primary.warnings().iter().any(|line| line.contains("disk space ran out while uploads")));
}
