//! Runs etcd and the members of a group. Each cluster has an address of its own in 127.0.0.0/8, so its ports are fixed.
#![allow(dead_code, reason = "each program uses its part")]

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Condvar, Mutex};

use serde_json::Value as Json;
use tempfile::TempDir;

use crate::support::{Env, PATIENCE, ombak, text, wait_until};

pub const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const ETCD_PORT: u16 = 23790;

/// The default of these tests, so that a busy machine causes no failover. The lease outlasts [`PATIENCE`].
const LONG_TIMEOUTS: Env = &[("OMBAK_GROUP_LEASE_MS", "10m"), ("OMBAK_GROUP_LAG_MS_MAX", "10s")];
/// For tests in which a lease must be renewed or expire. They must tolerate a failover at any time.
pub const PRODUCTION_TIMEOUTS: Env = &[("OMBAK_GROUP_LEASE_MS", "3s"), ("OMBAK_GROUP_LAG_MS_MAX", "2s")];

static BUSY_CORES: Mutex<usize> = Mutex::new(0);
static CORE_RELEASED: Condvar = Condvar::new();

/// Limits the tests to one per core. A test's thread holds this from its first cluster until the thread ends.
struct Core;

impl Core {
    fn acquire() -> Core {
        let cores = std::thread::available_parallelism().unwrap().get();
        *CORE_RELEASED.wait_while(BUSY_CORES.lock().unwrap(), |busy| *busy >= cores).unwrap() += 1;
        Core
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        *BUSY_CORES.lock().unwrap() -= 1;
        CORE_RELEASED.notify_one();
    }
}

/// It is killed when this is dropped.
pub struct Process(pub Child);

impl Process {
    pub fn start(mut command: Command, log: &Path) -> Process {
        let log = File::options().create(true).append(true).open(log).unwrap();
        let child = command.stdout(log.try_clone().unwrap()).stderr(log).spawn();
        Process(child.unwrap_or_else(|error| panic!("this needs {}: {error}", command.get_program().display())))
    }

