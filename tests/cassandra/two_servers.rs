//! Requests that come to two servers, one right after the other or at the same time.

use std::thread::scope;

use ombak::internals::message::Reply;

use crate::indexing::{ALL, INDEX, attach, check_consistent_rounds, create, delete, found, reach, write};
use crate::map_documents::{check_concurrent_changes, document, read, update};
use crate::query_model::{BUCKET, check, declare, fill, indexes, places, under_writes};
use crate::requests::{allow_siblings, get, put};
use crate::support::{Server, seed, text, wait_until};
use crate::v1::Client;

fn settings<'a>(keyspace: &'a str, write_deadline: &'a str) -> [(&'a str, &'a str); 3] {
    [
        ("OMBAK_CASSANDRA_KEYSPACE", keyspace),
        ("OMBAK_CASSANDRA_WRITE_DEADLINE_MS", write_deadline),
        ("OMBAK_CASSANDRA_LEASE_MS", "10m"),
    ]
}

#[test]
fn two_servers_take_administration_and_large_values_from_both_sides() {
    let keyspace = format!("two_{}", std::process::id());
    let servers = [(); 2].map(|()| Server::start_with(&settings(&keyspace, "60s")));
    commands_see_those_of_the_other(&servers);
    properties_are_set_at_once(&servers);
    a_large_value_is_read_while_it_is_overwritten(&servers);
}

#[test]
fn no_increment_or_append_is_lost_between_two_servers() {
    let keyspace = format!("two_documents_{}", std::process::id());
    let servers = [(); 2].map(|()| Server::start_with(&settings(&keyspace, "60s")));
    check_concurrent_changes(&servers.each_ref(), 15);
}

#[test]
fn queries_agree_with_a_filter_while_two_servers_write() {
    let (keyspace, random) = (format!("two_queries_{}", std::process::id()), &mut fastrand::Rng::with_seed(seed()));
    // A build first waits for the write deadline.
    let servers = [(); 2].map(|()| Server::start_with(&settings(&keyspace, "10s")));
    fill(&servers[0], random);
    let path = format!("{BUCKET}/props");
    wait_until("both servers know the expiry", || {
        Client::of(&servers[1]).get(&path)["props"]["expire_at_field"].is_string()
    });
    under_writes(&places(&servers.each_ref()), random, |_| declare(&servers[0], indexes()));
    check(&servers.each_ref(), random);
    let unique = r#"{"props":{"indexes":{"a":{"fields":["a"],"unique":true}}}}"#;
    assert!(Client::of(&servers[1]).text("PATCH", &path, unique).1.contains("need the embedded store"));
}

#[test]
fn a_change_that_cannot_be_merged_is_refused_without_locks_between_servers() {
    let keyspace = format!("two_unlocked_{}", std::process::id());
    let server =
        Server::start_with(&[("OMBAK_CASSANDRA_KEYSPACE", &keyspace), ("OMBAK_CASSANDRA_CONDITIONAL", "server")]);
    let client = &mut Client::of(&server);
    update(client, "k", r#"{"list":[1],"n":{"$increment":1}}"#);
    for changes in [r#"{"list":{"$append":[2]}}"#, r#"{"list":{"$remove":[1]}}"#, r#"{"n":{"$increment":0.5}}"#] {
        assert_eq!(client.refused("POST", &document("k"), format!(r#"{{"update":{changes}}}"#)), "409 conflict");
    }
    assert_eq!(read(client, "k"), r#"{"list":[1],"n":1}"#);
}

#[test]
fn each_server_has_a_whole_search_index() {
    let keyspace = format!("two_indexes_{}", std::process::id());
    // An index lags by the write deadline, and this test waits for that several times.
    let env = settings(&keyspace, "8s");
    let servers = [(); 2].map(|()| Server::start_with(&env));
    let [one, other] = &servers;
    write(one, "maps/b", "a", "v");
    create(one, "i");
    attach(other, "maps/b", "i");
    servers.iter().for_each(|server| assert_eq!(found(server, "*:*"), "a"));
    write(one, "maps/b", "b", "v");
    delete(other, "maps/b", "a");
    servers.iter().for_each(|server| reach(server, "*:*", "b"));
    check_consistent_rounds(&[one, other], 10, 3);
    let third = Server::start_on(&one.data_dir, &[&env[..], &[("OMBAK_SEARCH_WAIT_MS", "0")]].concat());
    wait_until("it keeps away", || Client::of(&third).text("GET", ALL, "").1.contains("another server keeps"));
    attach(one, "maps/b", "_dont_index_");
    assert_eq!(Client::of(other).text("DELETE", INDEX, "").0, 204);
    assert_eq!(Client::of(one).text("GET", ALL, "").0, 404);
    wait_until("the folders are gone", || servers.iter().all(|server| !server.data_dir.join("search").exists()));
}

fn commands_see_those_of_the_other([one, other]: &[Server; 2]) {
    let run = |server: &Server, command: &str| server.printed(&command.split(' ').collect::<Vec<_>>());
    run(one, "security add-user ann");
    run(other, "security grant riak_kv.put on any to ann");
    run(one, "security revoke riak_kv.put on any from ann");
    assert!(!run(other, "security print-grants ann").contains("riak_kv.put"));
    run(one, "bucket-type create carts");
    run(other, "bucket-type activate carts");
    assert!(run(one, "bucket-type list").contains("carts (active)"));
}

fn properties_are_set_at_once(servers: &[Server; 2]) {
    scope(|scope| {
        for client in 0..8 {
            scope.spawn(move || {
                let mut connection = servers[client % 2].connect();
                for bucket in 0..25 {
                    let reply = connection.ask(&allow_siblings(&format!("{client}-{bucket}")));
                    assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
                }
            });
        }
    });
}

fn a_large_value_is_read_while_it_is_overwritten([one, other]: &[Server; 2]) {
    let (mut writer, mut reader) = (one.connect(), other.connect());
    let mut write = |round: usize| {
        let reply = writer.ask(&put("default", "b", "k", &format!("{round:4}").repeat(25_000)));
        assert!(matches!(reply, Reply::Put(_)), "{reply:?}");
    };
    write(0);
    scope(|scope| {
        let writing = scope.spawn(|| (1..300).for_each(write));
        scope.spawn(|| {
            for _ in 0..10 {
                let output = other.ombak(&["backup", "--to", "-"]);
                assert!(output.status.success(), "{}", text(&output.stderr));
            }
        });
        while !writing.is_finished() {
            let reply = reader.ask(&get("default", "b", "k"));
            let Reply::Get(found) = reply else { panic!("{reply:?}") };
            let value = &found.content[0].value;
            assert!(*value == value[..4].repeat(25_000));
        }
    });
}
