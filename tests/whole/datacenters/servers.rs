//! The Ombak servers of one keyspace.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};

use super::wan::{self, Side};
use crate::clients::{Failure, Outcome};
use crate::conductor::End;
use crate::failover::trace;
use crate::program::{self, Place};
use crate::support::{Server, ombak, text};

/// The datacenter of each server. Two servers share the background work of the east.
pub const SIDE_OF: [Side; 3] = [Side::East, Side::West, Side::East];

/// The addresses of the running servers.
#[derive(Default)]
pub struct Addresses(Mutex<[Option<Place>; 3]>);

impl Addresses {
    pub fn of(&self, server: usize) -> Option<Place> {
        self.0.lock().unwrap()[server].clone()
    }

    pub fn running(&self) -> Vec<(usize, Place)> {
        (0..SIDE_OF.len()).filter_map(|server| Some((server, self.of(server)?))).collect()
    }

    pub fn on(&self, side: Side) -> Vec<(usize, Place)> {
        self.running().into_iter().filter(|(server, _)| SIDE_OF[*server] == side).collect()
    }
}

pub struct Servers {
    pub keyspace: String,
    pub dir: PathBuf,
    pub programs: [OsString; 3],
    pub addresses: Arc<Addresses>,
    /// The port of a proxy in front of each node.
    pub cql_port: Option<&'static str>,
    settings: Vec<(String, OsString)>,
    running: [Option<Server>; 3],
}

impl Servers {
    /// Starts nothing. The first server to start creates the keyspace.
    pub fn new(name: &str) -> Self {
        let keyspace = format!("{name}_{}", fastrand::u32(..));
        let dir = wan::work_dir().unwrap().join(&keyspace);
        fs::create_dir(&dir).unwrap();
        let programs = SIDE_OF.map(|_| ombak().get_program().to_owned());
        Self {
            keyspace,
            dir,
            programs,
            addresses: Arc::default(),
            cql_port: None,
            settings: Vec::new(),
            running: Default::default(),
        }
    }

    /// Sets a configuration key for later starts and commands.
    pub fn set(&mut self, key: &str, value: impl Into<OsString>) {
        self.settings.push((format!("OMBAK_{}", key.to_uppercase()), value.into()));
    }

    fn data_dir(&self, server: usize) -> PathBuf {
        self.dir.join(format!("server{server}"))
    }

    fn command(&self, server: usize, arguments: &[&str]) -> Command {
        let mut command = SIDE_OF[server].enter();
        command.arg(&self.programs[server]).arg("--data-dir").arg(self.data_dir(server)).args(arguments);
        command.env("OMBAK_CASSANDRA_KEYSPACE", &self.keyspace).env("OMBAK_CASSANDRA_DATACENTERS", "local");
        command.envs(self.settings.iter().cloned()).envs(self.cql_port.map(|port| ("CASSANDRA_CQL_PORT", port)));
        command
    }

    /// Does nothing if the server is running.
    pub fn start(&mut self, server: usize) -> Outcome {
        if self.running[server].is_some() {
            return Ok(());
        }
        let (mut command, data_dir) = (self.command(server, &["serve", "--pbc", "127.0.0.1:0"]), self.data_dir(server));
        command.env("OMBAK_HTTP_LISTEN", format!("{}:0", SIDE_OF[server].control("address", &[])));
        let (process, place) = program::spawn(command, &Vec::new(), &data_dir, &data_dir.with_extension("log"))
            .map_err(|log| Failure::new(format!("server {server}: {}", log.lines().last().unwrap_or_default())))?;
        trace(format!("{}: server {server} has started", self.keyspace));
        self.running[server] = Some(process);
        self.addresses.0.lock().unwrap()[server] = Some(place);
        Ok(())
    }

    /// Does nothing if the server is not running.
    pub fn end(&mut self, server: usize, end: End) -> Outcome {
        let Some(mut process) = self.running[server].take() else { return Ok(()) };
        trace(format!("{}: {end:?} server {server}", self.keyspace));
        self.addresses.0.lock().unwrap()[server] = None;
        process.signal(if end == End::Stop { "TERM" } else { "KILL" });
        let status = process.wait();
        let is_expected = status.code() == (end == End::Stop).then_some(0);
        is_expected.then_some(()).ok_or_else(|| Failure::new(format!("server {server} ended with {status}")))
    }

    pub fn restart(&mut self, server: usize, end: End) -> Outcome {
        self.end(server, end).and(self.start(server))
    }

    pub fn output(&self, server: usize, arguments: &[&str]) -> Output {
        self.command(server, arguments).output().unwrap()
    }

    /// Returns the standard output and standard error of a successful command.
    pub fn run(&self, server: usize, arguments: &[&str]) -> Outcome<String> {
        let output = self.output(server, arguments);
        let printed = text(&output.stdout) + &text(&output.stderr);
        if output.status.success() {
            return Ok(printed);
        }
        Err(Failure::new(format!("server {server}: ombak {}: {}: {printed}", arguments.join(" "), output.status)))
    }
}
