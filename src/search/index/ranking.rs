//! Puts matches in order: by the keys of the sort, and then by name.
//!
//! Within a segment a match is a *row* of numbers: a rank for each key, the rank of its name, its document and its score.
//! Only the best rows are kept. Ranks mean nothing in another segment, so the merge of all segments compares terms, which
//! it looks up as it goes.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use tantivy::columnar::BytesColumn;
use tantivy::{DocAddress, DocId, Score};

use super::columns::Columns;
use super::error::IndexError;
use super::meter::{Loan, Meter};
use super::{layout, terms};
use crate::search::solr::sort::{By, Missing, SortKey};

/// Neighbouring terms are much cheaper to look up together.
const LOOKUP_ROWS_MAX: usize = 256;
/// The rows that are gathered at least before the worst are dropped.
const SPARE_ROWS: usize = 256;

/// Terms have even ranks. The odd ones between them are for documents without a term.
fn rank_of(ordinal: u64) -> u32 {
    2 * ordinal as u32 + 2
}

enum Source {
    Score,
    Name,
    Field { ordinals: Range<u64>, missing_rank: u32, missing_term: Vec<u8> },
}

impl Source {
    fn new(by: &By, columns: &Columns) -> Result<Self, IndexError> {
        let By::Field(name, missing) = by else { return Ok(Self::Score) };
        let (missing_rank, missing_term) = match missing {
            Missing::Lowest => (1, Vec::new()),
            Missing::Highest => (u32::MAX, vec![layout::BEHIND_ALL]),
            Missing::Term(term) => {
                let only = terms::between(name, Bound::Included(term), Bound::Included(term));
                let ordinals = columns.ordinals(&only)?;
                (rank_of(ordinals.start) - u32::from(ordinals.is_empty()), only.start)
            }
        };
        Ok(Self::Field { ordinals: columns.ordinals(&terms::with_prefix(name, ""))?, missing_rank, missing_term })
    }
}

/// The best matches of one segment.
pub(super) struct Best<'a> {
    columns: &'a Columns,
    /// Each with whether it descends. Then its ranks are inverted.
    sources: Vec<(Source, bool)>,
    wanted: usize,
    rows: Vec<u32>,
    /// A row that is known to have enough others before it.
    cutoff: Option<Vec<u32>>,
    loan: Loan,
}

impl<'a> Best<'a> {
    /// `wanted` is at least 1. Memory is only taken for the matches that come.
    pub(super) fn new(
        columns: &'a Columns,
        sort: &[SortKey],
        wanted: usize,
        meter: &Arc<Meter>,
    ) -> Result<Self, IndexError> {
        let sources = sort.iter().map(|key| Ok((Source::new(&key.by, columns)?, key.is_descending)));
        let sources = sources.chain([Ok((Source::Name, false))]).collect::<Result<_, IndexError>>()?;
        Ok(Self { columns, sources, wanted, rows: Vec::new(), cutoff: None, loan: meter.lend(0)? })
    }

    fn width(&self) -> usize {
        self.sources.len() + 2
    }

    pub(super) fn offer(&mut self, doc: DocId, score: Score) -> Result<(), IndexError> {
        let (start, width) = (self.rows.len(), self.width());
        self.loan.reserve(&mut self.rows, width)?;
        for (source, is_descending) in &self.sources {
            let rank = match source {
                Source::Score => score.to_bits(),
                Source::Name => self.columns.names.ords().first(doc).map_or(1, rank_of),
                Source::Field { ordinals, missing_rank, .. } => {
                    self.columns.find(doc, ordinals, &self.loan.meter).map_or(*missing_rank, rank_of)
                }
            };
            self.rows.push(if *is_descending { !rank } else { rank });
            if self.cutoff.as_ref().is_some_and(|cutoff| self.rows[start..] > cutoff[..]) {
                self.rows.truncate(start);
                return Ok(());
            }
        }
        self.rows.extend([doc, score.to_bits()]);
        if self.rows.len() / width >= self.wanted.saturating_add(self.wanted.max(SPARE_ROWS)) {
            self.sort()?;
            self.cutoff = self.rows.rchunks(width).next().map(<[u32]>::to_vec);
        }
        Ok(())
    }

    /// Keeps the wanted rows, in order.
    fn sort(&mut self) -> Result<(), IndexError> {
        let count = self.rows.len() / self.width();
        let _copies = self.loan.meter.lend(count * size_of::<&[u32]>() + size_of_val(&self.rows[..]))?;
        let mut rows: Vec<_> = self.rows.chunks(self.width()).collect();
        if count > self.wanted {
            rows.select_nth_unstable(self.wanted);
            rows.truncate(self.wanted);
        }
        rows.sort_unstable();
        let sorted = rows.concat();
        self.rows.clone_from(&sorted);
        self.loan.meter.work(count)
    }

