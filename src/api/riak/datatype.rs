//! The rules of requests for data types, and for the counters of the default type (`riak-behaviour.md#old-counters`).

use bytes::Bytes;

use super::Sum;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::{DataType, Operation};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::precondition::Unmet;
use crate::engine::{
    DataTypeBucket, Engine, EngineError, Fetched, ReadOptions, Update, UpdateGuarantees, WriteOptions,
};
use crate::support::receipt::Receipt;

/// Finds the bucket of a request. It must keep siblings, but a counter of the default type can be read without them.
pub(crate) fn bucket(engine: &Engine, name: &BucketName) -> Result<DataTypeBucket, EngineError> {
    let bucket = engine.data_type_bucket(name)?;
    if name.is_default_type() { Ok(bucket) } else { bucket.check_siblings().map(|()| bucket) }
}

/// The context for a client. It gets one if the data type has removes, unless it says not to `include` it.
pub(crate) fn context(name: &ObjectName, of: DataType, seen: &CausalContext, include: Option<bool>) -> Option<Bytes> {
    (of.has_context() && include.unwrap_or(true)).then(|| seen.encode(ObjectIdentity::of(name)))
}

/// Reads a counter of the default type. `None` if there is no object.
pub(crate) async fn counter(
    engine: &Engine,
    name: &ObjectName,
    options: ReadOptions,
    receipt: &mut Receipt,
) -> Result<Option<i64>, EngineError> {
    let mut sum = Sum::default();
    let fetched = engine.fetch(name, &bucket(engine, &name.bucket)?, options, &mut sum, receipt).await?;
    Ok((fetched != Fetched::NotFound).then_some(sum.0))
}

/// Adds to a counter of the default type. Returns its new value if `return_value` is set.
pub(crate) async fn increment(
    engine: &Engine,
    name: &ObjectName,
    bucket: &DataTypeBucket,
    amount: i64,
    (options, guarantees): (WriteOptions, &UpdateGuarantees),
    return_value: bool,
    receipt: &mut Receipt,
) -> Result<Result<Option<i64>, Unmet>, EngineError> {
    bucket.check_siblings()?;
    let update = Update { operation: Operation::Counter(amount), context: None, options };
    let mut sum = Sum::default();
    let updated =
        engine.update(name, bucket, update, guarantees, return_value.then_some(&mut sum as _), receipt).await?;
    Ok(updated.into_result().map(|_| return_value.then_some(sum.0)))
}
