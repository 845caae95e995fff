//! Kills a server with SIGKILL at random times, under a pipelined load of all kinds of requests. All acknowledged
//! requests must exist after that. The others must exist completely or not at all, and the indexes must agree with the
//! objects. The next server is also killed repeatedly, while it replays the log.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use fastrand::Rng;

use crate::crash::starts::Starts;
use crate::crash::wait_for_responses;
use crate::load::{KINDS, Progress, Progresses, Witness, check, work};
use crate::support::{Server, seed, setting, sized};

const CONNECTIONS: u64 = 16;
/// An optimized server gets more requests in each round.
const SCALE: u64 = if cfg!(debug_assertions) { 1 } else { 10 };

#[derive(Default)]
struct ResponseCount(AtomicU64);

impl Witness for ResponseCount {
    fn sends(&self, _connection: u64) {}

    fn answered(&self, _connection: u64, _kind: usize) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A data directory under load, and what its connections know.
struct Load<'a> {
    data: &'a Path,
    server: Server,
    done: Vec<[u64; KINDS]>,
    total: u64,
    lost_in_flight: u64,
}

impl<'a> Load<'a> {
    fn start(data: &'a Path) -> Self {
        let server = Server::start_on(data, &[]);
        Self { data, server, done: vec![[0; KINDS]; CONNECTIONS as usize], total: 0, lost_in_flight: 0 }
    }

    /// Puts load on the server until it has sent this many responses, and then kills it.
    fn kill_after(&mut self, responses: u64) -> Vec<Progresses> {
        let received = &ResponseCount::default();
        let (address, server) = (self.server.address, &mut self.server);
        let start = |own: u64| self.done[own as usize].map(|done| Progress { acknowledged: done, sent: done });
        thread::scope(|scope| {
            let clients: Vec<_> = (0..CONNECTIONS)
                .map(|own| {
                    let start = start(own);
                    scope.spawn(move || work(address, own, start, usize::MAX, received))
                })
                .collect();
            wait_for_responses(responses, || received.0.load(Ordering::Relaxed));
            server.kill();
            clients.into_iter().map(|client| client.join().unwrap()).collect()
        })
    }

    fn start_and_check(&mut self, progresses: &[Progresses], starts: &mut Starts) {
        self.server = starts.start(self.data, &[]);
        let shown = check(&mut self.server.connect(), progresses);
        for ((done, shown), progresses) in self.done.iter_mut().zip(shown).zip(progresses) {
            self.total +=
                progresses.iter().zip(&*done).map(|(progress, done)| progress.acknowledged - done).sum::<u64>();
            self.lost_in_flight +=
                progresses.iter().zip(shown).map(|(progress, shown)| progress.sent - shown).sum::<u64>();
            // Now it is known whether the requests in flight were stored. That must not change any more.
            *done = shown;
        }
    }
}

#[test]
fn everything_is_whole_after_a_kill_at_any_time() {
    let rounds = setting("OMBAK_CRASH_MIXED_ROUNDS", sized(2, 5));
    let mut random = seeded();
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let (mut load, mut starts) = (Load::start(&data), Starts::default());
    for _ in 0..rounds {
        let progresses = load.kill_after(random.u64(20..800) * SCALE);
        load.start_and_check(&progresses, &mut starts);
    }
    let Load { total, lost_in_flight, .. } = load;
    println!(
        "{rounds} kills, {total} requests acknowledged, none lost; {lost_in_flight} in flight were not made; {starts}"
    );
}

#[test]
fn everything_is_whole_after_kills_while_the_log_is_replayed() {
    let rounds = setting("OMBAK_CRASH_REPLAY_ROUNDS", sized(2, 5));
    let mut random = seeded();
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let (mut load, mut starts) = (Load::start(&data), Starts::default());
    for _ in 0..rounds {
        let progresses = load.kill_after(random.u64(500..1500) * SCALE);
        for _ in 0..random.u32(1..4) {
            starts.kill_in_start(&data, &[], &mut random);
        }
        load.start_and_check(&progresses, &mut starts);
    }
    println!("{rounds} kills, {} requests acknowledged, none lost; {starts}", load.total);
}

/// Runs with a seed, and prints it.
pub fn seeded() -> Rng {
    let seed = setting("OMBAK_CRASH_SEED", seed());
    println!("seed {seed}");
    Rng::with_seed(seed)
}
