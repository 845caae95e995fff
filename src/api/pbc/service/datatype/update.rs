//! Handles `DtUpdateReq`. The checks run in Riak's order, because clients see which one fails first
//! (`riak-behaviour.md#update`).

use super::counter::increment;
use super::operation::{Layout, operation};
use super::{ambiguous, refusal, untyped};
use crate::api::pbc::message::generated::DtUpdateReq;
use crate::api::pbc::message::generated::DtUpdateResp;
use crate::api::pbc::message::value::{EncodedReply, ValueReply};
use crate::api::pbc::message::{Reply, condition};
use crate::api::pbc::service::fields::{quorum, timeout};
use crate::api::pbc::service::outcome::PbcOutcome;
use crate::api::pbc::service::refusal::{Defect, PbcRefusal};
use crate::api::pbc::service::{ClientState, Service};
use crate::api::riak::{ReplyValue, datatype};
use crate::domain::datatype::{DataType, Operation, UpdateError};
use crate::domain::idempotency::IdempotencyKey;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{
    DeleteRequest, EngineError, Guarantees, ReadOptions, Update, UpdateGuarantees, UpdateOutcome, WriteOptions,
    name_to_write,
};
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) async fn update(
    service: &Service,
    state: &mut ClientState,
    mut request: Box<DtUpdateReq>,
    receipt: &mut Receipt,
) -> Result<PbcOutcome, PbcRefusal> {
    let bucket_name = BucketName {
        bucket_type: request.r#type.take().ok_or_else(untyped)?,
        bucket: request.bucket.take().ok_or(Defect::UpdateWithoutBucket)?,
    };
    let has_key = request.key.is_some();
    let mut guarantees = UpdateGuarantees::default();
    guarantees.write.idempotency_key = IdempotencyKey::of_request(request.idempotency_key.take(), has_key)?;
    if request.conditional_delete() {
        return Box::pin(delete(service, bucket_name, request, &guarantees.write, receipt)).await;
    }
    if request.conditional_op.is_some() {
        if request.op.is_some() {
            return Err(PbcRefusal::Condition("an update cannot have both op and conditional_op".to_owned()));
        }
        request.op = request.conditional_op.take();
    }
    if bucket_name.is_default_type() {
        guarantees.conditions = condition::decode(std::mem::take(&mut request.require), DataType::Counter)?;
        return Ok(Box::pin(update_legacy_counter(service, bucket_name, *request, &guarantees, receipt)).await?.into());
    }

    let (options, return_body) = (write_options(&request), request.return_body());
    let bucket = datatype::bucket(&service.engine, &bucket_name).map_err(refused_in(&bucket_name))?;
    let declares_released = request.released_layout();
    let (mut operation, layout) = operation(service, state, request.op, declares_released)?;
    let data_type = bucket.data_type().map_err(refused_in(&bucket_name))?;
    guarantees.conditions = condition::decode(request.require, data_type)?;
    let name = name_to_write(bucket_name, request.key)?;
    match (layout, &mut operation) {
        _ if data_type != DataType::Map => {}
        (Layout::Known(layout), _) if !service.engine.remembers_mark(&name.bucket, ambiguous::mark(layout)) => {
            Box::pin(service.engine.mark(&name.bucket, ambiguous::mark(layout))).await?;
        }
        (Layout::Ambiguous, Operation::Map(operation)) => {
            let has_context = request.context.as_ref().is_some_and(|context| !context.is_empty());
            let place = (&name.bucket, state.caller.peer);
            Box::pin(ambiguous::decide(&service.engine, place, (operation, has_context), &mut guarantees)).await?;
        }
        _ => {}
    }

    let update = Update { operation, context: request.context, options };
    let mut value = ReplyValue::new(data_type, ValueReply::Update, service.options.reply_size_bytes_max);
    let sink = return_body.then_some(&mut value as _);
    let outcome = service.engine.update(&name, &bucket, update, &guarantees, sink, receipt).await;
    let outcome = outcome.map_err(|error| match error {
        EngineError::Update(UpdateError::FieldExists) => ambiguous::refuse(state.caller.peer),
        other => refused_in(&name.bucket)(other),
    });
    let context = match outcome? {
        UpdateOutcome::Applied | UpdateOutcome::AppliedAndOpened(_) => None,
        UpdateOutcome::AppliedAndRead(seen) => datatype::context(&name, data_type, &seen, request.include_context),
        UpdateOutcome::Unmet(unmet) => return Err(unmet.into()),
    };

    if has_key && !return_body && context.is_none() {
        return Ok(PbcOutcome::Updated);
    }
    let reply = DtUpdateResp { key: (!has_key).then_some(name.key), context, ..DtUpdateResp::default() };
    Ok(PbcOutcome::Reply(if return_body {
        Reply::Value(EncodedReply::update(&reply, value.finish()))
    } else {
        Reply::DtUpdate(reply.into())
    }))
}

