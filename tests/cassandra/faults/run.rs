//! One round: a fault under load, and the check of its history. All rounds share the nodes.

use std::ops::Range;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::history::{self, Call, Outcome};
use crate::load::Load;
use crate::marks::SIBLINGS;
use crate::network::Network;
use crate::nodes::Nodes;
use crate::promises::Promises;
use crate::servers::{Build, Servers};
use crate::support::wait_until;
use crate::work_dir;

pub const ALL: [usize; 3] = [0, 1, 2];
const CLIENTS: usize = 15;

pub struct Site {
    pub network: Network,
    pub nodes: Nodes,
    pub servers: Servers,
    histories: usize,
}

static SITE: LazyLock<Mutex<Site>> = LazyLock::new(|| {
    // Outside of faults.sh this fails, before the network is changed.
    assert!(work_dir().is_dir());
    let (network, nodes) = (Network::new(), Nodes::start());
    let servers = first_server("faults", &nodes, &Build::Current);
    Mutex::new(Site { network, nodes, servers, histories: 0 })
});

/// Starts a server on a new keyspace, and prepares that for the load.
pub fn first_server(keyspace: &str, nodes: &Nodes, build: &Build) -> Servers {
    let mut servers = Servers::new(keyspace, &nodes.contact_points);
    servers.start(0, build).unwrap_or_else(|log| panic!("{log}"));
    servers.get(0).create_type(SIBLINGS, "{}");
    servers
}

/// The cluster, which one test has at a time.
pub fn site() -> MutexGuard<'static, Site> {
    // A round mends what a failed one has left.
    SITE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Plays `OMBAK_FAULT_ROUNDS` rounds.
pub fn rounds(play: impl Fn(usize, &mut Site)) {
    let mut site = site();
    for round in 0..std::env::var("OMBAK_FAULT_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap()) {
        play(round, &mut site);
    }
}

/// One of three, which depends on the round, and the two others.
pub fn one_and_others(round: usize) -> (usize, [usize; 2]) {
    (round % 3, [(round + 1) % 3, (round + 2) % 3])
}

pub struct Run<'a> {
    pub site: &'a mut Site,
    pub load: Arc<Load>,
    promises: Arc<Promises>,
    began: Instant,
}

impl Site {
    /// Ends all faults, starts the missing servers, and waits until each reaches all nodes.
    pub fn mend(&mut self, build: &Build) {
        self.network.mend();
        self.nodes.mend();
        for server in ALL {
            if self.servers.running[server].is_none() {
                self.servers.start(server, build).unwrap_or_else(|log| panic!("{log}"));
            }
        }
        for server in ALL {
            let servers = &self.servers;
            let is_whole = || servers.is_ready(server) && servers.metric(server, "ombak_cassandra_nodes") == 3.0;
            wait_until("a server reaches all nodes", is_whole);
        }
    }
}