    pub fn signal(&self, name: &str) {
        assert!(Command::new("kill").args(["-s", name, &self.0.id().to_string()]).status().unwrap().success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct Cluster {
    pub members: [Option<Process>; NAMES.len()],
    pub etcd: Option<Process>,
    pub host: Ipv4Addr,
    /// The configuration of all members.
    pub env: Vec<(String, String)>,
    /// Whether members reach each other at [`Self::proxy`].
    pub has_proxies: bool,
    pub dir: TempDir,
}

impl Cluster {
    /// A cluster in which nothing runs yet.
    pub fn new(env: Env) -> Cluster {
        static COUNT: AtomicU8 = AtomicU8::new(0);
        thread_local!(static CORE: Core = Core::acquire());
        CORE.with(|_| ());
        let [.., high, low] = std::process::id().to_be_bytes();
        let host = Ipv4Addr::new(127, high.max(1), low, COUNT.fetch_add(1, Ordering::Relaxed) % 250 + 1);
        let env = LONG_TIMEOUTS.iter().chain(env).map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Cluster {
            members: Default::default(),
            etcd: None,
            host,
            env,
            has_proxies: false,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// A cluster with etcd, and with so many members in sync. The first one has founded the group.
    pub fn of(count: usize, env: Env) -> Cluster {
        let mut cluster = Cluster::new(env);
        cluster.start_etcd(&[]);
        cluster.form(count, |_, _| ());
        cluster
    }

    /// Makes this a group with some partitions of the cluster `shop`.
    pub fn share(&mut self, group: &str, partitions: &str) {
        let keys = [("CLUSTER", "shop"), ("NAME", group), ("PARTITIONS", partitions)];
        self.env.extend(keys.map(|(key, value)| (format!("OMBAK_GROUP_{key}"), value.to_owned())));
    }

    /// Another group of that cluster, with the etcd of this one. Nothing of it runs yet.
    pub fn neighbour(&self, group: &str, partitions: &str) -> Cluster {
        let mut neighbour = Cluster::new(&[]);
        neighbour.env.clone_from(&self.env);
        neighbour.env.push(("OMBAK_GROUP_ETCD_ENDPOINTS".to_owned(), format!("http://{}", self.etcd_address())));
        neighbour.share(group, partitions);
        neighbour
    }

    /// Starts the first members. `prepare` may change the command of each.
    pub fn form(&mut self, count: usize, prepare: impl Fn(usize, &mut Command)) {
        for member in 0..count {
            let mut command = self.command(member);
            prepare(member, &mut command);
            self.run(member, command);
            if member == 0 {
                self.wait_for(0, "the group is founded", |status| status["role"] == "primary");
            }
        }
        self.wait_until_whole();
    }

    pub fn address(&self, port: u16) -> SocketAddr {
        (self.host, port).into()
    }

    pub fn grpc(&self, member: usize) -> SocketAddr {
        self.address(25670 + member as u16)
    }

    pub fn proxy(&self, member: usize) -> SocketAddr {
        self.address(25680 + member as u16)
    }

    pub fn http(&self, member: usize) -> SocketAddr {
        self.address(28090 + member as u16)
    }

    pub fn pbc(&self, member: usize) -> SocketAddr {
        self.address(28080 + member as u16)
    }

    pub fn etcd_address(&self) -> SocketAddr {
        self.address(ETCD_PORT)
    }

    /// The directory that holds nothing but the member's data directory.
    pub fn root(&self, member: usize) -> PathBuf {
        let root = self.dir.path().canonicalize().unwrap().join(NAMES[member]);
        fs::create_dir_all(&root).unwrap();
        root
    }

    pub fn data(&self, member: usize) -> PathBuf {
        self.root(member).join("data")
    }

    pub fn log(&self, member: usize) -> String {
        fs::read_to_string(self.root(member).with_extension("log")).unwrap_or_default()
    }

    /// With a certificate among the further arguments, etcd speaks TLS.
    pub fn start_etcd(&mut self, arguments: &[String]) {
        let is_tls = arguments.iter().any(|argument| argument.starts_with("--cert-file"));
        let url = format!("{}://{}", if is_tls { "https" } else { "http" }, self.etcd_address());
        let peer = format!("http://{}", self.address(ETCD_PORT + 10));
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(self.dir.path().join("etcd")).args(arguments);
        command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url, "--listen-peer-urls", &peer]);
        command.args(["--initial-advertise-peer-urls", &peer, "--initial-cluster", &format!("default={peer}")]);
        // A single node elects itself only after this timeout.
        command.args(["--heartbeat-interval", "20", "--election-timeout", "200"]);
        self.etcd = Some(Process::start(command, &self.dir.path().join("etcd.log")));
    }

    /// Runs `etcdctl` until it succeeds, since etcd may still be starting.
    #[track_caller]
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        wait_until("etcdctl succeeds", || {
            let mut command = Command::new("etcdctl");
            if !arguments.iter().any(|argument| argument.starts_with("--endpoints")) {
                command.arg(format!("--endpoints={}", self.etcd_address()));
            }
            let output = command.current_dir(&self.dir).args(arguments).output().expect("this needs etcdctl");
            output.status.success().then(|| text(&output.stdout))
        })
    }

    /// The command that starts a member.
    pub fn command(&self, member: usize) -> Command {
        let mut command = ombak();
        command.arg("--data-dir").arg(self.data(member)).arg("serve");
        command.env("OMBAK_GROUP_ETCD_ENDPOINTS", format!("http://{}", self.etcd_address()));
        command.env("OMBAK_GROUP_NAME", "test").env("OMBAK_GROUP_MEMBER", NAMES[member]);
        for (key, address) in [("GRPC", self.grpc(member)), ("HTTP", self.http(member)), ("PBC", self.pbc(member))] {
            command.env(format!("OMBAK_{key}_LISTEN"), address.to_string());
        }
        if self.has_proxies {
            command.env("OMBAK_GRPC_ADVERTISED", self.proxy(member).to_string());
        }
        command.envs(self.env.iter().cloned());
        command
    }

    pub fn run(&mut self, member: usize, command: Command) {
        assert!(self.members[member].is_none());
        self.members[member] = Some(Process::start(command, &self.root(member).with_extension("log")));
    }

    pub fn start(&mut self, member: usize) {
        self.run(member, self.command(member));
    }

    pub fn kill(&mut self, member: usize) {
        self.members[member] = None;
    }

    /// Kills a member and revokes its lease, so that the test need not wait for the lease to expire.
    pub fn kill_and_expire(&mut self, member: usize) {
        self.kill(member);
        let group = self.env.iter().rfind(|(name, _)| name == "OMBAK_GROUP_NAME").map_or("test", |(_, group)| group);
        let key = format!("/ombak/groups/{group}/members/{}", NAMES[member]);
        let found: Json = serde_json::from_str(&self.etcdctl(&["get", "--write-out=json", &key])).unwrap();
        if let Some(lease) = found["kvs"][0]["lease"].as_i64() {
            self.etcdctl(&["lease", "revoke", &format!("{lease:x}")]);
        }
    }

    pub fn signal(&self, member: usize, name: &str) {
        self.members[member].as_ref().unwrap().signal(name);
    }

    #[track_caller]
    pub fn wait_for_end(&mut self, member: usize) -> ExitStatus {
        let ended = wait_until("a member ends", || self.members[member].as_mut().unwrap().0.try_wait().unwrap());
        self.kill(member);
        ended
    }

    pub fn running(&self) -> Vec<usize> {
        (0..NAMES.len()).filter(|member| self.members[*member].is_some()).collect()
    }

    pub fn ombak(&self, member: usize, arguments: &str) -> Output {
        ombak().arg("--data-dir").arg(self.data(member)).args(arguments.split(' ')).output().unwrap()
    }

    /// What a command prints, or with its errors if it fails.
    pub fn printed(&self, member: usize, arguments: &str) -> Result<String, String> {
        let Output { status, stdout, stderr } = self.ombak(member, arguments);
        if status.success() { Ok(text(&stdout)) } else { Err(text(&stdout) + &text(&stderr)) }
    }

    /// What `ombak map group status --json` prints, or `null` if the member does not run. Tests poll this, so it asks
    /// the control socket instead of starting a process.
    pub fn status(&self, member: usize) -> Json {
        let ask = || {
            let mut socket = UnixStream::connect(self.data(member).join("control.sock")).ok()?;
            socket.set_read_timeout(Some(PATIENCE)).unwrap();
            writeln!(socket, r#"{{"version":1,"body":{{"request":"group_status"}}}}"#).ok()?;
            serde_json::from_str::<Json>(&BufReader::new(socket).lines().next()?.ok()?).ok()
        };
        ask().unwrap_or_default()["body"]["result"].take()
    }

    #[track_caller]
    pub fn wait_for(&self, member: usize, what: &str, holds: impl Fn(&Json) -> bool) -> Json {
        wait_until(what, || Some(self.status(member)).filter(|status| !status.is_null() && holds(status)))
    }

    #[track_caller]
    pub fn wait_for_problem(&self, member: usize, problem: &str) -> Json {
        self.wait_for(member, problem, |status| status["problem"].as_str().is_some_and(|found| found.contains(problem)))
    }

    /// Waits until one of some members serves, and returns it.
    #[track_caller]
    pub fn primary_among(&self, members: &[usize]) -> usize {
        wait_until("a primary serves", || members.iter().copied().find(|member| serves(&self.status(*member))))
    }

    /// Waits until the running members are those in sync, and returns the primary.
    #[track_caller]
    pub fn wait_until_whole(&self) -> usize {
        wait_until("all members are in sync", || self.whole_primary().map(|(primary, _)| primary))
    }

    /// The primary and its status, if the running members are those in sync.
    pub fn whole_primary(&self) -> Option<(usize, Json)> {
        let running = self.running();
        let (primary, status) =
            running.iter().map(|member| (*member, self.status(*member))).find(|(_, status)| serves(status))?;
        let members = status["members"].as_array().unwrap().iter();
        let in_sync = members.filter(|member| member["in_sync"] == true);
        let names: Vec<_> = in_sync
            .map(|member| {
                member["name"].as_str().filter(|_| member["problem"].is_null() && member["address"].is_string())
            })
            .collect();
        (names == running.iter().map(|member| Some(NAMES[*member])).collect::<Vec<_>>()).then_some((primary, status))
    }
}

fn serves(status: &Json) -> bool {
    status["role"] == "primary" && status["problem"].is_null()
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in (0..NAMES.len()).filter(|_| std::thread::panicking()) {
            let log = self.log(member);
            let lines: Vec<_> = log.lines().filter(|line| !line.contains("a request was slow")).collect();
            println!("== {}\n{}", NAMES[member], lines[lines.len().saturating_sub(40)..].join("\n"));
        }
    }
}
