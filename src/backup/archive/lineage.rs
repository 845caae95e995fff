//! What a data directory remembers of its history: its name, and which pieces are its own.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::history::Promotion;
use super::names::Point;
use super::time::Moment;
use crate::store::embedded::Backlog;

const FILE: &str = "HISTORY";
/// A directory that has shipped nothing over more starts than this begins a new history.
const RUNS_MAX: usize = 1000;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Lineage {
    /// The actor of the directory. A copy has another one.
    actor: u64,
    pub(super) history: u64,
    /// The number of each run, and the position after which it has begun. The last one is this process.
    runs: Vec<(u64, u64)>,
    /// That of the standby that has taken over.
    pub(super) promotion: Option<Promotion>,
    /// Since when all bases before a position are withdrawn.
    pub(super) withdrawn: Option<(Moment, u64)>,
    /// The URL of the archive, and the time of the last base that was seen there.
    pub(super) last_base: Option<(String, Moment)>,
}

/// Whether a standby of the directory with this backlog and this actor was promoted.
pub(crate) fn is_replaced(backlog: &Backlog, actor: u64) -> bool {
    Lineage::read(backlog.dir(), actor).is_some_and(|lineage| lineage.promotion.is_some())
}

impl Lineage {
    /// `None` if the directory has no history, or has it from its original.
    pub(super) fn read(dir: &Path, actor: u64) -> Option<Self> {
        serde_json::from_slice::<Self>(&fs::read(dir.join(FILE)).ok()?).ok().filter(|lineage| lineage.actor == actor)
    }

    pub(super) fn new(actor: u64) -> io::Result<Self> {
        let (history, runs) = (getrandom::u64().map_err(io::Error::other)?, vec![(Moment::now().0, 0)]);
        Ok(Self { actor, history, runs, promotion: None, withdrawn: None, last_base: None })
    }

    /// Begins the run of this process.
    pub(super) fn restarted(mut self, position: u64) -> Self {
        let run = Moment::now().0.max(self.run() + 1);
        // A power failure may have taken writes. They were not shipped, since the disk did not have them.
        self.runs.retain(|(_, after)| *after <= position);
        self.runs.push((run, position));
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
        self
    }

    pub(super) fn write(&self, dir: &Path) -> io::Result<()> {
        let new = dir.join(format!("{FILE}.new"));
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(new, dir.join(FILE))?;
        File::open(dir)?.sync_all()
    }

    pub(super) fn forget(dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => File::open(dir)?.sync_all(),
        }
    }

    pub(super) fn run(&self) -> u64 {
        self.runs.last().map_or(0, |(run, _)| *run)
    }

    /// The run that has made the write at a position.
    pub(super) fn run_of(&self, position: u64) -> u64 {
        self.runs.iter().rfind(|(_, after)| *after < position).or(self.runs.first()).map_or(0, |(run, _)| *run)
    }

    /// Whether this directory has had that state. It is at `position` now.
    pub(super) fn owns(&self, point: Point, position: u64) -> bool {
        point.position <= position && self.run_of(point.position) == point.run
    }
}
