//! Two servers over one cluster, and clients that hop between them. The test kills each server. Then it stops one for longer
//! than its lease, while another server starts. No acknowledged write may be lost or counted twice.
//!
//! `OMBAK_TEST_SECONDS` sets the length of each of the four parts. The default is 2 seconds.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::Duration;

use ombak::internals::domain::context::{CausalContext, ObjectIdentity};
use ombak::internals::domain::dot::ActorId;
use ombak::internals::domain::key::{BucketName, ObjectName};
use ombak::internals::message::generated::DtUpdateReq;
use ombak::internals::message::{Reply, Request};

use crate::history;
use crate::load::{Load, exchange};
use crate::marks::SIBLINGS;
use crate::requests::*;
use crate::support::{Server, wait_until};

const SERVERS: usize = 2;
const CLIENTS: usize = 64;
/// The greatest difference between the clocks of two servers.
const CLOCK_SKEW: Duration = Duration::from_millis(250);

struct Cluster {
    lease: Duration,
    servers: Vec<Server>,
    load: Arc<Load>,
}

fn start(lease: Duration) -> Server {
    let (keyspace, lease_ms) = (format!("disasters_{}", std::process::id()), lease.as_millis().to_string());
    // These servers log many warnings and errors, because the test stops them.
    let env = [("OMBAK_CASSANDRA_KEYSPACE", &keyspace[..]), ("OMBAK_LOG", "off")];
    Server::start_with(&[&env[..], &[("OMBAK_CASSANDRA_LEASE_MS", &lease_ms)]].concat())
}

impl Cluster {
    fn new(lease: Duration) -> Self {
        let mut servers = vec![start(lease)];
        servers[0].create_type(SIBLINGS, "{}");
        servers.resize_with(SERVERS, || start(lease));
        let load = Load::start("k".to_owned(), &Vec::from_iter(servers.iter().map(|server| server.address)), CLIENTS);
        load.hurries.store(true, Ordering::Relaxed);
        Self { lease, servers, load }
    }

    /// Replaces a server, and returns it.
    fn replace(&mut self, at: usize, server: Server) -> Server {
        self.load.direct(at, Some(server.address));
        std::mem::replace(&mut self.servers[at], server)
    }

    fn kill(&mut self, at: usize) {
        self.load.direct(at, None);
        self.servers[at].kill();
        drop(self.replace(at, start(self.lease)));
    }

    /// Stops a server until its lease has ended and another has started, and then continues it.
    fn stop(&mut self, at: usize) -> Server {
        let before = actor_of(&self.servers[at]);
        self.servers[at].signal("STOP");
        sleep(self.lease + CLOCK_SKEW * 2);
        let next = start(self.lease);
        assert_ne!(actor_of(&next), before, "the stopped server may have unfinished writes");
        let stopped = self.replace(at, next);
        stopped.signal("CONT");
        assert_eq!(actor_of(&stopped), before);
        stopped
    }
}

/// The actor of a server. The server writes a new set, whose context names the actor.
fn actor_of(server: &Server) -> ActorId {
    let key = format!("of {}", server.pid());
    let name = ObjectName { bucket: BucketName::new(Some("sets".into()), "b".into()), key: key.clone().into() };
    let add = DtUpdateReq { return_body: Some(true), ..update_req("sets", &key, set(&["x"], &[])) };
    let request = Request::DtUpdate(Box::new(add));
    let context =
        wait_until("the server has a lease", || match exchange(&mut None, server.address, &request, &[]).unwrap() {
            Reply::DtUpdate(reply) => Ok(reply.context.unwrap()),
            reply @ Reply::Error(_) => Err(format!("{reply:?}")),
            reply => panic!("{reply:?}"),
        });
    let context = CausalContext::decode(&context, || ObjectIdentity::of(&name)).unwrap();
    // The greatest time belongs to this write.
    context.entries().iter().max_by_key(|(_, time)| *time).unwrap().0
}

#[test]
fn nothing_acknowledged_is_lost_when_servers_are_killed_and_stopped() {
    let seconds = std::env::var("OMBAK_TEST_SECONDS").map_or(2, |seconds| seconds.parse().unwrap());
    let part = Duration::from_secs(seconds);
    // Long runs use the default lease.
    let mut cluster = Cluster::new(part.clamp(Duration::from_secs(2), Duration::from_secs(15)));
    for at in 0..SERVERS {
        sleep(part);
        cluster.kill(at);
    }
    sleep(part);
    let _woken = cluster.stop(0);
    sleep(part);
    let calls = cluster.load.finish();
    println!("{} requests: {}", calls.len(), history::summary(&calls));
    history::check(&calls).unwrap_or_else(|(fault, calls)| panic!("{fault:?}: {calls}"));
    assert!(calls.iter().any(|call| !call.is_read() && call.outcome == history::Outcome::Done));
}