    /// Looks up the terms of some rows.
    fn matches(&self, segment: u32, first: usize, count: usize, loan: &mut Loan) -> Result<Vec<Match>, IndexError> {
        let rows = self.rows.chunks(self.width()).skip(first).take(count);
        let keys = self.sources.len();
        loan.grow(rows.len() * (size_of::<Match>() + keys * 2 * size_of::<Key>()))?;
        let bare = |row: &[u32]| Match {
            keys: Vec::with_capacity(keys),
            address: DocAddress::new(segment, row[keys]),
            score_bits: row[keys + 1],
        };
        let mut matches: Vec<_> = rows.clone().map(bare).collect();
        for (at, (source, is_descending)) in self.sources.iter().enumerate() {
            let ranks: Vec<_> = rows.clone().map(|row| if *is_descending { !row[at] } else { row[at] }).collect();
            let terms = match source {
                Source::Score => ranks.iter().map(|rank| rank.to_be_bytes().into()).collect(),
                Source::Name => look_up(&self.columns.names, &ranks, &[], loan)?,
                Source::Field { missing_term, .. } => look_up(&self.columns.sort_terms, &ranks, missing_term, loan)?,
            };
            for (found, term) in matches.iter_mut().zip(terms) {
                found.keys.push(if *is_descending { Key::Descending(Reverse(term)) } else { Key::Ascending(term) });
            }
        }
        Ok(matches)
    }
}

fn look_up(column: &BytesColumn, ranks: &[u32], missing: &[u8], loan: &mut Loan) -> Result<Vec<Vec<u8>>, IndexError> {
    let mut places: Vec<_> = (0..ranks.len()).filter(|at| ranks[*at].is_multiple_of(2)).collect();
    places.sort_unstable_by_key(|at| ranks[*at]);
    let ordinals: Vec<_> = places.iter().map(|at| u64::from(ranks[*at] / 2 - 1)).collect();
    loan.grow(ranks.len() * missing.len())?;
    let (mut terms, mut places) = (vec![missing.to_vec(); ranks.len()], places.into_iter());
    let has_all = column.dictionary().sorted_ords_to_term_cb(&ordinals, |term| {
        if let (Some(at), Ok(())) = (places.next(), loan.grow(term.len())) {
            terms[at] = term.into();
        }
    })?;
    loan.meter.check()?;
    if has_all { Ok(terms) } else { Err(IndexError::Damaged("a term is missing from an index column".into())) }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Ascending(Vec<u8>),
    Descending(Reverse<Vec<u8>>),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Match {
    keys: Vec<Key>,
    pub(super) address: DocAddress,
    score_bits: u32,
}

impl Match {
    pub(super) fn name_term(&self) -> &[u8] {
        self.keys.last().map_or(&[], |(Key::Ascending(term) | Key::Descending(Reverse(term)))| term)
    }

    pub(super) fn score(&self) -> Score {
        Score::from_bits(self.score_bits)
    }
}

struct Cursor<'a> {
    best: Best<'a>,
    looked_up: usize,
    ready: std::vec::IntoIter<Match>,
    loan: Loan,
}

/// The matches of all segments, in order.
#[derive(Default)]
pub(super) struct Ranking<'a> {
    cursors: Vec<Cursor<'a>>,
    /// The first match of each cursor.
    heads: BinaryHeap<Reverse<Match>>,
}

impl<'a> Ranking<'a> {
    /// Segments must come in the order of the view.
    pub(super) fn add(&mut self, mut best: Best<'a>) -> Result<(), IndexError> {
        best.sort()?;
        let loan = best.loan.meter.lend(0)?;
        self.cursors.push(Cursor { best, looked_up: 0, ready: Vec::new().into_iter(), loan });
        self.advance(self.cursors.len() as u32 - 1)
    }

    pub(super) fn pop(&mut self) -> Result<Option<Match>, IndexError> {
        let Some(Reverse(first)) = self.heads.pop() else { return Ok(None) };
        self.advance(first.address.segment_ord)?;
        Ok(Some(first))
    }

    fn advance(&mut self, segment: u32) -> Result<(), IndexError> {
        let cursor = &mut self.cursors[segment as usize];
        if cursor.ready.len() == 0 {
            let count = cursor.looked_up.clamp(1, LOOKUP_ROWS_MAX);
            cursor.loan = cursor.loan.meter.lend(0)?;
            cursor.ready = cursor.best.matches(segment, cursor.looked_up, count, &mut cursor.loan)?.into_iter();
            cursor.looked_up += count;
        }
        self.heads.extend(cursor.ready.next().map(Reverse));
        Ok(())
    }
}
