//! What the data directory of a primary remembers: its history, and which archived writes are its own.

use serde::{Deserialize, Serialize};

use super::history::Promotion;
use super::names::Point;
use super::record::{Reason, Record, Source};
use super::time::Moment;

/// A directory that has archived nothing over more starts than this begins a new history.
const RUNS_MAX: usize = 1000;
const DESTINATIONS_MAX: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lineage {
    /// The actor of the directory. A copy has a different one.
    pub(super) actor: u64,
    pub(super) history: u64,
    /// The number of each run, and the position after which it began. The last one is this process.
    runs: Vec<(u64, u64)>,
    /// Set until the archive has the history's record. A directory of 0.3.0 has neither this nor the record.
    pub(super) source: Option<Source>,
    pub(super) record: Option<Record>,
    /// The promotion that has ended this server's writes.
    pub(super) promotion: Option<Promotion>,
    /// Since when all base backups before a position have been withdrawn.
    pub(super) withdrawn: Option<(Moment, u64)>,
    /// The URL of an archive that is known to exist. If it is missing, its mount has failed.
    pub(super) archive: Option<String>,
    /// The URL of the archive, and the time of the last base backup that was seen there.
    pub(super) last_base: Option<(String, Moment)>,
    /// The latest archive URLs in order of use, each with the position after which the log was uploaded there.
    #[serde(default)]
    destinations: Vec<(String, u64)>,
    /// The S3 endpoint of `archive`. Releases up to 0.4.0 did not record it.
    pub(super) endpoint: Option<String>,
    #[serde(default)]
    pub(super) departures: Vec<Departure>,
    /// Whether the archive has last shown that clients belong on another primary.
    #[serde(default)]
    pub(super) is_outranked: bool,
}

/// An archive that a primary has stopped writing to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Departure {
    pub(crate) url: String,
    pub(crate) endpoint: Option<String>,
    pub(super) history: u64,
    pub(crate) is_confirmed: bool,
    /// Whether the archive's standbys can no longer trust this server's last clean stop.
    pub(super) is_notified: bool,
    pub(super) has_new_primary: bool,
}

impl Departure {
    pub(crate) fn name(&self) -> String {
        match self.endpoint.as_deref() {
            None | Some("") => self.url.clone(),
            Some(endpoint) => format!("{} at {endpoint}", self.url),
        }
    }

    fn is_from(&self, url: Option<&str>, endpoint: &str) -> bool {
        Some(self.url.as_str()) == url && self.endpoint.as_deref().is_none_or(|own| own == endpoint)
    }
}

impl Lineage {
    pub(super) fn new(actor: u64, history: u64, now: Moment, source: Source) -> Self {
        let (record, promotion, withdrawn, archive, last_base, destinations) = Default::default();
        let (runs, source) = (vec![(now.0, 0)], Some(source));
        Self {
            actor,
            history,
            runs,
            source,
            record,
            promotion,
            withdrawn,
            archive,
            last_base,
            destinations,
            endpoint: None,
            departures: Vec::new(),
            is_outranked: false,
        }
    }

    /// Begins the run of this process in a store with this actor. A copy gets `new_history`.
    pub(super) fn restart(&mut self, actor: u64, position: u64, now: Moment, new_history: u64) {
        let run = now.0.max(self.run() + 1);
        // A power failure may have lost writes. They were not archived, because they had not reached the disk.
        self.runs.retain(|(_, after)| *after <= position);
        self.runs.push((run, position));
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
        if std::mem::replace(&mut self.actor, actor) != actor {
            self.branch(new_history, Reason::Copy);
            self.departures.clear();
        }
    }

