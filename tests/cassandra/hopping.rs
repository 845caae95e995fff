//! One client sends the same requests, one after another, to an embedded store, to one server over Cassandra, and to two
//! servers in turn. All answer alike. `OMBAK_TEST_REQUESTS` is their number, and `OMBAK_TEST_SEED` picks them.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::rpb_index_req::IndexQueryType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use openssl::ssl::{SslConnector, SslMethod, SslStream, SslVerifyMode};

use crate::requests::*;
use crate::support::{Connection, Server, frame, text};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const NAMES: [&str; 4] = ["p", "q", "r", "s"];
const USERS: &str = "add-user ann\nadd-source all 127.0.0.0/8 trust\nenable\n\
    grant riak_kv.get,riak_kv.put,riak_kv.delete,riak_kv.index,riak_kv.list_keys on any to ann\n\
    grant riak_core.get_bucket,riak_core.set_bucket on any to ann\n";

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |given| given.parse().unwrap())
}

fn some(text: &str) -> Option<Bytes> {
    Some(text.to_owned().into())
}

struct Client<'a> {
    servers: Vec<(&'a Server, SslStream<TcpStream>)>,
    random: Rng,
    /// The last two contexts of each type and key.
    contexts: HashMap<(&'static str, &'static str), [Bytes; 2]>,
    /// The requests, and their answers without what differs between stores.
    history: Vec<(String, String)>,
    /// The time in changes of grants and properties, which wait for the other servers.
    administration: Duration,
}

impl<'a> Client<'a> {
    fn new(servers: &[&'a Server]) -> Self {
        let log_in = |server: &'a Server| {
            let mut tls = SslConnector::builder(SslMethod::tls_client()).unwrap();
            tls.set_verify(SslVerifyMode::NONE);
            let mut stream = tls.build().connect("localhost", Connection::open(server.address).stream).unwrap();
            let login = Request::Auth(RpbAuthReq { user: some("ann"), password: some("") });
            assert!(matches!(call(&mut stream, &login), Reply::Auth));
            (server, stream)
        };
        let (servers, random) =
            (servers.iter().copied().map(log_in).collect(), Rng::with_seed(number("OMBAK_TEST_SEED", 1)));
        Self { servers, random, contexts: HashMap::new(), history: Vec::new(), administration: Duration::ZERO }
    }

