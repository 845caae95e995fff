//! Compares a server over Cassandra with a program that sends the same statements through the bare driver. Both use the
//! same cluster and the same options of the driver, and take turns.
//!
//! `CASSANDRA_COMMITLOG_SYNC=periodic tests/cassandra/with.sh cargo bench --bench cassandra [WORKLOAD...]` prints the median
//! of each figure, and the median of its ratios. Without the first variable, all writes wait for the node's next sync, and
//! their latencies say little. These variables are read too:
//!
//! - `OMBAK_BENCH_ROUNDS`: the number of rounds (default: 5)
//! - `OMBAK_BENCH_SECONDS`: the time of each measurement (default: 5)
//! - `OMBAK_BENCH_RATE`: the requests per second at which latencies are compared (default: 1000). The node, the server and
//!   the bare program may share processors. At a lower rate, they wait less for each other.
//!
//! An engine in this process finds the statements: its database records what a request reads and writes. The bare
//! program repeats this for other keys under new timestamps.

use std::collections::HashMap;
use std::process::Output;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ombak::internals::domain::dot::Time;
use ombak::internals::engine::{Engine, EngineOptions};
use ombak::internals::message::{Reply, Request};
use ombak::internals::service::{Answer as ServiceAnswer, ClientState, Service};
use ombak::internals::store::cassandra::database::{
    Answer, Bookmark, Change, ClockReading, Consistency, Database, Mutation, Page, Part, Partition, Query, Slot, Table,
};
use ombak::internals::store::cassandra::session::{CassandraSession, connect};
use ombak::internals::store::cassandra::statements::{Statement, Value};
use ombak::internals::store::cassandra::{CassandraOptions, CassandraStore, SystemClock, setup};
use scylla::client::session::Session;
use scylla::response::PagingState;
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use serde_json::Value as Json;
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep_until};

use cluster::{cluster_options, create_tables};
use requests::{counter, get, in_counter, in_flag, in_register, in_set, map, put, set, update};
use support::Server;

#[path = "../tests/cassandra/cluster.rs"]
mod cluster;
#[path = "../tests/support/requests.rs"]
mod requests;
#[path = "../tests/support/service.rs"]
mod service;
#[path = "../tests/support/mod.rs"]
mod support;

const KEYS: u64 = 1_000;
const CONNECTIONS: u64 = 64;
const VALUE_BYTES: usize = 1_024;
/// A new node is slow until it has compiled its own code.
const WARM_UP_SECONDS: &str = "30";
/// Linux counts the CPU time of a process in these units.
const TICKS_PER_SECOND: f64 = 100.0;

type Make = fn(&str) -> Request;

/// The same requests as those of `ombak bench`.
const WORKLOADS: [(&str, Make); 5] = [
    ("put", |key| put("default", "b", key, &"v".repeat(VALUE_BYTES))),
    ("get", |key| get("default", "b", key)),
    ("set", |key| update("sets", key, set(&["member-000000000001"], &[]))),
    ("counter", |key| update("counters", key, counter(1))),
    ("map", |key| {
        let fields = [
            in_counter("visits", 1),
            in_register("name", &"v".repeat(64)),
            in_flag("active", true),
            in_set("tags", &["member-000000000001"], &[]),
        ];
        update("maps", key, map(&[], &fields))
    }),
];

fn key(number: u64) -> String {
    format!("key-{number:012}")
}

fn now() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros()).unwrap()
}

#[derive(Clone)]
enum Step {
    Read(Query),
    Write(Mutation),
}

/// Passes everything to the database, and records the statements about objects.
struct Recorder {
    session: CassandraSession,
    steps: Mutex<Vec<Step>>,
}

impl Recorder {
    fn record(&self, step: Step) {
        let (Step::Read(Query { partition, .. }) | Step::Write(Mutation { partition, .. })) = &step;
        // The store writes its progress and its heartbeat in the background.
        if partition.key.get(1) != Some(&Part::Blob(Bytes::from_static(&[0]))) {
            self.steps.lock().unwrap_or_else(PoisonError::into_inner).push(step);
        }
    }