    /// Continues the log in a new history.
    pub(super) fn branch(&mut self, history: u64, reason: Reason) {
        // If the present history never reached the archive, the new one inherits its source.
        let mut source = self.source.unwrap_or(Source { continues: Some(self.history), ..Source::new(reason) });
        // The new history receives the writes that the present one has not archived.
        source.marks_replacements &=
            self.source.is_some() || self.record.as_ref().is_some_and(|it| it.marks_replacements);
        if reason == Reason::Repair {
            source.parent.iter_mut().for_each(|parent| parent.is_complete = false);
            source.is_damaged = true;
        }
        self.archive = self.known_archive().map(str::to_owned);
        (self.history, self.source) = (history, Some(source));
        (self.record, self.withdrawn, self.last_base) = (None, None, None);
    }

    pub(super) fn known_archive(&self) -> Option<&str> {
        self.archive.as_deref().or(self.last_base.as_ref().map(|(url, _)| url.as_str()))
    }

    /// Compares the configured archive with the one that has this directory's history.
    pub(super) fn note_archive(&mut self, url: Option<&str>, endpoint: &str) {
        self.departures.retain(|departure| !departure.is_from(url, endpoint));
        let Some(known) = self.known_archive().map(str::to_owned) else { return };
        self.is_outranked &= Some(known.as_str()) == url;
        let left = Departure {
            url: known,
            endpoint: self.endpoint.clone(),
            history: self.history,
            is_confirmed: false,
            is_notified: false,
            has_new_primary: false,
        };
        let is_new = !left.is_from(url, endpoint) && self.departures.iter().all(|it| it.name() != left.name());
        // A copy or a restore is an independent database until its history is in the archive.
        if is_new && self.source.is_none() && self.promotion.is_none() {
            self.departures.push(left);
            self.departures.drain(..self.departures.len().saturating_sub(DESTINATIONS_MAX));
        }
    }

    /// The departures that the operator or the archive does not know about yet.
    pub(super) fn open_departures(self) -> Vec<Departure> {
        self.departures.into_iter().filter(|it| !it.is_confirmed || !it.is_notified).collect()
    }

    /// Records that the log after `position` goes to this archive.
    pub(super) fn note_destination(&mut self, url: &str, position: u64) {
        if self.destinations.last().is_none_or(|(last, _)| last != url) {
            self.destinations.push((url.to_owned(), position));
            self.destinations.drain(..self.destinations.len().saturating_sub(DESTINATIONS_MAX));
        }
    }

    /// The positions at which the server last left its present archive and returned to it.
    pub(super) fn archived_elsewhere(&self) -> Option<(u64, u64)> {
        let ((url, returned), earlier) = self.destinations.split_last()?;
        let (_, left) = earlier.get(earlier.iter().rposition(|(other, _)| other == url)? + 1)?;
        Some((*left, *returned))
    }

    pub(super) fn run(&self) -> u64 {
        self.runs.last().map_or(0, |(run, _)| *run)
    }

    /// The run that made the write at a position.
    pub(super) fn run_of(&self, position: u64) -> u64 {
        self.runs.iter().rfind(|(_, after)| *after < position).or(self.runs.first()).map_or(0, |(run, _)| *run)
    }

    /// Whether this directory has been in that state. It is at `position` now.
    pub(super) fn owns(&self, point: Point, position: u64) -> bool {
        point.position <= position && self.run_of(point.position) == point.run
    }
}

#[cfg(test)]
#[test]
fn a_branch_marks_replacements_only_if_the_history_that_it_continues_did() {
    for marks in [None, Some(false), Some(true)] {
        let mut lineage = Lineage::new(1, 1, Moment(0), Source::new(Reason::New));
        let record = Record::new(Reason::New, "host", Moment(0), super::record::Place::root(1));
        (lineage.source, lineage.record) =
            (None, marks.map(|marks_replacements| Record { marks_replacements, ..record }));
        for (history, reason) in [(2, Reason::Copy), (3, Reason::Repair)] {
            lineage.branch(history, reason);
            assert_eq!(lineage.source.unwrap().marks_replacements, marks == Some(true));
        }
    }
}
