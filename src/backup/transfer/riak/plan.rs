//! What an import is asked to do, and what it tells while it runs.

use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::backup::spool::LISTINGS_MAX;

/// The options of an import.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) access: Access,
    /// None means `default`, or all that a list of keys has.
    pub(crate) types: Vec<Bytes>,
    /// Whether a list of keys takes the place of listings.
    pub(crate) has_keys: bool,
    pub(crate) mode: Mode,
    pub(crate) readers: NonZeroUsize,
    /// Gets per second.
    pub(crate) rate: Option<NonZeroU32>,
    /// How often each listing is made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) listings: Option<u8>,
    /// Whether all imported objects count as coming from this source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_same_source: bool,
}

impl Plan {
    pub(super) fn listings(&self) -> u8 {
        // Ten listings miss a key that one of three replicas lacks about once in 59,000 times.
        self.listings.unwrap_or(if matches!(self.mode, Mode::Verify) { 10 } else { 3 }).clamp(1, LISTINGS_MAX)
    }
}

/// How the source is reached and read.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Access {
    pub(crate) address: String,
    pub(crate) tls: Option<Tls>,
    /// A user and a password.
    pub(crate) login: Option<(String, String)>,
    pub(crate) quorum: u32,
    pub(crate) timeout: Duration,
    pub(crate) listing_timeout: Duration,
    pub(crate) retries: u32,
}

/// The files for TLS.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Tls {
    pub(crate) authorities: Option<PathBuf>,
    /// A certificate and its key.
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Copy,
    /// Copies, whatever was written here.
    Overwrite,
    Follow {
        pause: Duration,
        passes: Option<NonZeroU32>,
    },
    Verify,
    DryRun,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Event {
    Warning(String),
    /// A line of the result.
    Line(String),
    Listing {
        keys: u64,
    },
    Reading {
        keys: u64,
        of: u64,
    },
    /// Whether the last pass has found nothing wrong, or why it has stopped.
    Ended(Result<bool, String>),
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    Copied,
    Replaced,
    Removed,
    Unchanged,
    Kept,
    Resumed,
    Readable,
    Equal,
    Absent,
    Expired,
    OtherType,
    OtherSource,
    Different,
    Conflict,
    Failed,
}

/// The result of a pass.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) fates: BTreeMap<Fate, u64>,
    /// The lines that have told of something wrong.
    pub(super) problems: u64,
    /// The keys that some listings have, and others lack.
    pub(super) unsteady_keys: u64,
    pub(super) sizes: BTreeMap<Bytes, Sizes>,
}

/// The objects of a bucket type.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    pub(super) objects: u64,
    pub(super) with_siblings: u64,
    pub(super) bytes: u64,
    pub(super) largest_bytes: u64,
}

impl Tally {
    pub(super) fn keys(&self) -> u64 {
        self.fates.values().sum()
    }

    /// The counts in one line.
    pub(super) fn text(&self) -> String {
        let counts = self.fates.iter().map(|(fate, count)| {
            let word = match fate {
                Fate::Copied => "copied",
                Fate::Replaced => "replaced",
                Fate::Removed => "removed",
                Fate::Unchanged => "unchanged",
                Fate::Kept => "changed only here",
                Fate::Resumed => "copied before",
                Fate::Readable => "can be copied",
                Fate::Equal => "equal",
                Fate::Absent => "without an object",
                Fate::Expired => "expired",
                Fate::OtherType => "left out by --type",
                Fate::OtherSource => "from another source",
                Fate::Different => "different",
                Fate::Conflict => "in conflict",
                Fate::Failed => "failed",
            };
            format!(", {count} {word}")
        });
        let problems = if self.problems == 0 { "no problems".to_owned() } else { counted(self.problems, "problem") };
        format!("{}{}; {problems}", counted(self.keys(), "key"), counts.collect::<String>())
    }
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