    fn take(&self) -> Vec<Step> {
        std::mem::take(&mut *self.steps.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Database for Recorder {
    fn read(&self, query: Query, consistency: Consistency, timeout: Duration) -> Answer<'_, Page> {
        self.record(Step::Read(query.clone()));
        self.session.read(query, consistency, timeout)
    }

    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, timeout: Duration) -> Answer<'a, ()> {
        self.record(Step::Write(mutation.clone()));
        self.session.write(mutation, consistency, timeout)
    }

    fn partitions(&self, table: Table, after: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        self.session.partitions(table, after)
    }

    fn identity(&self) -> Answer<'_, u64> {
        self.session.identity()
    }

    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> Answer<'a, ()> {
        self.session.settle_type(bucket_type, replicas)
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        self.session.bucket_types()
    }

    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool> {
        self.session.claim(claimed, holder, lifetime, renews)
    }

    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()> {
        self.session.give_up(claimed, holder)
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        self.session.clocks()
    }

    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>> {
        self.session.slot(number)
    }

    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool> {
        self.session.put_slot(number, since, slot)
    }

    fn records_version(&self) -> Answer<'_, u64> {
        self.session.records_version()
    }

    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        self.session.records()
    }

    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool> {
        self.session.put_record(since, version, name, value)
    }
}

/// Records the steps of each workload. The request is the third one for its key, so the object exists and its name is
/// known.
async fn record(keyspace: &str) -> HashMap<&'static str, Vec<Step>> {
    let options = cluster_options(keyspace);
    create_tables(&options).await;
    let session = setup::open(&options).await.unwrap();
    let recorder = Arc::new(Recorder { session, steps: Mutex::default() });
    let store = CassandraStore::open(recorder.clone(), Arc::new(SystemClock), CassandraOptions::new(1)).await.unwrap();
    let engine_options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
    let engine = Engine::start(Arc::new(store), engine_options).await.unwrap();
    let service = Service::new(engine, service::options());
    let mut state = service::client();
    let mut recorded = HashMap::new();
    for (name, make) in WORKLOADS {
        for _ in 0..3 {
            recorder.take();
            answer(&service, &mut state, make(&key(0))).await;
        }
        recorded.insert(name, recorder.take());
    }
    recorded
}

async fn answer(service: &Service, state: &mut ClientState, request: Request) {
    let answer = service.answer(state, request.code().number(), &request.encode()).await;
    let ServiceAnswer::Reply(reply, _) = answer else { panic!("one reply was expected") };
    assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
}

/// Repeats recorded steps with the driver alone.
struct Bare {
    session: Session,
    statements: HashMap<String, PreparedStatement>,
    keyspace: String,
    steps: Vec<Step>,
    recorded: u64,
}

impl Bare {
    async fn new(keyspace: &str, steps: Vec<Step>) -> Self {
        let mut bare = Self {
            session: connect(&cluster_options(keyspace)).await.unwrap(),
            statements: HashMap::new(),
            keyspace: keyspace.to_owned(),
            recorded: newest(&steps),
            steps,
        };
        for step in &bare.steps {
            let statements: Vec<Statement> = match step {
                Step::Read(query) => vec![Statement::of_query(query).0],
                Step::Write(Mutation { partition, changes }) => {
                    changes.iter().map(|change| Statement::of_change(partition, change).0).collect()
                }
            };
            for statement in statements {
                let text = statement.text(keyspace);
                let mut prepared = bare.session.prepare(text.clone()).await.unwrap();
                prepared.set_is_idempotent(true);
                bare.statements.insert(text, prepared);
            }
        }
        bare
    }

    async fn request(&self, key: Bytes) {
        let later = now().saturating_sub(self.recorded);
        for step in &self.steps {
            match step {
                Step::Read(query) => {
                    let query = Query { partition: moved(&query.partition, &key), ..query.clone() };
                    let (statement, values) = Statement::of_query(&query);
                    let prepared = &self.statements[&statement.text(&self.keyspace)];
                    let page = self.session.execute_single_page(prepared, values, PagingState::start());
                    page.await.unwrap().0.into_rows_result().unwrap();
                }
                Step::Write(mutation) => {
                    let partition = moved(&mutation.partition, &key);
                    let changes: Vec<_> = mutation.changes.iter().map(|change| postponed(change, later)).collect();
                    let mut batch = Batch::new(BatchType::Unlogged);
                    batch.set_is_idempotent(true);
                    let mut all_values: Vec<Vec<Value<'_>>> = Vec::new();
                    for change in &changes {
                        let (statement, values) = Statement::of_change(&partition, change);
                        batch.append_statement(self.statements[&statement.text(&self.keyspace)].clone());
                        all_values.push(values);
                    }
                    self.session.batch(&batch, all_values).await.unwrap();
                }
            }
        }
    }
}

