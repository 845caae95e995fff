//! Copies and compares search indexes and their schemas. The documents follow from the objects.

use bytes::Bytes;

use super::job::Job;
use super::plan::Mode;
use super::source::{Answer, Link};
use super::stop::Stop;
use crate::domain::printable;
use crate::search::{IndexInfo, SearchError, catalog};

/// Riak's default.
const N_VAL: u32 = 3;

/// Returns the names of the source's indexes, or why it does not show any. That matters only to buckets that name one.
pub(super) async fn visit(job: &Job, link: &mut Link, is_first: bool) -> Result<Answer<Vec<Bytes>>, Stop> {
    let indexes = match link.search_indexes().await? {
        Ok(indexes) => indexes,
        Err(reason) => return Ok(Err(reason)),
    };
    let mut names = Vec::new();
    for index in indexes {
        let index = IndexInfo::with_defaults(index.name.unwrap_or_default(), index.schema, index.n_val, N_VAL);
        let subject = format!("search index {}", printable::line(&index.name));
        let settled = match link.search_schema(&index.schema).await? {
            Ok(xml) => settle(job, &index, &xml).await.map_err(|error| format!("the index is not copied: {error}")),
            Err(reason) => Err(format!("the index's schema cannot be read: {reason}")),
        };
        match settled {
            Ok(Some(difference)) if job.plan.mode == Mode::Verify => job.problem(&subject, difference).await,
            Ok(Some(difference)) if is_first => {
                job.remark(&subject, &format!("{difference}; the local index is unchanged")).await
            }
            Ok(_) => {}
            Err(reason) => job.problem(&subject, &reason).await,
        }
        names.push(index.name);
    }
    Ok(Ok(names))
}

/// Copies what is missing here, since an operator may have adapted the rest. Returns how the index differs then.
async fn settle(job: &Job, index: &IndexInfo, xml: &[u8]) -> Result<Option<&'static str>, SearchError> {
    let Some(engine) = &job.target.engine else { return catalog::parse_schema(xml).map(|_| None) };
    let here = engine.buckets().catalog();
    if job.writes_to().is_some() && !here.indexes.contains_key(&index.name) {
        let is_used = here.indexes.values().any(|other| other.schema == index.schema);
        if !is_used && !here.schemas.contains_key(&index.schema) {
            catalog::parse_schema(xml)?;
            catalog::put_schema(engine, &index.schema, xml).await?;
        }
        catalog::create_index(engine, index).await?;
    }
    let here = engine.buckets().catalog();
    Ok(match here.indexes.get_key_value(&index.name).map(IndexInfo::of) {
        None => Some("missing on this server"),
        Some(found) if found.n_val != index.n_val => Some("the n_val differs from the source"),
        Some(found) if catalog::schema(&here, &found.schema).is_none_or(|found| found != xml) => {
            Some("the schema differs from the source")
        }
        Some(_) => None,
    })
}
