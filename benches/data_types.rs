//! Measures how the cost of a small change depends on the size of the object. The rows and bytes must be the same at
//! every size. It also measures the time without fsync, and the memory of a server while a set grows to a million
//! members.
//!
//! `cargo bench --bench data_types` prints a table, compares writes to small and large objects, and then grows the set.
//! `… -- compare` runs only the comparison.

use std::hint::black_box;
use std::net::SocketAddr;
use std::path::Path as DirPath;
use std::time::Instant;

use bytes::Bytes;
use ombak::internals::domain::cell::{FieldKind, Path};
use ombak::internals::domain::datatype::value::ValueBuilder;
use ombak::internals::domain::datatype::{DataType, Operation};
use ombak::internals::domain::key::ObjectName;
use ombak::internals::message::Reply;
use ombak::internals::receipt::Receipt;
use ombak::internals::store::embedded::{Durability, EmbeddedOptions};

use requests::{fetch, set, update};
use support::{Connection, Server, frame};
use workbench::*;

#[path = "../tests/support/requests.rs"]
mod requests;
#[path = "../tests/support/mod.rs"]
mod support;
#[path = "../tests/support/workbench.rs"]
mod workbench;

const SIZES: [u64; 5] = [10, 1_000, 10_000, 100_000, 1_000_000];

fn main() {
    if std::env::args().any(|argument| argument == "compare") {
        return compare();
    }
    let dir = tempfile::tempdir().unwrap();
    let bench = Workbench::open(without_fsync(dir.path()));
    for size in SIZES {
        bench.grow_set(&set_of(size), size);
        bench.grow_map(&map_of(size), size);
    }
    print_counts(&bench);
    drop(bench);
    compare();
    grow_a_server();
}

/// The cache and the memtable have the default sizes of a server.
fn without_fsync(dir: &DirPath) -> EmbeddedOptions {
    EmbeddedOptions { durability: Durability::NoneForBenches, ..options(dir) }
}

fn set_of(size: u64) -> ObjectName {
    object("sets", format!("{size:010}"))
}

fn map_of(size: u64) -> ObjectName {
    object("maps", format!("{size:010}"))
}

/// Numbers up to `size`, evenly spread. They are the same in each run.
fn scattered(size: u64) -> impl FnMut() -> u64 {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state % size
    }
}

fn print_counts(bench: &Workbench) {
    println!("{:<42} {:>9} {:>5} {:>8} {:>5} {:>6} {:>8}", "", "size", "read", "scanned", "put", "bytes", "deleted");
    let print = |what: &str, size: u64, operation: &mut dyn FnMut(u64)| {
        let cost = bench.cost(operation);
        let (read, scanned, put, bytes) = (cost.read, cost.scanned, cost.put, cost.put_bytes);
        println!("{what:<42} {size:>9} {read:>5} {scanned:>8} {put:>5} {bytes:>6} {:>8}", cost.deleted);
    };
    for size in SIZES {
        print("add to a set", size, &mut |run| bench.update(&set_of(size), add([number(size + run)].into_iter())));
    }
    for size in SIZES {
        print("increment a counter of a map", size, &mut |_| {
            bench.update(&map_of(size), increment([number(size / 2)].into_iter()));
        });
    }
    for size in SIZES {
        print("is-member of a set", size, &mut |_| {
            is_member(bench, size, size / 2);
        });
    }
    for size in SIZES {
        print("read a counter of a map", size, &mut |_| read_counter(bench, size, size / 2));
    }
}

fn is_member(bench: &Workbench, size: u64, member: u64) -> bool {
    let (name, mut receipt) = (set_of(size), Receipt::default());
    bench.runtime.block_on(bench.engine.is_member(&name, &Path::root(), &number(member), &mut receipt)).unwrap()
}

fn read_counter(bench: &Workbench, size: u64, name: u64) {
    let mut value = ValueBuilder::new(DataType::Counter);
    let path = field(number(name), FieldKind::Counter);
    bench.runtime.block_on(bench.engine.value_at(&map_of(size), &path, &mut value, &mut Receipt::default())).unwrap();
    black_box(value.finish());
}

/// The number of objects that are written at the same time. The time of a single write depends mostly on how fast two
/// threads wake each other. That varies too much for a comparison.
const SIDE_BY_SIDE: u64 = 4;
/// There are many short rounds. Other work on the machine affects only a few of them, and so not the median.
const ROUNDS: usize = 24;
/// How many writes each object gets in a round.
const WRITES: u64 = 500;
const SMALL: u64 = 1_000;
const LARGE: u64 = 1_000_000;

/// Compares the time of a write to a large object with that to a small one in the same store. Their rounds alternate.
fn compare() {
    println!("\none write without fsync, {SIDE_BY_SIDE} at a time, {ROUNDS} rounds: min / median / max");
    compare_writes("add to a set", "sets", Workbench::grow_set, |number| add([number].into_iter()));
    compare_writes("increment a counter of a map", "maps", Workbench::grow_map, |name| increment([name].into_iter()));
}

