//! The public client's operations and values, in the shape in which they were released. They are only converted to and
//! from those of the domain, which all other code uses.

use bytes::Bytes;

use super::datatype::{DataTypeReply, data_type_update};
use super::{Client, ClientError, DtFetchReq, DtUpdateReq, Request};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype as domain;

/// The data type of a bucket type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Datatype {
    /// A number.
    Counter,
    /// A set.
    Set,
    /// A set that only grows.
    Gset,
    /// An estimate of the number of distinct members.
    Hll,
    /// Fields, each with its own data type.
    Map,
}

/// An operation on a data type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Adds an amount to a counter, which may be negative.
    Counter(i64),
    /// Changes a set.
    Set(SetOperation),
    /// Adds members to a gset.
    Gset(Vec<Vec<u8>>),
    /// Adds members to an hll.
    Hll(Vec<Vec<u8>>),
    /// Changes a map.
    Map(MapOperation),
}

/// An operation on a set. Adds come before removes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SetOperation {
    /// Members to add.
    pub adds: Vec<Vec<u8>>,
    /// Members to remove.
    pub removes: Vec<Vec<u8>>,
}

/// An operation on a map. Removes come before updates.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MapOperation {
    /// Fields to remove.
    pub removes: Vec<Field>,
    /// Operations on fields. They create fields that do not exist.
    pub updates: Vec<(Field, FieldOperation)>,
}

/// An operation on a map field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldOperation {
    /// Adds to a counter.
    Counter(i64),
    /// Changes a set.
    Set(SetOperation),
    /// Sets a register.
    Register(Vec<u8>),
    /// Enables or disables a flag.
    Flag(bool),
    /// Changes a map.
    Map(MapOperation),
}

/// The name and kind of a map field. Two fields may have the same name if their kinds differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// The name, which may be any bytes.
    pub name: Vec<u8>,
    /// The data type of the field.
    pub kind: FieldKind,
}

/// The value of a data type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// The number.
    Counter(i64),
    /// The members.
    Set(Vec<Vec<u8>>),
    /// The members.
    Gset(Vec<Vec<u8>>),
    /// The estimate.
    Hll(u64),
    /// The fields.
    Map(Vec<(Field, FieldValue)>),
}

/// The value of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldValue {
    /// The number.
    Counter(i64),
    /// The members.
    Set(Vec<Vec<u8>>),
    /// The value. A register without one is empty.
    Register(Vec<u8>),
    /// The state.
    Flag(bool),
    /// The fields.
    Map(Vec<(Field, FieldValue)>),
}

/// The result of a fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The data type of the bucket type. The server sends it even if nothing was found.
    pub datatype: Datatype,
    /// The value, if there is one.
    pub value: Option<Value>,
    /// The context that later removes must send.
    pub context: Option<Bytes>,
}

/// The result of an update. The value and the context are there only if the request asked for them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Updated {
    /// The key, if the server has generated it.
    pub key: Option<Bytes>,
    /// The value after the update.
    pub value: Option<Value>,
    /// The context after the update.
    pub context: Option<Bytes>,
}

impl Client {
    /// Reads a data type.
    pub async fn fetch(&mut self, request: DtFetchReq) -> Result<Fetched, ClientError> {
        let DataTypeReply { data_type, value, context, .. } = self.fetch_data_type(request).await?;
        let datatype = match data_type {
            domain::DataType::Counter => Datatype::Counter,
            domain::DataType::Set => Datatype::Set,
            domain::DataType::GSet => Datatype::Gset,
            domain::DataType::Hll => Datatype::Hll,
            domain::DataType::Map => Datatype::Map,
        };
        Ok(Fetched { datatype, value: value.map(value_of), context })
    }

    /// Updates a data type. `operation` replaces the one in the request.
    pub async fn update(&mut self, request: DtUpdateReq, operation: &Operation) -> Result<Updated, ClientError> {
        let operation = operation_of(operation.clone());
        let reply = self.update_data_type(request, Some(&operation), operation.data_type(), &[], None).await?;
        Ok(Updated { key: reply.key, value: reply.value.map(value_of), context: reply.context })
    }
}

/// Builds the request for an update. `operation` replaces the one in `request`. The kind of an updated field is that of
/// its operation.
pub fn update_request(request: DtUpdateReq, operation: &Operation) -> Request {
    data_type_update(request, &operation_of(operation.clone()))
}

fn operation_of(operation: Operation) -> domain::Operation {
    match operation {
        Operation::Counter(amount) => domain::Operation::Counter(amount),
        Operation::Set(set) => domain::Operation::Set(set_of(set)),
        Operation::Gset(adds) => domain::Operation::GSet(all(adds)),
        Operation::Hll(adds) => domain::Operation::Hll(all(adds)),
        Operation::Map(map) => domain::Operation::Map(map_of(map)),
    }
}

fn set_of(set: SetOperation) -> domain::SetOperation {
    domain::SetOperation { adds: all(set.adds), removes: all(set.removes) }
}

fn map_of(map: MapOperation) -> domain::MapOperation {
    let removes = map.removes.into_iter().map(|Field { name, kind }| FieldName { name: name.into(), kind });
    let updates = map.updates.into_iter().map(|(field, operation)| domain::FieldUpdate {
        name: field.name.into(),
        operation: match operation {
            FieldOperation::Counter(amount) => domain::FieldOperation::Counter(amount),
            FieldOperation::Set(set) => domain::FieldOperation::Set(set_of(set)),
            FieldOperation::Register(value) => domain::FieldOperation::Register(Some(value.into())),
            FieldOperation::Flag(enabled) => domain::FieldOperation::Flag(enabled),
            FieldOperation::Map(map) => domain::FieldOperation::Map(map_of(map)),
        },
    });
    domain::MapOperation { adds: Vec::new(), removes: removes.collect(), updates: updates.collect() }
}

fn value_of(value: domain::Value) -> Value {
    match value {
        domain::Value::Counter(sum) => Value::Counter(sum),
        domain::Value::Set(members) => Value::Set(all(members)),
        domain::Value::GSet(members) => Value::Gset(all(members)),
        domain::Value::Hll(estimate) => Value::Hll(estimate),
        domain::Value::Map(fields) => Value::Map(fields.into_iter().map(field_of).collect()),
    }
}

fn field_of((field, value): (FieldName, domain::FieldValue)) -> (Field, FieldValue) {
    let value = match value {
        domain::FieldValue::Counter(sum) => FieldValue::Counter(sum),
        domain::FieldValue::Set(members) => FieldValue::Set(all(members)),
        domain::FieldValue::Register(value) => FieldValue::Register(value.unwrap_or_default().into()),
        domain::FieldValue::Flag(enabled) => FieldValue::Flag(enabled),
        domain::FieldValue::Map(fields) => FieldValue::Map(fields.into_iter().map(field_of).collect()),
    };
    (Field { name: field.name.into(), kind: field.kind }, value)
}

fn all<A, B: From<A>>(members: Vec<A>) -> Vec<B> {
    members.into_iter().map(B::from).collect()
}
