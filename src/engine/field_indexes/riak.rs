//! Presents an index on one field as two of Riak's secondary indexes: `NAME_bin` has its strings, and `NAME_int` its
//! whole numbers.

use bytes::Bytes;

use crate::domain::datatype::document::Leaf;
use crate::domain::datatype::document::component::{self, MANY_MEMBERS, ORDERED_BYTES_MAX};
use crate::domain::index::{IndexRange, Integer, Order, Posting, Term};
use crate::domain::key::{BucketName, quoted};
use crate::domain::props::BucketProps;
use crate::domain::query::QueryError;
use crate::domain::query::definition::{FieldIndex, Fields};
use crate::engine::{EngineError, Inner};
use crate::support::receipt::Receipt;

/// A secondary index query that a declared index answers.
pub(in crate::engine) struct DeclaredRange {
    name: String,
    fields: Fields,
    /// The first and the last term, as the client gave them.
    bounds: [Term; 2],
    /// Set by the first read.
    index: Option<FieldIndex>,
    after: Option<Posting>,
}

fn stored(term: &Term) -> Term {
    let leaf = match term {
        Term::Integer(integer) => Leaf::Number(integer.text().clone()),
        Term::Binary(text) => Leaf::Bytes(text.clone()),
    };
    Term::Binary(component::of_leaf(&leaf).into())
}

impl DeclaredRange {
    /// `None` if the bucket declares no index with the range's name.
    pub(in crate::engine) fn of(
        props: &BucketProps,
        range: &IndexRange,
        after: Option<&Posting>,
    ) -> Result<Option<Self>, QueryError> {
        let IndexRange::Terms { index, from, to } = range else { return Ok(None) };
        let without_suffix = &index[..index.len().saturating_sub("_bin".len())];
        let Some((name, definition)) = props.indexes().find(|(name, _)| name.as_bytes() == without_suffix) else {
            return Ok(None);
        };
        if definition.fields.0.len() > 1 {
            return Err(QueryError::NotForRiak { reason: "has several fields" });
        }
        if from != to && [from, to].iter().any(|term| matches!(term, Term::Binary(it) if it.len() > ORDERED_BYTES_MAX))
        {
            return Err(LONG_STRINGS);
        }
        let after = after.map(|after| Posting { term: after.term.as_ref().map(stored), key: after.key.clone() });
        let (name, fields) = (name.clone(), definition.fields.clone());
        Ok(Some(Self { name, fields, bounds: [from.clone(), to.clone()], index: None, after }))
    }

    /// Reads up to `limit` entries. Returns those that Riak's index has, and whether the range has ended.
    pub(in crate::engine) async fn read(
        &mut self,
        inner: &Inner,
        bucket: &BucketName,
        limit: usize,
        receipt: &mut Receipt,
    ) -> Result<(Vec<Posting>, bool), EngineError> {
        let index = match self.index.clone() {
            Some(index) => index,
            None => self.open(inner, bucket, receipt).await?,
        };
        let [from, to] = self.bounds.each_ref().map(stored);
        let range = IndexRange::Terms { index: index.stored_name(), from, to };
        let page = inner.store.postings(bucket, &range, Order::Ascending, self.after.as_ref(), limit, receipt).await?;
        inner.check_kept(bucket, &index).await?;
        let is_ended = page.len() < limit;
        (self.index, self.after) = (Some(index), page.last().map(|(last, _)| last.clone()));
        let mut postings = Vec::with_capacity(page.len());
        for (Posting { term, key }, _) in page {
            let term = match (&self.bounds, term.and_then(|term| component::to_leaf(term.as_bytes()))) {
                ([from, to], _) if from == to => Some(from.clone()),
                (_, Some(Leaf::Number(text))) => Integer::parse(&text).map(Term::Integer),
                (_, leaf) => Some(Term::Binary(leaf.as_ref().and_then(Leaf::as_member).ok_or(LONG_STRINGS)?.clone())),
            };
            postings.extend(term.map(|term| Posting { term: Some(term), key }));
        }
        Ok((postings, is_ended))
    }

    async fn open(&self, inner: &Inner, bucket: &BucketName, receipt: &mut Receipt) -> Result<FieldIndex, EngineError> {
        let index = inner.complete_indexes(bucket).await?.into_iter().find(|it| it.definition.fields == self.fields);
        let index = index.ok_or_else(|| inner.unusable(&self.name))?;
        let [from, to] = [MANY_MEMBERS; 2].map(|term| Term::Binary(Bytes::from_static(term)));
        let range = IndexRange::Terms { index: index.stored_name(), from, to };
        match inner.store.postings(bucket, &range, Order::Ascending, None, 1, receipt).await?.pop() {
            Some((posting, _)) => Err(QueryError::ManyMembers { key: quoted(&posting.key).to_string().into() }.into()),
            None => Ok(index),
        }
    }
}

const LONG_STRINGS: QueryError = QueryError::NotForRiak { reason: "does not have the order of very long strings" };