fn compare_writes(
    what: &str,
    bucket_type: &'static str,
    grow: fn(&Workbench, &ObjectName, u64),
    operation: fn(Bytes) -> Operation,
) {
    let dir = tempfile::tempdir().unwrap();
    let bench = Workbench::open(without_fsync(dir.path()));
    let names = |size: u64| (0..SIDE_BY_SIDE).map(move |n| object(bucket_type, format!("{size:010}-{n}")));
    for size in [LARGE, SMALL] {
        names(size).for_each(|name| grow(&bench, &name, size));
    }
    let mut numbers = scattered(u64::MAX);
    let mut microseconds = |size: u64| {
        // Half of the members are new, and they are spread over the whole object.
        let mut operations = || (0..WRITES).map(|_| operation(number(numbers() % (2 * size)))).collect();
        let updates = names(size).map(|name| (name, operations())).collect();
        let started = Instant::now();
        bench.update_side_by_side(updates);
        started.elapsed().as_secs_f64() * 1e6 / (SIDE_BY_SIDE * WRITES) as f64
    };
    // The first round of each reads the objects into the cache, and does not count.
    for size in [SMALL, LARGE] {
        microseconds(size);
    }
    let rounds: Vec<_> = (0..ROUNDS).map(|_| [SMALL, LARGE].map(&mut microseconds)).collect();
    let spread = |of: &dyn Fn(&[f64; 2]) -> f64| {
        let mut all: Vec<f64> = rounds.iter().map(of).collect();
        all.sort_by(f64::total_cmp);
        format!("{:>6.2} / {:>6.2} / {:>6.2}", all[0], (all[(ROUNDS - 1) / 2] + all[ROUNDS / 2]) / 2.0, all[ROUNDS - 1])
    };
    println!("{what}");
    println!("  at {SMALL:>9}: {} µs", spread(&|[small, _]| *small));
    println!("  at {LARGE:>9}: {} µs", spread(&|[_, large]| *large));
    println!("  ratio       : {}", spread(&|[small, large]| large / small));
}

const CONNECTIONS: u64 = 64;
const MEMBERS: u64 = 1_000_000;

/// Many connections add single members, with fsync, until the set has a million. Then the whole set is fetched.
fn grow_a_server() {
    let server = Server::start();
    let mib = |bytes: Option<u64>| bytes.map_or("?".into(), |bytes| format!("{:.0} MiB", bytes as f64 / 1_048_576.0));
    println!("\na server's memory while one set grows, with the default store memory");
    println!("  at start: {}", mib(server.memory("VmRSS")));
    let started = Instant::now();
    for tenth in 0..10 {
        let address = server.address;
        std::thread::scope(|scope| {
            for connection in 0..CONNECTIONS {
                scope.spawn(move || add_singly(address, tenth, connection));
            }
        });
        let members = (tenth + 1) * MEMBERS / 10;
        let seconds = started.elapsed().as_secs_f64();
        println!("  {members:>9} members after {seconds:>4.0} s: {}", mib(server.memory("VmRSS")));
    }
    println!("  peak: {}", mib(server.memory("VmHWM")));
    // The first fetch also fills the cache. The others show what a reply costs.
    for _ in 0..3 {
        let before = server.memory("VmRSS");
        // This resets the peak.
        let _ = std::fs::write(format!("/proc/{}/clear_refs", server.pid()), "5");
        let (code, reply) = server.connect().call(80, &fetch("sets", "grown").encode());
        let size_bytes = Some(reply.len() as u64);
        let Reply::DtFetch(reply) = Reply::decode(code, reply.into()).unwrap() else { panic!("no value") };
        assert_eq!(reply.value.unwrap().set_value.len() as u64, MEMBERS);
        let peak = server.memory("VmHWM");
        println!("  a whole fetch of {}: {} before, peak {}", mib(size_bytes), mib(before), mib(peak));
    }
}

/// Adds the share of one connection in a tenth of the set, member by member. It sends a few requests before it waits.
fn add_singly(address: SocketAddr, tenth: u64, connection: u64) {
    const AHEAD: usize = 16;
    let range = MEMBERS / 10;
    let mut socket = Connection::open(address);
    let members: Vec<_> = (tenth * range..(tenth + 1) * range).filter(|n| n % CONNECTIONS == connection).collect();
    for few in members.chunks(AHEAD) {
        for member in few {
            let member = format!("{member:010}");
            let request = update("sets", "grown", set(&[&member], &[]));
            socket.send(&frame(request.code().number(), &request.encode()));
        }
        for _ in few {
            assert_eq!(socket.receive().0, 83);
        }
    }
}
