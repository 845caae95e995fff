//! Answers a request from the view of one commit.

use std::sync::Arc;

use tantivy::BitSet;

use super::compile::Compiled;
use super::error::IndexError;
use super::facets::Counter;
use super::files::Index;
use super::meter::{Limits, Meter};
use super::ranking::{Best, Ranking};
use super::{hits, layout};
use crate::domain::key::ObjectName;
use crate::search::solr::answer::Hit;
use crate::search::solr::query::Parser;
use crate::search::solr::sort::{self, By};
use crate::search::solr::{Answer, Request};

impl Index {
    pub(crate) fn search(&self, request: &Request, limits: Limits) -> Result<Answer, IndexError> {
        let (view, meter, schema) = (&self.view(), &Meter::new(limits), self.schema());
        let mut parser = Parser::new(schema, request);
        let query = parser.filtered_query()?;
        let sort = sort::parse(schema, &request.sort)?;
        let has_scores = request.fields.has_score || sort.iter().any(|key| key.by == By::Score);
        let query = Compiled::new(query, has_scores, view, meter)?;
        let end = request.start.saturating_add(request.rows);

        let (mut found, mut max_score, mut ranking, mut matches) = (0_usize, 0.0, Ranking::default(), Vec::new());
        for segment in &view.segments {
            let mut best = (request.rows > 0).then(|| Best::new(&segment.columns, &sort, end, meter)).transpose()?;
            if request.facets.is_some() {
                meter.keep(segment.reader.max_doc() as usize / 8)?;
                matches.push(BitSet::with_max_value(segment.reader.max_doc()));
            }
            query.run(segment, |doc, score| {
                (found, max_score) = (found + 1, score.max(max_score));
                if let Some(matches) = matches.last_mut() {
                    matches.insert(doc);
                }
                best.as_mut().map_or(Ok(()), |best| best.offer(doc, score))
            })?;
            best.map_or(Ok(()), |best| ranking.add(best))?;
        }

        let rows = found.min(end).saturating_sub(request.start);
        meter.keep(rows * size_of::<Hit>())?;
        let (mut hits, mut passed) = (Vec::with_capacity(rows), 0);
        while hits.len() < rows
            && let Some(next) = ranking.pop()?
        {
            if passed < request.start {
                passed += 1;
            } else {
                hits.push(hits::read(view, &next, &request.fields, meter)?);
            }
        }
        drop(ranking);

        let counter = Counter { view, matches: &matches, meter };
        let facets = request.facets.as_ref().map(|facets| counter.count(facets, schema, &mut parser)).transpose()?;
        let max_score = has_scores.then_some(max_score);
        Ok(Answer { schema: Arc::clone(schema), found: found as u64, start: request.start, max_score, hits, facets })
    }

    /// The names of all matches, in order. That of an object comes once for each matching sibling.
    pub(crate) fn keys(&self, request: &Request, limits: Limits) -> Result<Keys, IndexError> {
        let (view, meter) = (&self.view(), &Meter::new(limits));
        let query = Compiled::new(Parser::new(self.schema(), request).filtered_query()?, false, view, meter)?;
        let mut ranking = Ranking::default();
        for segment in &view.segments {
            let mut best = Best::new(&segment.columns, &[], usize::MAX, meter)?;
            query.run(segment, |doc, score| best.offer(doc, score))?;
            ranking.add(best)?;
        }
        let (mut list, mut last, mut loan) = (Vec::new(), Vec::new(), meter.lend(0)?);
        while let Some(next) = ranking.pop()? {
            let name = next.name_term();
            let shared = name.iter().zip(&last).take(u8::MAX.into()).take_while(|(a, b)| a == b).count();
            loan.reserve(&mut list, name.len() - shared + 2)?;
            list.push(shared as u8);
            list.extend_from_slice(&name[shared..]);
            list.push(layout::BEHIND_ALL);
            name.clone_into(&mut last);
        }
        list.shrink_to_fit();
        Ok(Keys { list: list.into_iter(), last })
    }
}

/// Names of objects. They hold on to nothing of the index.
#[derive(Debug)]
pub(crate) struct Keys {
    /// For each name: how many bytes it shares with the one before, its other bytes, and a byte that no name has.
    list: std::vec::IntoIter<u8>,
    last: Vec<u8>,
}

impl Keys {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.list.len()
    }
}

impl Iterator for Keys {
    type Item = ObjectName;

    fn next(&mut self) -> Option<ObjectName> {
        self.last.truncate(self.list.next()?.into());
        self.last.extend(self.list.by_ref().take_while(|byte| *byte != layout::BEHIND_ALL));
        Some(layout::name_of(&self.last))
    }
}
