//! What was written when. A ledger has the keys of one writer, which sends one write after the other. So any reader
//! can tell which states it may see: those from the last acknowledged write before it began to the last one sent.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::clients::Connect;
use crate::model::{Key, Shape, Value};
use crate::settings::SETTINGS;

/// The bucket type whose objects expire, and their time.
pub const TIMED: &str = "timed";
pub const EXPIRE_AFTER: Duration = Duration::from_secs(3);
/// Allows for the rounding of times, and for a wall clock that is slewed.
pub const CLOCK_SLACK: Duration = Duration::from_millis(100);

/// Writers of the same kind.
pub struct Family {
    pub name: &'static str,
    pub bucket_type: &'static str,
    pub shape: Shape,
    pub writers: usize,
    /// For each writer.
    pub keys_max: usize,
    pub rhythm: Rhythm,
    /// The front end of its writers. The last writer also uses the others of the round.
    pub connect: Connect,
}

impl Family {
    /// The writes of each writer in one phase of a fixed round. Large values get fewer.
    pub fn writes_per_phase(&self) -> u64 {
        ((8 << 20) / self.shape.write_bytes_max()).min(self.keys_max as u64 * 2).clamp(3, 40)
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Rhythm {
    /// As fast as it can in its phases, and not at all in the others.
    Bursts,
    /// Slowly, in all phases but those that another family has for itself.
    Steady,
    Both,
}

pub struct Ledger {
    pub family: &'static Family,
    pub bucket: String,
    /// In a fixed round, the writes that remain in the current phase.
    pub writes_left: AtomicU64,
    book: Mutex<Book>,
}

#[derive(Default)]
struct Book {
    ids: Vec<u64>,
    writes: HashMap<u64, Vec<Written>>,
    sent: u64,
    done: u64,
}

struct Written {
    /// Its number among all writes of the ledger, from 1.
    position: u64,
    sent: Instant,
    done: Option<Instant>,
}

/// The positions that a reader may see.
pub struct Window {
    began: Instant,
    first: u64,
    last: u64,
    /// Whether all keys must be from the same position.
    pub is_one_moment: bool,
    /// Whether it is read from another server, where nobody renews the objects that expire.
    pub is_ageing: bool,
}

impl Ledger {
    pub fn new(family: &'static Family, number: usize) -> Self {
        Self {
            family,
            bucket: format!("{}-{number}", family.name),
            writes_left: AtomicU64::new(0),
            book: Mutex::default(),
        }
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap()
    }

    /// The bucket as commands name it.
    pub fn path(&self) -> String {
        format!("{}/{}", self.family.bucket_type, self.bucket)
    }

    pub fn is_atomix(&self) -> bool {
        matches!(self.family.shape, Shape::Atomix(_))
    }

    pub fn ids(&self) -> Vec<u64> {
        self.book().ids.clone()
    }

    /// The id in a name that the server has sent.
    pub fn id_of(&self, name: &str) -> u64 {
        let id = u64::from_str_radix(name, 16).ok().filter(|id| self.book().writes.contains_key(id));
        id.unwrap_or_else(|| panic!("nobody has written {}/{name}", self.path()))
    }

    pub fn is_full(&self) -> bool {
        self.book().ids.len() >= self.family.keys_max
    }

    /// A key after the last write that was sent.
    pub fn key(&self, id: u64) -> Key {
        Key { shape: &self.family.shape, id, writes: self.book().writes.get(&id).map_or(0, Vec::len) as u32 }
    }

    pub fn any_key(&self, random: &mut Rng) -> Option<Key> {
        let id = random.choice(&self.book().ids).copied();
        id.map(|id| self.key(id))
    }

    /// Notes that the next write of a key is about to be sent. The one before it must be done.
    pub fn begin_write(&self, id: u64) -> Key {
        let mut guard = self.book();
        let book = &mut *guard;
        assert_eq!(book.sent, book.done);
        book.sent += 1;
        let writes = book.writes.entry(id).or_default();
        if writes.is_empty() {
            book.ids.push(id);
        }
        writes.push(Written { position: book.sent, sent: Instant::now(), done: None });
        Key { shape: &self.family.shape, id, writes: writes.len() as u32 }
    }

    pub fn end_write(&self, id: u64) {
        let mut book = self.book();
        book.done += 1;
        book.writes.get_mut(&id).unwrap().last_mut().unwrap().done = Some(Instant::now());
    }

    /// Call this before a read.
    pub fn open(&self) -> Window {
        Window {
            began: Instant::now(),
            first: self.book().done,
            last: u64::MAX,
            is_one_moment: false,
            is_ageing: false,
        }
    }

    /// Call this after a read whose result is checked later.
    pub fn close(&self, window: &mut Window) {
        window.last = self.book().sent;
    }

    /// The states of a key in a window, each with its first and last position.
    fn states(&self, window: &Window, id: u64) -> Vec<(Key, u64, u64)> {
        let (book, now) = (self.book(), Instant::now());
        let writes = book.writes.get(&id).map_or(&[][..], Vec::as_slice);
        let count_at = |position| writes.partition_point(|write| write.position <= position);
        let mut states = Vec::new();
        for count in count_at(window.first)..=count_at(window.last) {
            let key = Key { shape: &self.family.shape, id, writes: count as u32 };
            let (write, next) = (writes[..count].last(), writes.get(count));
            let (first, last) = (write.map_or(0, |one| one.position), next.map_or(u64::MAX, |next| next.position - 1));
            let expiring = write.filter(|_| self.family.bucket_type == TIMED);
            let replaced = next.and_then(|next| next.done).filter(|_| !window.is_ageing).unwrap_or(now);
            if expiring.is_some_and(|write| write.sent + EXPIRE_AFTER < replaced + CLOCK_SLACK) {
                states.push((key.after(0), first, last));
            }
            if expiring.and_then(|write| write.done).is_none_or(|done| done + EXPIRE_AFTER + CLOCK_SLACK > window.began)
            {
                states.push((key, first, last));
            }
        }
        states
    }

    /// Fails unless what was `found` `fits` a state of the key in the window.
    pub fn expect(&self, window: &mut Window, id: u64, found: &dyn Debug, fits: impl Fn(Key) -> bool) {
        let states = self.states(window, id);
        // Over Cassandra, each page of a value shows a moment of its own.
        if SETTINGS.is_shared && states.len() > 1 && states.iter().any(|(key, ..)| key.has_pages()) {
            return;
        }
        let mut fitting = states.iter().filter(|(key, ..)| fits(*key));
        let Some(earliest) = fitting.next() else {
            let shown = states.iter().take(3).map(|(key, ..)| (key.writes, key.value())).collect::<Vec<_>>();
            let name = format!("{}/{}", self.path(), self.key(id).name());
            panic!(
                "{name} differs from the model: found {found:?}, but its {} states begin with {shown:?}",
                states.len()
            );
        };
        if window.is_one_moment {
            window.first = window.first.max(earliest.1);
            window.last = window.last.min(fitting.next_back().unwrap_or(earliest).2);
        }
    }

    pub fn expect_value(&self, window: &mut Window, id: u64, found: &Value) {
        self.expect(window, id, found, |key| key.has(found));
    }
}
