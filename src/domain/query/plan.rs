//! Chooses the index ranges in which the matches of a query are.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;

use super::definition::{FIELDS_MAX, Field, FieldIndex, Fields};
use crate::domain::datatype::condition::{Conditions, Predicate};
use crate::domain::datatype::document::Comparison;
use crate::domain::datatype::document::component::{self, Span, is_point, span_of};
use crate::domain::dot::Time;
use crate::domain::index::Order;
use crate::domain::selection::{LiveCells, Selection};

/// The most ranges of an index that one query reads.
const RANGES_MAX: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct Query {
    pub(crate) conditions: Conditions,
    pub(crate) sort: Fields,
    pub(crate) direction: Order,
    pub(crate) after: Option<Cursor>,
}

/// The place of a map among the results. The derived order is the ascending one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// The components of the [order](Plan::order)'s fields.
    pub(crate) values: Bytes,
    pub(crate) key: Bytes,
}

/// The end of a page. It includes the order, so that later pages continue it even if the indexes change.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) order: Fields,
    pub(crate) direction: Order,
    pub(crate) position: Position,
}

impl Cursor {
    pub(crate) fn encode(&self) -> String {
        let order = format!("{}{}", if self.direction == Order::Descending { '-' } else { '+' }, self.order);
        let parts = [order.as_bytes(), &self.position.values, &self.position.key];
        parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".")
    }

    pub(crate) fn decode(text: &[u8]) -> Option<Self> {
        let parts = text.splitn(3, |byte| *byte == b'.').map(|part| BASE64_URL_SAFE_NO_PAD.decode(part).ok());
        let [order, values, key] = <[_; 3]>::try_from(parts.collect::<Option<Vec<_>>>()?).ok()?.map(Bytes::from);
        let (sign, order) = order.split_first()?;
        let order = serde_json::from_slice(order).ok().filter(|order: &Fields| order.0.len() <= FIELDS_MAX)?;
        Some(Self { order, direction: Order::reversed_if(*sign == b'-'), position: Position { values, key } })
    }
}

/// What the conditions of a query say about one field.
struct Constraint {
    field: Field,
    spans: Vec<Span>,
    /// Whether the spans have the entries of members instead of whole values.
    is_of_members: bool,
}

impl Constraint {
    fn is_equality(&self) -> bool {
        self.spans.iter().all(is_point)
    }
}

/// How a query finds its candidates.
pub(crate) struct Plan {
    /// `None` for a scan of all keys.
    pub(crate) index: Option<FieldIndex>,
    /// The components that equality conditions fix, each with a span of the components that follow.
    pub(crate) ranges: Vec<(Vec<u8>, Span)>,
    /// The fields by which results are sorted before their keys. An index can add some to those of the query.
    pub(crate) order: Fields,
    /// Whether the candidates come in that order.
    pub(crate) is_sorted: bool,
    /// Whether a candidate nearly always matches.
    pub(crate) is_exact: bool,
    /// The best index for the query.
    pub(crate) ideal: Fields,
}

impl Query {
    /// The cells that [`position`](Self::position) needs.
    pub(crate) fn selections(&self, plan: &Plan) -> Vec<Selection> {
        let mut selections = Vec::new();
        self.conditions.plan(&mut selections);
        plan.order.0.iter().for_each(|field| component::plan(&field.path, &mut selections));
        selections
    }

    /// `None` if the map does not match.
    pub(crate) fn position(&self, plan: &Plan, key: Bytes, cells: &LiveCells, now: Time) -> Option<Position> {
        self.conditions.check(cells, || now).ok()?;
        let components = plan.order.0.iter().map(|field| component::of_field(&field.path, cells));
        let values = components.reduce(|first, next| [first, next].concat()).unwrap_or_default();
        Some(Position { values: values.into(), key })
    }

