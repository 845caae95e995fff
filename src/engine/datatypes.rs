//! Finds the bucket of a data type request, and fetches values. Updates are in `update.rs`.

use std::sync::Arc;

use super::reads::send_value;
use super::replicas::nonzero;
use super::{Engine, EngineError, ReadOptions};
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::ValueSink;
use crate::domain::datatype::{DataType, Operation};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object;
use crate::domain::props::BucketProps;
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation as Timed;
use crate::support::telemetry::tally;

/// A bucket that a data type request names.
#[derive(Clone, Debug)]
pub struct DataTypeBucket {
    pub(super) props: Arc<BucketProps>,
    data_type: Option<DataType>,
}

impl DataTypeBucket {
    /// Checks that the bucket keeps siblings. Without them, updates would be lost.
    ///
    /// # Errors
    /// [`EngineError::MustAllowMult`].
    pub fn check_siblings(&self) -> Result<(), EngineError> {
        if self.props.allow_mult { Ok(()) } else { Err(EngineError::MustAllowMult) }
    }

    pub(crate) fn keeps_siblings(&self) -> bool {
        self.props.keeps_siblings()
    }

    /// The bucket's data type.
    ///
    /// # Errors
    /// [`EngineError::NoDataType`].
    pub fn data_type(&self) -> Result<DataType, EngineError> {
        self.data_type.ok_or(EngineError::NoDataType)
    }

    /// Checks that the operation is for the bucket's data type, and returns that type.
    pub(super) fn check_accepts(&self, operation: &Operation) -> Result<DataType, EngineError> {
        let (bucket, operation) = (self.data_type()?, operation.data_type());
        if self.props.is_consistent() {
            return Err(EngineError::NoDataType);
        }
        if operation != bucket {
            return Err(EngineError::DataTypeMismatch { operation, bucket });
        }
        Ok(bucket)
    }
}

/// The result of a fetch. The sink has received the value, part by part.
#[derive(Clone, Debug, PartialEq)]
pub enum Fetched {
    /// There is no object, or it has only tombstones. The sink got nothing.
    NotFound,
    /// The object has only plain values. The sink got the empty value of the bucket's data type, and the client gets no
    /// context.
    OtherContent,
    /// The sink got the value. The context says what the client has now seen.
    Found(CausalContext),
}

impl Engine {
    /// The number of members and fields that one update may name.
    pub(crate) fn update_elements_max(&self) -> usize {
        self.inner.options.update_limits.elements_max
    }

    /// Finds the bucket of a data type request. The front end makes the other checks one by one, because clients see in
    /// which order they fail (`riak-behaviour.md#update`).
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub fn data_type_bucket(&self, bucket: &BucketName) -> Result<DataTypeBucket, EngineError> {
        let props = self.inner.buckets.props(bucket).ok_or(EngineError::NoSuchType)?;
        let data_type = props.data_type_in(bucket);
        Ok(DataTypeBucket { props, data_type })
    }

    /// The data type that an object's content has, for requests that show it beside plain values.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub fn content_data_type(&self, name: &ObjectName) -> Result<DataType, EngineError> {
        let props = self.inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        Ok(props.data_type_in(&name.bucket).unwrap_or(DataType::Counter))
    }

    /// Reads a data type. The sink gets its value.
    ///
    /// # Errors
    /// [`EngineError::ValueTooLarge`] when the sink takes no more, and all that a read can meet.
    pub async fn fetch(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        options: ReadOptions,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<Fetched, EngineError> {
        let data_type = bucket.data_type()?;
        let _counted = tally::begin(timed_fetch(data_type));
        options.check(&bucket.props)?;
        let level = options.level(&self.inner, &bucket.props).at_least_majority();
        let demand = self.inner.demand(level, nonzero(options.timeout));
        let expiry = self.inner.expiry(&bucket.props);
        self.inner.check_clock(&expiry)?;
        let content = self.inner.open_expiring(name, &expiry, demand, receipt).await;
        let content = content.map_err(|error| options.failure(&bucket.props, error))?;
        options.check_confirmed(&bucket.props, &content.values)?;
        if !object::exists(&content.values) || self.inner.has_expired(&expiry, &content.values) {
            // What an earlier release has stored in a consistent bucket can still be read.
            return if bucket.props.is_consistent() { Err(EngineError::NoDataType) } else { Ok(Fetched::NotFound) };
        }
        let is_found = !content.values.data_type_clock().is_empty();
        let context = send_value(data_type, content.pages, sink, &mut receipt.memory).await?;
        Ok(if is_found { Fetched::Found(context) } else { Fetched::OtherContent })
    }
}

/// The operation as which a fetch is counted.
pub(super) fn timed_fetch(data_type: DataType) -> Timed {
    match data_type {
        DataType::Counter => Timed::GetCounter,
        DataType::Set | DataType::GSet => Timed::GetSet,
        DataType::Map => Timed::GetMap,
        DataType::Hll => Timed::GetHll,
    }
}
