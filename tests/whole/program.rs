//! Runs servers and commands under the cap on memory.

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::clients::{Failure, Outcome};
use crate::jobs::{consistent, deadlines};
use crate::ledger::{EXPIRE_AFTER, TIMED};
use crate::settings::{SETTINGS, scaled};
use crate::support::{Server, after_shell, cluster_env, ombak, serve};

/// Two cores serve Cassandra, both servers and all clients.
pub const WRITE_DEADLINE: Duration = Duration::from_secs(20);

/// Where a server is, from one start to its end.
#[derive(Clone, PartialEq)]
pub struct Place {
    pub pid: u32,
    /// The configuration of its store, which commands need too.
    store: Store,
    pub data_dir: PathBuf,
    pub pbc: SocketAddr,
    pub http: SocketAddr,
    pub grpc: Option<SocketAddr>,
}

/// Variables of the environment. The embedded store needs none.
pub type Store = Vec<(String, String)>;

/// A new keyspace, if the round runs over Cassandra.
pub fn new_store() -> Store {
    let keyspace = format!("whole_{}", fastrand::u64(..));
    let deadline = WRITE_DEADLINE.as_millis().to_string();
    let own = [("KEYSPACE", &keyspace[..]), ("WRITE_DEADLINE_MS", &deadline), ("LEASE_MS", "60000")];
    let own = own.map(|(key, value)| (format!("OMBAK_CASSANDRA_{key}"), value.to_owned()));
    if SETTINGS.is_shared { [cluster_env(), own.to_vec()].concat() } else { Store::new() }
}

/// An archive that gets new bases and loses old ones within a round. Its backlog limit is never reached.
pub fn archive_in(dir: &Path) -> Store {
    let (url, seconds) = (format!("file://{}/archive", dir.display()), scaled(5, 60));
    let keys = [
        ("URL", url),
        ("BASE_INTERVAL_MS", format!("{seconds}s")),
        ("RETENTION_MS", format!("{}s", 12 * seconds)),
        ("BACKLOG_BYTES_MAX", (1_u64 << 40).to_string()),
    ];
    keys.map(|(key, value)| (format!("OMBAK_ARCHIVE_{key}"), value)).to_vec()
}

pub fn capped(command: &Command) -> Command {
    let mut command = after_shell(&format!("ulimit -c 0; ulimit -d {}", SETTINGS.cap_bytes / 1024), command);
    command.env("OMBAK_STORE_MEMORY_BYTES_MAX", SETTINGS.memory_bytes.to_string());
    // A crowd reads the largest set one after the other. On a busy machine that takes more than the default minute.
    command.env("OMBAK_REQUEST_TIMEOUT_MS_DEFAULT", "120000");
    command.env("OMBAK_SEARCH_WAIT_MS", "120000");
    command
}

/// Starts a server with the embedded store. The error has its log.
pub fn start(data_dir: &Path, log: &Path) -> Result<(Server, Place), String> {
    start_on(&Store::new(), data_dir, log)
}

pub fn start_on(store: &Store, data_dir: &Path, log: &Path) -> Result<(Server, Place), String> {
    let mut command = capped(&serve(data_dir));
    command.env("OMBAK_STORE", "embedded").envs(store.iter().cloned());
    spawn(command, store, data_dir, log)
}

/// Runs a prepared `ombak serve` command, and waits until the server listens.
pub fn spawn(command: Command, store: &Store, data_dir: &Path, log: &Path) -> Result<(Server, Place), String> {
    let mut server = Server::try_spawn(command, data_dir, log)?;
    // Slow requests and large objects are warnings, and they are allowed.
    server.warnings();
    let (http, grpc) = (server.http.unwrap(), server.grpc);
    let place = Place {
        pid: server.pid(),
        store: store.clone(),
        data_dir: data_dir.to_owned(),
        pbc: server.address,
        http,
        grpc,
    };
    Ok((server, place))
}

/// The cap does not count all kinds of memory, but the peak does. Returns it, in bytes.
pub fn expect_peak_under_cap(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    assert!(status.contains("VmHWM"), "a server has died");
    let peak = server.memory("VmHWM").unwrap();
    assert!(peak <= SETTINGS.cap_bytes, "the server has taken {peak} bytes");
    peak
}

pub fn command(data_dir: &Path, arguments: &[&str]) -> Command {
    let mut command = capped(ombak().arg("--data-dir").arg(data_dir).args(arguments));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Waits for a command, and returns what it prints. Nothing excuses an abort or a panic.
pub fn finish(child: Child, arguments: &[&str]) -> Outcome<Vec<u8>> {
    let output = child.wait_with_output().unwrap();
    if output.status.success() {
        return Ok(output.stdout);
    }
    let [complaint, printed] = [&output.stderr, &output.stdout].map(|bytes| String::from_utf8_lossy(bytes));
    let told = format!("ombak {}: {}: {complaint:.1000}{printed:.1000}", arguments.join(" "), output.status);
    assert!(output.status.signal().is_none() && output.status.code() != Some(101), "{told}");
    Err(Failure::new(told))
}

/// Lists the running servers and commands with their age and processor time, which distinguish a hang from slow progress.
pub fn list_children() -> String {
    let listing =
        Command::new("ps").args(["-ww", "-o", "etime,time,args", "--ppid", &std::process::id().to_string()]).output();
    listing
        .map_or_else(|error| format!("cannot run ps: {error}"), |it| String::from_utf8_lossy(&it.stdout).into_owned())
}

/// Runs a command on a directory without a server. It must succeed.
pub fn run_alone(data_dir: &Path, arguments: &[&str]) {
    finish(command(data_dir, arguments).spawn().unwrap(), arguments).unwrap();
}

impl Place {
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = command(&self.data_dir, arguments);
        command.envs(self.store.iter().cloned());
        command.env("OMBAK_PBC_LISTEN", self.pbc.to_string()).env("OMBAK_HTTP_LISTEN", self.http.to_string());
        command
    }

    pub fn run(&self, arguments: &[&str]) -> Outcome<Vec<u8>> {
        self.run_with_input(arguments, &[])
    }

    pub fn run_with_input(&self, arguments: &[&str], input: &[u8]) -> Outcome<Vec<u8>> {
        let mut child = self.command(arguments).stdin(Stdio::piped()).spawn().unwrap();
        // A command that reads no more has failed, and says why.
        let _ = child.stdin.take().unwrap().write_all(input);
        finish(child, arguments)
    }

    /// Creates the bucket types that a new server lacks.
    pub fn create_types(&self) {
        let props = format!(r#"{{"props":{{"allow_mult":false,"expire_after_ms":{}}}}}"#, EXPIRE_AFTER.as_millis());
        for (name, props) in [
            (TIMED, &props[..]),
            (deadlines::TYPE, deadlines::PROPS),
            (consistent::TYPE, r#"{"props":{"consistent":true}}"#),
        ] {
            self.run(&["bucket-type", "create", name, props]).unwrap();
            self.run(&["bucket-type", "activate", name]).unwrap();
        }
    }
}
