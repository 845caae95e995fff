//! The clock, disk and faults of the machine that a server runs on.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::bucket::Writes;
use super::disk::Disk;
use super::ledger::Ledger;
use super::world::{Shared, World};
use crate::backup::archive::record::Record;
use crate::backup::archive::time::Moment;
use crate::support::telemetry::task::JoinHandle;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Slow,
    /// Some requests fail but take effect, either before the failure or long after it.
    Lossy,
    Outage,
    Full,
}

pub(super) struct Machine {
    pub(super) world: Arc<World>,
    pub(super) ledger: Arc<Shared<Ledger>>,
    pub(super) name: char,
    pub(super) disk: Shared<Disk>,
    pub(super) state: Shared<State>,
}

#[derive(Default)]
pub(super) struct State {
    path: u64,
    /// The origin of another host, which this host shares.
    pub(super) borrowed_origin: Option<String>,
    /// Whether the next start lacks `archive_url`.
    pub(super) omits_archive: bool,
    pub(super) clock_offset: Duration,
    /// The latest fault of the connection to the archive, and when it ends.
    pub(super) fault: Option<(Fault, Instant)>,
    pub(super) requests_until_crash: Option<u64>,
    pub(super) task: Option<JoinHandle<()>>,
    pub(super) is_listening: bool,
}

impl Machine {
    pub(super) fn trace(&self, event: impl Display) {
        self.world.trace(format_args!("{}: {event}", self.name));
    }

    pub(super) fn now(&self) -> Moment {
        Moment((self.state.lock().clock_offset + self.world.began.elapsed()).as_micros() as u64)
    }

    pub(super) fn skew_clock(&self) {
        let skew = self.world.duration(self.world.pick(&[10, 3000, 600_000]));
        self.state.lock().clock_offset = Duration::from_secs(1000) + skew;
    }

    /// Gives the host another origin and clock.
    pub(super) fn relocate(&self) {
        self.state.lock().path += 1;
        self.state.lock().borrowed_origin = None;
        self.skew_clock();
    }

    pub(super) fn origin(&self) -> String {
        let state = self.state.lock();
        state.borrowed_origin.clone().unwrap_or_else(|| format!("{}:/{}", self.name, state.path))
    }

    pub(super) fn fault(&self) -> Option<Fault> {
        self.state.lock().fault.filter(|(_, until)| Instant::now() < *until).map(|(fault, _)| fault)
    }

    pub(super) fn had_fault_since(&self, time: Instant) -> bool {
        self.state.lock().fault.is_some_and(|(_, until)| time <= until)
    }

    pub(super) fn data(&self) -> Writes {
        self.disk.lock().data
    }

    pub(super) fn history(&self) -> u64 {
        self.disk.lock().lineage.as_ref().unwrap().history
    }

    pub(super) fn record(&self) -> Option<Record> {
        self.disk.lock().lineage.as_ref()?.record.clone()
    }

    pub(super) fn crash_if_due(&self) -> bool {
        let left = self.state.lock().requests_until_crash;
        let Some(left) = left else { return false };
        self.state.lock().requests_until_crash = left.checked_sub(1);
        if left == 0 {
            self.world.count("crashes at a request");
            self.kill();
        }
        left == 0
    }

    pub(super) fn kill(&self) {
        let mut state = self.state.lock();
        state.is_listening = false;
        if let Some(task) = state.task.take() {
            self.trace("exits");
            task.abort();
        }
    }

    pub(super) fn replace_disk(&self, disk: Disk) {
        self.kill();
        self.ledger.lock().deleted |= self.data();
        *self.disk.lock() = disk;
    }
}
