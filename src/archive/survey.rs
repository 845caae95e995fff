//! Tells what a history can restore, and reads all of it.

use std::fmt;
use std::sync::atomic::Ordering;

use futures_util::StreamExt;
use indicatif::HumanBytes;
use serde_json::{Value as Json, json};

use super::base::Manifest;
use super::chain::{Chain, Clones, Interruption};
use super::error::ArchiveError;
use super::history::{History, PROMOTED, Promotion};
use super::names::{Point, Segment};
use super::segment::download;
use super::storage::blocking;
use super::time::Moment;
use crate::domain::printable;
use crate::dump;

/// What the names of a history's pieces say, and its manifests.
pub(crate) struct Survey {
    history: History,
    origin: String,
    bases: Vec<(Point, Manifest)>,
    /// Those that some restore needs.
    segments: Vec<Segment>,
    log_bytes: u64,
    /// The first and the last moment of each span that can be restored.
    spans: Vec<(Moment, Moment)>,
    /// The times after which the server could not ship all writes.
    gaps: Vec<Moment>,
    pub(crate) faults: Vec<String>,
    promoted_at: Option<Moment>,
}

impl Survey {
    /// Those with the latest writes come last.
    pub(crate) async fn of_all(histories: &[History]) -> Result<Vec<Self>, ArchiveError> {
        let mut surveys = Vec::new();
        for history in histories {
            let mut survey = Self::of(history).await?;
            if !survey.faults.is_empty() {
                // The server may have added or withdrawn pieces meanwhile.
                survey = Self::of(history).await?;
            }
            surveys.push(survey);
        }
        surveys.sort_by_key(|survey| survey.spans.last().map(|(_, last)| *last));
        Ok(surveys)
    }

    async fn of(history: &History) -> Result<Self, ArchiveError> {
        let (origin, bases, segments, spans, gaps, faults) = Default::default();
        let mut survey = Self {
            history: history.clone(),
            origin,
            bases,
            segments,
            log_bytes: 0,
            spans,
            gaps,
            faults,
            promoted_at: None,
        };
        let bases = history.bases().await?;
        for &base in &bases {
            let manifest = noted(Manifest::get_with_parts(history, base).await, &mut survey.faults)?;
            survey.bases.extend(manifest.map(|manifest| (base, manifest)));
        }
        survey.origin = survey.bases.last().map(|(_, manifest)| printable::line(&manifest.origin)).unwrap_or_default();
        let promotion = noted(history.get_json::<Promotion>(PROMOTED).await, &mut survey.faults)?;
        survey.promoted_at = promotion.flatten().map(|promotion| promotion.time);
        let (listed, log_bytes) = history.sized_segments(0).await?;
        survey.log_bytes = log_bytes;
        // No restore begins with a base that lacks a piece.
        for (base, chain) in chains(survey.bases.first().map(|(base, _)| *base), &bases, &listed) {
            survey.add_span(base, chain.next_base(&bases), chain);
        }
        Ok(survey)
    }

    fn add_span(&mut self, base: Point, next: Option<Point>, chain: Chain) {
        self.spans.push((base.time, chain.tip.time));
        let follows_gap = self.bases.iter().any(|(base, manifest)| Some(*base) == next && manifest.follows_gap);
        match chain.interruption(next.map(|next| (next.position, follows_gap))) {
            Some(Interruption::Gap(time)) if next.is_some() => self.gaps.push(time),
            Some(gap @ Interruption::Gap(_)) => self.faults.push(format!("{gap}, and no base after it yet")),
            fault => self.faults.extend(fault.map(|fault| fault.to_string())),
        }
        self.segments.extend(chain.segments);
    }

    pub(crate) fn is_restorable(&self) -> bool {
        !self.spans.is_empty()
    }

    /// The number of bases and segments.
    pub(crate) fn pieces(&self) -> usize {
        self.bases.len() + self.segments.len()
    }