/// The greatest timestamp of the steps.
fn newest(steps: &[Step]) -> u64 {
    let writes = steps.iter().filter_map(|step| if let Step::Write(mutation) = step { Some(mutation) } else { None });
    let time = |change: &Change| match change {
        Change::Put { time, .. } | Change::Clear { time, .. } | Change::Delete { time, .. } => time.0,
    };
    writes.flat_map(|mutation| &mutation.changes).map(time).max().unwrap_or_default()
}

/// The same partition of another object.
fn moved(partition: &Partition, key: &Bytes) -> Partition {
    let mut partition = partition.clone();
    *partition.key.last_mut().unwrap() = Part::Blob(key.clone());
    partition
}

fn postponed(change: &Change, by: u64) -> Change {
    let mut change = change.clone();
    match &mut change {
        Change::Put { time, .. } | Change::Clear { time, .. } | Change::Delete { time, .. } => {
            *time = Time(time.0 + by)
        }
    }
    change
}

/// The figures of one measurement.
#[derive(Clone, Copy)]
struct Figures {
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
    cpu_us: f64,
}

/// The CPU time of a process in seconds.
fn cpu_seconds(process: &str) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap().split(' ').collect();
    (fields[11].parse::<f64>().unwrap() + fields[12].parse::<f64>().unwrap()) / TICKS_PER_SECOND
}

/// Measures the bare program. With a rate, requests are due at even intervals, and latencies count from then. But if the
/// connection was idle, they count from the moment at which it woke, since timers of the runtime are late by up to 1 ms.
async fn measure_bare(bare: Arc<Bare>, rate: Option<u64>, seconds: u64) -> Figures {
    let (begin, cpu) = (Instant::now(), cpu_seconds("self"));
    let end = begin + Duration::from_secs(seconds);
    let connections = (0..CONNECTIONS).map(|connection| {
        let bare = bare.clone();
        tokio::spawn(async move {
            let mut random = fastrand::Rng::with_seed(connection);
            let mut latencies = Vec::new();
            let pause = rate.map(|rate| Duration::from_secs(CONNECTIONS) / u32::try_from(rate).unwrap());
            let first = begin + pause.unwrap_or_default() * u32::try_from(connection).unwrap() / CONNECTIONS as u32;
            let mut due = first;
            while due < end {
                let is_idle = Instant::now() < due;
                sleep_until(due).await;
                let began = if is_idle { Instant::now() } else { due };
                bare.request(key(random.u64(..KEYS)).into()).await;
                latencies.push(began.elapsed().as_micros() as u64);
                due = pause.map_or_else(Instant::now, |pause| due + pause);
            }
            latencies
        })
    });
    let mut latencies = Vec::new();
    for connection in connections.collect::<Vec<_>>() {
        latencies.extend(connection.await.unwrap());
    }
    let (elapsed, cpu) = (begin.elapsed(), cpu_seconds("self") - cpu);
    latencies.sort_unstable();
    let count = latencies.len();
    Figures {
        per_second: count as f64 / elapsed.as_secs_f64(),
        p50_us: latencies[count / 2] as f64,
        p99_us: latencies[count * 99 / 100] as f64,
        cpu_us: cpu * 1e6 / count as f64,
    }
}

