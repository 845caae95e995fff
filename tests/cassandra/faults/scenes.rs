//! The faults. Each round harms other nodes and servers than the one before.

use std::thread::sleep;
use std::time::Duration;

use ombak::internals::store::cassandra::CassandraOptions;
use rustix::process::Signal;

use crate::dumps::{contents, expect_contents, fill};
use crate::marks::Shape;
use crate::network::{Host, NODES, SERVERS};
use crate::run::{ALL, Run, Site, first_server, one_and_others, rounds, site};
use crate::servers::Build;
use crate::support::wait_until;

/// One node goes away. A server starts at once, and no request fails: neither before the others miss the node, nor
/// afterwards, nor when it returns.
fn one_node_is_away(fault: impl Fn(&mut Site, usize)) {
    rounds(|round, site| {
        let (node, others) = one_and_others(round);
        let mut run = Run::new(site);
        run.retire(node);
        run.strike(|site| fault(site, node));
        run.start(node, &Build::Current);
        others.into_iter().for_each(|other| run.site.nodes.wait_until_missed(node, other));
        run.work(&ALL);
        run.finish(&ALL);
    });
}

#[test]
fn a_node_is_killed() {
    one_node_is_away(|site, node| site.nodes.signal(&[node], Signal::KILL));
}

#[test]
fn a_node_is_stopped() {
    one_node_is_away(|site, node| site.nodes.signal(&[node], Signal::STOP));
}

#[test]
fn a_node_is_cut_off() {
    one_node_is_away(|site, node| site.network.cut(&[Host::Node(node)], &[NODES, SERVERS].concat()));
}

/// Servers still reach the node, and send it requests that it cannot carry out.
#[test]
fn a_node_is_cut_from_the_other_nodes() {
    rounds(|round, site| {
        let (node, others) = one_and_others(round);
        let mut run = Run::new(site);
        run.strike(|site| site.network.cut(&[Host::Node(node)], &NODES));
        others.into_iter().for_each(|other| run.site.nodes.wait_until_missed(other, node));
        run.work(&ALL);
        run.finish(&ALL);
    });
}

#[test]
fn a_server_is_cut_from_two_nodes() {
    rounds(|round, site| {
        let (server, others) = one_and_others(round);
        let mut run = Run::new(site);
        run.strike(|site| site.network.cut(&[Host::Server(server)], &others.map(Host::Node)));
        let nodes = || run.site.servers.metric(server, "ombak_cassandra_nodes");
        wait_until("the server misses two nodes", || nodes() == 1.0);
        run.work(&ALL);
        run.finish(&others);
    });
}

#[test]
fn a_node_and_a_server_are_cut_off_together() {
    rounds(|round, site| {
        let (one, others) = one_and_others(round);
        let mut run = Run::new(site);
        let side = [Host::Node(one), Host::Server(one)];
        let since = run.strike(|site| site.network.cut(&side, &[NODES, SERVERS].concat()));
        run.wait_for_refusals(&[one]);
        run.work(&others);
        run.expect_no_writes(&[one], since);
        run.finish(&others);
    });
}

/// They are killed in one round and stopped in the next, and stay away until the leases have ended.
#[test]
fn two_nodes_are_away() {
    rounds(|round, site| {
        let (_, nodes) = one_and_others(round);
        let mut run = Run::new(site);
        let since = run.strike(|site| site.nodes.signal(&nodes, [Signal::STOP, Signal::KILL][round % 2]));
        wait_until("no server is ready", || ALL.iter().all(|server| !run.site.servers.is_ready(*server)));
        run.wait_for_refusals(&ALL);
        run.expect_no_writes(&ALL, since);
        run.finish(&[]);
    });
}

/// Connections break with writes in them, which the nodes carry out when they wake.
#[test]
fn all_nodes_are_stopped() {
    rounds(|_, site| {
        let mut run = Run::new(site);
        // A server begins with the name of an object that it has not written yet. Here the member itself must be sent.
        let mut client = run.load.client();
        for _ in 0..250 {
            client.write(Shape::Set);
        }
        let since = run.strike(|site| site.nodes.signal(&ALL, Signal::STOP));
        // Some of these meet the moment at which a server gives up its connections.
        run.load.trickle(400, Duration::from_millis(30));
        run.wait_for_refusals(&ALL);
        run.expect_no_writes(&ALL, since);
        run.finish(&[]);
    });
}

/// In every other round, the servers die with the nodes.
#[test]
fn all_nodes_are_killed_at_once() {
    rounds(|round, site| {
        let mut run = Run::new(site);
        run.strike(|site| {
            site.nodes.signal(&ALL, Signal::KILL);
            if round % 2 == 0 {
                site.servers.running = Default::default();
            }
        });
        let is_down = |node: &usize| run.site.nodes.ask("status", *node, &[]) == "down\n";
        wait_until("the nodes have ended", || ALL.iter().all(is_down));
        run.finish(&[]);
    });
}

