//! One machine: its program, its disk, its link to the archive, and the server that may be running on it.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::link::Link;
use super::s3::{self, S3};
use crate::conductor::End;
use crate::disk::{self, Disk, Filler};
use crate::jobs::health::Metrics;
use crate::program::{self, Place};
use crate::support::{Env, Server, serve, text, unconfigured};

pub const BACKLOG_BYTES_MAX: usize = 1 << 20;

/// A new prefix in the S3 server that `OMBAK_TEST_S3` names, or else in one inside the test.
pub struct Archive {
    pub url: String,
    address: SocketAddr,
    credentials: [(&'static str, String); 3],
    server: Option<(S3, TempDir)>,
}

impl Archive {
    /// Makes the test's own S3 server behave like one without conditional writes.
    pub fn ignore_conditions(&self) {
        self.server.iter().for_each(|(s3, _)| s3.set(s3::Fault::IgnoresConditions));
    }

    pub fn create() -> Self {
        let mut server = None;
        let description = std::env::var("OMBAK_TEST_S3").unwrap_or_else(|_| {
            let dir = tempfile::tempdir().unwrap();
            let (s3, _) = server.insert((S3::start(dir.path()), dir));
            format!("{} {} us-east-1 {} {}", s3.endpoint, s3::BUCKET, s3::KEY_ID, s3::SECRET)
        });
        let [endpoint, bucket, region, key, secret] = description.split(' ').collect::<Vec<_>>()[..] else {
            panic!("OMBAK_TEST_S3 must have the form `http://IP:PORT BUCKET REGION KEY SECRET`")
        };
        let credentials = [("AWS_REGION", region), ("AWS_ACCESS_KEY_ID", key), ("AWS_SECRET_ACCESS_KEY", secret)];
        Self {
            url: format!("s3://{bucket}/{}", fastrand::u64(..)),
            address: endpoint.trim_start_matches("http://").parse().expect("an endpoint of the form http://IP:PORT"),
            credentials: credentials.map(|(name, value)| (name, value.to_owned())),
            server,
        }
    }
}

#[derive(Clone)]
pub struct Program {
    path: OsString,
    /// Before 0.7.0, a promotion accepts a loss without a flag, and a standby always serves reads.
    pub has_safe_defaults: bool,
}

impl Program {
    pub fn at(path: impl AsRef<Path>) -> Self {
        let path = std::path::absolute(path).unwrap().into_os_string();
        let help = unconfigured(&path).args(["promote", "--help"]).output().unwrap();
        assert!(help.status.success(), "{help:?}");
        let help = text(&help.stdout);
        Self { path, has_safe_defaults: help.contains("--accept-loss") }
    }
}

/// The result of a command.
#[derive(Debug)]
pub struct Report {
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
}

impl Report {
    pub fn has_problem(&self) -> bool {
        !self.is_success || self.stdout.contains("PROBLEM")
    }

    pub fn has_side_branch(&self) -> bool {
        self.stdout.contains("PROBLEM: this server writes a side branch")
    }
}

pub struct Node {
    running: Option<(Server, Arc<Place>)>,
    pub program: Program,
    pub link: Link,
    pub data_dir: PathBuf,
    /// Whether its configuration has `standby_of_archive`.
    pub has_standby_key: bool,
    pub started: Instant,
    pub last_end: Option<End>,
    filler: Option<Filler>,
    credentials: [(&'static str, String); 3],
    disk: Option<Arc<Disk>>,
    dir: TempDir,
}

impl Node {
    pub fn new(program: &Program, archive: &Archive) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mount = dir.path().join("disk");
        fs::create_dir(&mount).unwrap();
        Self {
            running: None,
            program: program.clone(),
            link: Link::to(archive.address),
            data_dir: mount.join("data"),
            has_standby_key: false,
            started: Instant::now(),
            last_end: None,
            filler: None,
            credentials: archive.credentials.clone(),
            disk: disk::can_mount().then(|| Arc::new(Disk::mount(&mount))),
            dir,
        }
    }

    fn command(&self) -> Command {
        let mut command = unconfigured(&self.program.path);
        command.envs(self.credentials.clone());
        command.env("OMBAK_ARCHIVE_S3_ENDPOINT", format!("http://{}", self.link.address));
        command.envs([("OMBAK_ARCHIVE_INTERVAL_MS", "250"), ("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "15s")]);
        command.env("OMBAK_ARCHIVE_BACKLOG_BYTES_MAX", BACKLOG_BYTES_MAX.to_string());
        // The invariants compare the data of all servers.
        command.envs(self.program.has_safe_defaults.then_some(("OMBAK_STANDBY_STALE_READS", "true")));
        // The reference model removes fields without a context.
        command.env("OMBAK_MAP_OP_LAYOUT", "released");
        program::capped(&command)
    }

    /// A server that restores itself exits if it cannot write to the archive. Like a supervisor, this starts it again.
    pub fn start(&mut self, env: Env) {
        let deadline = Instant::now() + Duration::from_secs(60);
        let (server, place) = loop {
            let mut command = self.command();
            command.args(serve(&self.data_dir).get_args()).envs(env.iter().copied());
            command.envs([("OMBAK_HTTP_LISTEN", "127.0.0.1:0"), ("OMBAK_GRPC_LISTEN", "127.0.0.1:0")]);
            let log = match program::spawn(command, &Vec::new(), &self.data_dir, &self.dir.path().join("log")) {
                Ok(started) => break started,
                Err(log) => log,
            };
            let reason = log.lines().last().unwrap_or_default();
            let may_retry = reason.contains("start the server again when the archive accepts writes");
            assert!(may_retry && Instant::now() < deadline, "a server did not start: {reason}");
            std::thread::sleep(Duration::from_millis(500));
        };
        (self.running, self.started) = (Some((server, Arc::new(place))), Instant::now());
    }

    /// Does nothing if the server is not running.
    pub fn end(&mut self, end: End) {
        let Some((mut server, _place)) = self.running.take() else { return };
        program::expect_peak_under_cap(&server);
        server.signal(if end == End::Stop { "TERM" } else { "KILL" });
        let status = server.wait();
        assert_eq!(status.code(), (end == End::Stop).then_some(0), "{end:?} ended with {status}");
        self.last_end = Some(end);
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub fn place(&self) -> &Arc<Place> {
        &self.running.as_ref().expect("a running server").1
    }

    pub fn set_disk_full(&mut self, is_full: bool) {
        if is_full != self.is_disk_full() {
            self.filler = self.disk.clone().filter(|_| is_full).map(Filler::start);
        }
    }

    pub fn is_disk_full(&self) -> bool {
        self.filler.is_some()
    }

    /// Switches to a new path for the data directory, and returns the old path.
    pub fn change_path(&mut self) -> PathBuf {
        let new = self.data_dir.with_file_name(format!("data-{}", fastrand::u32(..)));
        std::mem::replace(&mut self.data_dir, new)
    }

    pub fn try_run(&self, arguments: &[&str]) -> Report {
        let mut command = self.command();
        if let Some((_, place)) = &self.running {
            command.env("OMBAK_PBC_LISTEN", place.pbc.to_string()).env("OMBAK_HTTP_LISTEN", place.http.to_string());
        }
        let output = command.arg("--data-dir").arg(&self.data_dir).args(arguments).output().unwrap();
        assert!(output.status.code().is_some_and(|code| code != 101), "{arguments:?} crashed: {output:?}");
        Report { is_success: output.status.success(), stdout: text(&output.stdout), stderr: text(&output.stderr) }
    }

    #[track_caller]
    pub fn run(&self, arguments: &[&str]) -> String {
        let report = self.try_run(arguments);
        assert!(report.is_success, "`ombak {}` failed: {}{}", arguments.join(" "), report.stderr, report.stdout);
        report.stdout
    }

    pub fn status(&self) -> Report {
        self.try_run(&["status"])
    }

    /// A metric of the running server, without the prefix `ombak_archive_`.
    pub fn metric(&self, name: &str) -> Option<f64> {
        Metrics::of(&self.running.as_ref()?.1).unwrap().find(&format!("ombak_archive_{name}"))
    }

    pub fn is_standby(&self) -> bool {
        self.metric("standby_lag_seconds").is_some()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}
