//! The request and the reply of `ombak inspect`.

use serde::{Deserialize, Serialize};

use super::wire_bytes::WireBytes;
use crate::domain::cell::FieldKind;

/// The largest number of members in one reply. For more, send another request.
pub(crate) const MEMBERS_MAX: u32 = 4096;

/// A question about an object or a part of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inspection {
    /// The bucket type of the object.
    pub bucket_type: WireBytes,
    pub bucket: WireBytes,
    pub key: WireBytes,
    /// The fields that lead to the part, from the outermost map on. The list is empty for the object itself.
    pub path: Vec<InspectedField>,
    pub question: Question,
}

/// A map field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectedField {
    pub name: WireBytes,
    pub kind: InspectedKind,
}

/// The kind of a map field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InspectedKind {
    Counter,
    Register,
    Map,
    Flag,
    Set,
}

impl From<InspectedKind> for FieldKind {
    fn from(kind: InspectedKind) -> Self {
        match kind {
            InspectedKind::Counter => Self::Counter,
            InspectedKind::Register => Self::Register,
            InspectedKind::Map => Self::Map,
            InspectedKind::Flag => Self::Flag,
            InspectedKind::Set => Self::Set,
        }
    }
}

impl From<FieldKind> for InspectedKind {
    fn from(kind: FieldKind) -> Self {
        match kind {
            FieldKind::Counter => Self::Counter,
            FieldKind::Register => Self::Register,
            FieldKind::Map => Self::Map,
            FieldKind::Flag => Self::Flag,
            FieldKind::Set => Self::Set,
        }
    }
}

/// A question about an object or field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// What is the value?
    Value,
    /// Does the set have this member?
    IsMember(WireBytes),
    /// How many members or fields are there?
    Count,
    /// Which members does the set have in a range?
    Members {
        /// The beginning of the range. It need not be a member.
        from: Option<WireBytes>,
        /// The largest number of members, up to `MEMBERS_MAX`.
        limit: u32,
    },
    /// What is the causal state of the whole object?
    State,
}

/// The answer to a question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inspected {
    /// There is no such object or field.
    NotFound {
        /// One line that says what is missing.
        reason: String,
    },
    Value {
        /// Whether the value is a map. An empty map has no parts.
        is_map: bool,
        /// The parts of the value.
        parts: Vec<InspectedPart>,
    },
    /// Whether the set has the member.
    IsMember(bool),
    /// The number of members or fields.
    Count(u64),
    /// A range of members.
    Members {
        /// The members, sorted.
        members: Vec<WireBytes>,
        /// The next member after the range, if there is one.
        next: Option<WireBytes>,
    },
    /// The causal state.
    State(InspectedState),
}

/// A part of a value. The parts between the start and the end of a field are the field's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InspectedPart {
    /// The value of a counter.
    Counter(i64),
    /// A member of a set.
    Member(WireBytes),
    /// The value of a register, if it has one.
    Register(Option<WireBytes>),
    Flag(bool),
    /// The estimate of a HyperLogLog.
    Hll(u64),
    /// The start of a field.
    FieldStart(InspectedField),
    /// The end of the innermost open field.
    FieldEnd,
}

/// The causal state of an object, for support.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectedState {
    /// The causal context, as clients get it.
    pub context: WireBytes,
    /// The content of the context: for each actor, the time of its last write.
    pub seen: Vec<InspectedDot>,
    /// The last data type update of each actor.
    pub data_type_clock: Vec<InspectedDot>,
    /// The plain values.
    pub siblings: Vec<InspectedSibling>,
    /// Whether all cells are in one row.
    pub packed: bool,
    /// The number of floors that the sweep has not finished.
    pub floors: u32,
}

/// The dot of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectedDot {
    pub actor: u64,
    /// The time in microseconds since 1970.
    pub time: u64,
}

/// The metadata of a plain value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectedSibling {
    /// The write that has stored it.
    pub dot: InspectedDot,
    /// Whether it is a tombstone.
    pub deleted: bool,
    /// The size of the value in bytes.
    pub size_bytes: u64,
}