async fn delete(
    service: &Service,
    bucket_name: BucketName,
    request: Box<DtUpdateReq>,
    guarantees: &Guarantees,
    receipt: &mut Receipt,
) -> Result<PbcOutcome, PbcRefusal> {
    let write = write_options(&request);
    let has_other_parts = request.op.is_some() || request.conditional_op.is_some() || request.return_body();
    let Some(key) = request.key.filter(|_| !has_other_parts) else {
        let reason = "conditional_delete needs a key, and cannot have an operation or return_body";
        return Err(PbcRefusal::Condition(reason.to_owned()));
    };
    let bucket = datatype::bucket(&service.engine, &bucket_name).map_err(refused_in(&bucket_name))?;
    let conditions = condition::decode(request.require, bucket.data_type().map_err(refused_in(&bucket_name))?)?;
    let name = ObjectName { bucket: bucket_name, key };
    let context = request.context.filter(|context| !context.is_empty());
    let delete = DeleteRequest { context, rw: None, read: ReadOptions::default(), write };
    let outcome = service.engine.delete_if(&name, delete, guarantees, &conditions, receipt).await;
    outcome.map_err(refused_in(&name.bucket))?.into_result()?;
    Ok(PbcOutcome::Updated)
}

/// The default bucket type supports only the counters of Riak 1.4 (`riak-behaviour.md#old-counters`).
async fn update_legacy_counter(
    service: &Service,
    bucket: BucketName,
    request: DtUpdateReq,
    guarantees: &UpdateGuarantees,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let options = WriteOptions { n_val: None, timeout: None, ..write_options(&request) };
    let return_body = request.return_body();
    let amount = request.op.and_then(|op| op.counter_op).ok_or(PbcRefusal::CountersOnly)?.increment.unwrap_or(1);
    let name = ObjectName { bucket, key: request.key.ok_or(Defect::UpdateWithoutKey)? };
    let counter_value = increment(service, &name, amount, (options, guarantees), return_body, receipt).await?;
    Ok(Reply::DtUpdate(DtUpdateResp { counter_value, ..DtUpdateResp::default() }.into()))
}

fn write_options(request: &DtUpdateReq) -> WriteOptions {
    WriteOptions {
        w: quorum(request.w),
        dw: quorum(request.dw),
        pw: quorum(request.pw),
        n_val: request.n_val,
        node_confirms: quorum(request.node_confirms),
        timeout: timeout(request.timeout),
    }
}

/// Converts an engine error into the refusal that Riak gives for an update in this bucket.
fn refused_in(bucket: &BucketName) -> impl FnOnce(EngineError) -> PbcRefusal {
    |error| match error {
        EngineError::ConsistentUnavailable => PbcRefusal::Condition(error.to_string()),
        EngineError::NoDataType => PbcRefusal::UpdateWithoutDataType,
        other => refusal(other, &bucket.bucket_type),
    }
}
