//! A benchmark: the longest time between two successful requests of a client, during each single failure.
//!
//! Each server has one client of each kind, which repeats a failed request. The clients of a failed server do not count,
//! but they keep it busy, so it may fail while it holds the lock.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use ombak::internals::message::Reply;
use rustix::process::Signal;

use crate::dumps::done;
use crate::history::Outcome;
use crate::load::{exchange, judge};
use crate::network::{Host, NODES, SERVERS};
use crate::requests::*;
use crate::run::{ALL, Site, first_server, site};
use crate::servers::{Build, Servers};

/// This outlasts Cassandra's failure detection.
const FAILURE_TIME: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// Updates and fetches a map that all servers share.
    Plain,
    /// Increments with an idempotency key.
    Keyed,
    /// Increments a counter that all servers share, with a condition.
    Locked,
}

const KINDS: [Kind; 3] = [Kind::Plain, Kind::Keyed, Kind::Locked];

#[derive(Default)]
struct Tally {
    longest_gap: Duration,
    acknowledged: i64,
    /// The writes that may have counted too.
    unknown: i64,
}

fn work(kind: Kind, server: usize, name: &str, [is_measured, is_over]: &[AtomicBool; 2]) -> Tally {
    let (mut tally, mut last, mut connection) = (Tally::default(), Instant::now(), None);
    let mut ask =
        |request: &_, fields: &[u8]| judge(exchange(&mut connection, Servers::address(server), request, fields)).0;
    let (key, mut is_open) = (format!("{name}-{kind:?}"), false);
    let write = update("maps", &key, map(&[], &[in_counter("n", 1), in_register("r", "value")]));
    for step in 0.. {
        let was_measured = is_measured.load(SeqCst);
        let outcome = match kind {
            Kind::Plain if step % 2 == 1 => ask(&fetch("maps", &key), &[]),
            Kind::Plain => ask(&write, &[]),
            Kind::Keyed => ask(&write, &idempotency_key(&format!("{key}-{server}-{}", tally.acknowledged))),
            Kind::Locked => ask(&update("counters", &key, counter(1)), &counter_at_least(0)),
        };
        let is_write = kind != Kind::Plain || step % 2 == 0;
        if was_measured {
            tally.longest_gap = tally.longest_gap.max(last.elapsed());
        }
        match outcome {
            Outcome::Done => {
                (last, is_open, tally.acknowledged) = (Instant::now(), false, tally.acknowledged + i64::from(is_write))
            }
            Outcome::Unknown(_) if kind == Kind::Keyed => is_open = true,
            Outcome::Unknown(_) => tally.unknown += i64::from(is_write),
            Outcome::Refused(_) => {}
        }
        if is_over.load(SeqCst) {
            break;
        }
        sleep(PAUSE);
    }
    Tally { unknown: tally.unknown + i64::from(is_open), ..tally }
}

fn count(site: &Site, name: &str, kind: Kind) -> i64 {
    let request = fetch(if kind == Kind::Locked { "counters" } else { "maps" }, &format!("{name}-{kind:?}"));
    let Reply::DtFetch(reply) = done(&mut site.servers.get(1).connect(), &request) else { unreachable!() };
    let value = reply.value.unwrap();
    value.counter_value() + value.map_value.iter().map(|entry| entry.counter_value()).sum::<i64>()
}

/// Makes the last node or the first server fail, or both.
fn cause(site: &mut Site, failure: &str, hosts: &[Host]) {
    for &host in hosts {
        match (failure, host) {
            ("killed", Host::Node(node)) => site.nodes.signal(&[node], Signal::KILL),
            ("paused", Host::Node(node)) => site.nodes.signal(&[node], Signal::STOP),
            ("killed", Host::Server(server)) => site.servers.running[server] = None,
            ("paused", Host::Server(server)) => site.servers.get(server).signal("STOP"),
            ("cut from the nodes", _) => site.network.cut(&[host], &NODES),
            _ => site
                .network
                .cut(&[host], &Vec::from_iter(NODES.into_iter().chain(SERVERS).filter(|it| !hosts.contains(it)))),
        }
    }
}

/// With `OMBAK_EARLIER_PROGRAM`, this measures that program.
#[test]
fn measure() {
    let build =
        std::env::var_os("OMBAK_EARLIER_PROGRAM").map_or(Build::Current, |program| Build::Released(program.into()));
    let site = &mut *site();
    site.servers.running = Default::default();
    site.servers = first_server("gaps", &site.nodes, &build);
    let (node, server) = (Host::Node(2), Host::Server(0));
    let mut failures = vec![("no failure", vec![]), ("no failure", vec![]), ("cut from the nodes", vec![node])];
    for hosts in [vec![node], vec![server], vec![node, server]] {
        failures.extend(["killed", "paused", "isolated"].map(|failure| (failure, hosts.clone())));
    }
    println!("failure | longest gap in seconds, and acknowledged writes: {KINDS:?}");
    for (number, (failure, hosts)) in failures.into_iter().enumerate() {
        site.mend(&build);
        let (name, flags) = (&number.to_string(), &<[AtomicBool; 2]>::default());
        let tallies = scope(|scope| {
            let clients = KINDS.map(|kind| ALL.map(|server| scope.spawn(move || work(kind, server, name, flags))));
            sleep(FAILURE_TIME / 6);
            flags[0].store(true, SeqCst);
            cause(site, failure, &hosts);
            sleep(FAILURE_TIME);
            flags[1].store(true, SeqCst);
            site.servers.running[0].iter().for_each(|server| server.signal("CONT"));
            clients.map(|clients| clients.map(|client| client.join().unwrap()))
        });
        site.mend(&build);
        let mut line = format!("{hosts:?} {failure}");
        for (kind, tallies) in KINDS.into_iter().zip(tallies) {
            let gap = tallies[usize::from(hosts.contains(&server))..].iter().map(|it| it.longest_gap).max().unwrap();
            let (least, unknown) = tallies.iter().fold((0, 0), |sum, it| (sum.0 + it.acknowledged, sum.1 + it.unknown));
            let found = count(site, name, kind);
            assert!((least..=least + unknown).contains(&found), "{line}, {kind:?}: {found} of {least} + {unknown}");
            line += &format!(" | {:.1} ({least})", gap.as_secs_f64());
        }
        println!("{line}");
    }
}
