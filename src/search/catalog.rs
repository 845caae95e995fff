//! Creates and deletes the records of indexes and schemas. The follower of each server does the rest.

use bytes::Bytes;

use super::error::SearchError;
use super::limits::{INDEXES_MAX, NAME_BYTES_MAX, SCHEMA_BYTES_MAX, SCHEMAS_BYTES_MAX, SCHEMAS_MAX};
use crate::domain::search::{Catalog, DONT_INDEX, IndexRecord, SchemaRecord};
use crate::engine::{CatalogChange, Engine};
use crate::search::solr::{self, Schema};

pub(crate) const DEFAULT_SCHEMA: &str = "_yz_default";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IndexInfo {
    pub(crate) name: Bytes,
    pub(crate) schema: Bytes,
    pub(crate) n_val: u32,
}

impl IndexInfo {
    pub(crate) fn with_defaults(name: Bytes, schema: Option<Bytes>, n_val: Option<u32>, n_val_default: u32) -> Self {
        let schema = schema.filter(|name| !name.is_empty()).unwrap_or(DEFAULT_SCHEMA.into());
        Self { name, schema, n_val: n_val.unwrap_or(n_val_default) }
    }

    pub(crate) fn of((name, record): (&Bytes, &IndexRecord)) -> Self {
        Self { name: name.clone(), schema: record.schema.clone(), n_val: record.n_val }
    }
}

/// The XML of a schema. The default one has a record only once it is replaced.
pub(crate) fn schema(catalog: &Catalog, name: &[u8]) -> Option<Bytes> {
    let stored = catalog.schemas.get(name).map(|schema| schema.xml.clone());
    stored.or_else(|| (name == DEFAULT_SCHEMA.as_bytes()).then(|| solr::default_schema().into()))
}

pub(crate) fn parse_schema(xml: &[u8]) -> Result<Schema, SearchError> {
    Schema::parse(xml).map_err(|error| SearchError::UnusableSchema(error.to_string()))
}

/// An index that exists stays as it is.
pub(crate) async fn create_index(engine: &Engine, index: &IndexInfo) -> Result<(), SearchError> {
    let IndexInfo { name, schema: schema_name, n_val } = index;
    check_limit(name.len(), NAME_BYTES_MAX, "bytes in the name of an index")?;
    if name.is_empty() || name == DONT_INDEX || name.iter().any(|byte| *byte == b'/' || !(32..=127).contains(byte)) {
        return Err(SearchError::IndexName);
    }
    if *n_val == 0 {
        return Err(SearchError::NVal);
    }
    let decide = |catalog: &Catalog| {
        if catalog.indexes.contains_key(name) {
            return Ok(None);
        }
        check_limit(catalog.indexes.len() + 1, INDEXES_MAX, "search indexes")?;
        parse_schema(&schema(catalog, schema_name).ok_or_else(|| SearchError::NoSchema(schema_name.clone()))?)?;
        let record = IndexRecord { id: fastrand::u64(..), schema: Bytes::copy_from_slice(schema_name), n_val: *n_val };
        Ok(Some(CatalogChange::Index(Bytes::copy_from_slice(name), Some(record))))
    };
    engine.buckets().change_catalog(decide).await
}

/// As in Riak, the property of a type does not prevent this.
pub(super) async fn delete_index(engine: &Engine, name: &[u8]) -> Result<(), SearchError> {
    let decide = |catalog: &Catalog| {
        let (name, _) = catalog.indexes.get_key_value(name).ok_or(SearchError::NoIndex)?;
        match engine.buckets().naming_index(name) {
            buckets if buckets.is_empty() => Ok(Some(CatalogChange::Index(name.clone(), None))),
            buckets => Err(SearchError::Attached(buckets)),
        }
    };
    engine.buckets().change_catalog(decide).await
}

/// The indexes that have this schema are built anew if it changes.
pub(crate) async fn put_schema(engine: &Engine, name: &[u8], xml: &[u8]) -> Result<(), SearchError> {
    check_limit(name.len(), NAME_BYTES_MAX, "bytes in the name of a schema")?;
    check_limit(xml.len(), SCHEMA_BYTES_MAX, "bytes in a schema")?;
    solr::check_schema(xml).map_err(|error| SearchError::BadSchema(error.to_string()))?;
    if name.is_empty() || name.contains(&b'/') {
        return Err(SearchError::SchemaName);
    }
    let decide = |catalog: &Catalog| {
        if schema(catalog, name).is_some_and(|stored| stored == xml) {
            return Ok(None);
        }
        let others = catalog.schemas.iter().filter(|(other, _)| *other != name).map(|(_, schema)| schema.xml.len());
        check_limit(others.clone().count() + 1, SCHEMAS_MAX, "schemas")?;
        check_limit(others.sum::<usize>() + xml.len(), SCHEMAS_BYTES_MAX, "bytes in all schemas")?;
        if catalog.indexes.values().any(|index| index.schema == name) {
            parse_schema(xml)?;
        }
        let [name, xml] = [name, xml].map(Bytes::copy_from_slice);
        Ok(Some(CatalogChange::Schema(name, SchemaRecord::new(xml))))
    };
    engine.buckets().change_catalog(decide).await
}

fn check_limit(count: usize, max: usize, what: &str) -> Result<(), SearchError> {
    if count > max {
        Err(SearchError::Limit(format!("limit exceeded: there may be at most {max} {what}")))
    } else {
        Ok(())
    }
}
