//! A `MapOp` with only field 1 on the default port, on the store that the environment selects.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::{DtFetchReq, DtFetchResp, RpbErrorResp};
use prost::Message;

use crate::requests::{fetch_req, field, idempotency_key, in_counter};
use crate::support::{Connection, Server, cluster_env, seed, sized, stop, text};

const REFUSAL: &str = "ambiguous MapOp";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Layout {
    Released,
    Preview,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Intent {
    Increment,
    Add,
    Remove,
}

use Intent::{Add, Increment, Remove};
use Layout::{Preview, Released};

type Counters = BTreeMap<String, i64>;

fn delimited(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &content.to_vec(), &mut out);
    out
}

/// A `DtUpdateReq` for one counter of the map `k`.
fn request(bucket: &str, (layout, intent): (Layout, Intent), name: &str, context: Option<&[u8]>) -> Vec<u8> {
    let named = field(name, MapFieldType::Counter).encode_to_vec();
    let map_op = match (layout, intent) {
        (Released, Remove) | (Preview, Add) => delimited(1, &named),
        (Preview, Remove) => delimited(2, &named),
        (Released, _) => delimited(2, &in_counter(name, 1).encode_to_vec()),
        (Preview, Increment) => delimited(3, &in_counter(name, 1).encode_to_vec()),
    };
    let place = [delimited(1, bucket.as_bytes()), delimited(2, b"k"), delimited(3, b"maps")].concat();
    [place, context.map(|context| delimited(4, context)).unwrap_or_default(), delimited(5, &delimited(3, &map_op))]
        .concat()
}

fn send(connection: &mut Connection, request: &[u8]) -> Result<(), String> {
    match connection.call(82, request) {
        (83, _) => Ok(()),
        (_, error) => Err(text(&RpbErrorResp::decode(&error[..]).unwrap().errmsg)),
    }
}

fn read(connection: &mut Connection, bucket: &str) -> (Counters, Option<Bytes>) {
    let fetch = DtFetchReq { bucket: Some(bucket.to_owned().into()), ..fetch_req("maps", "k") };
    let reply = DtFetchResp::decode(&connection.call(80, &fetch.encode_to_vec()).1[..]).unwrap();
    let entries = reply.value.unwrap_or_default().map_value.into_iter();
    (entries.map(|it| (text(it.field.name.as_ref().unwrap()), it.counter_value.unwrap())).collect(), reply.context)
}

fn counters(entries: &[(&str, i64)]) -> Counters {
    entries.iter().map(|(name, value)| (name.to_string(), *value)).collect()
}

