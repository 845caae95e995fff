//! Random histories of servers over one cluster, each from a seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::domain::cell::Cell;
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::SetOperation;
use crate::domain::index;
use crate::store::cassandra::Precautions;
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, Network, Weather};
use super::world::{DEADLINE, Observer, SKEW, Server, TIDYING, World, broken, increment, set};

pub const WEATHER: Weather = Weather {
    loss: 0.06,
    read_quorum: 2,
    write_quorum: 2,
    repairs: true,
    timeout: Duration::from_millis(40),
    counts_all_attempts: true,
};

/// The rules of a history.
#[derive(Clone, Copy)]
pub struct Rules {
    pub precautions: Precautions,
    pub weather: Weather,
    /// Whether a write gets its dot when it has its turn, and not before.
    pub draws_in_turn: bool,
}

impl Default for Rules {
    fn default() -> Self {
        Self { precautions: Precautions::default(), weather: WEATHER, draws_in_turn: true }
    }
}

const TERMS: [&str; 3] = ["x", "y", "z"];

/// What an object is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A map with a set and a counter.
    Map,
    /// Plain values with siblings and index entries.
    Plain,
    /// A value that is often deleted and written again.
    Passing,
}

/// A client that sends random requests for one object to several servers.
async fn client(
    world: Arc<World>,
    servers: Arc<Vec<Arc<Server>>>,
    observer: Arc<Option<Observer>>,
    number: u64,
    steps: u64,
    object: Kind,
) {
    let mut context = CausalContext::new();
    for step in 0..steps {
        sleep(Duration::from_millis(world.cluster.below(60))).await;
        let server = &servers[world.cluster.below(servers.len() as u64) as usize];
        if world.cluster.chance(0.03) {
            server.link.stop(Duration::from_millis(20 + world.cluster.below(580)));
        }
        let (item, leaves) = (format!("{number}-{step}"), world.cluster.chance(0.05));
        let step = async {
            match (world.cluster.below(20), object) {
                (0..5, Kind::Passing) => world.list(server, None).await.map(drop),
                (5..8, Kind::Passing) => world.reap(server).await,
                (8..12, Kind::Passing) => {
                    world.put(server, Content::tombstone(Duration::ZERO), &CausalContext::new(), false).await
                }
                (_, Kind::Passing) => {
                    world.put(server, Content { value: item.into(), ..Content::default() }, &context, false).await
                }
                (0..7, _) => world.fetch(server).await.map(|seen| context = seen),
                (7, _) => world.list(server, None).await.map(drop),
                (8 | 9, Kind::Plain) => {
                    let term = TERMS[world.cluster.below(3) as usize];
                    world.list(server, Some(term.into())).await.map(drop)
                }
                (10, Kind::Plain) => world.put(server, Content::tombstone(Duration::ZERO), &context, true).await,
                (11, Kind::Plain) => world.reap(server).await,
                (kind, Kind::Plain) => {
                    let terms = TERMS.iter().filter(|_| world.cluster.chance(0.4));
                    let entries = terms.map(|term| ("t_bin".into(), Some(Bytes::from(*term)))).collect();
                    let indexes = index::normalize(entries).unwrap();
                    let content = Content { value: item.into(), indexes, ..Content::default() };
                    let seen = if kind < 17 { &context } else { &CausalContext::new() };
                    world.put(server, content, seen, kind != 12).await
                }
                (8..14, Kind::Map) => world.add(server, &item).await,
                (14 | 15, Kind::Map) => world.update(server, increment(1), None).await,
                (16, Kind::Map) => world.remove_set(server, &context).await,
                (_, Kind::Map) => {
                    let removes = {
                        let book = world.book();
                        let members = book.shown.last().map(|shown| shown.cells.iter().filter_map(member).collect());
                        let members: Vec<Bytes> = members.unwrap_or_default();
                        members.into_iter().step_by(2).collect()
                    };
                    world.update(server, set(SetOperation { adds: Vec::new(), removes }), Some(&context)).await
                }
            }
        };
        // Some clients disconnect while they wait.
        let patience = if leaves { world.cluster.below(40) } else { 60_000 };
        // The book records failures.
        let _ = timeout(Duration::from_millis(patience), step).await;
        if let Some(observer) = &*observer {
            let replica = world.cluster.below(3) as usize;
            world.compare_entries(observer, [replica, (replica + 1) % 3], &TERMS).await;
        }
    }
}

fn member(cell: &Cell) -> Option<Bytes> {
    match &cell.key.element {
        crate::domain::cell::Element::Member(member) => Some(member.clone()),
        _ => None,
    }
}

