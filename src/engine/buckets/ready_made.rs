//! The bucket types that a new store begins with. A new node of Riak has none, so scripts create types of these names.

use crate::domain::datatype::DataType;
use crate::domain::props::{BucketProps, Property, PropsChange};

/// Their names and data types, in the order in which they are created.
pub(super) const DEFAULT_TYPES: [(&str, DataType); 5] = [
    ("counters", DataType::Counter),
    ("sets", DataType::Set),
    ("gsets", DataType::GSet),
    ("hlls", DataType::Hll),
    ("maps", DataType::Map),
];

/// The properties with which one is created.
pub(super) fn change_for(data_type: DataType) -> PropsChange {
    PropsChange { properties: vec![Property::Datatype(data_type.name().into())] }
}

/// Whether a type has the name and the properties of a ready-made one.
pub(super) fn looks_ready_made(name: &[u8], props: &BucketProps) -> bool {
    let found = DEFAULT_TYPES.iter().find(|(known, _)| known.as_bytes() == name);
    found.is_some_and(|&(_, data_type)| BucketProps::created(props.n_val, change_for(data_type)).as_ref() == Ok(props))
}
