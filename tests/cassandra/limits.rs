//! The limits of docs/reference/limits.md. With `OMBAK_TEST_FULL_SIZE`, the tests have the sizes that the document names, and print
//! their times. Every request has a timeout of 60 seconds.

use std::time::Instant;

use bytes::Bytes;
use ombak::internals::message::{Reply, Request};

use crate::large::{bucket_query, buckets, change, keys, members, names_in};
use crate::requests::{delete, fetch, put, update, update_with};
use crate::support::{Connection, Server};

fn size(small: usize, full: usize) -> usize {
    if std::env::var_os("OMBAK_TEST_FULL_SIZE").is_some() { full } else { small }
}

fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let begun = Instant::now();
    let done = work();
    println!("{what}: {:.1?}", begun.elapsed());
    done
}

/// A server on a keyspace of its test. Only the driver's warnings are logged.
fn start(keyspace: &str) -> Server {
    let keyspace = format!("{keyspace}_{}", std::process::id());
    Server::start_with(&[("OMBAK_CASSANDRA_KEYSPACE", &keyspace), ("OMBAK_LOG", "off,scylla::network=warn")])
}

#[track_caller]
pub fn done(connection: &mut Connection, request: &Request) -> Reply {
    let reply = connection.ask(request);
    assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    reply
}

/// Sends a request for each number, over some connections at once.
fn send_all(server: &Server, numbers: std::ops::Range<usize>, request: impl Fn(String) -> Request + Sync) {
    const CONNECTIONS: usize = 16;
    std::thread::scope(|scope| {
        for first in 0..CONNECTIONS {
            let (mut connection, request) = (server.connect(), &request);
            let numbers = numbers.clone().skip(first).step_by(CONNECTIONS);
            scope.spawn(move || numbers.for_each(|number| drop(done(&mut connection, &request(number.to_string())))));
        }
    });
}

/// The number of names in the answer to a listing or a query.
fn listed(connection: &mut Connection, request: &Request) -> usize {
    let (mut reply, mut count) = (connection.ask(request), 0);
    loop {
        count += names_in(&reply);
        if !matches!(reply, Reply::ListKeys(page) if page.done != Some(true)) {
            return count;
        }
        let (code, payload) = connection.receive();
        reply = Reply::decode(code, payload.into()).unwrap();
    }
}

/// The members of the set `k`, and its context.
pub fn fetched(server: &Server) -> (Vec<Bytes>, Bytes) {
    let Reply::DtFetch(found) = done(&mut server.connect(), &fetch("sets", "k")) else { panic!() };
    (found.value.unwrap().set_value, found.context.unwrap())
}

/// Three servers that have each added a member to the set `k`.
fn three_writers(keyspace: &str) -> ([Server; 3], Vec<Bytes>) {
    let (servers, kept) = ([(); 3].map(|()| start(keyspace)), members(90_000_000..90_000_003, 8));
    for (server, member) in servers.iter().zip(&kept) {
        done(&mut server.connect(), &update("sets", "k", change(vec![member.clone()], Vec::new())));
    }
    (servers, kept)
}

#[test]
fn a_bucket_is_listed_whose_keys_are_nearly_all_deleted() {
    let (server, count) = (start("deleted"), size(200, 12_000));
    send_all(&server, 0..count, |key| put("default", "b", &key, "v"));
    send_all(&server, 10..count, |key| delete("default", &key));
    assert_eq!(timed("keys", || listed(&mut server.connect(), &keys(60_000))), 10);
    assert_eq!(timed("$bucket", || listed(&mut server.connect(), &bucket_query())), 10);
}

#[test]
fn many_buckets_are_listed_and_a_burst_of_queries_closes_no_connection() {
    let (server, count) = (start("buckets"), size(40, 1_000));
    send_all(&server, 1..count, |number| put("default", &format!("b{number}"), &number, "v"));
    done(&mut server.connect(), &put("default", "b", "k", "v"));
    assert_eq!(timed("buckets", || listed(&mut server.connect(), &buckets())), count);
    timed("a burst of $bucket", || {
        std::thread::scope(|scope| {
            for mut connection in (0..size(8, 200)).map(|_| server.connect()) {
                scope.spawn(move || (0..4).for_each(|_| assert_eq!(listed(&mut connection, &bucket_query()), 1)));
            }
            timed("a put beside it", || done(&mut server.connect(), &put("default", "c", "k", "v")));
        });
    });
}

#[test]
fn a_set_is_read_after_many_removals_and_few_warnings_are_logged() {
    let (mut servers, kept) = three_writers("removals");
    let (together, count) = (500, size(1_500, 300_000));
    let mut connection = servers[0].connect();
    for first in (0..count).step_by(together) {
        done(&mut connection, &update("sets", "k", change(members(first..first + together, 8), Vec::new())));
    }
    let (_, context) = fetched(&servers[0]);
    for first in (0..count).step_by(together) {
        let removal = change(Vec::new(), members(first..first + together, 8));
        done(&mut connection, &update_with("sets", "k", removal, &context));
    }
    let begun = Instant::now();
    for _ in 0..2 {
        assert_eq!(timed("a fetch after the removals", || fetched(&servers[1]).0), kept);
    }
    timed("eight fetches at once", || {
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| assert_eq!(fetched(&servers[2]).0, kept));
            }
        });
    });
    // Cassandra warns of each page with more than 1,000 tombstones. One warning is logged in a minute.
    let allowed = 1..=1 + begun.elapsed().as_secs() as usize / 60;
    servers[0].warnings();
    for warnings in servers[1..].iter_mut().map(Server::warnings) {
        assert!(allowed.contains(&warnings.len()) && warnings[0].contains("tombstone"), "{warnings:?}");
    }
}

#[test]
fn an_update_may_have_four_mebibytes() {
    let (mut servers, kept) = three_writers("update");
    let mut connection = servers[0].connect();
    let add = |key: &str, count| update("sets", key, change(members(0..count, 8), Vec::new()));
    assert_eq!(connection.refused(&add("k", 48_000)), "{too_large,4194304}");
    assert_eq!(connection.refused(&add(&"k".repeat(1_000), 15_000)), "{too_large,15728640}");
    let (added, removed) = (size(100, 45_000), size(100, 15_000));
    timed("the largest additions", || {
        done(&mut connection, &add("k", added));
        done(&mut connection, &add(&"k".repeat(1_000), size(100, 14_000)));
    });
    let context = fetched(&servers[0]).1;
    let remove = |count| update_with("sets", "k", change(Vec::new(), members(0..count, 8)), &context);
    assert_eq!(connection.refused(&remove(17_000)), "{too_large,4194304}");
    timed("the largest removal", || done(&mut connection, &remove(removed)));
    assert!(fetched(&servers[1]).0 == [members(removed..added, 8), kept].concat());
    // Cassandra warns of the tombstones.
    servers.iter_mut().for_each(|server| drop(server.warnings()));
}

#[test]
fn a_set_of_large_members_is_read() {
    let (server, large) = (start("large"), members(0..size(3, 60), 1 << 20));
    for member in &large {
        done(&mut server.connect(), &update("sets", "k", change(vec![member.clone()], Vec::new())));
    }
    let (found, context) = timed("members of 1 MiB", || fetched(&server));
    assert!(found == large);
    done(&mut server.connect(), &update_with("sets", "k", change(Vec::new(), large[..1].to_vec()), &context));
    assert!(fetched(&server).0 == large[1..]);
}
