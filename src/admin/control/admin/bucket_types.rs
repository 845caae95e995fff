//! Lists, creates, changes and activates bucket types.

use super::types::bucket_type::BucketTypeEntry;
use super::{Admin, AdminError};
use crate::api::riak::{PropsProblem, parse_props};
use crate::domain::props::{Property, PropsChange};
use crate::support::sorting::DynSort;

impl Admin {
    /// All types but `default`, sorted by name.
    pub(crate) fn bucket_types(&self) -> Vec<BucketTypeEntry> {
        let buckets = self.engine.buckets();
        let types = buckets.types().into_iter().map(|(name, _)| BucketTypeEntry {
            name: String::from_utf8_lossy(&name).into(),
            active: buckets.created_type(&name).is_some_and(|found| found.active),
        });
        let mut types: Vec<_> = types.collect();
        types.dyn_sort_by(|a, b| a.name.cmp(&b.name));
        types
    }

    /// Creates a type with the default properties and those in `{"props":{…}}`.
    pub(crate) async fn create_type(&self, name: &str, props: Option<&str>) -> Result<(), AdminError> {
        let change = props.map(change_of).transpose()?.unwrap_or_default();
        Ok(self.engine.buckets().create_type(name.to_owned().into(), change).await?)
    }

    /// Sets the properties in `{"props":{…}}`.
    pub(crate) async fn update_type(&self, name: &str, props: &str) -> Result<(), AdminError> {
        Ok(self.engine.buckets().update_type(name.to_owned().into(), change_of(props)?).await?)
    }

    /// Activates a type. It is no error if the type is active already.
    pub(crate) async fn activate_type(&self, name: &str) -> Result<(), AdminError> {
        Ok(self.engine.buckets().activate_type(name.to_owned().into()).await?)
    }
}

pub(crate) fn change_of(props: &str) -> Result<PropsChange, PropsProblem> {
    let properties = parse_props(props)?.into_iter().map(|(name, value)| Property::from_term(&name, value));
    Ok(PropsChange { properties: properties.collect() })
}
