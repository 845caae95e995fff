//! A worker of the soak test: writes its own keys, and compares what it reads with the model.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use fastrand::Rng;

use super::clients::{Client, Unanswered, connect};
use super::model::{Family, Key, Write};
use crate::support::Server;

/// The number of last writes whose keys count as new.
const NEW_KEYS: usize = 32;

/// The pause between the reads of a worker that does not write.
const PAUSE: Duration = Duration::from_millis(20);

/// How far a phase has come.
pub struct Progress {
    /// The workers that have not written their bytes yet.
    pub unfinished: AtomicUsize,
    /// Only now may a request stay without an answer.
    pub is_server_ending: AtomicBool,
    pub is_over: AtomicBool,
}

impl Progress {
    pub fn new(workers: usize) -> Self {
        Self { unfinished: workers.into(), is_server_ending: false.into(), is_over: false.into() }
    }
}

pub struct Worker {
    pub family: Family,
    phase_bytes: u64,
    random: Rng,
    keys: Vec<Key>,
    /// Indexes into `keys`.
    new: VecDeque<usize>,
    /// The key whose next write was sent and not answered. It may or may not have taken effect.
    in_doubt: Option<usize>,
    /// The size of the values of all acknowledged writes.
    pub bytes: u64,
    pub deletes: u64,
    pub reads: u64,
}

impl Worker {
    pub fn new(family: Family, phase_bytes: u64, random: Rng) -> Self {
        let (keys, new) = Default::default();
        Self { family, phase_bytes, random, keys, new, in_doubt: None, bytes: 0, deletes: 0, reads: 0 }
    }

    /// Takes part in a phase, and writes a share of its bytes. Without a share it only reads.
    pub fn run(&mut self, server: &Server, share: Option<f64>, progress: &Progress) {
        if let Err(Unanswered(why)) = self.work(&mut *connect(self.family, server), share, progress) {
            assert!(progress.is_server_ending.load(SeqCst), "{:?}: {why}", self.family);
        }
    }

    pub fn check_all(&mut self, server: &Server) {
        let mut client = connect(self.family, server);
        (0..self.keys.len()).for_each(|index| self.check(&mut *client, index).unwrap());
    }

    fn work(&mut self, client: &mut dyn Client, share: Option<f64>, progress: &Progress) -> Result<(), Unanswered> {
        // The key in doubt is one of them.
        self.new.clone().into_iter().try_for_each(|index| self.check(client, index))?;
        let goal = self.bytes + share.map_or(0, |share| 1 + (self.phase_bytes as f64 * share) as u64);
        while self.bytes < goal && !progress.is_over.load(SeqCst) {
            self.write(client)?;
            if self.random.u8(..4) == 0 {
                self.check_any(client)?;
            }
        }
        progress.unfinished.fetch_sub(1, SeqCst);
        while !progress.is_over.load(SeqCst) {
            // The end of the server must meet writes in flight.
            if share.is_some() && progress.unfinished.load(SeqCst) == 0 {
                self.write(client)?;
            } else {
                self.check_any(client)?;
                std::thread::sleep(PAUSE);
            }
        }
        Ok(())
    }

    /// A new key or an old one.
    fn choose(&mut self) -> Option<usize> {
        if self.random.bool() { self.random.choice(&self.new).copied() } else { self.random.choice(0..self.keys.len()) }
    }

    fn write(&mut self, client: &mut dyn Client) -> Result<(), Unanswered> {
        let index = self.choose().filter(|_| self.random.bool()).unwrap_or_else(|| {
            self.keys.push(Key { family: self.family, id: self.random.u64(..), writes: 0 });
            self.keys.len() - 1
        });
        self.new.push_front(index);
        self.new.truncate(NEW_KEYS);
        let key = self.keys[index].after(self.keys[index].writes + 1);
        let write = key.last_write();
        self.in_doubt = Some(index);
        client.write(&key.name(), &write)?;
        self.in_doubt = None;
        self.keys[index] = key;
        self.bytes += write.size_bytes() as u64;
        self.deletes += u64::from(matches!(write, Write::Delete));
        Ok(())
    }

    fn check_any(&mut self, client: &mut dyn Client) -> Result<(), Unanswered> {
        self.choose().map_or(Ok(()), |index| self.check(client, index))
    }

    fn check(&mut self, client: &mut dyn Client, index: usize) -> Result<(), Unanswered> {
        let key = &mut self.keys[index];
        let found = client.read(&key.name())?;
        if self.in_doubt.take_if(|doubted| *doubted == index).is_some() && found != key.value() {
            key.writes += 1;
        }
        assert_eq!(found, key.value(), "the server (left) and the model (right) differ in {key:x?}");
        self.reads += 1;
        Ok(())
    }
}
