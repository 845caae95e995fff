//! What the threads of a round share, and the one rule for when a request may fail.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::clients::{Interface, Outcome};
use crate::deleted_files::DeletedFiles;
use crate::disk::Disk;
use crate::ledger::{Family, Ledger, Rhythm};
use crate::model::Key;
use crate::program::Place;

pub const TICK: Duration = Duration::from_millis(20);

/// Buckets that begin with this belong to a job, and are in no ledger.
pub const OWN: &str = "own-";

/// Who writes at the moment.
#[derive(Clone, Copy, Debug, Default)]
pub enum Phase {
    #[default]
    All,
    /// Only the steady writers, so that background work is all that can hold them up.
    Quiet,
    /// One family beside the steady writers.
    Burst(&'static str),
    /// One family, so that the store gets tables whose keys do not overlap with those of earlier ones.
    Alone(&'static str),
}

/// The times during which something is the case.
#[derive(Default)]
pub struct Spells(Mutex<(usize, Option<Instant>)>);

pub struct Spell<'a>(&'a Spells);

impl Spells {
    pub fn begin(&self) -> Spell<'_> {
        self.0.lock().unwrap().0 += 1;
        Spell(self)
    }

    pub fn any_since(&self, time: Instant) -> bool {
        let (running, last_end) = *self.0.lock().unwrap();
        running > 0 || last_end.is_some_and(|end| end >= time)
    }
}

impl Drop for Spell<'_> {
    fn drop(&mut self) {
        let mut spells = self.0.0.lock().unwrap();
        *spells = (spells.0 - 1, Some(Instant::now()));
    }
}

#[derive(Default)]
pub struct Round {
    /// Whether the round consists of fixed numbers of operations, instead of running for some time.
    pub is_fixed: bool,
    /// In a fixed round, the jobs that have not finished their runs.
    pub jobs_left: AtomicU64,
    pub ledgers: Vec<Ledger>,
    pub interfaces: Vec<&'static Interface>,
    /// A directory for copies, which is not on the server's disk.
    pub scratch: PathBuf,
    /// The server's disk, if it can be filled.
    pub disk: Mutex<Option<Disk>>,
    /// The servers that run.
    pub places: Mutex<Vec<Place>>,
    pub phase: Mutex<Phase>,
    pub restarts: Spells,
    /// From when the disk is filled until the server takes writes again.
    pub full_disk: Spells,
    /// The disk has room for writes, but maybe not for a merge.
    pub tight_disk: Spells,
    pub slow_readers: Spells,
    pub deleted_files: DeletedFiles,
    /// The weight of the writes that were begun, and of those that have ended.
    pub begun_bytes: AtomicU64,
    pub ended_bytes: AtomicU64,
    pub is_over: AtomicBool,
    /// The first broken promise.
    pub failure: Mutex<Option<String>>,
}

impl Round {
    pub fn fail(&self, why: String) {
        self.failure.lock().unwrap().get_or_insert(why);
        self.is_over.store(true, SeqCst);
    }

    /// Makes a panic the failure of the round.
    pub fn guard<T>(&self, name: &str, work: impl FnOnce() -> T) -> Option<T> {
        let tell = |panic: Box<dyn std::any::Any + Send>| {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            self.fail(format!("{name}: {}", text.unwrap_or("a panic")));
        };
        catch_unwind(AssertUnwindSafe(work)).map_err(tell).ok()
    }

    pub fn has_failed(&self) -> bool {
        self.failure.lock().unwrap().is_some()
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(SeqCst)
    }

    /// Returns early, with `false`, if the round is over.
    pub fn sleep(&self, time: Duration) -> bool {
        let end = Instant::now() + time;
        while !self.is_over() && Instant::now() < end {
            thread::sleep(end.saturating_duration_since(Instant::now()).min(5 * TICK));
        }
        !self.is_over()
    }

    /// Any server that runs.
    pub fn place(&self) -> Option<Place> {
        fastrand::choice(self.places.lock().unwrap().iter()).cloned()
    }

    /// The next server for a client that hops: another one if one runs, or else the same.
    pub fn hop(&self, from: &Place) -> Place {
        self.places.lock().unwrap().iter().find(|place| place.pid != from.pid).unwrap_or(from).clone()
    }

    pub fn phase(&self) -> Phase {
        *self.phase.lock().unwrap()
    }

    /// The pause of a family between two writes. `None` if it does not write now.
    pub fn pause_of(&self, family: &Family) -> Option<Duration> {
        match (self.phase(), family.rhythm) {
            (Phase::All, Rhythm::Bursts | Rhythm::Both) => Some(Duration::ZERO),
            (Phase::Burst(name) | Phase::Alone(name), _) if name == family.name => Some(Duration::ZERO),
            (Phase::Alone(_), _) | (_, Rhythm::Bursts) => None,
            _ => Some(TICK),
        }
    }

    /// Asks the server, if one runs. This may fail only if the server ends meanwhile, or if its disk is full.
    pub fn attempt<T>(&self, ask: impl FnOnce(&Place) -> Outcome<T>) -> Option<T> {
        self.attempt_with(false, ask)
    }

    /// The same for large answers. These may also time out while slow readers have the memory for them.
    pub fn attempt_large<T>(&self, ask: impl FnOnce(&Place) -> Outcome<T>) -> Option<T> {
        self.attempt_with(true, ask)
    }

    fn attempt_with<T>(&self, is_large: bool, ask: impl FnOnce(&Place) -> Outcome<T>) -> Option<T> {
        let began = Instant::now();
        match self.place().map(|place| ask(&place)) {
            Some(Ok(answer)) => return Some(answer),
            Some(Err(failure)) => {
                let is_crowded_out = is_large && failure.is_timeout() && self.slow_readers.any_since(began);
                let is_excused = self.restarts.any_since(began) || self.full_disk.any_since(began) || is_crowded_out;
                assert!(is_excused || self.has_failed(), "failed after {:.1?}: {}", began.elapsed(), failure.text);
            }
            None => {}
        }
        thread::sleep(TICK);
        None
    }

    /// Counts a write for [`crate::jobs::health`].
    pub fn weigh<T>(&self, bytes: u64, write: impl FnOnce() -> T) -> T {
        self.begun_bytes.fetch_add(bytes, SeqCst);
        let outcome = write();
        self.ended_bytes.fetch_add(bytes, SeqCst);
        outcome
    }

    /// A ledger of Riak's objects that `fits`. Each family is as likely.
    pub fn any_ledger(&self, random: &mut Rng, fits: impl Fn(&Ledger) -> bool) -> Option<&Ledger> {
        let families = self.ledgers.chunk_by(|a, b| a.family.name == b.family.name);
        let fitting: Vec<_> = families.filter(|family| !family[0].is_atomix() && fits(&family[0])).collect();
        random.choice(fitting).and_then(|family| random.choice(family))
    }

    /// One of the largest values.
    pub fn large_key(&self, random: &mut Rng) -> Option<(&Ledger, Key)> {
        let mut any = || {
            let ledger = self.any_ledger(random, |_| true)?;
            Some((ledger, ledger.any_key(random)?))
        };
        (0..24).filter_map(|_| any()).max_by_key(|(_, key)| key.size_bytes())
    }
}
