//! Counts what a server and Cassandra send to each other for each kind of request. A proxy between them reads the frames.
//!
//! `tests/cassandra/with.sh cargo bench --bench cassandra_traffic` prints the means as a table. The cluster must be one node
//! on this machine. What a server sends by itself, such as the renewals of its lease, is left out.

use std::collections::{HashMap, HashSet};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ombak::internals::message::generated::{RpbIndexReq, RpbPair};
use ombak::internals::message::{Reply, Request};

use requests::{counter, delete, fetch, get, in_counter, in_flag, in_register, in_set, map, put, set, update};
use support::Server;

#[path = "../tests/support/requests.rs"]
mod requests;
#[path = "../tests/support/mod.rs"]
mod support;

const KEYS: u32 = 50;
/// A tombstone is removed three seconds after its delete, which counts too. And no later read meets a fresh write.
const AFTERMATH: Duration = Duration::from_secs(5);
/// The tables that requests of clients use.
const TABLES: [&str; 4] = [".objects ", ".names ", ".buckets ", ".terms "];
/// The kinds of frames in Cassandra's protocol 4.
const PREPARE: u8 = 0x09;
const EXECUTE: u8 = 0x0a;
const BATCH: u8 = 0x0d;
const HEADER_BYTES: usize = 9;

#[derive(Default)]
struct Traffic {
    reads: u32,
    writes: u32,
    statements: u32,
    bytes_sent: u32,
    bytes_received: u32,
}

#[derive(Default)]
struct Tap {
    traffic: Traffic,
    /// The ids of the prepared statements about [`TABLES`].
    selects: HashSet<Vec<u8>>,
    changes: HashSet<Vec<u8>>,
}

/// What the answer to a frame is needed for.
enum Asked {
    Counted,
    Prepared { is_select: bool },
}

struct Frame {
    bytes: Vec<u8>,
    /// Without compression.
    body: Vec<u8>,
}

impl Frame {
    fn read(from: &mut TcpStream) -> io::Result<Frame> {
        let mut bytes = vec![0; HEADER_BYTES];
        from.read_exact(&mut bytes)?;
        let number = |bytes: &[u8]| u32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize;
        bytes.resize(HEADER_BYTES + number(&bytes[5..]), 0);
        from.read_exact(&mut bytes[HEADER_BYTES..])?;
        let body = &bytes[HEADER_BYTES..];
        let is_compressed = bytes[1] & 1 == 1 && !body.is_empty();
        let body =
            if is_compressed { lz4_flex::block::decompress(&body[4..], number(body)).unwrap() } else { body.to_vec() };
        Ok(Frame { bytes, body })
    }

    fn stream(&self) -> [u8; 2] {
        [self.bytes[2], self.bytes[3]]
    }

    fn short(&self, at: usize) -> u16 {
        u16::from_be_bytes([self.body[at], self.body[at + 1]])
    }

    fn id(&self, at: usize) -> &[u8] {
        &self.body[at + 2..][..self.short(at).into()]
    }
}

impl Tap {
    fn request(&mut self, frame: &Frame) -> Option<Asked> {
        let (id, statements) = match frame.bytes[4] {
            PREPARE => {
                let text = String::from_utf8_lossy(&frame.body[4..]);
                let is_select = text.starts_with("SELECT");
                return TABLES.iter().any(|table| text.contains(table)).then_some(Asked::Prepared { is_select });
            }
            EXECUTE => (frame.id(0), 1),
            BATCH => (frame.id(4), frame.short(1)),
            _ => return None,
        };
        if self.selects.contains(id) {
            self.traffic.reads += 1;
        } else if self.changes.contains(id) {
            self.traffic.writes += 1;
        } else {
            return None;
        }
        self.traffic.statements += u32::from(statements);
        self.traffic.bytes_sent += frame.bytes.len() as u32;
        Some(Asked::Counted)
    }

