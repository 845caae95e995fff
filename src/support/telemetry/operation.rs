//! The operations on objects, for metrics.

/// An operation on an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the operation of its name")]
pub(crate) enum Operation {
    Get,
    GetCounter,
    GetSet,
    GetMap,
    GetHll,
    Put,
    PutCounter,
    PutSet,
    PutMap,
    PutHll,
}

impl Operation {
    /// All operations, in the order of their numbers.
    pub(crate) const ALL: [Self; 10] = [
        Self::Get,
        Self::GetCounter,
        Self::GetSet,
        Self::GetMap,
        Self::GetHll,
        Self::Put,
        Self::PutCounter,
        Self::PutSet,
        Self::PutMap,
        Self::PutHll,
    ];

    /// Whether the operation writes.
    pub(crate) fn is_write(self) -> bool {
        self as usize >= Self::Put as usize
    }

    /// The name of the operation in metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::GetCounter => "get_counter",
            Self::GetSet => "get_set",
            Self::GetMap => "get_map",
            Self::GetHll => "get_hll",
            Self::Put => "put",
            Self::PutCounter => "put_counter",
            Self::PutSet => "put_set",
            Self::PutMap => "put_map",
            Self::PutHll => "put_hll",
        }
    }
}