#[test]
fn a_server_is_killed() {
    rounds(|round, site| {
        let (server, others) = one_and_others(round);
        let mut run = Run::new(site);
        run.strike(|site| site.servers.running[server] = None);
        run.work(&others);
        run.finish(&others);
    });
}

/// It wakes after its lease has ended, and after a new server has started.
#[test]
fn a_server_is_stopped() {
    rounds(|round, site| {
        let (server, others) = one_and_others(round);
        let mut run = Run::new(site);
        run.strike(|site| site.servers.get(server).signal("STOP"));
        let options = CassandraOptions::new(0);
        sleep(options.lease + options.clock_skew_max * 2);
        run.retire(others[0]);
        run.start(others[0], &Build::Current);
        run.work(&others);
        run.strike(|site| site.servers.get(server).signal("CONT"));
        run.finish(&others);
    });
}

/// The clock of a server is ahead in one round, and behind in the next. The server does not start with it, and
/// acknowledges nothing from the moment at which it jumps there.
fn a_clock_is_off(by_ms: i32) {
    rounds(|round, site| {
        let (server, others) = one_and_others(round);
        let ahead_ms = [by_ms, -by_ms][round % 2];
        let mut run = Run::new(site);
        run.retire(server);
        run.site.servers.set_clock(server, ahead_ms);
        let log = run.site.servers.start(server, &Build::WithFakeTime).expect_err("it starts with a wrong clock");
        assert!(log.contains("the clock is out of sync"), "{log}");
        // This is within the bound.
        run.site.servers.set_clock(server, ahead_ms.signum() * 40);
        run.start(server, &Build::WithFakeTime);
        run.work(&ALL);

        let logged = run.site.servers.log(server).len();
        let since = run.strike(|site| site.servers.set_clock(server, ahead_ms));
        wait_until("the server logs it", || {
            run.site.servers.log(server)[logged..].find("the clock is out of sync with the cluster; writes")
        });
        run.wait_for_refusals(&[server]);
        run.expect_no_writes(&[server], since);
        assert!(!run.site.servers.is_ready(server));
        run.site.servers.set_clock(server, 0);
        run.work(&ALL);
        run.retire(server);
        run.finish(&others);
    });
}

#[test]
fn a_clock_is_off_by_200_ms() {
    a_clock_is_off(200);
}

#[test]
fn a_clock_is_off_by_2_s() {
    a_clock_is_off(2_000);
}

#[test]
fn a_node_stops_syncing_its_commit_log() {
    const GROUP: &str = "commitlog_sync: group\ncommitlog_sync_group_window: 1ms";
    const PERIODIC: &str = "commitlog_sync: periodic\ncommitlog_sync_period: 10000ms";
    let mut site = site();
    let mut run = Run::new(&mut site);
    run.site.nodes.reconfigure(2, GROUP, PERIODIC);
    wait_until("no server is ready", || ALL.iter().all(|server| !run.site.servers.is_ready(*server)));
    let since = run.load.now();
    run.wait_for_refusals(&ALL);
    run.expect_no_writes(&ALL, since);
    run.retire(0);
    let log = run.site.servers.start(0, &Build::Current).expect_err("it promises durable writes");
    assert!(log.contains(&Host::Node(2).address()) && log.contains("commitlog_sync: group"), "{log}");
    run.start(0, &Build::Relaxed);
    run.work(&[0]);
    run.retire(0);
    run.site.nodes.reconfigure(2, PERIODIC, GROUP);
    run.finish(&[]);
}

/// The earlier release creates a keyspace and fills it. Then its servers are replaced one by one, under load.
#[test]
fn servers_of_an_earlier_release_are_upgraded() {
    let program = std::env::var_os("OMBAK_EARLIER_PROGRAM").expect("OMBAK_EARLIER_PROGRAM must name a program");
    let earlier = Build::Released(program.into());
    rounds(|round, site| {
        site.network.mend();
        site.nodes.mend();
        site.servers.running = Default::default();
        // Later tests go on with this keyspace.
        site.servers = first_server(&format!("upgraded{round}"), &site.nodes, &earlier);
        fill(site.servers.get(0), 5_000);
        let written = contents(site.servers.get(0));
        [1, 2].into_iter().for_each(|server| site.servers.start(server, &earlier).unwrap());
        let mut run = Run::without_promises(site);
        for server in ALL {
            run.retire(server);
            run.start(server, &Build::Current);
            run.work(&ALL);
        }
        run.finish(&ALL);
        expect_contents(site.servers.get(round % 3), &written);
    });
}
