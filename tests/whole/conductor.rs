//! Plays a round: starts the servers and the activities, leads through the phases, and ends a server between some.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::activities::{Activity, Role};
use crate::clients::json;
use crate::disk::Disk;
use crate::jobs::{Job, health, removals, search};
use crate::ledger::{Ledger, Rhythm};
use crate::program::{self, Store};
use crate::round::{Phase, Round, TICK};
use crate::settings::{SETTINGS, scaled};
use crate::support::Server;
use crate::worker::{self, Worker};

/// After its time, a round waits this long for what is still running.
const OVERTIME: Duration = Duration::from_secs(600);

/// How a server ends, while the clients write.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum End {
    Stop,
    Kill,
}

struct Conductor<'a> {
    round: &'a Round,
    servers: Vec<Server>,
    store: Store,
    /// That of all servers.
    log: PathBuf,
    peak_bytes: u64,
    restarts: usize,
}

/// A thread returns the name of its activity or family, and how often it has done its work.
type Thread<'scope> = (&'static str, ScopedJoinHandle<'scope, Option<u64>>);

/// Returns the first broken promise. Without a `length`, the round has fixed numbers of operations.
pub fn play(activities: &[&'static Activity], length: Option<Duration>, mut random: Rng) -> Result<(), String> {
    let (dir, began) = (tempfile::tempdir().unwrap(), Instant::now());
    let (disk_dir, log) = (dir.path().join("disk"), dir.path().join("log"));
    fs::create_dir(&disk_dir).unwrap();
    let mut round = Round { is_fixed: length.is_none(), scratch: dir.path().to_owned(), ..Round::default() };
    let (mut jobs, mut ends) = (Vec::new(), Vec::new());
    for activity in activities {
        match &activity.role {
            Role::Writers(families) => {
                let ledgers = families.iter().map(|one| (0..one.writers).map(move |number| Ledger::new(one, number)));
                round.ledgers.extend(ledgers.flatten());
            }
            Role::Interface(interface) => round.interfaces.push(interface),
            Role::Job(job) | Role::Disk(job) => jobs.push((activity.name, job)),
            Role::End(end) => ends.push(*end),
        }
    }
    // The other rounds keep a real disk, whose syncs take time.
    let fills_disk = activities.iter().any(|activity| matches!(activity.role, Role::Disk(_)));
    round.disk = fills_disk.then(|| Disk::mount(&disk_dir)).into();

    let (round, mut store) = (&round, program::new_store());
    if activities.iter().any(|activity| ["archive", "standby"].contains(&activity.name)) {
        store.extend(program::archive_in(&round.scratch));
    }
    let mut conductor = Conductor { round, servers: Vec::new(), store, log, peak_bytes: 0, restarts: 0 };
    for name in if SETTINGS.is_shared { &["one", "other"][..] } else { &["data"] } {
        let (server, place) = program::start_on(&conductor.store, &disk_dir.join(name), &conductor.log)?;
        conductor.servers.push(server);
        round.places.lock().unwrap().push(place);
    }
    round.place().unwrap().create_types();
    health::prepare(&round.place().unwrap());
    removals::prepare(&round.place().unwrap());
    search::prepare(&round.place().unwrap());

    let mut counts = thread::scope(|scope| {
        let mut threads = vec![spawn(scope, round, "health", || health::watch(round))];
        for ledger in &round.ledgers {
            let worker = Worker::new(round, ledger, random.fork());
            threads.push(spawn(scope, round, ledger.family.name, || worker.run()));
        }
        if round.is_fixed {
            // The jobs need some data to work on.
            round.guard("server", || conductor.run_phase(Phase::All, None));
        }
        for (name, job) in jobs {
            let random = random.fork();
            round.jobs_left.fetch_add(job.fixed_runs().is_some().into(), SeqCst);
            threads.push(spawn(scope, round, name, move || repeat(round, job, random)));
        }
        round.guard("server", || match length {
            Some(length) => conductor.lead(began + length, &ends, &mut random),
            None => conductor.lead_fixed(&ends, &mut random),
        });
        round.is_over.store(true, SeqCst);
        conductor.join(threads)
    });
    if !round.has_failed() {
        thread::scope(|scope| {
            let check = |ledger| spawn(scope, round, "keys at the end", move || worker::check_all(round, ledger));
            counts.extend(conductor.join(round.ledgers.iter().map(check).collect()));
        });
    }
    if !round.has_failed() {
        round.guard("server", || conductor.finish(fills_disk));
    }
    if let Some(why) = round.failure.lock().unwrap().take() {
        return Err(format!("{why}\n{}", conductor.last_words()));
    }
    let sum = |same: &[(&str, u64)]| format!("{} {}", same[0].0, same.iter().map(|one| one.1).sum::<u64>());
    let counts: Vec<_> = counts.chunk_by(|a, b| a.0 == b.0).map(sum).collect();
    let (seconds, peak) = (began.elapsed().as_secs(), conductor.peak_bytes >> 20);
    println!("    held for {seconds} s, with {peak} MiB and {} restarts: {}", conductor.restarts, counts.join(", "));
    Ok(())
}

fn spawn<'scope>(
    scope: &'scope Scope<'scope, '_>,
    round: &'scope Round,
    name: &'static str,
    work: impl FnOnce() -> u64 + Send + 'scope,
) -> Thread<'scope> {
    (name, thread::Builder::new().name(name.into()).spawn_scoped(scope, move || round.guard(name, work)).unwrap())
}

