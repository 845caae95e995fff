//! How the catch-up scales, counted at a proxy, and how it reports a keyspace that it cannot read.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::checks::{eventually, has_caught_up, status_shows};
use super::servers::Servers;
use super::views::{SEARCH_INDEX, consistent_count};
use super::wan::{self, SIDES, Side};
use super::with_datacenters;
use crate::clients::http::{Http, JSON};
use crate::conductor::End;

/// Each datacenter has its own network namespace, so this port is free.
const PROXY_PORT: &str = "22042";
const BUCKET: &str = "backlog";
/// The servers have divided the catch-up among themselves after this time.
const SETTLING_TIME: Duration = Duration::from_secs(8);

struct Proxy(Child);

impl Proxy {
    fn start(side: Side) -> Self {
        let mut command = side.enter();
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cassandra/wan/count.py"));
        command.args([&side.control("address", &[]), PROXY_PORT, "9042", BUCKET]);
        let mut proxy = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        proxy.take_counts();
        proxy
    }

    /// The statements and the peak of the catch-up's concurrent reads since the last call.
    fn take_counts(&mut self) -> (usize, usize) {
        writeln!(self.0.stdin.as_mut().unwrap()).unwrap();
        let line = BufReader::new(self.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
        let (statements, peak) = line.split_once(' ').unwrap();
        (statements.parse().unwrap(), peak.parse().unwrap())
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

/// Starts more servers for a keyspace, which connect through the proxies.
fn start_proxied(keyspace: &str, numbers: &[usize]) -> Servers {
    let mut servers = Servers::new("proxied");
    (servers.keyspace, servers.cql_port) = (keyspace.to_owned(), Some(PROXY_PORT));
    numbers.iter().for_each(|server| servers.start(*server).unwrap());
    servers
}

#[test]
fn idle_statements_grow_at_most_linearly_and_fall_when_servers_stop() {
    with_datacenters(|| {
        let mut proxies = SIDES.map(Proxy::start);
        let mut count = || {
            let [_, statements] = [SETTLING_TIME, Duration::from_secs(15)].map(|time| {
                thread::sleep(time);
                proxies.iter_mut().map(|proxy| proxy.take_counts().0).sum::<usize>()
            });
            statements
        };
        let _first = start_proxied("idle", &[0, 1]);
        let few = count();
        let others: Vec<_> = (1..8).map(|_| start_proxied("idle", &[0, 1])).collect();
        let many = count();
        for mut servers in others {
            servers.end(0, End::Stop).and(servers.end(1, End::Stop)).unwrap();
        }
        let few_again = count();
        println!("statements in 15 s: {few} with 2 servers, {many} with 16, and {few_again} with 2 again");
        assert!(few < many && many <= 8 * few && few_again <= few * 5 / 4);
    });
}

#[test]
fn three_servers_keep_twice_as_many_reads_in_flight_as_one() {
    with_datacenters(|| {
        let (mut proxy, mut east, mut west) = (Proxy::start(Side::West), Servers::new("window"), Vec::new());
        east.start(0).unwrap();
        let place = &east.addresses.of(0).unwrap();
        let [one, three] = [1, 3].map(|count| {
            west.resize_with(count, || start_proxied(&east.keyspace, &[1]));
            thread::sleep(SETTLING_TIME);
            wan::partition();
            thread::scope(|scope| {
                for client in 0..16 {
                    scope.spawn(move || {
                        for key in 0..125 {
                            let path = format!("/v1/types/counters/buckets/{BUCKET}/keys/{client}-{key}");
                            eventually(Instant::now(), || Http::open(place)?.call("POST", &path, JSON, b"1")?.ok())
                                .unwrap();
                        }
                    });
                }
            });
            let written = Instant::now();
            thread::sleep(SETTLING_TIME);
            wan::heal();
            eventually(written, || has_caught_up(&west[0].addresses.of(1).unwrap(), written)).unwrap();
            proxy.take_counts().1
        });
        println!("reads in flight: {one} with one server, and {three} with three");
        assert!(one > 0 && three >= 2 * one);
    });
}

#[test]
fn an_unavailable_keyspace_is_reported_and_does_not_stop_the_others() {
    with_datacenters(|| {
        let mut servers = Servers::new("stalled");
        let keyspace = format!("{}_n1", servers.keyspace);
        servers.set("cassandra_keyspaces_by_n_val", format!("1={keyspace}"));
        servers.start(0).unwrap();
        servers.run(0, &["bucket-type", "create", "thin", r#"{"props":{"n_val":1,"datatype":"counter"}}"#]).unwrap();
        servers.run(0, &["bucket-type", "activate", "thin"]).unwrap();
        servers.run(0, &["search", "create", SEARCH_INDEX, "counters/b"]).unwrap();
        let east = servers.addresses.of(0).unwrap();
        let increment = |bucket_type: &str| {
            let path = format!("/v1/types/{bucket_type}/buckets/b/keys/k");
            Http::open(&east).unwrap().call("POST", &path, JSON, b"1").unwrap().ok().unwrap();
        };
        let replicate_in_east = |factor: u32| {
            let replication = format!("{{'class': 'NetworkTopologyStrategy', 'east': {factor}, 'west': 1}}");
            Side::West.control("cql", &[&format!("ALTER KEYSPACE {keyspace} WITH replication = {replication}")]);
        };
        increment("thin");
        // East's only node is no quorum of three.
        replicate_in_east(3);
        servers.start(1).unwrap();
        let report = "cannot copy key `k` of bucket `b` in bucket type `thin`";
        eventually(Instant::now(), || status_shows(&servers, 1, 3, report)).unwrap();

        increment("counters");
        let west = servers.addresses.of(1).unwrap();
        assert_eq!(eventually(Instant::now(), || consistent_count(&west, "counter:1")).unwrap(), 1);
        replicate_in_east(1);
        eventually(Instant::now(), || status_shows(&servers, 1, 0, "datacenter east: reachable")).unwrap();
    });
}
