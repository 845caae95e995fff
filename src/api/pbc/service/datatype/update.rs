//! DtUpdateReq (`riak-behaviour.md#update`).

use bytes::Bytes;

use super::counter::increment;
use super::{refusal, untyped};
use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::api::pbc::message::generated::{CounterOp, DtOp, DtUpdateReq, DtUpdateResp, SetOp};
use crate::api::pbc::message::map_op::{self, MapOp, MapOpLayoutOption, MapOpOptions};
use crate::api::pbc::message::value::{EncodedReply, ValueReply};
use crate::api::pbc::message::{Reply, later};
use crate::api::pbc::service::fields::{quorum, timeout};
use crate::api::pbc::service::refusal::{Defect, Refusal};
use crate::api::pbc::service::{ClientState, Service};
use crate::api::riak::{ReplyValue, datatype};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use crate::domain::idempotency::IdempotencyKey;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{EngineError, Guarantees, Update, WriteOptions, name_to_write};
use crate::support::receipt::Receipt;
use crate::support::telemetry::refused;
use crate::support::telemetry::tally::{self, Event};

pub(in crate::api::pbc::service) async fn update(
    service: &Service,
    state: &mut ClientState,
    request: Box<DtUpdateReq>,
    payload: &Bytes,
    receipt: &mut Receipt,
) -> Result<Reply, Refusal> {
    let Some(bucket_type) = request.r#type else { return Err(untyped()) };
    let Some(bucket) = request.bucket else { return Err(Defect::UpdateWithoutBucket.into()) };
    // A missing operation is refused in the same place as an empty one: after the checks of the bucket.
    let op = request.op.unwrap_or_default();
    let bucket_name = BucketName { bucket_type, bucket };
    let options = WriteOptions {
        w: quorum(request.w),
        dw: quorum(request.dw),
        pw: quorum(request.pw),
        n_val: request.n_val,
        node_confirms: quorum(request.node_confirms),
        timeout: timeout(request.timeout),
    };
    let return_body = request.return_body == Some(true);
    let idempotency_key = IdempotencyKey::of_request(later::idempotency_key(payload)?, request.key.is_some())?;
    let guarantees = Guarantees { idempotency_key, ..Guarantees::default() };
    if bucket_name.is_default_type() {
        return update_default_type(
            service,
            bucket_name,
            request.key,
            op,
            (options, &guarantees),
            return_body,
            receipt,
        )
        .await;
    }
    let refusal = |error: EngineError| match error {
        EngineError::NoDataType => Refusal::UpdateWithoutDataType,
        other => refusal(other, &bucket_name.bucket_type),
    };
    let bucket = datatype::bucket(&service.engine, &bucket_name).map_err(refusal)?;
    let operation = operation(service, state, op, request.context.is_some())?;
    let data_type = bucket.data_type().map_err(refusal)?;

    let is_new = request.key.is_none();
    let name = name_to_write(bucket_name.clone(), request.key)?;
    let generated = is_new.then(|| name.key.clone());
    let update = Update { operation, context: request.context, options };
    let mut value = ReplyValue::new(data_type, ValueReply::Update, service.options.reply_size_bytes_max);
    let sink = return_body.then_some(&mut value as _);
    let context = service.engine.update_with(&name, &bucket, update, &guarantees, sink, receipt).await;
    let context = context.map_err(refusal)?.unwrap_or_default();

    let context = context.and_then(|seen| datatype::context(&name, data_type, &seen, request.include_context));
    let reply = DtUpdateResp { key: generated, context, ..DtUpdateResp::default() };
    Ok(if return_body {
        Reply::Value(EncodedReply::update(&reply, value.finish()))
    } else {
        Reply::DtUpdate(reply.into())
    })
}

/// The default type has only the old counters (`riak-behaviour.md#old-counters`).
async fn update_default_type(
    service: &Service,
    bucket: BucketName,
    key: Option<Bytes>,
    op: DtOp,
    (options, guarantees): (WriteOptions, &Guarantees),
    return_body: bool,
    receipt: &mut Receipt,
) -> Result<Reply, Refusal> {
    let Some(CounterOp { increment: amount }) = op.counter_op else {
        return Err(Refusal::CountersOnly);
    };
    let Some(key) = key else { return Err(Defect::UpdateWithoutKey.into()) };
    let name = ObjectName { bucket, key };
    let options = WriteOptions { n_val: None, timeout: None, ..options };
    let counter_value =
        increment(service, &name, amount.unwrap_or(1), (options, guarantees), return_body, receipt).await?;
    Ok(Reply::DtUpdate(DtUpdateResp { counter_value, ..DtUpdateResp::default() }.into()))
}

/// Converts the operation of an update. If there are several, the first in Riak's order counts.
fn operation(service: &Service, state: &mut ClientState, op: DtOp, has_context: bool) -> Result<Operation, Refusal> {
    if let Some(CounterOp { increment }) = op.counter_op {
        return Ok(Operation::Counter(increment.unwrap_or(1)));
    }
    if let Some(SetOp { adds, removes }) = op.set_op {
        return Ok(Operation::Set(SetOperation { adds, removes }));
    }
    if let Some(op) = op.hll_op {
        return Ok(Operation::Hll(op.adds));
    }
    if let Some(op) = op.gset_op {
        return Ok(Operation::GSet(op.adds));
    }
    match op.map_op {
        Some(op) => interpret(service, state, &op, has_context),
        None => Err(Defect::UpdateWithoutOperation.into()),
    }
}

fn interpret(service: &Service, state: &mut ClientState, op: &MapOp, has_context: bool) -> Result<Operation, Refusal> {
    let options = MapOpOptions {
        layout: service.options.map_op_layout,
        remembered: state.map_op_layout,
        depth_max: service.options.map_depth_max,
    };
    let interpretation = op.interpret(options)?;
    state.map_op_layout = interpretation.remember;
    // Released clients send a context with their removes.
    if state.map_op_layout.is_none() && !has_context && options.layout == MapOpLayoutOption::Auto && op.is_ambiguous() {
        tally::note(Event::LayoutGuessed, 1);
        refused::guess(state.caller.peer);
    }
    Ok(Operation::Map(map_operation(interpretation.operation)))
}

fn map_operation(operation: map_op::MapOperation) -> MapOperation {
    MapOperation {
        adds: operation.adds.into_iter().map(field_name).collect(),
        removes: operation.removes.into_iter().map(field_name).collect(),
        updates: operation.updates.into_iter().map(field_update).collect(),
    }
}

fn field_name(field: map_op::FieldName) -> FieldName {
    let kind = match field.kind {
        MapFieldType::Counter => FieldKind::Counter,
        MapFieldType::Set => FieldKind::Set,
        MapFieldType::Register => FieldKind::Register,
        MapFieldType::Flag => FieldKind::Flag,
        MapFieldType::Map => FieldKind::Map,
    };
    FieldName { name: field.name, kind }
}

fn field_update(update: map_op::FieldUpdate) -> FieldUpdate {
    let operation = match update.operation {
        map_op::FieldOperation::Counter(increment) => FieldOperation::Counter(increment.unwrap_or(1)),
        map_op::FieldOperation::Set { adds, removes } => FieldOperation::Set(SetOperation { adds, removes }),
        map_op::FieldOperation::Register(value) => FieldOperation::Register(value),
        map_op::FieldOperation::Flag(enabled) => FieldOperation::Flag(enabled),
        map_op::FieldOperation::Map(nested) => FieldOperation::Map(map_operation(nested)),
    };
    FieldUpdate { name: update.name, operation }
}
