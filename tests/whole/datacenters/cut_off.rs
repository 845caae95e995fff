//! Commands and retries in a datacenter that is cut off from the other.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::checks::{eventually, require, status_shows};
use super::logins::Logins;
use super::servers::Servers;
use super::views::{SEARCH_INDEX, consistent_count};
use super::violations::Violations;
use super::wan::{self, Side};
use super::with_datacenters;
use crate::clients::Outcome;
use crate::clients::http::{Http, JSON};
use crate::support::{ombak, text};

fn prints(outcome: Outcome<String>, words: &str) -> Outcome {
    outcome.and_then(|printed| require(printed.contains(words), printed))
}

/// Only the west has a running server.
fn check_commands(logins: &mut Logins, violations: &Violations) {
    logins.restart(violations);
    logins.check(violations);
    let servers = &logins.0;
    let status = eventually(Instant::now(), || status_shows(servers, 1, 3, "datacenter east: PROBLEM: unreachable"));
    violations.add_failure("the status hides a partition", status);
    match servers.run(1, &["bucket-type", "create", "refused"]) {
        Err(failure) if failure.text.contains("nothing was written") => {}
        outcome => violations.add("a new bucket type was not refused", format!("{outcome:?}")),
    }
    let file = format!("{}/copy", servers.dir.display());
    for (server, command) in [(0, "backup"), (0, "export"), (1, "backup"), (1, "export")] {
        let outcome = prints(servers.run(server, &[command, "--to", &file]), "may lack writes");
        violations.add_failure(format!("{command} on server {server} did not succeed with a warning"), outcome);
    }
}

#[test]
fn commands_work_before_and_after_cassandra_notices_a_partition() {
    with_datacenters(|| {
        let (mut servers, violations) = (Servers::new("commands"), Violations::default());
        let config = servers.dir.join("ombak.toml");
        let declare = |props: &str| fs::write(&config, format!("[bucket_types]\ncarts = {{ {props} }}\n")).unwrap();
        declare("datatype = 'map'");
        servers.set("config", &config);
        servers.run(0, &["cassandra", "schema", "--apply"]).unwrap();
        let mut logins = Logins::start(servers);

        wan::partition();
        check_commands(&mut logins, &violations);
        eventually(Instant::now(), || Side::West.unreachable_host_id()).unwrap();
        declare("datatype = 'map', expire_after_ms = '1h'");
        check_commands(&mut logins, &violations);
        let slots = || prints(logins.0.run(0, &["cassandra", "slots"]), "west 0: unknown");
        violations.add_failure("the other side's slot is not unknown", eventually(Instant::now(), slots));

        wan::heal();
        eventually(Instant::now(), || logins.0.run(1, &["bucket-type", "create", "accepted"])).unwrap();
        let types = logins.0.run(1, &["bucket-type", "list"]).unwrap();
        assert!(types.contains("carts") && types.contains("accepted") && !types.contains("refused"), "{types}");
        violations.expect_none();
    });
}

#[test]
fn a_consistent_search_finds_a_write_that_was_made_during_a_partition() {
    with_datacenters(|| {
        let mut servers = Servers::new("search");
        let [east, west] = [0, 1].map(|server| {
            servers.start(server).unwrap();
            servers.addresses.of(server).unwrap()
        });
        servers.run(0, &["search", "create", SEARCH_INDEX, "counters/b"]).unwrap();
        assert_eq!(eventually(Instant::now(), || consistent_count(&west, "counter:1")).unwrap(), 0);
        wan::partition();
        let path = "/v1/types/counters/buckets/b/keys/k";
        Http::open(&east).unwrap().call("POST", path, JSON, b"1").unwrap().ok().unwrap();
        assert!(consistent_count(&west, "counter:1").is_err());
        wan::heal();
        assert_eq!(eventually(Instant::now(), || consistent_count(&west, "counter:1")).unwrap(), 1);
    });
}