    /// The constraints, and whether they express all conditions.
    fn constraints(&self, now: Time) -> (Vec<Constraint>, bool) {
        let (mut all, mut is_complete) = (Vec::<Constraint>::new(), true);
        for condition in self.conditions.all() {
            let test = if let Predicate::Document(test) = &condition.predicate { Some(test) } else { None };
            let Some((spans, test)) = test.and_then(|test| Some((test.spans(now)?, test))) else {
                is_complete = false;
                continue;
            };
            let is_of_members = test.comparison == Comparison::Contains;
            match all.iter_mut().find(|known| known.field.path == condition.path) {
                None => all.push(Constraint { field: Field::new(condition.path.clone()), spans, is_of_members }),
                Some(known) if known.is_of_members || is_of_members => is_complete = false,
                Some(known) => known.spans = intersection(&known.spans, &spans),
            }
        }
        (all, is_complete)
    }

    /// Chooses among complete indexes. Returns `None` if the cursor belongs to a query with another order.
    pub(crate) fn plan(&self, indexes: &[FieldIndex], now: Time) -> Option<Plan> {
        let (constraints, is_complete) = self.constraints(now);
        let constraint = |field: &Field| constraints.iter().find(|it| it.field == *field);
        let is_constant = |it: &Constraint| !it.is_of_members && it.spans.len() == 1 && it.is_equality();
        let mut order = self.sort.clone();
        order.0.retain(|field| !constraint(field).is_some_and(is_constant));
        if let Some(after) = &self.after {
            let is_same = after.order.0.starts_with(&order.0) && after.direction == self.direction;
            order = is_same.then(|| after.order.clone())?;
        }
        let ideal = ideal_index(&constraints, &order);
        let (is_sorted, is_exact) = (order.0.is_empty(), self.conditions.is_empty());
        let mut best = Plan { index: None, ranges: Vec::new(), order: order.clone(), is_sorted, is_exact, ideal };
        // Equality conditions narrow the search most. Then an order lets it stop early.
        let mut best_rank = (0, is_sorted, false);
        for index in indexes {
            let (mut prefixes, mut fixed) = (vec![Vec::new()], 0);
            loop {
                let rest = &index.fields()[fixed..];
                let next = rest.first().and_then(constraint).filter(|it| prefixes.len() * it.spans.len() <= RANGES_MAX);
                let narrowing = next.filter(|it| !it.is_of_members);
                let is_sorted = if self.after.is_some() { rest == order.0 } else { rest.starts_with(&order.0) };
                let equalities = fixed + usize::from(narrowing.is_some_and(Constraint::is_equality));
                let rank = (equalities, is_sorted, narrowing.is_some_and(|it| !it.is_equality()));
                if rank > best_rank {
                    let spans = narrowing.map_or_else(|| vec![span_of(&[])], |it| it.spans.clone());
                    let ranges = prefixes.iter().flat_map(|it| spans.iter().map(|span| (it.clone(), span.clone())));
                    best_rank = rank;
                    best = Plan {
                        index: Some(index.clone()),
                        ranges: ranges.collect(),
                        order: if is_sorted { Fields(rest.to_vec()) } else { order.clone() },
                        is_sorted,
                        is_exact: is_complete && fixed + usize::from(narrowing.is_some()) == constraints.len(),
                        ideal: best.ideal,
                    };
                }
                let Some(next) = next.filter(|it| it.is_equality()) else { break };
                let longer =
                    prefixes.iter().flat_map(|it| next.spans.iter().map(|span| [&it[..], &span.start].concat()));
                (prefixes, fixed) = (longer.collect(), fixed + 1);
            }
        }
        Some(best)
    }
}

fn intersection(first: &[Span], second: &[Span]) -> Vec<Span> {
    let common = |a: &Span, b: &Span| (&a.start).max(&b.start).clone()..(&a.end).min(&b.end).clone();
    first.iter().flat_map(|a| second.iter().map(move |b| common(a, b))).filter(|span| !span.is_empty()).collect()
}

/// The fields with equality conditions, followed by those of the order, or else by one with a range.
fn ideal_index(constraints: &[Constraint], order: &Fields) -> Fields {
    let is_fixed = |it: &&Constraint| it.is_equality() && !order.0.contains(&it.field);
    let ranged = constraints.iter().find(|it| !it.is_equality() && order.0.is_empty()).map(|it| &it.field);
    let last: Vec<_> = order.0.iter().chain(ranged).collect();
    let first = constraints.iter().filter(is_fixed).map(|it| &it.field).take(FIELDS_MAX.saturating_sub(last.len()));
    Fields(first.chain(last).cloned().collect())
}
