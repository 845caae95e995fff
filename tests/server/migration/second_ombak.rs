//! Imports from another Ombak: while the import and its server are killed, with planted differences, and with a login.

use std::io::{self, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use ombak::internals::message::generated::{RpbBucketProps, RpbSetBucketReq};
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use super::any_store::source::read_frame;
use super::any_store::{INCOMPLETE, Running, import, imported, spawn_import};
use crate::export::any_store::{exported, imported as load};
use crate::requests::delete;
use crate::support::{PATIENCE, Server, frame, sized, text};

const TYPES: &str = "--type default --type mult --type counters --type sets --type gsets --type maps";
const GET_REPLY: u8 = 10;

/// A line of an export. `kind` is a bucket type, or the part of a plain object that has the number.
fn line(kind: &str, key: &str, number: usize) -> Json {
    let or_zero = |part| if kind == part { number } else { 0 };
    let plain = json!({
        "value": format!("{key} {}", or_zero("value")),
        "content_type": "text/plain",
        "meta": [["m", or_zero("metadata").to_string()]],
        "indexes": [["n_int", or_zero("index").to_string()]],
    });
    let members = json!(["a", format!("m{number}")]);
    let (bucket_type, mut line) = match kind {
        "counters" => (kind, json!({"type": "counter", "value": number})),
        "sets" => (kind, json!({"type": "set", "value": members})),
        "gsets" => (kind, json!({"type": "gset", "value": members})),
        "maps" => {
            let inner = json!({"c_counter": -3, "s_set": members, "off_flag": false});
            (kind, json!({"type": "map", "value": {"r_register": key, "f_flag": true, "m_map": inner}}))
        }
        "mult" => (kind, json!({"siblings": vec![plain; 2 + number % 2]})),
        _ => ("default", json!({"siblings": [plain]})),
    };
    (line["bucket_type"], line["bucket"], line["key"]) = (bucket_type.into(), "b".into(), key.into());
    line
}

const KINDS: [&str; 8] = ["value", "metadata", "index", "mult", "counters", "sets", "gsets", "maps"];

fn load_all(server: &Server, lines: impl Iterator<Item = Json>) {
    load(server, lines.map(|line| format!("{line}\n")).collect::<String>());
}

fn source_with(lines: impl Iterator<Item = Json>) -> Server {
    let source = Server::start();
    source.create_type("mult", "{}");
    load_all(&source, lines);
    source
}

/// Passes on as many replies to gets as `left` says, and then says so. Connections that want more stand still.
fn gate(source: SocketAddr, left: Arc<AtomicI64>, reached: mpsc::Sender<()>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (mut server, left, reached) = (TcpStream::connect(source).unwrap(), left.clone(), reached.clone());
            client.set_nodelay(true).and(server.set_nodelay(true)).unwrap();
            let (mut requests, mut replies) =
                (client.try_clone().unwrap(), BufReader::new(server.try_clone().unwrap()));
            thread::spawn(move || {
                let _ = io::copy(&mut requests, &mut server);
                server.shutdown(Shutdown::Both)
            });
            thread::spawn(move || -> io::Result<()> {
                loop {
                    let (code, payload) = read_frame(&mut replies)?;
                    match if code == GET_REPLY { left.fetch_sub(1, Ordering::SeqCst) } else { 1 } {
                        1.. => client.write_all(&frame(code, &payload))?,
                        0 => return reached.send(()).map_err(io::Error::other),
                        _ => return Ok(()),
                    }
                }
            });
        }
    });
    address
}