#[test]
fn buyers_on_both_sides_sell_exactly_the_stock_and_a_quorum_of_all_needs_both() {
    with_datacenters(|| {
        let mut servers = Servers::new("shop");
        let [east, west] = &[0, 1].map(|server| {
            servers.start(server).unwrap();
            servers.addresses.of(server).unwrap()
        });
        let post = |place, headers: &str, body: &str| {
            let (path, headers) = ("/v1/types/counters/buckets/b/keys/k", format!("{JSON}{headers}"));
            Http::open(place).unwrap().call("POST", path, &headers, body.as_bytes()).unwrap().status
        };
        eventually(Instant::now(), || Http::open(east)?.call("PUT", "/buckets/b/keys/k?w=all", JSON, b"1")?.ok())
            .unwrap();
        assert_eq!(post(east, "", "60"), 204);
        let buy_all = |buyer, place| {
            let (mut bought, mut failures) = (0, 0);
            loop {
                let key = format!("Idempotency-Key: {buyer}-{bought}\r\n");
                match post(place, &key, r#"{"require":[{"at_least":1}],"increment":-1}"#) {
                    204 => (bought, failures) = (bought + 1, 0),
                    412 => return bought,
                    _ => failures += 1,
                }
                assert!(failures < 5, "the key stays locked");
            }
        };
        let bought = std::thread::scope(|scope| {
            let buyers = [(0, east), (1, east), (2, west), (3, west)];
            buyers.map(|(buyer, place)| scope.spawn(move || buy_all(buyer, place))).map(|it| it.join().unwrap())
        });
        eprintln!("items per buyer: {bought:?}");
        assert_eq!(bought.iter().sum::<u32>(), 60);
        wan::partition();
        assert_eq!(Http::open(east).unwrap().call("PUT", "/buckets/b/keys/k?w=all", JSON, b"2").unwrap().status, 503);
        wan::heal();
    });
}

#[test]
fn an_unknown_datacenter_is_not_mistaken_for_an_unreachable_one() {
    with_datacenters(|| {
        let mut command = Side::East.enter();
        command.args(["env", "OMBAK_CASSANDRA_DATACENTERS=local", "OMBAK_CASSANDRA_DATACENTER=north"]);
        let output = command.arg(ombak().get_program()).args(["cassandra", "schema", "--apply"]).output().unwrap();
        assert!(text(&output.stderr).contains("the cluster has no datacenter"), "{output:?}");
    });
}

#[test]
fn increments_with_unknown_outcomes_are_retried_during_a_partition() {
    with_datacenters(|| {
        let mut servers = Servers::new("retries");
        servers.start(0).unwrap();
        let place = servers.addresses.of(0).unwrap();
        let (is_over, was_uncertain) = (AtomicBool::new(false), AtomicBool::new(false));
        let client = |key: usize| {
            let (path, mut count) = (format!("/v1/types/counters/buckets/b/keys/{key}"), 0);
            while count == 0 || !is_over.load(SeqCst) {
                let headers = format!("{JSON}Idempotency-Key: {count}\r\n");
                let increment = || {
                    let outcome = Http::open(&place)?.call("POST", &path, &headers, b"1")?.ok();
                    was_uncertain.fetch_or(outcome.as_ref().is_err_and(|failure| !failure.is_unwritten), SeqCst);
                    outcome
                };
                eventually(Instant::now(), increment).unwrap();
                count += 1;
            }
            assert_eq!(Http::open(&place).unwrap().get(&path).unwrap().json().unwrap()["value"], count);
        };
        // The first use of a bucket type during a partition is tested elsewhere.
        Http::open(&place).unwrap().get("/v1/types/counters/buckets/b/keys/0").unwrap().json_or_null().unwrap();
        wan::partition();
        thread::scope(|scope| {
            for key in 0..48 {
                scope.spawn(move || client(key));
            }
            // The node hangs for longer than the write deadline. All clients may be reading at that moment.
            for _ in (0..5).take_while(|_| !was_uncertain.load(SeqCst)) {
                for (seconds, action) in [(5, "stop"), (7, "cont")] {
                    thread::sleep(Duration::from_secs(seconds));
                    Side::East.control("node", &[action]);
                }
            }
            is_over.store(true, SeqCst);
        });
        assert!(was_uncertain.into_inner(), "no increment had an unknown outcome");
    });
}
