//! Reads an object, and makes its documents within a bound on memory.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use super::limits::{LARGE_OBJECT_BYTES, MEDIUM_OBJECT_BYTES, SMALL_OBJECT_BYTES};
use crate::domain::key::ObjectName;
use crate::engine::{EngineError, ObjectView, SearchFeed};
use crate::search::solr::{DataTypeExtractor, Documents, Schema};
use crate::support::budget::{Allowance, Pool};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task;

/// An object is tried with each of these in turn.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Size {
    /// Many are read side by side.
    Small,
    Medium,
    /// It needs a commit of its own.
    Large,
}

/// The documents of an object, or why it is rejected.
pub(super) type Extracted = Result<Documents, String>;

/// `None` if the object needs the next size.
///
/// # Errors
/// Only those that may pass. No object holds up its index for good.
pub(super) async fn read(
    feed: SearchFeed<'_>,
    schema: &Arc<Schema>,
    name: &ObjectName,
    size: Size,
) -> Result<Option<Extracted>, EngineError> {
    match task::caught("the extraction of a document", extract(feed, schema, name, size)).await {
        Ok(Err(EngineError::Store(StoreError::NoMemory))) if size == Size::Small => Ok(None),
        Ok(Err(EngineError::Store(StoreError::Changing))) if size != Size::Large => Ok(None),
        // A changing object has a later entry in the feed.
        Ok(Err(
            error @ (EngineError::Update(_) | EngineError::Store(StoreError::Damaged { .. } | StoreError::Changing)),
        )) => Ok(Some(Err(error.to_string()))),
        Ok(read) => read,
        Err(panicked) => Ok(Some(Err(panicked.to_string()))),
    }
}

async fn extract(
    feed: SearchFeed<'_>,
    schema: &Arc<Schema>,
    name: &ObjectName,
    size: Size,
) -> Result<Option<Extracted>, EngineError> {
    // Slow clients may have all of the pool for answers.
    let alone = || Allowance::new(&Pool::new(LARGE_OBJECT_BYTES), Duration::MAX);
    let (memory, bytes_max) = match size {
        Size::Small => (Allowance::small(), SMALL_OBJECT_BYTES),
        Size::Medium => (alone(), MEDIUM_OBJECT_BYTES),
        Size::Large => (alone(), LARGE_OBJECT_BYTES),
    };
    let (mut receipt, mut extractor) = (Receipt::default(), None);
    receipt.memory = memory;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let begin = |data_type| {
        let extractor = DataTypeExtractor::new(schema.clone(), name, data_type, now, bytes_max);
        if size == Size::Large { extractor.dropping_large_fields() } else { extractor }
    };
    let (view, expiry) = match feed.object(name, |data_type| extractor.insert(begin(data_type)), &mut receipt).await {
        // The extractor has the reason.
        Err(EngineError::ValueTooLarge) => (ObjectView::default(), None),
        read => read?,
    };
    let mut documents = match extractor {
        Some(extractor) => extractor.finish(),
        None => {
            let siblings: Vec<_> = view.siblings.iter().map(|(dot, content)| (*dot, content)).collect();
            let read_bytes: usize = siblings.iter().map(|(_, content)| content.value.len()).sum();
            Documents::of_siblings(
                schema,
                name,
                &siblings,
                bytes_max.min(LARGE_OBJECT_BYTES.saturating_sub(read_bytes)),
            )
        }
    };
    documents.iter_mut().flat_map(|documents| &mut documents.0).for_each(|document| document.expiry = expiry);
    Ok(match documents {
        Err(rejection) if rejection.is_too_large() && size != Size::Large => None,
        documents => Some(documents.map_err(|rejection| rejection.to_string())),
    })
}
