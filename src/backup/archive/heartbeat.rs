//! The empty files with which a primary shows that it is running. They have their own folder and ascending names, so
//! that they slow no listing down in a bucket that forbids deletes.

use super::error::ArchiveError;
use super::history::History;
use super::names::numbers;
use super::time::Moment;

const FOLDER: &str = "alive";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Heartbeat {
    /// The number of the run's start mark.
    pub(super) start: u64,
    /// Counts the heartbeats of the run.
    pub(super) number: u64,
    pub(super) time: Moment,
    /// The time until the next heartbeat.
    pub(super) interval_ms: u64,
}

impl Heartbeat {
    pub(super) fn key(self) -> String {
        format!("{FOLDER}/{:016x}-{:016x}-{:016x}-{:016x}", self.start, self.number, self.time.0, self.interval_ms)
    }

    fn parse(key: &str) -> Option<Self> {
        let [start, number, time, interval_ms] = numbers(key.split_once('/')?.1)?;
        Some(Self { start, number, time: Moment(time), interval_ms })
    }

    pub(super) async fn latest(history: &History, known: Option<Self>) -> Result<Option<Self>, ArchiveError> {
        let later = history.list(FOLDER, known.map(Self::key).as_deref(), |key, _| Self::parse(key)).await?;
        Ok(later.into_iter().max().or(known))
    }

    pub(super) async fn delete_outdated(history: &History) -> Result<(), ArchiveError> {
        let all = history.list(FOLDER, None, |key, _| Self::parse(key)).await?;
        let latest = all.iter().copied().max();
        let outdated: Vec<_> = all.into_iter().filter(|it| Some(*it) != latest).map(Self::key).collect();
        history.delete(outdated).await
    }
}
