//! Runs the servers that `failover.py` and `diverged.py` in `tests/fixtures/record` have recorded. Some of them use
//! Cassandra, so the test `cassandra` includes this file too.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use tempfile::TempDir;

use super::released::{Target, make_original, unpack};
use crate::archives::wait_until_shipped;
use crate::dumps::succeeded;
use crate::support::{Env, Server, cluster_env, ombak, serve, skip, wait_until};

/// 2025-01-01T00:45:00Z, as in `failover.py`.
const RECORDED_AT_SECONDS: i64 = 1_735_692_300;
/// Since 0.4.0, the fixtures have objects that do not fit their schema. Indexing one logs a warning with this text.
const INVALID_INVOICE: &str = r#"bucket="invalid""#;

pub type Variables = Vec<(String, String)>;

/// A wall clock for child processes. It starts half an hour after the recording, when no token or idempotency key has
/// expired yet.
pub struct ShiftedClock {
    pub env: Variables,
    _library_dir: TempDir,
}

impl ShiftedClock {
    /// Reports a skipped test and returns `None` if the program is statically linked.
    pub fn new() -> Option<Self> {
        // With this variable, the dynamic loader lists the libraries instead of running the program.
        let version = ombak().env("LD_TRACE_LOADED_OBJECTS", "1").arg("--version").output().unwrap();
        if version.stdout.starts_with(b"ombak ") {
            skip("the clock of a statically linked program cannot be shifted with LD_PRELOAD");
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        let library = dir.path().join("shifted_clock.so").display().to_string();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/shifted_clock.c");
        let mut compiler = Command::new(std::env::var("CC").unwrap_or_else(|_| "cc".into()));
        succeeded(compiler.args(["-shared", "-fPIC", "-o", &library, source, "-ldl"]).output().expect("a C compiler"));
        let shift = RECORDED_AT_SECONDS + 30 * 60 - UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
        let env = vec![("LD_PRELOAD".into(), library), ("CLOCK_SHIFT_SECONDS".into(), shift.to_string())];
        Some(Self { env, _library_dir: dir })
    }
}

/// An unpacked snapshot, with the folders `primary`, `standby` and `archive`, or with one for each datacenter.
pub struct Deployment {
    /// The folder below `tests/fixtures`.
    pub fixtures: String,
    pub archive_url: String,
    clock: Variables,
    dir: TempDir,
}

/// Replaces the URL that a directory remembers from its recording. Otherwise, the server would report a changed URL.
fn relocate_archive(data_dir: &std::path::Path, url: &str) {
    let path = data_dir.join("backlog/HISTORY");
    let content = std::fs::read_to_string(&path).unwrap_or_default();
    if let Some(recorded) = content.split('"').find(|text| text.starts_with("file://")) {
        std::fs::write(path, content.replace(recorded, url)).unwrap();
    }
}

impl Deployment {
    /// Without `clock`, the servers use the real time.
    pub fn unpack(fixtures: String, snapshot: &str, clock: Option<&ShiftedClock>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        unpack(&fixtures, &format!("{snapshot}.tar.gz"), dir.path());
        let archive_url = format!("file://{}/archive", dir.path().display());
        for data_dir in ["primary/data", "standby/data"].map(|name| dir.path().join(name)) {
            if is_embedded(&data_dir) {
                make_original(&data_dir);
                relocate_archive(&data_dir, &archive_url);
            }
        }
        Self { fixtures, archive_url, clock: clock.map(|clock| clock.env.clone()).unwrap_or_default(), dir }
    }

    pub fn data_dir(&self, name: &str) -> PathBuf {
        let parent = self.dir.path().join(name);
        std::fs::create_dir_all(&parent).unwrap();
        parent.join("data")
    }

    /// Starts a server, with the embedded store unless `env` selects Cassandra.
    pub fn start(&self, name: &str, env: Env) -> Server {
        let data_dir = self.data_dir(name);
        let mut command = serve(&data_dir);
        for (variable, _) in cluster_env() {
            command.env_remove(variable);
        }
        command.env("OMBAK_ARCHIVE_INTERVAL_MS", "50").env("OMBAK_DELETE_MODE", "keep");
        command.env("OMBAK_STANDBY_STALE_READS", "true");
        command.envs(self.clock.clone()).envs(env.iter().copied());
        Server::try_spawn(command, &data_dir, &data_dir.with_extension("log")).unwrap_or_else(|why| panic!("{why}"))
    }

    pub fn archiving(&self) -> [(&str, &str); 1] {
        [("OMBAK_ARCHIVE_URL", &self.archive_url)]
    }

    pub fn start_standby(&self, env: Env) -> Server {
        self.start("standby", &[env, &[("OMBAK_STANDBY_OF_ARCHIVE", &self.archive_url)]].concat())
    }

    pub fn play(&self, server: &mut Server, steps: &str) {
        let mut env = self.clock.clone();
        env.push(("OMBAK_ARCHIVE_URL".into(), self.archive_url.clone()));
        Target { env, ..Target::of(server) }.play(&self.fixtures, &format!("{steps}.steps.gz"));
        // A rebuild would hide a failure to read the release's files, so only a change of format may cause one.
        if ["primary", "standby"].iter().any(|name| server.data_dir == self.data_dir(name)) {
            let builds = server.logged("building a search index");
            assert!(builds.iter().all(|line| line.contains("the format of another version")), "{builds:?}");
        }
        if !server.logged(INVALID_INVOICE).is_empty() {
            check_warnings(server);
        }
    }

    /// Continues from the snapshot `following`: the standby catches up, the primary ships its backlog and a new stage,
    /// and the standby is promoted. Returns the promoted server.
    pub fn fail_over(&self, standby_env: Env) -> Server {
        let mut standby = self.start_standby(standby_env);
        self.play(&mut standby, "standby");
        let mut primary = self.start("primary", &self.archiving());
        self.play(&mut primary, "primary");
        wait_until_shipped(&primary);
        self.play(&mut standby, "promotion");
        expect_replaced(&mut primary);
        standby
    }

    /// Continues from the snapshot `merged`: the promoted server merges the stranded writes that arrived late.
    pub fn continue_merge(&self, env: Env) {
        let mut promoted = self.start_standby(env);
        self.play(&mut promoted, "merged");
        let warnings = promoted.warnings();
        assert!(warnings.iter().all(|line| line.contains("stranded")), "{warnings:?}");
    }
}

fn is_embedded(data_dir: &Path) -> bool {
    data_dir.join("rows").exists()
}

/// Checks that a former primary knows of the promotion.
pub fn expect_replaced(primary: &mut Server) {
    wait_until("the primary sees the promotion", || primary.metric("ombak_archive_replaced") > 0.0);
    check_warnings(primary);
}

fn check_warnings(server: &mut Server) {
    let is_first_primary = server.data_dir.ends_with("primary/data");
    for line in server.warnings() {
        assert!(
            line.contains(INVALID_INVOICE) || is_first_primary && line.contains("a standby was promoted"),
            "{line}"
        );
    }
}
