//! Finds phrases by Lucene's rule. Take each word's position in the text less its position in the phrase: these may differ
//! by at most the slop. Tantivy's own rule differs from three words on, and allows no choice of words at a position.

use tantivy::postings::{Postings, SegmentPostings};
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, DocSet, InvertedIndexReader, TERMINATED};

use super::error::IndexError;
use super::layout;
use super::meter::{Loan, Meter};
use crate::search::solr::query::Slot;

struct Word {
    /// One for each term that may be here.
    postings: Vec<SegmentPostings>,
    offset: i64,
    /// The nearest earlier word with the same terms. The two cannot be the same word of the text.
    twin: Option<usize>,
    positions: Vec<u32>,
    /// The index of the position that is being tried.
    tried: usize,
}

impl Word {
    fn seek(&mut self, target: DocId) -> DocId {
        let seek = |postings: &mut SegmentPostings| {
            if postings.doc() < target { postings.seek(target) } else { postings.doc() }
        };
        self.postings.iter_mut().map(seek).min().unwrap_or(TERMINATED)
    }

    fn read_positions(&mut self, doc: DocId, loan: &mut Loan) -> Result<(), IndexError> {
        self.positions.clear();
        self.tried = 0;
        for postings in self.postings.iter_mut().filter(|postings| postings.doc() == doc) {
            loan.reserve(&mut self.positions, postings.term_freq() as usize)?;
            postings.append_positions_with_offset(0, &mut self.positions);
        }
        self.positions.sort_unstable();
        loan.meter.work(self.positions.len())
    }
}

/// The documents that have the phrase, and how often.
pub(super) fn find(
    index: &InvertedIndexReader,
    field: &str,
    slots: &[Slot],
    slop: u32,
    loan: &mut Loan,
) -> Result<Vec<(DocId, u32)>, IndexError> {
    let mut scratch = loan.meter.lend(0)?;
    let mut words = Vec::new();
    for (at, slot) in slots.iter().enumerate() {
        let mut postings = Vec::new();
        scratch.reserve(&mut postings, slot.terms.len())?;
        for term in &slot.terms {
            if let Some(term) = index.terms().get(layout::term(field, term))? {
                postings.push(index.read_postings_from_terminfo(&term, IndexRecordOption::WithFreqsAndPositions)?);
            }
        }
        loan.meter.work(at)?;
        let twin = slots[..at].iter().rposition(|earlier| earlier.terms == slot.terms);
        words.push(Word { postings, offset: slot.position as i64, twin, positions: Vec::new(), tried: 0 });
    }
    let (mut found, mut doc) = (Vec::new(), 0);
    while doc != TERMINATED {
        loan.meter.work(words.len())?;
        if let Some(later) = words.iter_mut().map(|word| word.seek(doc)).find(|next| *next > doc) {
            doc = later;
            continue;
        }
        words.iter_mut().try_for_each(|word| word.read_positions(doc, &mut scratch))?;
        let count = occurrences(&mut words, slop.into(), &loan.meter);
        if count > 0 {
            loan.reserve(&mut found, 1)?;
            found.push((doc, count));
        }
        doc += 1;
    }
    Ok(found)
}

fn occurrences(words: &mut [Word], slop: i64, meter: &Meter) -> u32 {
    let (mut count, mut floor) = (0, i64::MIN);
    while let Some((low, high)) = place(words, floor).filter(|_| meter.step(words.len())) {
        count += u32::from(high - low <= slop);
        floor = (low + 1).max(high - slop);
    }
    count
}

/// Moves each word to its first position that begins the phrase at `floor` or later. Returns the first and the last of
/// these beginnings.
fn place(words: &mut [Word], floor: i64) -> Option<(i64, i64)> {
    let (mut low, mut high) = (i64::MAX, i64::MIN);
    for at in 0..words.len() {
        let taken = words[at].twin.map(|twin| words[twin].positions[words[twin].tried]);
        let word = &mut words[at];
        let is_free = |position: &u32| i64::from(*position) - word.offset >= floor && Some(*position) > taken;
        word.tried += word.positions[word.tried..].iter().position(is_free)?;
        let beginning = i64::from(word.positions[word.tried]) - word.offset;
        (low, high) = (low.min(beginning), high.max(beginning));
    }
    Some((low, high))
}
