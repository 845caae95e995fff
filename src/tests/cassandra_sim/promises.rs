//! Checks what clients rely on, in seeded histories of three whole servers: reads are atomic, a retry counts once, and a
//! guarded counter keeps its minimum. Messages are lost or late, replicas are away, and a server pauses or crashes.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, Network, TestClock, Weather};
use super::front::Front;
use super::histories::WEATHER;
use super::seeds_or;
use super::world::{DEADLINE, SKEW};
use crate::api::pbc::message::{Reply, Request};
use crate::store::cassandra::{CassandraOptions, Precaution, Precautions};
use crate::tests::requests::{counter, counter_at_least, fetch, idempotency_key, in_counter, map, update};

const COUNTERS: usize = 1_500;
/// Fewer counters still take several pages, and keep most histories fast.
const FEWER_COUNTERS: usize = 140;
const ITEMS: usize = 6;
/// After this time, every hint has arrived and every doubt has ended.
const SETTLED: Duration = Duration::from_secs(20);

struct Shop {
    fronts: Vec<Front>,
    seed: u64,
}

impl Shop {
    async fn open(seed: u64, precautions: Precautions) -> Self {
        let cluster = Cluster::new(Network::Calm, seed);
        let clock = TestClock::new(Instant::now(), Duration::from_secs(1_800_000_000));
        let change = |options: &mut CassandraOptions| {
            *options = CassandraOptions {
                write_deadline: DEADLINE,
                clock_skew_max: SKEW,
                claims: true,
                precautions,
                ..*options
            };
        };
        let mut fronts = Vec::new();
        for number in 0..3 {
            fronts.push(Front::join(cluster.clone(), number, clock.clone(), change).await);
        }
        Self { fronts, seed }
    }

    fn cluster(&self) -> &Cluster {
        &self.fronts[0].cluster
    }

    /// Sends a request to any server, after a pause.
    async fn ask(&self, request: &Request, fields: &[u8]) -> Result<Vec<Reply>, String> {
        sleep(Duration::from_millis(self.cluster().below(60))).await;
        let front = &self.fronts[self.cluster().below(3) as usize];
        timeout(Duration::from_secs(2), front.ask_with(request, fields)).await.unwrap_or(Err("no answer".into()))
    }

    /// Runs the clients through failures. Returns a server that has survived them.
    async fn storm(&self, clients: impl Future) -> &Front {
        let cluster = self.cluster();
        let loss = if self.seed.is_multiple_of(2) { WEATHER.loss * 3.0 } else { WEATHER.loss };
        cluster.switch_to(Network::Rough(Weather { loss, ..WEATHER }));
        let failures = async {
            sleep(Duration::from_millis(cluster.below(500))).await;
            cluster.take_away(cluster.below(3) as usize, Duration::from_millis(cluster.below(1_500)));
            let pause = Duration::from_millis(cluster.below(6_000));
            self.fronts[0].link.stop(if cluster.chance(0.5) { pause } else { Duration::from_secs(3_000) });
        };
        let blackouts = async {
            for _ in 0..5 {
                sleep(DEADLINE + Duration::from_millis(cluster.below(1_000))).await;
                let time = DEADLINE / 2 + Duration::from_millis(cluster.below(150));
                (0..3).for_each(|replica| cluster.take_away(replica, time));
            }
        };
        tokio::join!(clients, failures, blackouts);
        sleep(SETTLED).await;
        cluster.switch_to(Network::Calm);
        &self.fronts[1]
    }
}

fn counter_name(number: usize) -> String {
    format!("c{number:04}")
}

async fn create_counters(front: &Front, count: usize) {
    let counters: Vec<_> = (0..count).map(|number| in_counter(&counter_name(number), 1)).collect();
    front.ask(&update("maps", "m", map(&[], &counters))).await.unwrap();
}

fn transfer(from: usize, to: usize) -> Request {
    update("maps", "m", map(&[], &[in_counter(&counter_name(from), -1), in_counter(&counter_name(to), 1)]))
}

fn sum(replies: &[Reply]) -> usize {
    let [Reply::DtFetch(reply)] = replies else { panic!("{replies:?}") };
    reply.value.as_ref().unwrap().map_value.iter().map(|entry| entry.counter_value()).sum::<i64>() as usize
}

/// Makes an update between any two requests of a read.
pub(super) async fn reads_between_updates_are_atomic(precautions: Precautions) -> bool {
    let shop = Shop::open(0, precautions).await;
    let (reader, writer) = (&shop.fronts[0], &shop.fronts[1]);
    create_counters(writer, COUNTERS).await;
    reader.link.delay_reads(Duration::from_millis(10));
    let mut is_atomic = true;
    for delay_ms in (5..70).step_by(10) {
        let updating = async {
            sleep(Duration::from_millis(delay_ms)).await;
            writer.ask(&transfer(0, COUNTERS - 1)).await.unwrap();
        };
        is_atomic &= sum(&join(reader.ask(&fetch("maps", "m")), updating).await.0.unwrap()) == COUNTERS;
    }
    is_atomic
}