#[test]
fn the_bucket_and_the_context_decide_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_on(&dir.path().join("data"), &[]);
    let (kept, added, removed) = (counters(&[("old", 1)]), counters(&[("new", 0), ("old", 1)]), Counters::new());
    // The layouts that have updated the bucket, whether a context is sent, the named field, and the result.
    let cases: [(&[Layout], _, _, Option<&Counters>); 16] = [
        (&[Preview], false, "old", Some(&kept)),
        (&[Preview], true, "old", Some(&kept)),
        (&[Preview], false, "new", Some(&added)),
        (&[Preview], true, "new", Some(&added)),
        (&[Released], true, "old", Some(&removed)),
        (&[Released], true, "new", Some(&kept)),
        (&[Released], false, "old", None),
        (&[Released], false, "new", None),
        (&[], true, "old", Some(&removed)),
        (&[], true, "new", Some(&kept)),
        (&[], false, "new", Some(&added)),
        (&[], false, "old", None),
        (&[Preview, Released], true, "old", None),
        (&[Released, Preview], true, "new", None),
        (&[Preview, Released], false, "old", None),
        (&[Released, Preview], false, "new", None),
    ];
    for (at, (layouts, ..)) in cases.iter().enumerate() {
        let (bucket, connection) = (at.to_string(), &mut server.connect());
        for layout in *layouts {
            send(connection, &request(&bucket, (*layout, Increment), "other", None)).unwrap();
            send(connection, &request(&bucket, (*layout, Remove), "other", None)).unwrap();
        }
        // This command declares its layout, so the bucket does not remember it.
        server.printed(&["update", &format!("maps/{bucket}"), "k", r#"{"update":{"old_counter":1}}"#]);
    }
    stop(server);

    let server = Server::start_on(&dir.path().join("data"), &[]);
    for (at, case @ (_, has_context, name, expected)) in cases.into_iter().enumerate() {
        let (bucket, connection) = (at.to_string(), &mut server.connect());
        // An empty context counts as none.
        let context = read(connection, &bucket).1.filter(|_| has_context).unwrap_or_default();
        let result = send(connection, &request(&bucket, (Preview, Add), name, Some(&context)));
        assert_eq!(&read(connection, &bucket).0, expected.unwrap_or(&kept), "{case:?}");
        match result {
            Ok(()) => assert!(expected.is_some(), "{case:?}"),
            Err(error) => {
                let has_remedies = error.contains("map_op_layout") && error.contains("update in the same message");
                assert!(expected.is_none() && has_remedies, "{case:?}: {error}");
            }
        }
    }
    assert_eq!(server.metric("ombak_map_op_guesses_total"), 16.0);
}

#[test]
fn a_bucket_remembers_a_layout_that_only_the_connection_has_shown() {
    let server = Server::start();
    let connection = &mut server.connect();
    send(connection, &request("first", (Preview, Increment), "n", None)).unwrap();
    send(connection, &request("second", (Preview, Add), "n", None)).unwrap();
    let context = read(connection, "second").1;
    send(&mut server.connect(), &request("second", (Preview, Add), "n", context.as_deref())).unwrap();
    assert_eq!(read(connection, "second").0, counters(&[("n", 0)]));
}

#[test]
fn the_retry_of_a_first_add_succeeds_with_its_idempotency_key() {
    let server = Server::start();
    let add = [request("b", (Preview, Add), "n", None), idempotency_key("once")].concat();
    for _ in 0..2 {
        send(&mut server.connect(), &add).unwrap();
    }
    assert_eq!(read(&mut server.connect(), "b").0, counters(&[("n", 0)]));
}

#[test]
fn released_clients_remove_beside_clients_of_the_preview_listener() {
    let server = Server::start_with(&[("OMBAK_PBC_PREVIEW_LISTEN", "127.0.0.1:0")]);
    let status = server.printed(&["status"]);
    let address = status.split_once("the preview layout on ").unwrap().1.lines().next().unwrap();
    let preview = &mut Connection::open(address.parse().unwrap());
    send(preview, &request("b", (Preview, Increment), "n", None)).unwrap();
    let context = read(preview, "b").1;
    send(&mut server.connect(), &request("b", (Released, Remove), "n", context.as_deref())).unwrap();
    assert_eq!(read(preview, "b").0, Counters::new());
}

#[test]
fn mixed_clients_never_delete_or_add_a_field_against_their_intent() {
    let mut random = fastrand::Rng::with_seed(seed());
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let mut server = Server::start_on(&data_dir, &[]);
    let clients = [(Preview, false), (Preview, true), (Released, false), (Released, true)];
    // Each connection, and whether it has shown its layout.
    let mut connections = clients.map(|_| (server.connect(), false));
    let mut maps = HashMap::<usize, (Counters, HashSet<Layout>)>::new();
    let mut refusals = 0;

    for step in 0..sized(1200, 10_000) {
        if step % 400 == 399 {
            // A crashed Cassandra server would keep its locks until its lease ends.
            if cluster_env().is_empty() {
                server.kill()
            } else {
                stop(server)
            }
            server = Server::start_on(&data_dir, &[]);
            connections = clients.map(|_| (server.connect(), false));
        }
        // New buckets keep appearing. A third of them have only preview clients, and a third only released ones.
        let number = step / 30 + random.usize(..3);
        let client = random.usize([0..2, 2..4, 0..4][number % 3].clone());
        let ((layout, sends_context), bucket) = (clients[client], number.to_string());
        if random.bool() {
            connections[client] = (server.connect(), false);
        }
        let ((connection, has_shown_layout), (expected, used)) =
            (&mut connections[client], maps.entry(number).or_default());
        let name = random.char('a'..='d').to_string();
        let intent = match random.u8(..3) {
            0 if expected.contains_key(&name) => Remove,
            // Until a preview client has shown its layout, `adds` with a context are a released client's removal.
            1 if layout == Preview && (!sends_context || used.contains(&Preview)) => Add,
            _ => Increment,
        };
        let context = read(connection, &bucket).1.filter(|_| sends_context);
        let result = send(connection, &request(&bucket, (layout, intent), &name, context.as_deref()));
        let (found, case) = (read(connection, &bucket).0, format!("step {step}: {intent:?} by client {client}"));

        *has_shown_layout |= !matches!((layout, intent), (Released, Remove) | (Preview, Add));
        let is_ambiguous = !*has_shown_layout;
        match (result, intent) {
            (Err(error), _) => {
                let has_one_layout = *used == HashSet::from([layout]);
                let is_decidable = !is_ambiguous || (has_one_layout && (layout == Preview || sends_context));
                assert!(error.contains(REFUSAL) && !is_decidable, "{case}: {error}");
                refusals += 1;
            }
            (Ok(()), Increment) => *expected.entry(name).or_default() += 1,
            (Ok(()), Add) => _ = expected.entry(name).or_default(),
            // The first request of a released client in a bucket of preview clients adds what is there already.
            (Ok(()), Remove) if layout == Released && !used.contains(&Released) && found.contains_key(&name) => {}
            (Ok(()), Remove) => _ = expected.remove(&name),
        }
        assert_eq!(found, *expected, "{case}");
        if !is_ambiguous {
            used.insert(layout);
        }
    }
    assert!(refusals > 0);
}
