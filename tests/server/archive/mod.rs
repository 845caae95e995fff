//! Archives and their standbys, against an S3 server inside the test.
//!
//! `OMBAK_TEST_S3` names another server, as `ENDPOINT BUCKET REGION KEY SECRET`, for the tests in `any_server`.

mod aging;
mod any_server;
#[cfg(target_os = "linux")]
mod clock;
mod damage;
mod failures;
#[cfg(target_os = "linux")]
mod full_disk;
mod health;
mod legacy;
mod lines;
mod merge;
mod merge_judgement;
mod mistakes;
mod mounts;
mod queries;
mod resync;
mod runbooks;
mod s3;
mod stale;
mod standby;
mod storage;
mod takeover;
mod timeline;
mod transactions;
mod undo;

use std::path::PathBuf;
use std::process::{Command, Output};

use serde_json::Value as Json;
use tempfile::TempDir;

use self::s3::{BUCKET, KEY_ID, S3, SECRET};
use crate::archives::{State, files, history_of, stop};
use crate::dumps::{embedded, succeeded};
use crate::support::{Env, Server, http_get, serve, sized, text, wait_until};

/// Most tests read the data of standbys and former primaries.
const STALE_READS: (&str, &str) = ("OMBAK_STANDBY_STALE_READS", "true");

/// An archive, and a place for data directories.
struct Site {
    url: String,
    env: Vec<(&'static str, String)>,
    s3: S3,
    /// The directory with the pieces.
    pieces: PathBuf,
    dir: TempDir,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let s3 = S3::start(&dir.path().join("s3"));
        // Idle servers poll the archive at this interval, which takes much of the CPU time of these tests.
        let interval = ("OMBAK_ARCHIVE_INTERVAL_MS", sized("125", "50"));
        let env = [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET), interval, STALE_READS];
        let env = env.into_iter().chain([("OMBAK_ARCHIVE_S3_ENDPOINT", &s3.endpoint[..])]);
        let (env, pieces) =
            (env.map(|(name, value)| (name, value.to_owned())).collect(), dir.path().join("s3/backups/a/b"));
        Self { url: format!("s3://{BUCKET}/a/b"), env, s3, pieces, dir }
    }

    fn in_directory() -> Self {
        let site = Self::new();
        let pieces = site.path("an archive");
        Self { url: format!("file://{}", pieces.display()), pieces, ..site }
    }

    /// For tests that work with either storage. Only the nightly run uses S3, which takes more CPU time.
    fn in_any_storage() -> Self {
        sized::<fn() -> Self>(Self::in_directory, Self::new)()
    }

    fn at_any_server() -> Self {
        let mut site = Self::new();
        if let Ok(other) = std::env::var("OMBAK_TEST_S3") {
            let [endpoint, bucket, region, key, secret] = other.split(' ').collect::<Vec<_>>()[..] else {
                panic!("{other}")
            };
            let names = ["OMBAK_ARCHIVE_S3_ENDPOINT", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
            site.env.extend(names.into_iter().zip([endpoint, region, key, secret].map(str::to_owned)));
            site.url = format!("s3://{bucket}/{}", fastrand::u64(..));
        }
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn start(&self, name: &str, more: Env) -> Server {
        let env: Vec<_> =
            self.env.iter().map(|(name, value)| (*name, &value[..])).chain(more.iter().copied()).collect();
        Server::start_on(&self.path(name), &env)
    }

    fn primary(&self, name: &str, more: Env) -> Server {
        self.start(name, &[&[("OMBAK_ARCHIVE_URL", &self.url[..])], more].concat())
    }

    /// A second database that began empty. It first started while the archive's disk was not mounted.
    fn empty_primary(&self, name: &str, more: Env) -> Server {
        let mount_point = self.path(&format!("mount of {name}"));
        std::os::unix::fs::symlink("unmounted", &mount_point).unwrap();
        let url = format!("file://{}/archive", mount_point.display());
        let mut first = self.start(name, &[&[("OMBAK_ARCHIVE_URL", &url[..])], more].concat());
        first.kill();
        first.warnings();
        self.primary(name, more)
    }

    fn standby(&self, name: &str, more: Env) -> Server {
        let mut standby = self.start(name, &[&[("OMBAK_STANDBY_OF_ARCHIVE", &self.url[..])], more].concat());
        // It may have waited for the first base.
        standby.warnings();
        standby
    }

    /// A standby that archives its own writes after a promotion.
    fn archiving_standby(&self, name: &str) -> Server {
        self.standby(name, &[("OMBAK_ARCHIVE_URL", &self.url)])
    }

    fn refusal_to_start(&self, name: &str, env: Env) -> String {
        let mut command = serve(&self.path(name));
        command.envs(self.env.iter().cloned()).envs(env.iter().copied());
        Server::try_spawn(command, &self.path(name), &self.path(&format!("{}.log", fastrand::u32(..)))).err().unwrap()
    }

    fn damage_and_repair(&self, name: &str, server: Server) {
        server.printed(&["compact"]);
        stop(server);
        let tables = files(&self.path(name).join("rows/tables"));
        let table = tables.iter().max_by_key(|file| file.metadata().unwrap().len()).unwrap();
        std::fs::write(table, [&[0; 64], &std::fs::read(table).unwrap()[64..]].concat()).unwrap();
        succeeded(self.command(name).arg("repair").output().unwrap());
    }

    fn command(&self, name: &str) -> Command {
        let mut command = embedded(&self.path(name));
        command.envs(self.env.iter().cloned());
        command
    }

    fn restore(&self, name: &str, options: &[&str]) -> Output {
        self.command(name).args(["restore", "--from-archive", &self.url]).args(options).output().unwrap()
    }

    #[track_caller]
    fn restored(&self, options: &[&str]) -> State {
        let name = format!("restored-{}", fastrand::u32(..));
        succeeded(self.restore(&name, options));
        State::of(&self.start(&name, &[]))
    }

    #[track_caller]
    fn restored_of(&self, server: &Server) -> State {
        self.restored(&["--history", &history_of(server)])
    }

    fn archive(&self, arguments: &[&str]) -> Output {
        self.command("none").arg("archive").args(arguments).args(["--url", &self.url]).output().unwrap()
    }

    /// What `ombak archive status` says of each history.
    fn histories(&self) -> Vec<Json> {
        let status = self.archive(&["status", "--json"]).stdout;
        serde_json::from_slice::<Json>(&status)
            .map_or(Vec::new(), |status| status["histories"].as_array().unwrap().clone())
    }

    fn times_of_bases(&self) -> Vec<String> {
        serde_json::from_value(self.histories()[0]["bases"].clone()).unwrap()
    }
}

/// What `ombak status` prints, whatever its exit code.
fn status(server: &Server) -> String {
    text(&server.ombak(&["status"]).stdout)
}

#[track_caller]
fn wait_for_status(server: &Server, expected: &str) {
    wait_until(expected, || match status(server) {
        found if found.contains(expected) => Ok(()),
        found => Err(found),
    });
}

fn writez<const N: usize>(servers: [&Server; N]) -> [u16; N] {
    servers.map(|server| http_get(server.http.unwrap(), "/writez", &[]).0)
}

fn lose_volume(mut server: Server) {
    let dir = server.data_dir.clone();
    server.warnings();
    stop(server);
    std::fs::remove_dir_all(dir).unwrap();
}