    fn server(&mut self) -> &mut (&'a Server, SslStream<TcpStream>) {
        // It is the other server three times in four, so that no kind of request keeps to one.
        let turn = self.history.len() - self.history.len() / 4;
        let count = self.servers.len();
        &mut self.servers[turn % count]
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.usize(..choices.len())]
    }

    /// Returns the context in the answer.
    fn ask(&mut self, request: Request) -> Option<Bytes> {
        let stream = &mut self.server().1;
        let (mut reply, mut keys) = (call(stream, &request), Vec::new());
        while let Reply::ListKeys(page) = &mut reply {
            keys.append(&mut page.keys);
            if page.done() {
                break;
            }
            reply = receive(stream);
        }
        let shown = |content: &[RpbContent]| {
            let of =
                |one: &RpbContent| (one.value.len(), crc32fast::hash(&one.value), one.deleted, one.indexes.clone());
            format!("{:?}", content.iter().map(of).collect::<Vec<_>>())
        };
        let (answer, context) = match reply {
            // The value of a data type has its dots there.
            Reply::Get(got) if matches!(&request, Request::Get(get) if get.r#type() != b"default") => {
                (got.content.len().to_string(), got.vclock)
            }
            Reply::Get(got) => (shown(&got.content), got.vclock),
            Reply::Put(put) => (shown(&put.content), put.vclock),
            Reply::DtFetch(fetched) => (format!("{:?}", fetched.value), fetched.context),
            Reply::DtUpdate(mut updated) => {
                let context = updated.context.take();
                (format!("{updated:?}"), context)
            }
            Reply::Index(found) => (sorted(found.keys), None),
            Reply::ListKeys(_) => (sorted(keys), None),
            other => (format!("{other:?}"), None),
        };
        let request = match request {
            Request::Put(mut put) => {
                put.content.as_mut().unwrap().value.truncate(8);
                format!("{put:?}")
            }
            other => format!("{other:?}"),
        };
        self.history.push((request, answer));
        context
    }

    /// Asks about a key, and remembers the context.
    fn see(&mut self, of: (&'static str, &'static str), request: Request) {
        if let Some(context) = self.ask(request) {
            let contexts = self.contexts.entry(of).or_default();
            *contexts = [context, contexts[0].clone()];
        }
    }

    /// No context, that of a read just now, or an earlier one.
    fn context(&mut self, of: (&'static str, &'static str), read: Request) -> (Option<Bytes>, bool) {
        let (kind, earlier) = (self.random.u8(..4), self.random.usize(..2));
        match kind {
            0 => (None, true),
            1 => (self.contexts.get(&of).map(|contexts| contexts[earlier].clone()).filter(|it| !it.is_empty()), false),
            _ => (self.ask(read), true),
        }
    }

    fn step(&mut self) {
        let key = self.pick(&KEYS);
        match self.random.u32(..1000) {
            0..300 => self.on_data_type("maps", key),
            300..600 => self.on_data_type("sets", key),
            600..990 => self.on_object(key),
            _ => self.administer(),
        }
    }

    fn on_data_type(&mut self, bucket_type: &'static str, key: &'static str) {
        let (of, read) = ((bucket_type, key), fetch(bucket_type, key));
        let (context, op) = match self.random.u8(..20) {
            0..5 => return self.see(of, read),
            5 => {
                let vclock = self.random.bool().then(|| self.ask(get(bucket_type, "b", key))).flatten();
                return self.delete(bucket_type, key, vclock);
            }
            6..13 => (None, self.addition(bucket_type)),
            _ => {
                let (context, is_current) = self.context(of, read);
                (context, self.removal(bucket_type, is_current))
            }
        };
        let return_body = Some(self.random.u8(..4) == 0);
        self.see(
            of,
            Request::DtUpdate(Box::new(DtUpdateReq { context, return_body, ..update_req(bucket_type, key, op) })),
        );
    }

    fn addition(&mut self, bucket_type: &str) -> DtOp {
        // Some sets get larger than the first page of a read.
        let count = if self.random.u8(..40) == 0 { 300 } else { 0 };
        let many: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        let adds = [vec![self.pick(&NAMES), self.pick(&NAMES)], many.iter().map(String::as_str).collect()].concat();
        if bucket_type == "sets" {
            return set(&adds, &[]);
        }
        let (name, value) = (self.pick(&NAMES), self.random.u32(..).to_string());
        let mut updates = vec![in_register(name, &value), in_flag(name, self.random.bool()), in_set(name, &adds, &[])];
        updates.extend([in_map("inner", &[], &updates), in_counter(name, 1)]);
        updates.retain(|_| self.random.bool());
        map(&[], &updates)
    }

    /// An earlier context removes the shares of some servers from a counter, and that depends on who has counted.
    fn removal(&mut self, bucket_type: &str, may_remove_counters: bool) -> DtOp {
        let (name, member) = (self.pick(&NAMES), self.pick(&NAMES));
        let kind = self.pick(&[MapFieldType::Register, MapFieldType::Flag, MapFieldType::Set]);
        match self.random.u8(..8) {
            _ if bucket_type == "sets" => set(&[], &[member]),
            0 => map(&[field("inner", MapFieldType::Map)], &[]),
            1 if may_remove_counters => map(&[field(name, MapFieldType::Counter)], &[]),
            2 => map(&[], &[in_set(name, &[], &[member]), in_flag(name, false)]),
            3 => map(&[], &[in_map("inner", &[field(name, kind)], &[])]),
            _ => map(&[field(name, kind)], &[]),
        }
    }

    fn delete(&mut self, bucket_type: &str, key: &str, vclock: Option<Bytes>) {
        let Request::Delete(request) = delete(bucket_type, key) else { panic!() };
        self.ask(Request::Delete(RpbDelReq { vclock, ..request }));
    }

    fn on_object(&mut self, key: &'static str) {
        let (of, read) = (("default", key), get("default", "b", key));
        match self.random.u8(..40) {
            0..12 => self.see(of, read),
            12..16 => {
                let (vclock, _) = self.context(of, read);
                self.delete("default", key, vclock);
            }
            16 => drop(self.ask(Request::ListKeys(RpbListKeysReq { bucket: some("b"), ..Default::default() }))),
            17..19 => {
                let (index, qtype, key) = (some("n_bin"), Some(IndexQueryType::Eq.into()), some(self.pick(&NAMES)));
                self.ask(Request::Index(Box::new(RpbIndexReq {
                    bucket: some("b"),
                    index,
                    qtype,
                    key,
                    ..Default::default()
                })));
            }
            _ => {
                let size = if self.random.u8(..30) == 0 { self.random.usize(..=1_000_000) } else { 100 };
                let value = format!("{:08x}", self.random.u32(..)).repeat(size / 8);
                let Request::Put(mut put) = put("default", "b", key, &value) else { panic!() };
                put.content
                    .as_mut()
                    .unwrap()
                    .indexes
                    .push(RpbPair { key: some("n_bin"), value: some(self.pick(&NAMES)) });
                (put.vclock, put.return_body) = (self.context(of, read).0, Some(self.random.u8(..4) == 0));
                put.if_not_modified = Some(put.vclock.is_some() && self.random.u8(..8) == 0);
                self.see(of, Request::Put(put));
            }
        }
    }

    /// The request after a change shows whether it holds.
    fn administer(&mut self) {
        let began = Instant::now();
        if self.random.bool() {
            let props = Some(RpbBucketProps { allow_mult: Some(self.random.bool()), ..Default::default() });
            self.ask(Request::SetBucket(Box::new(RpbSetBucketReq { bucket: some("b"), props, ..Default::default() })));
            self.ask(Request::GetBucket(RpbGetBucketReq { bucket: some("b"), r#type: None }));
        } else {
            for command in ["security revoke riak_kv.get on any from ann", "security grant riak_kv.get on any to ann"] {
                let printed = self.server().0.printed(&command.split(' ').collect::<Vec<_>>());
                self.history.push((command.to_owned(), printed));
                self.ask(get("default", "b", "none"));
            }
        }
        self.administration += began.elapsed();
    }
}

fn sorted(mut keys: Vec<Bytes>) -> String {
    keys.sort();
    keys.iter().map(|key| text(key)).collect()
}

fn call(stream: &mut SslStream<TcpStream>, request: &Request) -> Reply {
    stream.write_all(&frame(request.code().number(), &request.encode())).unwrap();
    receive(stream)
}

fn receive(stream: &mut SslStream<TcpStream>) -> Reply {
    let mut head = [0; 5];
    stream.read_exact(&mut head).unwrap();
    let mut payload = vec![0; u32::from_be_bytes(head[..4].try_into().unwrap()) as usize - 1];
    stream.read_exact(&mut payload).unwrap();
    Reply::decode(head[4], payload.into()).unwrap()
}

/// A server with logins. Without a keyspace it has the embedded store.
fn start(dir: &Path, keyspace: Option<&str>) -> Server {
    let [certificate, key, users] = ["certificate", "key", "users"].map(|name| dir.join(name).display().to_string());
    let keyspace = keyspace.map(|name| format!("{name}_{}", std::process::id()));
    let mut env = vec![
        ("OMBAK_TLS_CERTIFICATE_FILE", &certificate[..]),
        ("OMBAK_TLS_KEY_FILE", &key),
        ("OMBAK_SECURITY_FILE", &users),
        ("OMBAK_HTTP_LISTEN", "off"),
        // Otherwise answers would depend on the time.
        ("OMBAK_DELETE_MODE", "keep"),
        // The client removes fields without a context. Otherwise answers would depend on a connection's earlier requests.
        ("OMBAK_MAP_OP_LAYOUT", "released"),
    ];
    env.push(keyspace.as_ref().map_or(("OMBAK_STORE", "embedded"), |name| ("OMBAK_CASSANDRA_KEYSPACE", name)));
    let mut server = Server::start_with(&env);
    // It warns of objects with many siblings.
    server.warnings();
    server
}

#[test]
fn a_client_that_hops_gets_the_answers_of_the_embedded_store() {
    let dir = tempfile::tempdir().unwrap();
    let new_key =
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key -out certificate";
    assert!(Command::new("openssl").args(new_key.split(' ')).current_dir(&dir).output().unwrap().status.success());
    std::fs::write(dir.path().join("users"), USERS).unwrap();
    let [embedded, alone, one, other] =
        [None, Some("alone"), Some("hop"), Some("hop")].map(|name| start(dir.path(), name));
    let mut clients = [&[&embedded][..], &[&alone], &[&one, &other]].map(Client::new);
    // The clients take turns, so that a node which gets faster or slower affects all.
    let (mut times, mut done) = ([Duration::ZERO; 3], 0);
    while done < number("OMBAK_TEST_REQUESTS", 1_000) as usize {
        let (checked, goal) = (done, done + 500);
        for (client, time) in clients.iter_mut().zip(&mut times) {
            let began = Instant::now();
            while client.history.len() < goal {
                client.step();
            }
            *time += began.elapsed();
        }
        done = clients[0].history.len();
        for (client, servers) in clients[1..].iter().zip(["one server", "two servers"]) {
            let differs = (checked..done).find(|&at| client.history[at].1 != clients[0].history[at].1);
            if let Some(at) = differs {
                let lines = client.history[..=at].iter().map(|(request, answer)| format!("{request}\n    {answer}\n"));
                let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("hopping.txt");
                std::fs::write(&file, lines.collect::<String>()).unwrap();
                let ((request, answer), right) = (&client.history[at], &clients[0].history[at].1);
                panic!("{request} to {servers}:\n{answer:.400}\nshould be {right:.400}\nall requests: {file:?}");
            }
        }
    }
    let rate = |at: usize, left_out: Duration| done as f64 / (times[at] - left_out).as_secs_f64();
    let [all, of_data] = [0, 1].map(|leave_out| [1, 2].map(|at| rate(at, clients[at].administration * leave_out)));
    println!(
        "{done} requests; a second through one server and through two: {all:.0?}, and without administration {of_data:.0?}"
    );
}

/// Prints the times, which `tests/long.sh hopping` measures at full size.
#[test]
fn a_key_that_two_servers_have_overwritten_in_turn_has_its_last_value() {
    let keyspace = format!("in_turn_{}", std::process::id());
    let servers = [(); 2].map(|()| Server::start_with(&[("OMBAK_CASSANDRA_KEYSPACE", &keyspace)]));
    let (mut connections, count) =
        (servers.each_ref().map(Server::connect), number("OMBAK_TEST_REQUESTS", 200) as usize);
    for (key, round) in (0..=count).map(|round| ("old", round)).chain([("new", count)]) {
        let reply = connections[round % 2].ask(&put("default", "b", key, &format!("{round:100}")));
        assert!(matches!(reply, Reply::Put(_)), "{reply:?}");
    }
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..count.min(2_000) {
        for (key, times) in ["old", "new"].into_iter().zip(&mut times) {
            let began = Instant::now();
            let Reply::Get(found) = connections[count % 2].ask(&get("default", "b", key)) else { panic!() };
            times.push(began.elapsed());
            assert_eq!(found.content.iter().map(|one| text(&one.value)).collect::<Vec<_>>(), [format!("{count:100}")]);
        }
    }
    let [old, new] = times.map(|mut times| {
        times.sort();
        times[times.len() / 2]
    });
    println!("{count} requests have overwritten a key; the median get takes {old:?}, and that of a new key {new:?}");
}