#[test]
fn an_import_that_is_killed_ten_times_ends_equal() {
    let objects: usize =
        std::env::var("OMBAK_TEST_OBJECTS").map_or(sized(960, 3000), |objects| objects.parse().unwrap());
    let source = source_with((0..objects).map(|number| line(KINDS[number % 8], &format!("k{number}"), number / 8)));
    let dir = tempfile::tempdir().unwrap();
    let mut target = Server::start_on(&dir.path().join("data"), &[]);
    let (left, (reached, when_reached)) = (Arc::new(AtomicI64::new(0)), mpsc::channel());
    let from = gate(source.address, left.clone(), reached);
    let options = format!("{TYPES} --readers {}", if objects < 100_000 { 2 } else { 8 });
    for round in 0..10 {
        left.store(objects as i64 / 12, Ordering::SeqCst);
        let mut running = Running(spawn_import(&target, from, &options));
        when_reached.recv_timeout(PATIENCE * 5).unwrap();
        if round % 2 == 0 {
            target.kill();
            assert_eq!(running.0.wait().unwrap().code(), Some(1));
            target = Server::start_on(&dir.path().join("data"), &[]);
        }
    }
    left.store(i64::MAX, Ordering::SeqCst);
    let (lines, last) = imported(&target, from, &options, 0);
    println!("{last}");
    assert!(lines.is_empty() && last.starts_with(&format!("{objects} keys, ")), "{lines:?} {last}");
    let gets = i64::MAX - left.load(Ordering::SeqCst);
    assert!(last.contains(" copied before") && gets < objects as i64 * 9 / 10, "{gets} gets: {last}");

    let lines = exported(&source, &[]);
    assert!(lines.len() == objects && lines == exported(&target, &[]));
    let [there, here] = [&source, &target].map(|server| server.printed(&["index", "b", "n_int", "0", "999999999"]));
    assert!(here.lines().count() >= objects / 8 * 3 && here == there);
    let verified = imported(&target, source.address, &format!("{TYPES} --verify"), 0).1;
    assert_eq!(verified, format!("{objects} keys, {objects} equal; no problems"));
    // Now it has ended, so the next one reads everything.
    assert_eq!(imported(&target, from, TYPES, 0).1, format!("{objects} keys, {objects} unchanged; no problems"));
}