/// Returns the number of successful reads.
async fn atomic_reads(shop: &Shop) -> Result<usize, String> {
    let count = if shop.seed.is_multiple_of(5) { COUNTERS } else { FEWER_COUNTERS };
    create_counters(&shop.fronts[0], count).await;
    let moving = join_all((0..2).map(async |client| {
        for _ in 0..8 {
            let _ = shop.ask(&transfer(client, count - 1), &[]).await;
        }
    }));
    let mut sums = Vec::new();
    let reading = async {
        for _ in 0..6 {
            sums.extend(shop.ask(&fetch("maps", "m"), &[]).await.map(|replies| sum(&replies)));
        }
    };
    let survivor = shop.storm(join(moving, reading)).await;
    sums.push(sum(&survivor.ask(&fetch("maps", "m")).await?));
    if sums.iter().all(|sum| *sum == count) { Ok(sums.len() - 1) } else { Err(format!("the sums are {sums:?}")) }
}

/// Each increment has its own digit in base 8. Returns the number of retries.
async fn exactly_once(shop: &Shop) -> Result<usize, String> {
    let retries = Cell::new(0);
    let paying = join_all((0..3).map(async |client| {
        for digit in client * 5..client * 5 + 5 {
            let (request, key) = (update("counters", "k", counter(8_i64.pow(digit))), digit.to_string());
            while shop.ask(&request, &idempotency_key(&key)).await.is_err() {
                retries.set(retries.get() + 1);
            }
        }
    }));
    let total = format!("{:o}", shop.storm(paying).await.count("k").await);
    if total == "1".repeat(15) { Ok(retries.get()) } else { Err(format!("the increments count {total} times")) }
}

/// Each item is in stock once. Two buyers retry with an idempotency key, and two do not. Returns the number of sales.
async fn guarded_minimum(shop: &Shop) -> Result<usize, String> {
    let sold = [const { Cell::new(0) }; ITEMS];
    let change = |item: usize, amount| update("counters", &item.to_string(), counter(amount));
    for item in 0..ITEMS {
        shop.fronts[0].ask(&change(item, 1)).await?;
    }
    let buying = join_all((0..4).map(async |client| {
        for (item, sold) in sold.iter().enumerate() {
            let key = if client < 2 { idempotency_key(&format!("{client}-{item}")) } else { Vec::new() };
            loop {
                match shop.ask(&change(item, -1), &[&counter_at_least(1)[..], &key].concat()).await {
                    Ok(_) => break sold.set(sold.get() + 1),
                    Err(error) if error.starts_with("precondition failed") => break,
                    Err(_) => {}
                }
            }
        }
    }));
    let survivor = shop.storm(buying).await;
    for (item, sold) in sold.iter().enumerate() {
        let (left, sold) = (survivor.count(&item.to_string()).await, sold.get());
        if left != 0 || sold > 1 {
            return Err(format!("item {item} has {sold} sales, and {left} are left"));
        }
    }
    Ok(sold.iter().map(Cell::get).sum())
}

/// Checks a promise in each history, and that some history breaks it without a precaution.
fn check(history: impl AsyncFn(&Shop) -> Result<usize, String>, seeds: u64, needed: Precaution) {
    let play = |seed, precautions| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        fastrand::seed(seed);
        runtime.block_on(async { history(&Shop::open(seed, precautions).await).await })
    };
    let (seeds, mut events) = (seeds_or(0..seeds), 0);
    for seed in seeds.clone() {
        events += play(seed, Precautions::default()).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
    }
    println!("{} histories with {events} events", seeds.end - seeds.start);
    assert!(events > seeds.count(), "the histories check too little");
    let broken = (0..500).find(|seed| play(*seed, Precautions::without(needed)).is_err());
    println!("without {needed:?}, seed {} breaks the promise", broken.expect("the precaution is not needed"));
}

#[test]
fn no_read_shows_part_of_an_update() {
    check(atomic_reads, 15, Precaution::PagesAgree);
}

#[test]
fn an_increment_with_an_idempotency_key_counts_exactly_once() {
    check(exactly_once, 40, Precaution::IntentsFirst);
}

#[test]
fn a_guarded_counter_never_falls_below_its_minimum() {
    check(guarded_minimum, 40, Precaution::IntentsFirst);
}
