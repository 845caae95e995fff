//! Reads and changes the properties of buckets.

use std::sync::Arc;

use super::{Admin, AdminError};
use crate::api::riak::{known_change, parse_props};
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::engine::EngineError;

impl Admin {
    pub(crate) fn bucket_props(&self, bucket: &BucketName) -> Result<Arc<BucketProps>, AdminError> {
        Ok(self.engine.buckets().props(bucket).ok_or(EngineError::NoSuchType)?)
    }

    /// Sets the properties in `{"props":{…}}`.
    pub(crate) async fn set_bucket_props(&self, bucket: BucketName, props: &str) -> Result<(), AdminError> {
        let change = known_change(parse_props(props)?, &*self.bucket_props(&bucket)?).map_err(EngineError::from)?;
        Ok(self.engine.buckets().set_props(bucket, change).await?)
    }

    /// Gives a bucket the properties of its type again. The type must exist.
    pub(crate) async fn reset_bucket_props(&self, bucket: &BucketName) -> Result<(), AdminError> {
        self.bucket_props(bucket)?;
        Ok(self.engine.buckets().reset_props(bucket).await?)
    }
}
