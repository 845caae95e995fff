//! The three servers. They have the default configuration.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use crate::network::Host;
use crate::support::{Server, http_get, ombak};
use crate::{succeed, work_dir};

/// The program of a server.
#[derive(Clone, Debug)]
pub enum Build {
    Current,
    /// The current one with a wall clock that [`Servers::set_clock`] moves.
    WithFakeTime,
    /// The current one with `durability = "relaxed:10000"`.
    Relaxed,
    Released(PathBuf),
}

pub struct Servers {
    pub running: [Option<Server>; 3],
    pub keyspace: String,
    contact_points: String,
}

impl Servers {
    /// None of them runs yet. The first one creates the tables.
    pub fn new(keyspace: &str, contact_points: &str) -> Servers {
        Servers { running: Default::default(), keyspace: keyspace.into(), contact_points: contact_points.into() }
    }

    pub fn get(&self, server: usize) -> &Server {
        self.running[server].as_ref().unwrap()
    }

    pub fn address(server: usize) -> SocketAddr {
        format!("{}:8087", Host::Server(server).address()).parse().unwrap()
    }

    fn path(&self, server: usize, extension: &str) -> PathBuf {
        work_dir().join(format!("{}{server}.{extension}", self.keyspace))
    }

    pub fn log(&self, server: usize) -> String {
        fs::read_to_string(self.path(server, "log")).unwrap_or_default()
    }

    /// Starts a server, or returns its log.
    pub fn start(&mut self, server: usize, build: &Build) -> Result<(), String> {
        let (host, data_dir) = (Host::Server(server), self.path(server, "data"));
        let mut command = host.enter();
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).current_dir("/");
        match build {
            Build::Released(program) => command.arg(program),
            _ => command.arg(ombak().get_program()),
        };
        if let Build::WithFakeTime = build {
            // The command `faketime` would stand between the test and the server, and keep signals from it.
            let library = succeed(Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]));
            command.env("LD_PRELOAD", library.trim()).env("FAKETIME_TIMESTAMP_FILE", self.path(server, "clock"));
            command.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        if let Build::Relaxed = build {
            command.env("OMBAK_DURABILITY", "relaxed:10000");
        }
        command.arg("--data-dir").arg(&data_dir).arg("serve").envs([
            ("OMBAK_STORE", "cassandra"),
            ("OMBAK_CASSANDRA_CONTACT_POINTS", &self.contact_points),
            ("OMBAK_CASSANDRA_DATACENTER", "datacenter1"),
            ("OMBAK_CASSANDRA_REPLICATION", "'datacenter1': 3"),
            ("OMBAK_CASSANDRA_KEYSPACE", &self.keyspace),
            ("OMBAK_PBC_LISTEN", &Self::address(server).to_string()),
            ("OMBAK_HTTP_LISTEN", &format!("{}:8098", host.address())),
        ]);
        let log = self.path(server, "log");
        let before = self.log(server).len();
        let mut started =
            Server::try_spawn(command, &data_dir, &log).map_err(|_| self.log(server).split_off(before))?;
        started.warnings();
        self.running[server] = Some(started);
        Ok(())
    }

    /// Puts the wall clock of a server ahead of the machine's, or behind it.
    pub fn set_clock(&self, server: usize, ahead_ms: i32) {
        // The server reads the file whenever it reads its clock, so it must never see half of it.
        let new = self.path(server, "new");
        fs::write(&new, format!("{:+.3}\n", f64::from(ahead_ms) / 1000.0)).unwrap();
        fs::rename(new, self.path(server, "clock")).unwrap();
    }

    pub fn is_ready(&self, server: usize) -> bool {
        http_get(self.get(server).http.unwrap(), "/readyz", &[]).0 == 200
    }

    pub fn metric(&self, server: usize, name: &str) -> f64 {
        let (_, metrics) = http_get(self.get(server).http.unwrap(), "/metrics", &[]);
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
    }
}
