//! Kills a server in the middle of writes. With `OMBAK_TEST_FULL_SIZE`, this also waits for the sweep of another.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ombak::internals::message::generated::RpbPair;
use ombak::internals::message::{Reply, Request};

use crate::requests::{get, put};
use crate::support::{Server, text};

const CONNECTIONS: usize = 32;
const KEYS: usize = 40;

/// The value is its own term.
fn indexed(key: &str, value: &str) -> Request {
    let Request::Put(mut put) = put("default", "b", key, value) else { panic!() };
    put.content
        .as_mut()
        .unwrap()
        .indexes
        .push(RpbPair { key: Some("s_bin".into()), value: Some(value.to_owned().into()) });
    Request::Put(put)
}

/// The keys of a listing, and those of the index, once for each term.
fn named(server: &Server) -> [Vec<String>; 2] {
    [&["keys", "b"][..], &["index", "b", "s_bin", "a", "z"]].map(|command| {
        let mut keys: Vec<String> = server.printed(command).lines().map(str::to_owned).collect();
        keys.sort();
        keys
    })
}

#[test]
fn after_a_crash_listings_and_indexes_miss_no_key_and_a_sweep_removes_the_stale_ones() {
    let keyspace = format!("sweep_{}", std::process::id());
    let [mut killed, other] = [(); 2].map(|()| Server::start_with(&[("OMBAK_CASSANDRA_KEYSPACE", &keyspace)]));
    // Half of the connections overwrite one key each, and the others write new keys.
    let key = |connection: usize, number: usize| format!("{connection}-{}", number * (connection % 2));
    let mut connections: Vec<_> = (0..CONNECTIONS).map(|_| killed.connect()).collect();
    for (connection, client) in connections.iter_mut().enumerate() {
        for number in 0..KEYS {
            let request = indexed(&key(connection, number), &format!("v{number}"));
            client.send_frame(request.code().number(), &request.encode());
        }
    }
    (0..KEYS / 8).for_each(|_| connections.iter_mut().for_each(|client| drop(client.receive())));
    killed.kill();

    let mut client = other.connect();
    let all: BTreeSet<_> = (0..CONNECTIONS * KEYS).map(|number| key(number / KEYS, number % KEYS)).collect();
    let exists = |key: &String| match client.ask(&get("default", "b", key)) {
        Reply::Get(found) => found.content.iter().any(|content| text(&content.value).starts_with('v')),
        reply => panic!("{reply:?}"),
    };
    let shown: Vec<String> = all.into_iter().filter(exists).collect();
    let mut found = named(&other);
    assert!(shown.len() >= CONNECTIONS && found.iter().all(|keys| shown.iter().all(|key| keys.contains(key))));
    if std::env::var_os("OMBAK_TEST_FULL_SIZE").is_some() {
        let (begun, stale) = (Instant::now(), found.each_ref().map(|keys| keys.len() - shown.len()));
        while found.iter().any(|keys| *keys != shown) {
            assert!(begun.elapsed() < Duration::from_secs(600), "{found:?} are not {shown:?}");
            sleep(Duration::from_secs(1));
            found = named(&other);
        }
        println!("{stale:?} stale keys and index entries went in {:.0?}", begun.elapsed());
    }
}
