//! RpbCounterUpdateReq and RpbCounterGetReq: counters of the default type, which are older than data types
//! (`riak-behaviour.md#old-counters`).

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{
    RpbCounterGetReq, RpbCounterGetResp, RpbCounterUpdateReq, RpbCounterUpdateResp,
};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::quorum;
use crate::api::pbc::service::refusal::{Defect, PbcRefusal};
use crate::api::riak::datatype;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{EngineError, ReadOptions, UpdateGuarantees, WriteOptions};
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) async fn update(
    service: &Service,
    request: RpbCounterUpdateReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let (Some(bucket), Some(key)) = (request.bucket, request.key) else {
        return Err(Defect::CounterWithoutName.into());
    };
    let name = ObjectName { bucket: BucketName::new(None, bucket), key };
    // As in Riak, an update without an amount only creates the counter.
    let amount = request.amount.unwrap_or_default();
    let options = WriteOptions {
        w: quorum(request.w),
        dw: quorum(request.dw),
        pw: quorum(request.pw),
        node_confirms: quorum(request.node_confirms),
        ..WriteOptions::default()
    };
    let options = (options, &UpdateGuarantees::default());
    let value = increment(service, &name, amount, options, request.returnvalue == Some(true), receipt).await?;
    Ok(Reply::CounterUpdate(RpbCounterUpdateResp { value }))
}

pub(in crate::api::pbc::service) async fn get(
    service: &Service,
    request: RpbCounterGetReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let (Some(bucket), Some(key)) = (request.bucket, request.key) else {
        return Ok(Reply::CounterGet(RpbCounterGetResp::default()));
    };
    let name = ObjectName { bucket: BucketName::new(None, bucket), key };
    let options = ReadOptions {
        r: quorum(request.r),
        pr: quorum(request.pr),
        node_confirms: request.node_confirms,
        notfound_ok: request.notfound_ok,
        ..ReadOptions::default()
    };
    let value = datatype::counter(&service.engine, &name, options, receipt).await?;
    Ok(Reply::CounterGet(RpbCounterGetResp { value }))
}

/// Adds to a counter of the default type. Returns its new value if `return_value` is set.
pub(super) async fn increment(
    service: &Service,
    name: &ObjectName,
    amount: i64,
    options: (WriteOptions, &UpdateGuarantees),
    return_value: bool,
    receipt: &mut Receipt,
) -> Result<Option<i64>, PbcRefusal> {
    let bucket = datatype::bucket(&service.engine, &name.bucket)?;
    let value = datatype::increment(&service.engine, name, &bucket, amount, options, return_value, receipt).await;
    let value = value.map_err(|error| match error {
        EngineError::MustAllowMult => PbcRefusal::CounterWithoutSiblings,
        other => other.into(),
    })?;
    Ok(value?)
}
