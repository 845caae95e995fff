//! Answers a request from the view of one commit.

use std::cell::OnceCell;
use std::sync::Arc;

use tantivy::BitSet;

use super::compile::Compiled;
use super::error::IndexError;
use super::files::{Index, View};
use super::groups::Grouper;
use super::matches::Matches;
use super::meter::{Limits, Meter};
use super::ranking::{Best, Match, Ranking};
use super::{facets, hits, layout, review};
use crate::domain::key::ObjectName;
use crate::search::solr::answer::Hit;
use crate::search::solr::grouping::Format;
use crate::search::solr::query::{Names, Parser, Target};
use crate::search::solr::request::Dialect;
use crate::search::solr::sort::{self, By};
use crate::search::solr::{Answer, SolrRequest, cursor};

impl Index {
    pub(crate) fn search(&self, request: &SolrRequest, limits: Limits) -> Result<Answer, IndexError> {
        let (view, meter, schema) = (&self.view(), &Meter::new(limits), self.schema());
        let failure = OnceCell::new();
        let has_terms = |target: &Target, prefix: &str| {
            let found = meter.check().and_then(|()| review::has_terms(view, target, prefix));
            found.unwrap_or_else(|error| failure.set(error).is_ok())
        };
        let reads_documents = request.dialect == Dialect::Documents;
        let names = Names { schema, has_terms: request.dialect.is_strict().then_some(&has_terms), reads_documents };
        let warnings = review::review(view, names, request, meter)?;
        let mut parser = Parser::new(names, request);
        let query = parser.filtered_query()?;
        let sort = sort::parse(names, &request.sort)?;
        let grouping = request.grouping.as_ref();
        let sort_within = grouping.map_or(Ok(Vec::new()), |grouping| sort::parse(names, &grouping.sort))?;
        let after = request.cursor.as_ref().map_or(Ok(Vec::new()), |mark| cursor::decode(mark, &sort))?;
        let has_scores = request.fields.has_score || sort.iter().chain(&sort_within).any(|key| key.by == By::Score);
        let query = Compiled::new(query, has_scores, request.received, view, meter)?;

        let (mut found, mut max_score, mut ranked, mut docs) = (0_usize, 0.0, Vec::new(), Vec::new());
        for segment in &view.segments {
            let best = || Best::new(&segment.columns, &sort, request.page().end, meter)?.after(&after);
            let mut best = (request.rows > 0 && grouping.is_none()).then(best).transpose()?;
            if request.facets.is_some() || request.stats_fields.is_some() || grouping.is_some() {
                meter.keep(segment.reader.max_doc() as usize / 8)?;
                docs.push(BitSet::with_max_value(segment.reader.max_doc()));
            }
            query.run(segment, |doc, score| {
                (found, max_score) = (found + 1, score.max(max_score));
                if let Some(docs) = docs.last_mut() {
                    docs.insert(doc);
                }
                best.as_mut().map_or(Ok(()), |best| best.offer(doc, score))
            })?;
            best.as_mut().map_or(Ok(()), Best::finish)?;
            ranked.extend(best);
        }
        let (mut hits, last) = read_page(view, ranked, request, meter)?;
        // An empty page repeats the mark, which tells the client to stop.
        let next_cursor =
            request.cursor.clone().map(|mark| last.map_or(mark, |last| cursor::encode(last.terms(), &sort)));

        let (matches, mut grouped) = (&Matches { schema, view, docs: &docs, now: request.received, meter }, Vec::new());
        if let Some(grouping) = grouping {
            let grouper = Grouper { matches, query: &query, request, grouping, sort: &sort, sort_within: &sort_within };
            grouped = grouping.fields.iter().map(|field| grouper.group_by(field)).collect::<Result<_, _>>()?;
            if grouping.format == Format::Main {
                hits = grouped.pop().and_then(|field| field.flat_hits).unwrap_or_default();
            }
        }
        let facets = request.facets.as_ref().map(|facets| facets::count(matches, facets, &mut parser)).transpose()?;
        let of_field = |field: &String| facets::stats(matches, field).map(|figures| (field.clone(), figures));
        let stats = request.stats_fields.as_ref().map(|fields| fields.iter().map(of_field).collect()).transpose()?;
        failure.into_inner().map_or(Ok(()), Err)?;
        let max_score = has_scores.then_some(max_score);
        let (schema, problems) = (Arc::clone(schema), view.problem_counts_in(request.bucket.as_ref())?);
        Ok(Answer {
            schema,
            found: found as u64,
            start: request.start,
            max_score,
            hits,
            facets,
            stats,
            grouped,
            next_cursor,
            problems,
            warnings,
        })
    }

    /// The names of all matches, in order. That of an object comes once for each matching sibling.
    pub(crate) fn keys(&self, request: &SolrRequest, limits: Limits) -> Result<Keys, IndexError> {
        let (view, meter) = (&self.view(), &Meter::new(limits));
        let query = Parser::new(Names::of_schema(self.schema()), request).filtered_query()?;
        let query = Compiled::new(query, false, request.received, view, meter)?;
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

/// Returns the hits of the requested page, and the page's last match.
fn read_page(
    view: &View,
    ranked: Vec<Best<'_>>,
    request: &SolrRequest,
    meter: &Arc<Meter>,
) -> Result<(Vec<Hit>, Option<Match>), IndexError> {
    let (mut ranking, rows) = Ranking::of_page(ranked, &request.page())?;
    meter.keep(rows * size_of::<Hit>())?;
    let (mut hits, mut last) = (Vec::with_capacity(rows), None);
    while hits.len() < rows
        && let Some(next) = ranking.pop()?
    {
        hits.push(hits::read(view, &next, &request.fields, meter)?);
        last = Some(next);
    }
    Ok((hits, last))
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
