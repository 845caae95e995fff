//! Groups the matches by the value of a field.
//!
//! The first pass selects the groups of the page, ordered by their best hits. The second pass collects the hits of
//! those groups. Memory therefore depends on the page, not on the number of distinct values.
//!
//! `start` and `rows` count groups in every format, as in Solr's distributed search, which Riak uses.

use std::collections::{HashMap, HashSet};

use super::compile::Compiled;
use super::error::IndexError;
use super::matches::{Matches, VALUE_BYTES};
use super::ranking::{Best, Ranking};
use super::{hits, terms};
use crate::search::solr::answer::{Group, GroupedField, Hit};
use crate::search::solr::grouping::{Format, Grouping};
use crate::search::solr::query::Target;
use crate::search::solr::sort::SortKey;
use crate::search::solr::{SolrRequest, usage};

/// The memory of a group until the response is written, besides its value and hits.
const GROUP_BYTES: usize = 512;

pub(super) struct Grouper<'a> {
    pub(super) matches: &'a Matches<'a>,
    pub(super) query: &'a Compiled,
    pub(super) request: &'a SolrRequest,
    pub(super) grouping: &'a Grouping,
    pub(super) sort: &'a [SortKey],
    pub(super) sort_within: &'a [SortKey],
}

/// Maps the term of each selected group to its position on the page. The group without a value has an empty term.
type Positions = HashMap<Vec<u8>, usize>;

impl Grouper<'_> {
    pub(super) fn group_by(&self, field: &str) -> Result<GroupedField, IndexError> {
        let target = usage::for_grouping(self.matches.schema, field)?;
        let positions = self.select(field)?;
        let mut groups = Vec::from_iter(positions.iter().map(|_| Group::default()));
        let name_bytes = terms::with_prefix(field, "").start.len();
        for (term, at) in &positions {
            let value = term.get(name_bytes..).map(String::from_utf8_lossy);
            groups[*at].value = value.map(|value| target.scalar.text(&value).into());
        }
        let ranking = self.rank_members(field, &positions, &mut groups)?;
        self.read_hits(ranking, &positions, &mut groups)?;
        let is_flat = self.grouping.format != Format::Grouped;
        Ok(GroupedField {
            name: field.into(),
            scalar: target.scalar,
            group_count: self.grouping.counts_groups.then(|| self.count_groups(&target)).transpose()?,
            offset: self.grouping.page.start,
            flat_hits: is_flat.then(|| groups.drain(..).flat_map(|group| group.hits).collect()),
            groups,
        })
    }

    fn select(&self, field: &str) -> Result<Positions, IndexError> {
        let (Matches { view, meter, .. }, page) = (self.matches, self.request.page());
        let (mut ranking, mut positions, mut seen) = (Ranking::default(), Positions::new(), HashSet::new());
        if page.is_empty() {
            return Ok(positions);
        }
        for segment in &view.segments {
            let mut best = Best::new(&segment.columns, self.sort, page.end, meter)?.grouped(field, 1)?;
            self.query.run(segment, |doc, score| best.offer(doc, score))?;
            ranking.add(best)?;
        }
        let mut loan = meter.lend(0)?;
        while seen.len() < page.end
            && let Some(next) = ranking.pop()?
        {
            if seen.insert(next.group.clone()) {
                loan.grow(VALUE_BYTES + next.group.len())?;
                if seen.len() > page.start {
                    meter.keep(GROUP_BYTES + 2 * next.group.len())?;
                    positions.insert(next.group, positions.len());
                }
            }
        }
        Ok(positions)
    }

    /// Counts the matches of each selected group, and ranks the best of them.
    fn rank_members(
        &self,
        field: &str,
        positions: &Positions,
        groups: &mut [Group],
    ) -> Result<Ranking<'_>, IndexError> {
        let (Matches { view, meter, .. }, mut ranking) = (self.matches, Ranking::default());
        for segment in &view.segments {
            let (columns, mut by_ordinal) = (&segment.columns, HashMap::new());
            for (term, at) in positions {
                meter.check()?;
                let ordinal = columns.sort_terms.dictionary().term_ord(term)?;
                if ordinal.is_some() || term.is_empty() {
                    by_ordinal.insert(ordinal, *at);
                }
            }
            let ordinals = columns.ordinals(&terms::with_prefix(field, ""))?;
            let best = Best::new(columns, self.sort_within, usize::MAX, meter)?;
            let mut best = best.grouped(field, self.grouping.page.end)?;
            if !by_ordinal.is_empty() {
                self.query.run(segment, |doc, score| {
                    let Some(at) = by_ordinal.get(&columns.find(doc, &ordinals, meter)) else { return Ok(()) };
                    let group = &mut groups[*at];
                    (group.found, group.max_score) = (group.found + 1, score.max(group.max_score));
                    best.offer(doc, score)
                })?;
            }
            ranking.add(best)?;
        }
        Ok(ranking)
    }

    fn read_hits(
        &self,
        mut ranking: Ranking<'_>,
        positions: &Positions,
        groups: &mut [Group],
    ) -> Result<(), IndexError> {
        let (Matches { view, meter, .. }, page) = (self.matches, &self.grouping.page);
        let (mut seen, mut unread) = (vec![0; groups.len()], 0);
        for group in &mut *groups {
            let rows = page.end.min(group.found as usize).saturating_sub(page.start);
            // The flat formats move the hits to a second list.
            meter.keep(2 * rows * size_of::<Hit>())?;
            group.hits.reserve_exact(rows);
            unread += rows;
        }
        while unread > 0
            && let Some(next) = ranking.pop()?
        {
            let Some(&at) = positions.get(&next.group) else { continue };
            if page.contains(&seen[at]) {
                groups[at].hits.push(hits::read(view, &next, &self.request.fields, meter)?);
                unread -= 1;
            }
            seen[at] += 1;
        }
        Ok(())
    }

    fn count_groups(&self, target: &Target) -> Result<u64, IndexError> {
        let (mut values, mut documents) = (0, 0);
        self.matches.matching_terms(target, "", |_, count| {
            (values, documents) = (values + 1, documents + count);
            Ok(true)
        })?;
        Ok(values + u64::from(documents < self.matches.count()))
    }
}
