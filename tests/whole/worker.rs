//! A worker writes the keys of its ledger, and compares what it reads with the model.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::clients::{self, Client, Connect, Outcome};
use crate::ledger::{Ledger, Rhythm};
use crate::model::{Key, Shape, Value};
use crate::program::Place;
use crate::round::{Round, TICK};
use crate::settings::{SETTINGS, scaled};

/// The number of last writes whose keys count as new.
const NEW_KEYS: usize = 32;

/// A set with this many members leaves work for the sweep when it is deleted.
const MANY_MEMBERS: usize = 10_000;

pub struct Worker<'a> {
    round: &'a Round,
    ledger: &'a Ledger,
    random: Rng,
    /// The processes of all servers that it has used.
    servers: HashSet<u32>,
    /// The connections, by their server and the index of their interface. `None` is the family's own.
    clients: HashMap<(u32, Option<usize>), Box<dyn Client>>,
    new: VecDeque<u64>,
    /// The keys to read before anything else.
    unchecked: Vec<u64>,
}

impl<'a> Worker<'a> {
    pub fn new(round: &'a Round, ledger: &'a Ledger, random: Rng) -> Self {
        let (servers, clients, new, unchecked) = Default::default();
        Self { round, ledger, random, servers, clients, new, unchecked }
    }

    /// Returns the number of its writes, which is at least 1.
    pub fn run(mut self) -> u64 {
        let (mut writes, mut next_read) = (0, Instant::now());
        while !self.round.has_failed() && (writes == 0 || !self.round.is_over()) {
            if let Some(id) = self.unchecked.pop().filter(|_| !self.round.is_over()) {
                self.read(id);
                continue;
            }
            let is_counted = self.ledger.writes_left.load(SeqCst) > 0;
            let mut pause = self.round.pause_of(self.ledger.family).or((writes == 0).then_some(TICK));
            if self.round.is_fixed && !is_counted {
                // Steady writers continue slowly, so that every job runs beside some writes.
                pause = pause.filter(|_| self.ledger.family.rhythm != Rhythm::Bursts).and(Some(5 * TICK));
            }
            if pause.is_some() {
                self.write();
                writes += 1;
                self.ledger.writes_left.fetch_sub(is_counted.into(), SeqCst);
            }
            if Instant::now() >= next_read
                && let Some(id) = self.choose().filter(|_| pause != Some(Duration::ZERO) || self.random.u8(..4) == 0)
            {
                let began = Instant::now();
                self.read(id);
                // Reads of large values leave most of the time to writes.
                next_read = Instant::now() + 4 * began.elapsed();
            }
            self.round.sleep(pause.unwrap_or(5 * TICK));
        }
        writes
    }

    /// A new key or an old one.
    fn choose(&mut self) -> Option<u64> {
        let new = self.random.choice(&self.new).copied().filter(|_| self.random.bool());
        new.or_else(|| self.ledger.any_key(&mut self.random).map(|key| key.id))
    }

    /// Uses a connection to an interface that can carry the value.
    fn call<T>(&mut self, place: &Place, key: Key, call: impl FnOnce(&mut dyn Client) -> Outcome<T>) -> Outcome<T> {
        if self.servers.insert(place.pid) {
            self.clients.clear();
            // A crash would lose the last writes first.
            self.unchecked = self.new.iter().copied().collect();
            self.unchecked.sort_unstable();
            self.unchecked.dedup();
        }
        let (family, interfaces) = (self.ledger.family, &self.round.interfaces);
        let roams = self.ledger.bucket.ends_with(&format!("-{}", family.writers - 1));
        let interface = Some(self.random.usize(..=interfaces.len()));
        let interface = interface
            .filter(|&interface| roams && interfaces.get(interface).is_some_and(|interface| (interface.carries)(key)));
        let connect: Connect = interface.map_or(family.connect, |interface| interfaces[interface].connect);
        let mut client = self.clients.remove(&(place.pid, interface)).map_or_else(|| connect(place), Ok)?;
        let answer = call(&mut *client)?;
        self.clients.insert((place.pid, interface), client);
        Ok(answer)
    }

    fn write(&mut self) {
        let (round, ledger) = (self.round, self.ledger);
        let old = self.choose().filter(|_| ledger.is_full() || self.random.bool());
        let id = old.unwrap_or_else(|| self.random.u64(..));
        self.new.push_front(id);
        self.new.truncate(NEW_KEYS);
        // Without a rest around the delete, the writer's own load would hide what the sweep does to others.
        let before = ledger.key(id);
        let is_swept = before.member_count() >= MANY_MEMBERS && !before.after(before.writes + 1).exists();
        let rest = Duration::from_millis(if is_swept { self.random.u64(..scaled(2000, 20_000)) } else { 0 });
        round.sleep(rest);

        let key = ledger.begin_write(id);
        let write = key.last_write();
        while !round.has_failed() {
            let mut is_unwritten = false;
            let sent = round.attempt(|place| {
                let send = |client: &mut dyn Client| client.write(ledger, key, &write);
                let outcome = round.weigh(write.weight_bytes(), || self.call(place, key, send));
                match outcome.inspect_err(|failure| is_unwritten = failure.is_unwritten) {
                    // A writer that is refused for good never ends, and so fails the round.
                    Err(failure) if failure.is_limit_of(key.shape) => Ok(false),
                    outcome => outcome.map(|()| true),
                }
            });
            if sent == Some(true) || self.has_taken_effect(key, is_unwritten) {
                ledger.end_write(id);
                break;
            }
        }
        round.sleep(rest);
    }

    /// Finds out what became of a write that has failed. If that cannot be told, it does no harm to repeat the write.
    fn has_taken_effect(&mut self, key: Key, is_unwritten: bool) -> bool {
        // The node may still be applying the write of a server that was killed.
        thread::sleep(Duration::from_secs(if SETTINGS.is_shared { 3 } else { 0 }));
        while !self.round.has_failed() {
            if let Some(found) = self.read(key.id) {
                let has_effect = key.exists() && key.has(&found) && !key.after(key.writes - 1).has(&found);
                assert!(!(has_effect && is_unwritten), "{key:x?} was refused as not written, but it is there");
                return has_effect;
            }
        }
        false
    }

    fn read(&mut self, id: u64) -> Option<Value> {
        let (round, ledger) = (self.round, self.ledger);
        let (mut window, key) = (ledger.open(), ledger.key(id));
        // While a write is in doubt, the value may be the one before.
        let key = [key, key.after(key.writes.saturating_sub(1))].into_iter().max_by_key(|key| key.size_bytes())?;
        let read = |place: &Place| self.call(place, key, |client| client.read(ledger, key));
        let is_small = matches!(key.shape, Shape::Object(_) | Shape::Atomix(_)) && key.size_bytes() < 32 * 1024;
        let found = if is_small { round.attempt(read) } else { round.attempt_large(read) }?;
        ledger.expect_value(&mut window, id, &found);
        Some(found)
    }
}

/// Reads all keys of a ledger. Returns their number.
pub fn check_all(round: &Round, ledger: &Ledger) -> u64 {
    clients::compare_all(&round.place().unwrap(), ledger, &mut ledger.open())
}
