//! Puts matches in order: by the keys of the sort, and then by name.
//!
//! Within a segment a match is a *row* of numbers: a rank for each key, the rank of its name, its document and its score.
//! Only the best rows are kept. Ranks mean nothing in another segment, so the merge of all segments compares terms, which
//! it looks up as it goes.

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use tantivy::columnar::{BytesColumn, TermOrdHit};
use tantivy::{DocAddress, DocId, Score};

use super::columns::{self, Columns};
use super::error::IndexError;
use super::meter::{Loan, Meter};
use super::{layout, skipping, terms};
use crate::search::solr::sort::{By, Missing, SortKey};

/// Neighbouring terms are much cheaper to look up together.
const LOOKUP_ROWS_MAX: usize = 256;
/// The rows that are gathered at least before the worst are dropped.
const SPARE_ROWS: usize = 256;
/// The memory of an entry in the hash table that counts the rows of each group.
const GROUP_COUNT_BYTES: usize = 40;

/// Terms have even ranks. The odd ones between them are for documents without a term.
fn rank_of(ordinal: u64) -> u32 {
    2 * ordinal as u32 + 2
}

/// The rank of a term, which the column need not contain.
fn rank_in(column: &BytesColumn, term: &[u8]) -> Result<u32, IndexError> {
    Ok(match column.dictionary().term_ord_or_next(term)? {
        TermOrdHit::Exact(ordinal) => rank_of(ordinal),
        TermOrdHit::Next(ordinal) => rank_of(ordinal.min(column.num_terms() as u64)) - 1,
    })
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
                let term = layout::term(name, term);
                (rank_in(&columns.sort_terms, &term)?, term)
            }
        };
        Ok(Self::Field { ordinals: columns.ordinals(&terms::with_prefix(name, ""))?, missing_rank, missing_term })
    }

    /// The rank of a cursor's term, and how a document of that rank compares with the term. They can differ because a
    /// missing value shares its odd rank with terms that the segment lacks.
    fn locate(&self, term: &[u8], columns: &Columns) -> Result<(u32, Ordering), IndexError> {
        Ok(match self {
            Self::Score => (term.try_into().map_or(0, u32::from_be_bytes), Ordering::Equal),
            Self::Name => (rank_in(&columns.names, term)?, Ordering::Equal),
            Self::Field { missing_rank, missing_term, .. } => {
                let rank = if term == missing_term { *missing_rank } else { rank_in(&columns.sort_terms, term)? };
                (rank, if rank == *missing_rank { missing_term.as_slice().cmp(term) } else { Ordering::Equal })
            }
        })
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
    /// The length of `rows` after the last sort.
    sorted_len: usize,
    /// The position of a cursor in each source. Rows up to that position are ignored.
    after: Vec<(u32, Ordering)>,
    /// If set, the last source is the field to group by.
    rows_per_group: Option<usize>,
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
        Ok(Self {
            columns,
            sources,
            wanted,
            rows: Vec::new(),
            cutoff: None,
            sorted_len: 0,
            after: Vec::new(),
            rows_per_group: None,
            loan: meter.lend(0)?,
        })
    }

    /// Keeps only the matches that follow a match with these [terms](Match::terms). Empty terms keep all matches.
    pub(super) fn after(mut self, terms: &[Vec<u8>]) -> Result<Self, IndexError> {
        for ((source, is_descending), term) in self.sources.iter().zip(terms) {
            let (rank, tie) = source.locate(term, self.columns)?;
            self.after.push(if *is_descending { (!rank, tie.reverse()) } else { (rank, tie) });
        }
        Ok(self)
    }

    /// Keeps at most `rows` matches for each value of a field.
    pub(super) fn grouped(mut self, field: &str, rows: usize) -> Result<Self, IndexError> {
        self.sources.push((Source::new(&By::Field(field.into(), Missing::Lowest), self.columns)?, false));
        self.rows_per_group = Some(rows);
        Ok(self)
    }

    fn width(&self) -> usize {
        self.sources.len() + 2
    }

    pub(super) fn offer(&mut self, doc: DocId, score: Score) -> Result<(), IndexError> {
        let (start, width) = (self.rows.len(), self.width());
        self.loan.reserve(&mut self.rows, width)?;
        let mut to_cursor = if self.after.is_empty() { Ordering::Greater } else { Ordering::Equal };
        for (at, (source, is_descending)) in self.sources.iter().enumerate() {
            let rank = match source {
                Source::Score => score.to_bits(),
                Source::Name => self.columns.names.ords().first(doc).map_or(1, rank_of),
                Source::Field { ordinals, missing_rank, .. } => {
                    self.columns.find(doc, ordinals, &self.loan.meter).map_or(*missing_rank, rank_of)
                }
            };
            let rank = if *is_descending { !rank } else { rank };
            self.rows.push(rank);
            if to_cursor.is_eq() {
                // The cursor's own match belongs to the previous page.
                let last = if at + 1 == self.after.len() { Ordering::Less } else { Ordering::Equal };
                to_cursor = rank.cmp(&self.after[at].0).then(self.after[at].1).then(last);
            }
            if to_cursor.is_lt() || self.cutoff.as_ref().is_some_and(|cutoff| self.rows[start..] > cutoff[..]) {
                self.rows.truncate(start);
                return Ok(());
            }
        }
        self.rows.extend([doc, score.to_bits()]);
        let kept = if self.rows_per_group.is_some() { self.sorted_len / width } else { self.wanted };
        if self.rows.len() / width >= kept.saturating_add(kept.max(SPARE_ROWS)) {
            self.sort()?;
            self.cutoff = self.rows.chunks(width).nth(self.wanted - 1).map(<[u32]>::to_vec);
        }
        Ok(())
    }

    /// Keeps the wanted rows, in order.
    fn sort(&mut self) -> Result<(), IndexError> {
        let count = self.rows.len() / self.width();
        let _copies = self.loan.meter.lend(count * size_of::<&[u32]>() + size_of_val(&self.rows[..]))?;
        let mut rows: Vec<_> = self.rows.chunks(self.width()).collect();
        if count > self.wanted && self.rows_per_group.is_none() {
            rows.select_nth_unstable(self.wanted);
            rows.truncate(self.wanted);
        }
        rows.sort_unstable();
        if let Some(rows_max) = self.rows_per_group {
            let _counts = self.loan.meter.lend(count * GROUP_COUNT_BYTES)?;
            let mut counts = HashMap::<u32, usize>::new();
            rows.retain(|row| {
                let count = counts.entry(row[self.sources.len() - 1]).or_default();
                *count += 1;
                *count <= rows_max
            });
            rows.truncate(self.wanted);
        }
        let sorted = rows.concat();
        self.rows.clone_from(&sorted);
        self.sorted_len = sorted.len();
        self.loan.meter.work(count)
    }

    /// Sorts the rows and frees spare memory. Call it after the last match was offered.
    pub(super) fn finish(&mut self) -> Result<(), IndexError> {
        self.sort()?;
        self.loan.shrink(&mut self.rows);
        Ok(())
    }

    /// Looks up the terms of some rows.
    fn matches(&self, segment: u32, first: usize, count: usize, loan: &mut Loan) -> Result<Vec<Match>, IndexError> {
        let rows = self.rows.chunks(self.width()).skip(first).take(count);
        let keys = self.sources.len();
        loan.grow(rows.len() * (size_of::<Match>() + keys * 2 * size_of::<Key>()))?;
        let bare = |row: &[u32]| Match {
            keys: Vec::with_capacity(keys),
            group: Vec::new(),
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
                if self.rows_per_group.is_some() && at + 1 == keys {
                    found.group = term;
                } else {
                    found.keys.push(if *is_descending { Key::Descending(Reverse(term)) } else { Key::Ascending(term) });
                }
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
    columns::read_terms(column, &ordinals, |term| {
        if let (Some(at), Ok(())) = (places.next(), loan.grow(term.len())) {
            terms[at] = term.into();
        }
    })?;
    loan.meter.check()?;
    Ok(terms)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Ascending(Vec<u8>),
    Descending(Reverse<Vec<u8>>),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Match {
    keys: Vec<Key>,
    /// The term of the field to group by. It is empty if the document has none.
    pub(super) group: Vec<u8>,
    pub(super) address: DocAddress,
    score_bits: u32,
}

impl Match {
    pub(super) fn name_term(&self) -> &[u8] {
        self.terms().next_back().unwrap_or_default()
    }

    /// The term of each sort key, followed by the name.
    pub(super) fn terms(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.keys.iter().map(|(Key::Ascending(term) | Key::Descending(Reverse(term)))| term.as_slice())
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
    /// Merges the [finished](Best::finish) matches of all segments, from the start of a page. Also returns the number of
    /// matches on the page. The ranking is not valid beyond them.
    pub(super) fn of_page(segments: Vec<Best<'a>>, page: &Range<usize>) -> Result<(Self, usize), IndexError> {
        let lengths = Vec::from_iter(segments.iter().map(|best| best.rows.len() / best.width()));
        let read = |segment: usize, row| {
            let best = &segments[segment];
            best.matches(segment as u32, row, 1, &mut best.loan.meter.lend(0)?)
        };
        let (starts, start_remainder) = skipping::skip(&lengths, page.start, read)?;
        let (ends, end_remainder) = skipping::skip(&lengths, page.end, read)?;
        let mut ranking = Self::default();
        for ((mut best, start), end) in segments.into_iter().zip(starts).zip(ends) {
            let width = best.width();
            best.rows.truncate((end + end_remainder) * width);
            best.rows.drain(..start * width);
            best.loan.shrink(&mut best.rows);
            ranking.add_finished(best)?;
        }
        (0..start_remainder).try_for_each(|_| ranking.pop().map(drop))?;
        Ok((ranking, page.end.min(lengths.iter().sum()).saturating_sub(page.start)))
    }

    /// Segments must come in the order of the view.
    pub(super) fn add(&mut self, mut best: Best<'a>) -> Result<(), IndexError> {
        best.finish()?;
        self.add_finished(best)
    }

    fn add_finished(&mut self, best: Best<'a>) -> Result<(), IndexError> {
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