impl<'a> Run<'a> {
    /// Starts the load on a whole cluster.
    pub fn new(site: &'a mut Site) -> Run<'a> {
        let run = Run::without_promises(site);
        run.promises.start();
        run
    }

    /// The same without the clients of [`Promises`], which an earlier release does not keep.
    pub fn without_promises(site: &'a mut Site) -> Run<'a> {
        let began = Instant::now();
        site.mend(&Build::Current);
        site.histories += 1;
        let (name, addresses) = (format!("h{}", site.histories), ALL.map(Servers::address));
        let promises = Promises::new(&name, &addresses);
        let run = Run { site, load: Load::start(name, &addresses, CLIENTS), promises, began };
        run.work(&ALL);
        run
    }

    /// The calls of some servers that began within a time.
    pub fn calls(&self, servers: &[usize], time: Range<u64>) -> Vec<Call> {
        let calls = self.load.calls.lock().unwrap();
        calls.iter().filter(|call| servers.contains(&call.server) && time.contains(&call.began)).cloned().collect()
    }

    /// Waits until each of some servers has answered some new writes in a certain way.
    #[track_caller]
    fn wait_for_writes(&self, servers: &[usize], count: usize, what: &str, counts: impl Fn(&Outcome) -> bool) {
        let since = self.load.now();
        for &server in servers {
            wait_until(&format!("server {server} {what}"), || {
                let calls = self.calls(&[server], since..u64::MAX);
                calls.iter().filter(|call| !call.is_read() && counts(&call.outcome)).count() >= count
            });
        }
    }

    #[track_caller]
    pub fn work(&self, servers: &[usize]) {
        self.wait_for_writes(servers, 15, "acknowledges writes", |outcome| *outcome == Outcome::Done);
    }

    #[track_caller]
    pub fn wait_for_refusals(&self, servers: &[usize]) {
        self.wait_for_writes(servers, 10, "refuses writes", |outcome| matches!(outcome, Outcome::Refused(_)));
    }

    /// Causes a fault while all clients have requests under way. Returns the moment after it.
    pub fn strike(&mut self, fault: impl FnOnce(&mut Site)) -> u64 {
        self.load.hurries.store(true, SeqCst);
        let goal = self.load.calls.lock().unwrap().len() + 4 * CLIENTS;
        wait_until("the clients hurry", || self.load.calls.lock().unwrap().len() >= goal);
        fault(self.site);
        self.load.hurries.store(false, SeqCst);
        self.load.now()
    }

    /// Takes the clients off a server, and ends it with SIGTERM.
    pub fn retire(&mut self, server: usize) {
        self.load.direct(server, None);
        wait_until("a server has answered all requests", || self.load.is_idle(server));
        let mut ending = self.site.servers.running[server].take().unwrap();
        ending.signal("TERM");
        assert!(ending.wait().success());
    }

    #[track_caller]
    pub fn start(&mut self, server: usize, build: &Build) {
        self.site.servers.start(server, build).unwrap_or_else(|log| panic!("server {server} does not start:\n{log}"));
        self.load.direct(server, Some(Servers::address(server)));
    }

    /// Checks that some servers have acknowledged no write that began after a moment.
    #[track_caller]
    pub fn expect_no_writes(&self, servers: &[usize], since: u64) {
        let writes = Vec::from_iter(self.calls(servers, since..u64::MAX).into_iter().filter(|call| !call.is_read()));
        let is_right = !writes.is_empty() && writes.iter().all(|call| call.outcome != Outcome::Done);
        assert!(is_right, "servers {servers:?} must acknowledge nothing: {}", history::summary(&writes));
    }

    /// Ends the fault, and checks the history. No request to one of the `unharmed` servers may have failed.
    #[track_caller]
    pub fn finish(mut self, unharmed: &[usize]) {
        self.site.network.mend();
        self.site.nodes.mend();
        for server in ALL {
            if self.site.servers.running[server].is_none() {
                self.start(server, &Build::Current);
            }
        }
        self.work(&ALL);
        let calls = self.load.finish();
        println!("{} requests in {} s: {}", calls.len(), self.began.elapsed().as_secs(), history::summary(&calls));
        history::check(&calls).unwrap_or_else(|(fault, calls)| panic!("{fault:?}: {calls}"));
        println!("{}", self.promises.finish().unwrap_or_else(|(broken, details)| panic!("{broken:?}: {details}")));
        let failed = Vec::from_iter(calls.iter().filter(|call| call.outcome != Outcome::Done));
        let failed = Vec::from_iter(failed.into_iter().filter(|call| unharmed.contains(&call.server)));
        assert!(failed.is_empty(), "requests have failed: {failed:?}");
        assert!(ALL.iter().all(|server| !self.site.servers.log(*server).contains("panic")));
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        self.load.end();
        self.promises.end();
        if std::thread::panicking() {
            println!("{}", history::summary(&self.calls(&ALL, 0..u64::MAX)));
            // They may be stopped, or have a wrong clock.
            self.site.servers.running = Default::default();
        }
    }
}
