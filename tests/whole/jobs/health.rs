//! Watches what the server says of itself, in every round.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Instant;

use ombak::internals::message::Reply;

use crate::clients::http::Http;
use crate::clients::pbc::Pbc;
use crate::clients::{Failure, Outcome};
use crate::program::Place;
use crate::requests::{get, put};
use crate::round::{OWN, Phase, Round, TICK};
use crate::settings::SETTINGS;
use crate::support::text;

/// The state may change between the questions, but not so many times in a row.
const CONTRADICTIONS_MAX: usize = 8;

/// The seconds that writes may wait for memory in all, although the store had room for them.
const NEEDLESS_WAIT_SECONDS_MAX: f64 = 5.0;

/// With more runs than this, the next few flushes may slow writes down.
pub const CALM_RUNS_MAX: f64 = 24.0;

pub struct Metrics(String);

impl Metrics {
    pub fn of(place: &Place) -> Outcome<Self> {
        Ok(Self(text(&Http::open(place)?.get("/metrics")?.ok()?)))
    }

    pub fn get(&self, name: &str) -> f64 {
        self.find(name).expect(name)
    }

    pub fn find(&self, name: &str) -> Option<f64> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}

fn bucket() -> String {
    format!("{OWN}health")
}

pub fn prepare(place: &Place) {
    Pbc::open(place).unwrap().call(&put("default", &bucket(), "old", "stays")).unwrap();
}

/// A small put.
pub fn probe(place: &Place) -> Outcome {
    Pbc::open(place)?.call(&put("default", &bucket(), "new", "x")).map(drop)
}

pub fn is_ready(place: &Place) -> Outcome<bool> {
    let status = Http::open(place)?.get("/readyz")?.status;
    assert!(status == 200 || status == 503, "/readyz answers {status}");
    Ok(status == 200)
}

/// Returns the number of its looks.
pub fn watch(round: &Round) -> u64 {
    let (mut looks, mut contradictions, mut waits) = (0, 0, Waits::default());
    while round.sleep(10 * TICK) {
        let began = Instant::now();
        round.attempt(|place| {
            let metrics = Metrics::of(place)?;
            assert_eq!(metrics.get("ombak_panics_total"), 0.0, "the server has panicked");
            if !SETTINGS.is_shared {
                waits.check(round, &metrics);
            }
            let read = Pbc::open(place)?.call(&get("default", &bucket(), "old"));
            let is_right =
                matches!(&read, Ok(Reply::Get(reply)) if reply.content.len() == 1 && reply.content[0].value == "stays");
            // A full disk is no excuse here.
            assert!(is_right || round.restarts.any_since(began) || round.has_failed(), "an old object reads {read:?}");

            let is_ready = is_ready(place)?;
            let status = status_of_store(place);
            let may_write = round.full_disk.any_since(began) || !matches!(round.phase(), Phase::Alone(_));
            let put = if may_write { probe(place) } else { Ok(()) };
            let said = format!("ready: {is_ready}, the exit code of status: {status:?}, a put: {put:?}");
            let is_well = match (is_ready, status, &put) {
                (true, Some(0), Ok(())) => true,
                // A server whose writers all wait for memory is not ready either.
                (_, Some(0 | 3), Ok(())) if !SETTINGS.is_shared => have_writers_waited(&metrics, &Metrics::of(place)?),
                _ => false,
            };
            let agree = is_well || matches!((is_ready, status, &put), (false, Some(3), Err(_)));
            contradictions = if agree || round.restarts.any_since(began) { 0 } else { contradictions + 1 };
            assert!(contradictions < CONTRADICTIONS_MAX, "{said}");
            looks += 1;
            if is_well { Ok(()) } else { Err(Failure::new(said)) }
        });
    }
    looks
}

/// The exit code of `ombak status`, or 0 if only an archive or a search index has a problem. Neither stops writes.
fn status_of_store(place: &Place) -> Option<i32> {
    let output = place.command(&["status"]).output().unwrap();
    let (code, printed) = (output.status.code(), crate::support::text(&output.stdout));
    let problems: Vec<_> = printed.lines().filter(|line| line.contains("PROBLEM")).collect();
    assert!(problems.is_empty() || code == Some(3), "`status` exits with {code:?}:\n{printed}");
    let is_harmless = |line: &&str| ["archive", "failover", "search index"].iter().any(|name| line.starts_with(name));
    if printed.starts_with("Ombak") && !problems.is_empty() && problems.iter().all(is_harmless) {
        Some(0)
    } else {
        code
    }
}

fn have_writers_waited(before: &Metrics, after: &Metrics) -> bool {
    let [waiting, waited] = ["ombak_store_writers_waiting", "ombak_room_wait_seconds_sum"];
    before.get(waiting) + after.get(waiting) > 0.0 || after.get(waited) > before.get(waited)
}

/// Checks by the server's own figures that writes wait for memory only behind other writes: not behind a reader, nor
/// behind background work. A slow machine does not break this rule.
#[derive(Default)]
struct Waits {
    /// The moments at which the store had half of its memory free, and no backlog of merges.
    calm: VecDeque<Calm>,
    /// A time before the figures that come next, with the weight of the writes that had ended.
    before: Option<(Instant, u64)>,
}

struct Calm {
    time: Instant,
    ended_bytes: u64,
    waited_seconds: f64,
    deleted_rows: f64,
}

impl Waits {
    fn check(&mut self, round: &Round, metrics: &Metrics) {
        let before = self.before.replace((Instant::now(), round.ended_bytes.load(SeqCst)));
        let (budget, begun_bytes) = (metrics.get("ombak_store_unflushed_max_bytes"), round.begun_bytes.load(SeqCst));
        let waited_seconds = metrics.get("ombak_room_wait_seconds_sum");
        let deleted_rows = metrics.get("ombak_store_rows_deleted_total");
        let is_calm = metrics.get("ombak_store_unflushed_bytes") <= budget / 2.0
            && metrics.get("ombak_store_new_runs") <= CALM_RUNS_MAX
            && metrics.get("ombak_store_writers_waiting") == 0.0;
        if let Some((time, ended_bytes)) = before.filter(|_| is_calm) {
            self.calm.push_back(Calm { time, ended_bytes, waited_seconds, deleted_rows });
        }
        let spells = [&round.restarts, &round.full_disk, &round.tight_disk];
        self.calm.retain(|calm| {
            (begun_bytes - calm.ended_bytes) as f64 <= budget / 4.0
                && !spells.iter().any(|one| one.any_since(calm.time))
        });
        if let Some(calm) = self.calm.front() {
            let (waited, written) = (waited_seconds - calm.waited_seconds, begun_bytes - calm.ended_bytes);
            assert!(
                waited <= NEEDLESS_WAIT_SECONDS_MAX,
                "writes have waited {waited:.1} s for memory, although clients have written at most {written} bytes \
                 since half of {budget} was free. The store has deleted {} rows since, and has {} new runs",
                deleted_rows - calm.deleted_rows,
                metrics.get("ombak_store_new_runs"),
            );
        }
    }
}