fn repeat(round: &Round, job: &Job, mut random: Rng) -> u64 {
    let mut count = 0;
    while round.sleep(job.pause_max.mul_f64(random.f64())) {
        count += u64::from(round.attempt_large(|place| (job.run)(round, place, &mut random)).is_some());
        if round.is_fixed && job.fixed_runs() == Some(count) {
            round.jobs_left.fetch_sub(1, SeqCst);
            break;
        }
    }
    count
}

impl Conductor<'_> {
    fn bursting_families(&self) -> Vec<&'static str> {
        let families = self.round.ledgers.iter().map(|ledger| ledger.family);
        let mut names: Vec<_> = families.filter(|one| one.rhythm != Rhythm::Steady).map(|one| one.name).collect();
        names.dedup();
        names
    }

    /// Runs each kind of phase and each kind of restart once, and then waits for the jobs.
    fn lead_fixed(&mut self, ends: &[End], random: &mut Rng) {
        for end in ends {
            self.run_phase(Phase::All, Some(*end));
        }
        for phase in [Phase::Burst, Phase::Alone] {
            self.run_phase(phase(random.choice(self.bursting_families()).unwrap()), None);
        }
        self.run_phase(Phase::Quiet, None);
        self.wait_until("the jobs have finished", || self.round.jobs_left.load(SeqCst) == 0);
    }

    /// Waits until each writer of the phase has made its writes. `end` restarts a server after half of all writes.
    fn run_phase(&mut self, phase: Phase, end: Option<End>) {
        let round = self.round;
        *round.phase.lock().unwrap() = phase;
        for ledger in round.ledgers.iter().filter(|ledger| round.pause_of(ledger.family).is_some()) {
            ledger.writes_left.store(ledger.family.writes_per_phase(), SeqCst);
        }
        let writes_left = || round.ledgers.iter().map(|ledger| ledger.writes_left.load(SeqCst)).sum::<u64>();
        let half = writes_left() / 2;
        self.wait_until("half of the writes are done", || writes_left() <= half);
        if let Some(end) = end.filter(|_| !round.has_failed()) {
            self.restart(self.restarts % self.servers.len(), end, true);
        }
        self.wait_until("the writes are done", || writes_left() == 0);
    }

    /// Also returns if the round has failed.
    fn wait_until(&self, what: &str, condition: impl Fn() -> bool) {
        let began = Instant::now();
        while !condition() && self.round.sleep(TICK) {
            assert!(began.elapsed() < OVERTIME, "timed out waiting until {what}\n{}", program::list_children());
        }
    }

    fn lead(&mut self, end: Instant, ends: &[End], random: &mut Rng) {
        let names = self.bursting_families();
        let mut is_short = false;
        loop {
            let length =
                Duration::from_millis(if is_short { 100 } else { random.u64(scaled(1000..5000, 2000..20_000)) });
            if !self.round.sleep(length.min(end.saturating_duration_since(Instant::now()))) || Instant::now() >= end {
                return;
            }
            // Most copies need some phases without an end. But some servers end again right after their start.
            let end = random.choice(ends).filter(|_| is_short || random.u8(..5) == 0);
            if let Some(end) = end {
                self.restart(fastrand::usize(..self.servers.len()), *end, random.bool());
            }
            is_short = end.is_some() && random.u8(..3) == 0;
            let name = *random.choice(&names).unwrap();
            let phases = [Phase::All, Phase::All, Phase::Quiet, Phase::Burst(name), Phase::Alone(name)];
            *self.round.phase.lock().unwrap() = random.choice(phases).unwrap();
        }
    }

    fn end_server(&mut self, number: usize, end: End, by_command: bool) {
        let server = &mut self.servers[number];
        self.peak_bytes = self.peak_bytes.max(program::expect_peak_under_cap(server));
        let place = self.round.places.lock().unwrap().iter().find(|place| place.pid == server.pid()).cloned().unwrap();
        match end {
            End::Stop if by_command => drop(place.run(&["stop"]).unwrap()),
            End::Stop => server.signal("TERM"),
            End::Kill => server.signal("KILL"),
        }
        self.round.places.lock().unwrap().retain(|other| *other != place);
        let status = server.wait();
        assert_eq!(status.code(), (end == End::Stop).then_some(0), "{end:?} ends with {status}");
    }

    fn restart(&mut self, number: usize, end: End, by_command: bool) {
        let _spell = self.round.restarts.begin();
        self.end_server(number, end, by_command);
        let began = Instant::now();
        // A command that finds no server opens the directory itself.
        let (server, place) = loop {
            match program::start_on(&self.store, &self.servers[number].data_dir, &self.log) {
                Ok(started) => break started,
                Err(log) => {
                    let why = log.lines().last().unwrap_or_default();
                    assert!(why.contains("in use") && began.elapsed() < OVERTIME, "no start after {end:?}: {why}");
                    thread::sleep(10 * TICK);
                }
            }
        };
        self.servers[number] = server;
        self.round.places.lock().unwrap().push(place);
        self.restarts += 1;
    }

    /// After a failure, the end of the server frees those who wait for it.
    fn join(&mut self, threads: Vec<Thread>) -> Vec<(&'static str, u64)> {
        let began = Instant::now();
        while let Some((name, _)) = threads.iter().find(|(_, thread)| !thread.is_finished()) {
            if began.elapsed() > OVERTIME && !self.round.has_failed() {
                self.round.fail(format!("{name}: does not end\n{}", program::list_children()));
            }
            if self.round.has_failed() {
                self.round.places.lock().unwrap().clear();
                self.servers.iter_mut().for_each(Server::kill);
            }
            thread::sleep(TICK);
        }
        threads.into_iter().map(|(name, thread)| (name, thread.join().unwrap().unwrap_or(0))).collect()
    }

    fn finish(&mut self, fills_disk: bool) {
        let place = self.round.place().unwrap();
        (0..self.servers.len()).for_each(|number| self.end_server(number, End::Stop, false));
        let is_disk_full = |error: &str| crate::disk::FULL_MESSAGES.iter().any(|text| error.contains(text));
        let is_expected = |error: &str| (fills_disk && is_disk_full(error)) || self.round.deleted_files.explain(error);
        let is_fault = |line: &&str| line.contains("panicked") || line.contains(" ERROR ") && !is_expected(line);
        assert_eq!(fs::read_to_string(&self.log).unwrap().lines().find(is_fault), None);
        if SETTINGS.is_shared {
            let checked = json::parse(&place.run(&["cassandra", "check", "--json"]).unwrap());
            let missing = ["objects_were_missing_in_lists_of_keys", "index_entries_were_missing"];
            assert!(missing.iter().all(|count| checked[count] == 0), "{checked}");
        } else {
            program::run_alone(&place.data_dir, &["check"]);
        }
    }

    fn last_words(&mut self) -> String {
        self.servers.iter_mut().for_each(Server::kill);
        let log = fs::read_to_string(&self.log).unwrap();
        let is_routine =
            |line: &&str| line.contains(" INFO ") || line.contains("slow") || line.contains("an object is large");
        let lines: Vec<_> =
            log.lines().filter(|line| !is_routine(line)).map(|line| format!("    {line:.300}")).collect();
        let last = lines[lines.len().saturating_sub(12)..].join("\n");
        format!(
            "phase: {:?}\nthe servers have ended with {:?}, and their log with:\n{last}",
            self.round.phase(),
            self.servers.iter_mut().map(|server| server.wait().to_string()).collect::<Vec<_>>()
        )
    }
}
