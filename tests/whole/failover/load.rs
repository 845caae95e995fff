//! Clients that write to every running server, whatever its role, and record which writes are acknowledged.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::writes;
use crate::program::Place;

pub const PAUSE_AFTER_SUCCESS: Duration = Duration::from_millis(25);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub struct Acknowledged {
    pub number: u64,
    pub node: usize,
    pub sent: Instant,
    pub received: Instant,
}

#[derive(Default)]
pub struct Load {
    sent: AtomicU64,
    acknowledged: Mutex<Vec<Acknowledged>>,
    is_active: AtomicBool,
    /// Each client holds a read lock during a write.
    in_flight: RwLock<()>,
}

impl Load {
    /// Starts a client, which runs until the server's address is dropped.
    pub fn attach(self: &Arc<Self>, node: usize, place: Weak<Place>) {
        let load = self.clone();
        thread::spawn(move || {
            loop {
                let in_flight = load.in_flight.read().unwrap();
                let Some(place) = place.upgrade() else { return };
                let has_failed = load.is_active() && !load.write(node, &place);
                drop((in_flight, place));
                thread::sleep(if has_failed { PAUSE_AFTER_FAILURE } else { PAUSE_AFTER_SUCCESS });
            }
        });
    }

    pub fn is_active(&self) -> bool {
        self.is_active.load(SeqCst)
    }

    pub fn resume(&self) {
        self.is_active.store(true, SeqCst);
    }

    /// Also waits for the writes in flight.
    pub fn pause(&self) {
        self.is_active.store(false, SeqCst);
        drop(self.in_flight.write().unwrap());
    }

    /// Sends one write, and returns whether it was acknowledged.
    pub fn write(&self, node: usize, place: &Place) -> bool {
        let (number, sent) = (self.sent.fetch_add(1, SeqCst), Instant::now());
        let is_acknowledged = writes::write(place, number).is_ok();
        if is_acknowledged {
            self.acknowledged.lock().unwrap().push(Acknowledged { number, node, sent, received: Instant::now() });
        }
        is_acknowledged
    }

    /// Returns the writes that were acknowledged since the last call.
    pub fn take_acknowledged(&self) -> Vec<Acknowledged> {
        std::mem::take(&mut self.acknowledged.lock().unwrap())
    }

    pub fn writes_in(&self, place: &Place) -> BTreeSet<u64> {
        writes::read_all(place, self.sent.load(SeqCst)).expect("every server answers reads")
    }
}
