//! Reads and updates data types: turns operations into messages, and replies into values.

use bytes::Bytes;
use prost::Message;

use super::{Client, ClientError, unexpected};
use crate::api::pbc::message::condition::{self, map_field};
use crate::api::pbc::message::generated::dt_fetch_resp::DataType as WireType;
use crate::api::pbc::message::generated::map_field::MapFieldType;
use crate::api::pbc::message::generated::map_update::FlagOp;
use crate::api::pbc::message::generated::{
    CounterOp, DtFetchReq, DtFetchResp, DtOp, DtUpdateReq, DtUpdateResp, DtValue, GSetOp, HllOp, MapEntry, MapUpdate,
    SetOp,
};
use crate::api::pbc::message::map_op::MapOp;
use crate::api::pbc::message::{Reply, Request};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::condition::Condition;
use crate::domain::datatype::{
    DataType, FieldOperation, FieldUpdate, FieldValue, MapOperation, Operation, SetOperation, Value,
};

/// The reply to a fetch or an update.
pub(crate) struct DataTypeReply {
    pub(crate) data_type: DataType,
    pub(crate) value: Option<Value>,
    pub(crate) context: Option<Bytes>,
}

impl Client {
    /// Reads a data type.
    pub(crate) async fn fetch_data_type(&mut self, request: DtFetchReq) -> Result<DataTypeReply, ClientError> {
        let reply = match self.call(&Request::DtFetch(request)).await? {
            Reply::DtFetch(reply) => reply,
            reply => return Err(unexpected(reply)),
        };
        let data_type = match WireType::try_from(reply.r#type) {
            Ok(WireType::Counter) => DataType::Counter,
            Ok(WireType::Set) => DataType::Set,
            Ok(WireType::Map) => DataType::Map,
            Ok(WireType::Hll) => DataType::Hll,
            Ok(WireType::Gset) => DataType::GSet,
            Err(_) => return Err(ClientError::UnknownNumber { what: "data type", number: reply.r#type }),
        };
        let value = reply.value.map(|value| value_of(data_type, value)).transpose()?;
        Ok(DataTypeReply { data_type, value, context: reply.context })
    }

    /// Updates a data type. `operation` replaces the one in the request. Without one, this deletes the object.
    pub(crate) async fn update_data_type(
        &mut self,
        request: DtUpdateReq,
        operation: Option<&Operation>,
        data_type: DataType,
        conditions: &[Condition],
        idempotency_key: Option<&Bytes>,
    ) -> Result<DataTypeReply, ClientError> {
        let return_body = request.return_body();
        // A server that ignores conditions also ignores `conditional_op`, so it cannot apply the update.
        let op = operation.map(op_of);
        let (op, conditional_op) = if conditions.is_empty() { (op, None) } else { (None, op) };
        let request = DtUpdateReq {
            op,
            idempotency_key: idempotency_key.cloned(),
            released_layout: matches!(operation, Some(Operation::Map(_))).then_some(true),
            require: conditions.iter().map(condition::encode).collect(),
            conditional_op,
            conditional_delete: operation.is_none().then_some(true),
            ..request
        };
        let reply = match self.call(&Request::DtUpdate(Box::new(request))).await? {
            Reply::DtUpdate(reply) => reply,
            reply => return Err(unexpected(reply)),
        };
        let DtUpdateResp { key: _, context, counter_value, set_value, map_value, hll_value, gset_value } = *reply;
        let value = DtValue { counter_value, set_value, map_value, hll_value, gset_value };
        let value = if return_body { Some(value_of(data_type, value)?) } else { None };
        Ok(DataTypeReply { data_type, value, context })
    }
}

/// The value in the bytes that a plain get of an Ombak shows for a data type.
pub(crate) fn opaque_value(data_type: DataType, bytes: Bytes) -> Option<Value> {
    let reply = DtFetchResp::decode(bytes).ok()?;
    value_of(data_type, reply.value?).ok()
}

/// Builds the request for an update. `operation` replaces the one in `request`.
pub(crate) fn data_type_update(request: DtUpdateReq, operation: &Operation) -> Request {
    Request::DtUpdate(Box::new(DtUpdateReq { op: Some(op_of(operation)), ..request }))
}

fn op_of(operation: &Operation) -> DtOp {
    let mut op = DtOp::default();
    match operation {
        Operation::Counter(amount) => op.counter_op = Some(CounterOp { increment: Some(*amount) }),
        Operation::Set(set) => op.set_op = Some(set_op(set)),
        Operation::GSet(adds) => op.gset_op = Some(GSetOp { adds: adds.clone() }),
        Operation::Hll(adds) => op.hll_op = Some(HllOp { adds: adds.clone() }),
        Operation::Map(map) => op.map_op = Some(map_op(map)),
        // The protocol has no documents. The server refuses a request without an operation.
        Operation::Document(_) => {}
    }
    op
}

fn set_op(set: &SetOperation) -> SetOp {
    SetOp { adds: set.adds.clone(), removes: set.removes.clone() }
}

/// This is the released layout, which has no `adds`.
fn map_op(map: &MapOperation) -> MapOp {
    let removes: Vec<_> = map.removes.iter().map(map_field).collect();
    let updates: Vec<_> = map.updates.iter().map(map_update).collect();
    MapOp::released(&removes, &updates)
}

fn map_update(given: &FieldUpdate) -> MapUpdate {
    let mut update = MapUpdate { field: Some(map_field(&given.field())), ..MapUpdate::default() };
    match &given.operation {
        FieldOperation::Counter(amount) => update.counter_op = Some(CounterOp { increment: Some(*amount) }),
        FieldOperation::Set(set) => update.set_op = Some(set_op(set)),
        FieldOperation::Register(value) => update.register_op = value.clone(),
        FieldOperation::Typed(value) | FieldOperation::Edited(value) => update.register_op = Some(value.text.clone()),
        FieldOperation::Flag(true) => update.flag_op = Some(FlagOp::Enable.into()),
        FieldOperation::Flag(false) => update.flag_op = Some(FlagOp::Disable.into()),
        FieldOperation::Map(map) => update.map_op = Some(map_op(map)),
    }
    update
}

/// Reads the field of the message that belongs to the data type.
fn value_of(data_type: DataType, value: DtValue) -> Result<Value, ClientError> {
    Ok(match data_type {
        DataType::Counter => Value::Counter(value.counter_value()),
        DataType::Set => Value::Set(value.set_value),
        DataType::GSet => Value::GSet(value.gset_value),
        DataType::Hll => Value::Hll(value.hll_value()),
        DataType::Map => Value::Map(fields_of(value.map_value)?),
    })
}

/// This recurses as deep as the maps are nested. The decoder has limited that.
fn fields_of(entries: Vec<MapEntry>) -> Result<Vec<(FieldName, FieldValue)>, ClientError> {
    entries.into_iter().map(field_of).collect()
}

fn field_of(entry: MapEntry) -> Result<(FieldName, FieldValue), ClientError> {
    let number = entry.field.r#type.unwrap_or_default();
    let (kind, value) = match MapFieldType::try_from(number) {
        Ok(MapFieldType::Counter) => (FieldKind::Counter, FieldValue::Counter(entry.counter_value())),
        Ok(MapFieldType::Set) => (FieldKind::Set, FieldValue::Set(entry.set_value)),
        Ok(MapFieldType::Register) => (FieldKind::Register, FieldValue::Register(entry.register_value)),
        Ok(MapFieldType::Flag) => (FieldKind::Flag, FieldValue::Flag(entry.flag_value())),
        Ok(MapFieldType::Map) => (FieldKind::Map, FieldValue::Map(fields_of(entry.map_value)?)),
        Err(_) => return Err(ClientError::UnknownNumber { what: "field type", number }),
    };
    Ok((FieldName { name: entry.field.name.unwrap_or_default(), kind }, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::pbc::message::generated::MapField;

    fn field(name: &'static str, kind: FieldKind) -> FieldName {
        FieldName { name: name.into(), kind }
    }

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<_> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
        digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
    }

    /// The expected bytes were recorded from real clients. They are only the field of the request that holds the
    /// operation.
    #[test]
    fn operations_have_the_bytes_of_released_clients() {
        let set = SetOperation { adds: vec!["x".into()], removes: vec!["y".into()] };
        let map = MapOperation {
            adds: vec![],
            removes: vec![field("f", FieldKind::Set)],
            updates: vec![FieldUpdate { name: "f".into(), operation: FieldOperation::Flag(true) }],
        };
        for (operation, bytes) in [
            (Operation::Counter(-5), "0a02 0809"),
            (Operation::Set(set), "1206 0a0178 120179"),
            (Operation::GSet(vec!["x".into()]), "2a03 0a0178"),
            (Operation::Hll(vec!["x".into()]), "2203 0a0178"),
            (Operation::Map(map), "1a12 0a05 0a0166 1002 1209 0a05 0a0166 1004 2801"),
        ] {
            assert_eq!(op_of(&operation).encode_to_vec(), hex(bytes), "{operation:?}");
        }
    }

    #[test]
    fn every_field_kind_fills_its_own_member() {
        let inner = MapOperation {
            updates: vec![FieldUpdate { name: "r".into(), operation: FieldOperation::Register(Some("v".into())) }],
            ..MapOperation::default()
        };
        let set = SetOperation { adds: vec!["a".into()], removes: vec![] };
        let update = |operation| map_update(&FieldUpdate { name: "f".into(), operation });
        assert_eq!(update(FieldOperation::Counter(2)).counter_op.unwrap().increment, Some(2));
        assert_eq!(update(FieldOperation::Set(set)).set_op.unwrap().adds, ["a"]);
        assert_eq!(update(FieldOperation::Register(Some(Bytes::new()))).register_op, Some(Bytes::new()));
        assert_eq!(update(FieldOperation::Flag(false)).flag_op, Some(2));
        assert_eq!(update(FieldOperation::Map(inner.clone())).map_op, Some(map_op(&inner)));
    }

    /// The entries were recorded from a real server.
    #[test]
    fn map_values_are_read() {
        let bytes = "1a09 0a05 0a0166 1001 1002  1a0a 0a05 0a0166 1003 220176
                     1a14 0a05 0a0166 1005 320b 0a06 0a02 696e 1003 220177
                     1a09 0a05 0a0166 1004 2801  1a0d 0a05 0a0166 1002 1a0161 1a017a";
        let value = DtValue::decode(hex(bytes).as_slice()).unwrap();
        let inner = vec![(field("in", FieldKind::Register), FieldValue::Register(Some("w".into())))];
        let members = vec!["a".into(), "z".into()];
        assert_eq!(
            value_of(DataType::Map, value).unwrap(),
            Value::Map(vec![
                (field("f", FieldKind::Counter), FieldValue::Counter(1)),
                (field("f", FieldKind::Register), FieldValue::Register(Some("v".into()))),
                (field("f", FieldKind::Map), FieldValue::Map(inner)),
                (field("f", FieldKind::Flag), FieldValue::Flag(true)),
                (field("f", FieldKind::Set), FieldValue::Set(members)),
            ])
        );
        let unknown = MapEntry { field: MapField { name: None, r#type: None }, ..MapEntry::default() };
        let error = fields_of(vec![unknown]).unwrap_err();
        assert!(matches!(error, ClientError::UnknownNumber { number: 0, .. }), "{error}");
    }
}