    fn write_faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.faults.iter().try_for_each(|fault| writeln!(f, "  FAULT: {fault}"))
    }

    fn size_bytes(&self) -> u64 {
        self.log_bytes + self.bases.iter().map(|(_, manifest)| manifest.size_bytes).sum::<u64>()
    }

    pub(crate) fn json(&self) -> Json {
        let span = |(from, until): &(Moment, Moment)| json!({ "from": from.to_string(), "until": until.to_string() });
        json!({
            "history": self.history.name(),
            "origin": self.origin,
            "restorable": self.spans.iter().map(span).collect::<Json>(),
            "gaps_after": self.gaps.iter().map(Moment::to_string).collect::<Json>(),
            "bases": self.bases.iter().map(|(base, _)| base.time.to_string()).collect::<Json>(),
            "segments": self.segments.len(),
            "size_bytes": self.size_bytes(),
            "promoted_at": self.promoted_at.map(|time| time.to_string()),
            "faults": self.faults,
        })
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((_, last)) = self.spans.last() else {
            writeln!(f, "history {}: it has no complete base", self.history.name())?;
            return self.write_faults(f);
        };
        writeln!(f, "history {}, of {}", self.history.name(), self.origin)?;
        for (from, until) in &self.spans {
            writeln!(f, "  restores from {from} to {until}")?;
        }
        for gap in &self.gaps {
            writeln!(f, "  has a gap after {gap}")?;
        }
        let (bases, segments, size) = (self.bases.len(), self.segments.len(), HumanBytes(self.size_bytes()));
        writeln!(f, "  last write {} ago; bases: {bases}, segments: {segments}, size: {size}", last.age_text())?;
        if let Some(time) = self.promoted_at {
            writeln!(f, "  a standby was promoted at {time}")?;
        }
        self.write_faults(f)
    }
}

/// The chains from the first base on, and from the next base after each hole.
fn chains(first: Option<Point>, bases: &[Point], listed: &[Segment]) -> impl Iterator<Item = (Point, Chain)> {
    let follow = move |base| {
        let mut chain = Chain::follow(base, listed.to_vec(), &mut Clones::default());
        chain.extend_to(bases);
        (base, chain)
    };
    std::iter::successors(first.map(follow), move |(_, chain)| chain.next_base(bases).map(follow))
}

/// Reads every base and segment. What is wrong joins the faults, and leaves the spans. `advance` hears of each piece.
///
/// # Errors
/// When the archive cannot be reached.
pub(crate) async fn verify(
    survey: &mut Survey,
    block_bytes_max: usize,
    advance: impl Fn(),
) -> Result<(), ArchiveError> {
    let Survey { history, bases, segments, spans, faults, .. } = survey;
    let (mut sound_bases, mut sound_segments) = (Vec::new(), Vec::new());
    for (base, manifest) in bases {
        let dump = manifest.open(history, *base);
        let is_cut_off = dump.is_cut_off.clone();
        let verified = blocking(move || Ok(dump::verify(dump, block_bytes_max))).await;
        match verified.map_err(|error| ArchiveError::Refused(error.to_string()))? {
            Ok(_) => sound_bases.push(*base),
            Err(error) if is_cut_off.load(Ordering::Relaxed) => return Err(error.into()),
            Err(error) => faults.push(format!("in the base of {}, {error}", base.time)),
        }
        advance();
    }
    let mut downloads = download(history, segments.clone());
    while let Some(downloaded) = downloads.next().await {
        let read = downloaded.and_then(|mut reader| {
            while reader.read(&mut Vec::new())?.is_some() {}
            Ok(reader.segment)
        });
        sound_segments.extend(noted(read, faults)?);
        advance();
    }
    let chains = chains(sound_bases.first().copied(), &sound_bases, &sound_segments);
    *spans = chains.map(|(base, chain)| (base.time, chain.tip.time)).collect();
    Ok(())
}

/// Notes the fault of a piece, and passes other errors on.
fn noted<T>(result: Result<T, ArchiveError>, faults: &mut Vec<String>) -> Result<Option<T>, ArchiveError> {
    match result {
        Err(fault @ ArchiveError::Piece { .. }) => {
            faults.push(fault.to_string());
            Ok(None)
        }
        result => result.map(Some),
    }
}
