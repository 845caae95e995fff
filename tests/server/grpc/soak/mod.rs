//! A soak test: clients write objects, nested maps and Atomix keys, while the server is stopped and killed again and
//! again. They compare old and new keys with a model all the time, and all keys at the end.
//!
//! Without settings it runs once through its phases, with little data. `tests/long.sh soak` sets these:
//!
//! - `OMBAK_SOAK_SECONDS`, `OMBAK_SOAK_BYTES`: it goes on until both are reached. The phases grow with the bytes.
//! - `OMBAK_SOAK_MEMORY_BYTES`: the server's `store_memory_bytes_max`.
//! - `OMBAK_SOAK_PYTHON`: a Python with Riak's client, which then writes maps too.
//!
//! `OMBAK_SOAK_SEED` repeats the values and the sizes of the phases.

mod clients;
mod model;
mod worker;

use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use self::model::Family::{self, Atomix, Large, Maps, PythonMaps, Small};
use self::worker::{Progress, Worker};
use crate::grpc::crash::setting;
use crate::support::Server;

/// What happens to the server at the end of a phase, while the clients write.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Nothing,
    Stop,
    Kill,
}

/// The families that write, the percentage of their bytes, and the end. All families read in every phase. If only one
/// writes, the store gets tables whose keys do not overlap with those of earlier ones.
const PHASES: [(&[Family], u64, End); 10] = [
    (&[Atomix], 100, End::Stop),
    (&[Small], 0, End::Kill),
    (&[Large], 100, End::Stop),
    (&[Small], 100, End::Nothing),
    (&[Maps, PythonMaps], 100, End::Nothing),
    (&[Large], 100, End::Kill),
    (&[Small], 0, End::Kill),
    (&[Large], 300, End::Nothing),
    (&[Small], 50, End::Nothing),
    (&[Atomix, Large, Small, Maps, PythonMaps], 50, End::Kill),
];

/// The clients of each family, and the bytes that each writes in a phase. A flush of the large values is several tables.
const CLIENTS: [(Family, usize, u64); 5] = [
    (Atomix, 2, 80_000_000),
    (Large, 2, 80_000_000),
    (Small, 16, 20_000_000),
    (Maps, 4, 4_000_000),
    (PythonMaps, 1, 500_000),
];

/// A run with fewer bytes than this has smaller phases.
const FULL_BYTES: u64 = 2_000_000_000;

/// Runs a phase, until each worker has written its share of its bytes.
fn run_phase(server: &Server, workers: &mut [Worker], writing: &[Family], share: f64, end: End) {
    let progress = &Progress::new(workers.len());
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for worker in workers {
            let share = writing.contains(&worker.family).then_some(share);
            threads.push(scope.spawn(move || worker.run(server, share, progress)));
        }
        // A worker that ends early has failed.
        while progress.unfinished.load(SeqCst) > 0 && !threads.iter().any(|thread| thread.is_finished()) {
            thread::sleep(Duration::from_millis(5));
        }
        if end != End::Nothing {
            thread::sleep(Duration::from_millis(fastrand::u64(10..50)));
            progress.is_server_ending.store(true, SeqCst);
            server.signal(if end == End::Stop { "TERM" } else { "KILL" });
        }
        progress.is_over.store(true, SeqCst);
    });
}

#[test]
fn every_acknowledged_write_is_read_back() {
    let (seconds, bytes) = (setting("OMBAK_SOAK_SECONDS", 0), setting("OMBAK_SOAK_BYTES", 2_000_000));
    let seed = setting("OMBAK_SOAK_SEED", fastrand::u64(..));
    println!("seed {seed}");
    let mut random = Rng::with_seed(seed);
    let mut workers = Vec::new();
    for (family, count, phase_bytes) in CLIENTS {
        if family != PythonMaps || clients::python().is_some() {
            workers.extend((0..count).map(|_| Worker::new(family, phase_bytes, random.fork())));
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let memory = setting("OMBAK_SOAK_MEMORY_BYTES", 0).to_string();
    let start = || Server::start_on(&dir.path().join("data"), &[("OMBAK_STORE_MEMORY_BYTES_MAX", &memory)]);
    // Slow requests are warnings, and they are allowed.
    let expect_no_errors = |server: &mut Server| {
        assert_eq!(server.warnings().iter().find(|line| line.contains(" ERROR ")), None);
    };

    let (mut server, began) = (start(), Instant::now());
    let scale = bytes.min(FULL_BYTES) as f64 / FULL_BYTES as f64;
    for (number, (writing, percent, end)) in (1..).zip(PHASES.into_iter().cycle()) {
        run_phase(&server, &mut workers, writing, scale * percent as f64 / 100.0 * (0.6 + random.f64()), end);
        if end != End::Nothing {
            assert_eq!(server.wait().code(), (end == End::Stop).then_some(0));
            expect_no_errors(&mut server);
            server = start();
        }
        let (elapsed, written) = (began.elapsed().as_secs(), workers.iter().map(|worker| worker.bytes).sum::<u64>());
        println!("{elapsed} s, {} MB: {writing:?}, then {end:?}", written / 1_000_000);
        if number >= PHASES.len() && elapsed >= seconds && written >= bytes {
            break;
        }
    }

    thread::scope(|scope| {
        for worker in &mut workers {
            scope.spawn(|| worker.check_all(&server));
        }
    });
    expect_no_errors(&mut server);
    for family in workers.chunk_by(|a, b| a.family == b.family) {
        let sum = |count: fn(&Worker) -> u64| family.iter().map(count).sum::<u64>();
        let (bytes, deletes, reads) = (sum(|one| one.bytes), sum(|one| one.deletes), sum(|one| one.reads));
        println!("{:?}: {bytes} bytes written, {deletes} deletes, {reads} right reads", family[0].family);
        assert!(bytes > 0 && reads > 0 && (deletes > 0 || scale < 1.0));
    }
}