/// The result of several histories.
#[derive(Debug, Default)]
pub struct Outcome {
    pub seeds: u64,
    pub writes: usize,
    pub acknowledged: usize,
    /// Reads, listings and queries.
    pub reads: usize,
    /// The first seed with a broken promise, and the broken promises.
    pub broken: Option<(u64, BTreeMap<char, String>)>,
}

impl Outcome {
    fn add(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.writes += other.writes;
        self.acknowledged += other.acknowledged;
        self.reads += other.reads;
        let seeds = |broken: &(u64, _)| broken.0;
        self.broken = [self.broken.take(), other.broken].into_iter().flatten().min_by_key(seeds);
    }
}

/// Plays a history.
pub fn play(seed: u64, rules: Rules) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        // Every fourth history has many more losses.
        let loss = if seed.is_multiple_of(4) { rules.weather.loss * 4.0 } else { rules.weather.loss };
        let cluster = Cluster::new(Network::Rough(Weather { loss, ..rules.weather }), seed);
        let world = World::new(cluster.clone(), rules.precautions, rules.draws_in_turn);
        let mut servers = Vec::new();
        for number in 0..1 + cluster.below(3) {
            // This is the greatest difference to the database's clocks that the store accepts.
            let near = Duration::from_millis(cluster.below(SKEW.as_millis() as u64 * 2 / 5 + 1));
            let ahead = if cluster.chance(0.05) { DEADLINE * 2 } else { near };
            // Some servers cannot start.
            servers.extend(world.start_server(number as usize, ahead).await.ok());
        }
        if servers.is_empty() {
            return Outcome { seeds: 1, ..Outcome::default() };
        }
        if cluster.chance(0.3) {
            // Its lease ends, and a new server starts.
            servers[0].link.stop(Duration::from_millis(1_600 + cluster.below(400)));
            sleep(Duration::from_millis(1_530)).await;
            servers.extend(world.start_server(9, Duration::ZERO).await.ok());
        }
        let servers = Arc::new(servers);
        let object = [Kind::Map, Kind::Plain, Kind::Passing][cluster.below(3) as usize];
        let observer = Arc::new(if object == Kind::Plain { Some(world.start_observer().await) } else { None });
        let start = |number| {
            let steps = 3 + cluster.below(8);
            tokio::spawn(client(world.clone(), servers.clone(), observer.clone(), number, steps, object))
        };
        let clients: Vec<_> = (0..2 + cluster.below(3)).map(start).collect();
        for client in clients {
            client.await.unwrap();
        }
        // Now all hints have arrived, and all cleaning is done.
        sleep(TIDYING * 5 / 2).await;
        cluster.repair();
        let broken = finish(&world).await;
        let book = world.book();
        Outcome {
            seeds: 1,
            writes: book.asked.len(),
            acknowledged: book.asked.iter().filter(|asked| asked.done.is_some()).count(),
            reads: book.shown.len() + book.listed.len(),
            broken: (!broken.is_empty()).then_some((seed, broken)),
        }
    })
}

async fn finish(world: &World) -> BTreeMap<char, String> {
    // Messages can still be lost.
    let server = loop {
        if let Ok(server) = world.start_server(10, Duration::ZERO).await {
            break server;
        }
    };
    let mut found = BTreeSet::new();
    for term in TERMS {
        loop {
            match world.list(&server, Some(term.into())).await {
                Ok(true) => drop(found.insert(term.into())),
                Ok(false) => {}
                Err(_) => continue,
            }
            break;
        }
    }
    let is_listed = loop {
        if let Ok(is_listed) = world.list(&server, None).await {
            break is_listed;
        }
    };
    while world.fetch(&server).await.is_err() {}
    let book = world.book();
    let last = book.shown.last().unwrap().cells.clone();
    broken(&book, &last, is_listed, &found)
}

/// Plays histories until one breaks a promise. Uses one thread for each processor.
pub fn play_all(seeds: std::ops::Range<u64>, rules: Rules) -> Outcome {
    let threads = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let play_some = |first: u64| {
        let mut outcome = Outcome::default();
        for seed in (seeds.start + first..seeds.end).step_by(threads as usize) {
            outcome.add(play(seed, rules));
            if outcome.broken.is_some() {
                break;
            }
        }
        outcome
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|first| scope.spawn(move || play_some(first))).collect();
        let mut outcome = Outcome::default();
        threads.into_iter().for_each(|thread| outcome.add(thread.join().unwrap()));
        outcome
    })
}
