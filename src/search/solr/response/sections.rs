//! Arranges hits, groups, facets and statistics as in Solr's responses.

use super::tree::{HitList, Members, Node};
use crate::search::solr::answer::{Answer, FacetCounts, Group, GroupedField, Hit, RangeCounts};
use crate::search::solr::stats::Figure;

pub(super) fn of(answer: &Answer) -> Members<'_> {
    let mut members = Members::new();
    if answer.grouped.is_empty() {
        members.push(("response", flat_list(answer, &answer.hits)));
    } else {
        let fields = answer.grouped.iter().map(|field| (field.name.as_str(), grouped(answer, field)));
        members.push(("grouped", Node::List(fields.collect())));
    }
    members.extend(answer.next_cursor.as_deref().map(|mark| ("nextCursorMark", Node::Str(mark))));
    members.extend(answer.facets.as_ref().map(|counts| ("facet_counts", facets(counts))));
    if let Some(fields) = &answer.stats {
        members.push(("stats", Node::List(vec![("stats_fields", by_name(fields, |figures| stats(figures)))])));
    }
    members
}

fn flat_list<'a>(answer: &'a Answer, hits: &'a [Hit]) -> Node<'a> {
    Node::Result(HitList { answer, found: answer.found, start: answer.start, max_score: answer.max_score, hits })
}

fn grouped<'a>(answer: &'a Answer, field: &'a GroupedField) -> Node<'a> {
    let group = |group: &'a Group| {
        let max_score = answer.max_score.map(|_| group.max_score);
        let hits = HitList { answer, found: group.found, start: field.offset, max_score, hits: &group.hits };
        let value = group.value.as_deref().map_or(Node::Null, |value| Node::Value(field.scalar, value));
        Node::List(vec![("groupValue", value), ("doclist", Node::Result(hits))])
    };
    let mut members = vec![("matches", Node::Int(answer.found))];
    members.extend(field.group_count.map(|count| ("ngroups", Node::Int(count))));
    members.push(match &field.flat_hits {
        Some(hits) => ("doclist", flat_list(answer, hits)),
        None => ("groups", Node::Array(field.groups.iter().map(group).collect())),
    });
    Node::List(members)
}

fn facets(counts: &FacetCounts) -> Node<'_> {
    Node::List(vec![
        ("facet_queries", by_name(&counts.queries, |count| Node::Int(*count))),
        ("facet_fields", by_name(&counts.fields, Node::Counts)),
        ("facet_dates", by_name(&counts.dates, date_facet)),
        ("facet_ranges", by_name(&counts.ranges, range_facet)),
        ("facet_intervals", Node::List(Vec::new())),
    ])
}

fn date_facet(facet: &RangeCounts) -> Node<'_> {
    let steps = facet.counts.iter().map(|(start, count)| (start.as_deref().unwrap_or_default(), Node::Int(*count)));
    Node::List(steps.chain(values(&facet.figures)).collect())
}

fn range_facet(facet: &RangeCounts) -> Node<'_> {
    Node::List([("counts", Node::Counts(&facet.counts))].into_iter().chain(values(&facet.figures)).collect())
}

fn stats(figures: &[Figure]) -> Node<'_> {
    match figures {
        [] => Node::Null,
        _ => Node::List(values(figures).chain([("facets", Node::List(Vec::new()))]).collect()),
    }
}

fn values(figures: &[Figure]) -> impl Iterator<Item = (&str, Node<'_>)> {
    figures.iter().map(|(name, scalar, text)| (*name, Node::Value(*scalar, text)))
}

fn by_name<'a, T>(items: &'a [(String, T)], node: impl Fn(&'a T) -> Node<'a>) -> Node<'a> {
    Node::List(items.iter().map(|(name, item)| (name.as_str(), node(item))).collect())
}