#[test]
fn verify_finds_twenty_planted_differences_of_each_kind() {
    let lines = |kinds: &[&'static str], count, number| {
        let keys: Vec<_> =
            kinds.iter().flat_map(|&kind| (0..count).map(move |at| (kind, format!("{kind}{at}")))).collect();
        keys.into_iter().map(move |(kind, key)| line(kind, &key, number))
    };
    let in_bucket = |at| json!({"bucket": format!("props{at}"), "key": "k", "siblings": [{"value": "v"}]});
    let source =
        source_with(lines(&KINDS, 25, 0).chain(lines(&["missing", "extra"], 25, 0)).chain((0..25).map(in_bucket)));
    let (target, verify) = (Server::start(), format!("{TYPES} --verify"));
    imported(&target, source.address, TYPES, 0);
    assert_eq!(imported(&target, source.address, &verify, 0).1, "275 keys, 275 equal; no problems");

    // Half of the kinds change there, and the others here.
    load_all(&source, lines(&KINDS[..4], 20, 1));
    load_all(&target, lines(&KINDS[4..], 20, 1));
    let (mut there, mut here, mut planted) = (source.connect(), target.connect(), Vec::new());
    for at in 0..20 {
        assert_eq!(here.ask(&delete("default", &format!("missing{at}"))), Reply::Delete);
        assert_eq!(there.ask(&delete("default", &format!("extra{at}"))), Reply::Delete);
        let props = Some(RpbBucketProps { r: Some(1), ..RpbBucketProps::default() });
        let set = RpbSetBucketReq { bucket: Some(format!("props{at}").into()), props, r#type: None };
        assert_eq!(there.ask(&Request::SetBucket(Box::new(set))), Reply::SetBucket);
        planted.extend([
            format!("default/b/missing{at}: missing on this server"),
            format!("default/b/extra{at}: the object exists only on this server"),
            format!("default/b/value{at}: the object's value differs"),
            format!("default/b/metadata{at}: the object's metadata differs"),
            format!("default/b/index{at}: the object's index entries differ"),
            format!("mult/b/mult{at}: the object's sibling count differs"),
            format!("default/props{at}: its properties differ: r"),
        ]);
        planted.extend(KINDS[4..].iter().map(|kind| format!("{kind}/b/{kind}{at}: the object's CRDT value differs")));
    }
    planted.sort();
    let before = exported(&target, &[]);
    let (found, last) = imported(&target, source.address, &verify, INCOMPLETE);
    assert_eq!(found, planted);
    assert_eq!(last, "275 keys, 75 equal, 200 different; 220 problems");
    assert!(before == exported(&target, &[]));
}

#[test]
fn the_source_may_want_tls_and_a_login_that_can_only_read() {
    let dir = tempfile::tempdir().unwrap();
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=riak -keyout key -out pem \
                   -addext subjectAltName=IP:127.0.0.1";
    assert!(Command::new("openssl").args(request.split(' ')).current_dir(&dir).output().unwrap().status.success());
    let [pem, key, password] = ["pem", "key", "password"].map(|name| dir.path().join(name).display().to_string());
    let mut source = Server::start_with(&[
        ("OMBAK_TLS_CERTIFICATE_FILE", &pem),
        ("OMBAK_TLS_KEY_FILE", &key),
        ("OMBAK_TLS_REQUIRED", "false"),
        ("OMBAK_PASSWORD_HASH", "argon2id"),
    ]);
    source.printed(&["put", "b", "k", "secret"]);
    source.printed(&["update", "hlls/b", "k", r#"{"add":"x"}"#]);
    let rights = "riak_kv.get,riak_kv.list_keys,riak_kv.list_buckets,riak_core.get_bucket,riak_core.get_bucket_type";
    let setup = format!(
        "add-user ann password=right; add-source all 127.0.0.1/32 password; grant {rights} on any to ann; enable"
    );
    for command in setup.split("; ") {
        source.printed(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    }
    let (target, login) = (Server::start(), format!("--user ann --password-file {password} --retries 0"));
    std::fs::write(&password, "wrong\n").unwrap();
    for (options, reason) in [
        (String::new(), "log in with --user"),
        (login.clone(), "certificate"),
        (format!("{login} --tls-ca {pem}"), "Authentication failed"),
        (format!("{login} --tls-ca {pem}.missing"), "pem.missing"),
    ] {
        let output = import(&target, source.address, &options);
        assert!(
            !output.status.success() && (text(&output.stdout) + &text(&output.stderr)).contains(reason),
            "{output:?}"
        );
    }
    std::fs::write(&password, "right\r\n").unwrap();
    let options = format!("{login} --tls-ca {pem} --type default --type hlls");
    let (lines, _) = imported(&target, source.address, &options, INCOMPLETE);
    assert_eq!(
        lines,
        ["hlls/b/k: the source is an Ombak server, which returns only the estimate of a HyperLogLog: \
             use `ombak export` on the source"]
    );
    assert_eq!(exported(&target, &[])[0]["siblings"][0]["value"], "secret");
    source.warnings();
}

#[test]
fn following_removes_only_objects_that_came_from_the_same_source() {
    let [first, second] =
        [["a", "b", "c"], ["x", "y", "z"]].map(|keys| source_with(keys.into_iter().map(|key| line("maps", key, 1))));
    let (server, follow) = (Server::start(), "--type maps --follow --passes 1");
    let keys = || server.printed(&["keys", "maps/b"]).replace('\n', "");
    imported(&server, first.address, "--type maps", 0);
    imported(&server, second.address, "--type maps", 0);
    second.printed(&["del", "maps/b", "x"]);
    let (problems, summary) = imported(&server, second.address, follow, INCOMPLETE);
    assert!(problems.concat().contains("--same-source") && summary.contains("3 from another source"), "{summary}");
    assert_eq!(keys(), "abcyz");

    // Another node of the first cluster takes over the objects that it has.
    let node = gate(first.address, Arc::new(AtomicI64::new(i64::MAX)), mpsc::channel().0);
    for (deleted, left) in [("a", "abcyz"), ("b", "acyz")] {
        first.printed(&["del", "maps/b", deleted]);
        imported(&server, node, follow, INCOMPLETE);
        assert_eq!(keys(), left);
    }
    imported(&server, node, &format!("{follow} --same-source"), 0);
    assert_eq!(keys(), "c");
}