    fn answer(&mut self, frame: &Frame, asked: Asked) {
        match asked {
            Asked::Counted => self.traffic.bytes_received += frame.bytes.len() as u32,
            Asked::Prepared { is_select: true } => drop(self.selects.insert(frame.id(4).to_vec())),
            Asked::Prepared { is_select: false } => drop(self.changes.insert(frame.id(4).to_vec())),
        }
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream, mut look: impl FnMut(&Frame) + Send + 'static) {
    to.set_nodelay(true).unwrap();
    std::thread::spawn(move || -> io::Result<()> {
        loop {
            let frame = Frame::read(&mut from)?;
            look(&frame);
            to.write_all(&frame.bytes)?;
        }
    });
}

/// The driver expects the node's own address, so the proxy has only another port.
fn proxy(node: SocketAddr, tap: Arc<Mutex<Tap>>) -> SocketAddr {
    let listener = TcpListener::bind((node.ip(), 0)).unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for near in listener.incoming() {
            let (near, far) = (near.unwrap(), TcpStream::connect(node).unwrap());
            let open = Arc::new(Mutex::new(HashMap::new()));
            let (asking, asked) = (tap.clone(), open.clone());
            pass(near.try_clone().unwrap(), far.try_clone().unwrap(), move |frame| {
                let kind = asking.lock().unwrap().request(frame);
                asked.lock().unwrap().extend(kind.map(|kind| (frame.stream(), kind)));
            });
            let tap = tap.clone();
            pass(far, near, move |frame| {
                let asked = open.lock().unwrap().remove(&frame.stream());
                asked.into_iter().for_each(|asked| tap.lock().unwrap().answer(frame, asked));
            });
        }
    });
    address
}

/// A text that the driver cannot compress.
fn noise(bytes: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(bytes).collect()
}

fn plain(key: &str) -> Request {
    put("default", "b", key, &noise(1024))
}

fn indexed(key: &str) -> Request {
    let Request::Put(mut put) = plain(key) else { unreachable!() };
    let entry = RpbPair { key: Some("t_bin".into()), value: Some(key.to_owned().into()) };
    put.content.as_mut().unwrap().indexes.push(entry);
    Request::Put(put)
}

fn query(term: &str) -> Request {
    let (bucket, index, key) = (Some("b".into()), Some("t_bin".into()), Some(term.to_owned().into()));
    Request::Index(Box::new(RpbIndexReq { bucket, index, qtype: Some(0), key, ..RpbIndexReq::default() }))
}

fn four_fields(key: &str) -> Request {
    let (name, tag) = (in_register("name", &noise(64)), in_set("tags", &["member-000000000001"], &[]));
    update("maps", key, map(&[], &[in_counter("visits", 1), name, in_flag("active", true), tag]))
}

type Make = fn(&str) -> Request;

/// Each request is made once for every key, in this order. Those without a name only create objects.
const REQUESTS: [(&str, Make); 16] = [
    ("put of 1 KiB, new key", plain),
    ("put of 1 KiB, existing key", plain),
    ("get of 1 KiB", |key| get("default", "b", key)),
    ("put of 1 KiB with an index entry, new key", |key| indexed(&format!("i{key}"))),
    ("index query that finds one key", |key| query(&format!("i{key}"))),
    ("", |key| update("counters", key, counter(1))),
    ("increment of a counter", |key| update("counters", key, counter(1))),
    ("fetch of a counter", |key| fetch("counters", key)),
    ("", |key| update("sets", key, set(&[&noise(16)], &[]))),
    ("addition to a set", |key| update("sets", key, set(&[&noise(16)], &[]))),
    ("", |key| update("sets", key, set(&Vec::from_iter([(); 98].map(|()| noise(16)).iter().map(|m| &m[..])), &[]))),
    ("fetch of a set of 100 members", |key| fetch("sets", key)),
    ("", four_fields),
    ("update of four fields of a map", four_fields),
    ("fetch of that map", |key| fetch("maps", key)),
    ("delete", |key| delete("default", key)),
];

fn main() {
    let node = std::env::var("OMBAK_CASSANDRA_CONTACT_POINTS").expect("run this with tests/cassandra/with.sh");
    let tap = Arc::new(Mutex::default());
    let address = proxy(node.parse().unwrap(), tap.clone()).to_string();
    // With the longest lease, hardly a renewal or heartbeat is counted.
    let mut server =
        Server::start_with(&[("OMBAK_CASSANDRA_CONTACT_POINTS", &address), ("OMBAK_CASSANDRA_LEASE_MS", "600000")]);
    server.warnings();
    let mut connection = server.connect();
    println!("| request | reads | writes | statements | bytes sent | bytes received |\n|---|---|---|---|---|---|");
    for (name, make) in REQUESTS {
        // The first request also prepares statements, and writes the name of its bucket.
        for number in 0..=KEYS {
            let reply = connection.ask(&make(&format!("key-{number:012}")));
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
            if number == 0 {
                tap.lock().unwrap().traffic = Traffic::default();
            }
        }
        std::thread::sleep(AFTERMATH);
        let Traffic { reads, writes, statements, bytes_sent, bytes_received } = tap.lock().unwrap().traffic;
        let [reads, writes, statements, sent, received] =
            [reads, writes, statements, bytes_sent, bytes_received].map(|sum| f64::from(sum) / f64::from(KEYS));
        if !name.is_empty() {
            println!("| {name} | {reads:.1} | {writes:.1} | {statements:.1} | {sent:.0} | {received:.0} |");
        }
    }
}
