//! Operations and values of data types, independent of the protocol's messages.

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

/// The data type of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldKind {
    /// A number.
    Counter,
    /// A set.
    Set,
    /// A single value.
    Register,
    /// True or false.
    Flag,
    /// A map.
    Map,
}

/// The value of a data type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value<Register = Vec<u8>> {
    /// The number.
    Counter(i64),
    /// The members.
    Set(Vec<Vec<u8>>),
    /// The members.
    Gset(Vec<Vec<u8>>),
    /// The estimate.
    Hll(u64),
    /// The fields.
    Map(Vec<(Field, FieldValue<Register>)>),
}

/// The value of a field. `Register` is the type for the values of registers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldValue<Register = Vec<u8>> {
    /// The number.
    Counter(i64),
    /// The members.
    Set(Vec<Vec<u8>>),
    /// The value. A register without one is empty.
    Register(Register),
    /// The state.
    Flag(bool),
    /// The fields.
    Map(Vec<(Field, FieldValue<Register>)>),
}