/// Measures the server with `ombak bench`.
fn measure_server(server: &Server, workload: &str, rate: Option<u64>, seconds: u64) -> Figures {
    let cpu = cpu_seconds(&server.pid().to_string());
    let rate = rate.map(|rate| rate.to_string());
    let seconds = seconds.to_string();
    let mut arguments = vec!["--filled", "--seconds", &seconds];
    arguments.extend(rate.iter().flat_map(|rate| ["--rate", rate]));
    let found = bench(server, workload, &arguments);
    let cpu = cpu_seconds(&server.pid().to_string()) - cpu;
    assert_eq!(found["refused"], 0, "{}", found["first_refusal"]);
    let number = |value: &Json| value.as_f64().unwrap();
    Figures {
        per_second: number(&found["requests_per_second"]),
        p50_us: number(&found["latency_us"]["p50"]),
        p99_us: number(&found["latency_us"]["p99"]),
        cpu_us: cpu * 1e6 / number(&found["requests_with_warm_up"]),
    }
}

fn bench(server: &Server, workload: &str, more: &[&str]) -> Json {
    let (keys, connections, bytes) = (KEYS.to_string(), CONNECTIONS.to_string(), VALUE_BYTES.to_string());
    let address = server.address.to_string();
    let common = ["bench", workload, "--host", &address, "--keys", &keys, "--connections", &connections];
    // The bare program always adds the same member, so the server must not read larger sets.
    let members: &[&str] = if ["set", "map"].contains(&workload) { &["--members", "1"] } else { &[] };
    let Output { stdout, stderr, .. } =
        server.ombak(&[&common[..], members, &["--value-bytes", &bytes, "--json"], more].concat());
    serde_json::from_slice(&stdout).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&stderr)))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn print(what: &str, rounds: &[(Figures, Figures)], figure: fn(&Figures) -> f64) {
    let ombak = median(rounds.iter().map(|(ombak, _)| figure(ombak)).collect());
    let bare = median(rounds.iter().map(|(_, bare)| figure(bare)).collect());
    let ratio = median(rounds.iter().map(|(ombak, bare)| figure(ombak) / figure(bare)).collect());
    println!("{what:<40} {ombak:>10.0} {bare:>10.0} {ratio:>8.2}");
}

fn number_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

fn main() {
    let (rounds, seconds) = (number_from_env("OMBAK_BENCH_ROUNDS", 5), number_from_env("OMBAK_BENCH_SECONDS", 5));
    let rate = number_from_env("OMBAK_BENCH_RATE", 1_000);
    let wanted: Vec<String> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let keyspace = format!("bench_{}", std::process::id());
    let runtime = Runtime::new().unwrap();
    let recorded = runtime.block_on(record(&keyspace));
    let server = Server::start();
    // In the measured bucket, this would leave larger objects than the bare program has.
    bench(&server, "mixed", &["--seconds", WARM_UP_SECONDS, "--bucket", "warm-up"]);
    println!("{:<40} {:>10} {:>10} {:>8}", "", "ombak", "bare", "ratio");
    for (workload, _) in WORKLOADS {
        if !wanted.is_empty() && !wanted.iter().any(|name| name == workload) {
            continue;
        }
        let bare = runtime.block_on(async {
            // Every object exists before it is measured.
            let first = if workload == "get" { "put" } else { workload };
            let filler = Bare::new(&keyspace, recorded[first].clone()).await;
            for number in 0..KEYS {
                filler.request(key(number).into()).await;
            }
            Arc::new(Bare::new(&keyspace, recorded[workload].clone()).await)
        });
        bench(&server, if workload == "get" { "put" } else { workload }, &["--each-once"]);
        // The node needs some time until it is fast at a new workload. So the full load comes first.
        for rate in [None, Some(rate)] {
            let results: Vec<_> = (0..rounds)
                .map(|_| {
                    let ombak = measure_server(&server, workload, rate, seconds);
                    (ombak, runtime.block_on(measure_bare(bare.clone(), rate, seconds)))
                })
                .collect();
            let speed = rate.map_or("saturated".to_owned(), |rate| format!("{rate}/s"));
            print(&format!("{workload}, {speed}: requests/s"), &results, |figures| figures.per_second);
            print(&format!("{workload}, {speed}: p50, us"), &results, |figures| figures.p50_us);
            print(&format!("{workload}, {speed}: p99, us"), &results, |figures| figures.p99_us);
            print(&format!("{workload}, {speed}: CPU a request, us"), &results, |figures| figures.cpu_us);
        }
    }
}
