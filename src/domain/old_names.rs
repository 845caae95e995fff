//! The names that items of this module had in 0.1.0. Only other crates use them.

pub(super) mod root {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `domain::atomix`")]
    pub mod map {
        pub use crate::domain::atomix::{Condition, OptimisticLockFailure, fnv1a_32};
        crate::support::aliases! {
            Digest = domain::atomix::Digest;
            Entry = domain::atomix::MapEntry;
            MapKey = domain::atomix::MapKey;
            MapName = domain::atomix::MapName;
            Numbers = domain::atomix::Numbers;
            Partition = domain::atomix::Partition;
            Partitions = domain::atomix::Partitions;
            Versioned = domain::atomix::Versioned;
        }
    }
}

pub(super) mod cell {
    pub use crate::domain::floor::FloorTarget;
    pub use crate::domain::selection::Selection;
    crate::support::aliases! {
        Floor = domain::floor::Floor;
        Floors = domain::floor::Floors;
        LiveCells = domain::selection::LiveCells;
    }
}

pub(super) mod datatype {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `domain::hll`")]
    pub mod hll {
        pub use crate::domain::hll::{Form, PRECISIONS};
        crate::support::aliases! {
            Registers = domain::hll::Registers;
            Sketch = domain::hll::Sketch;
        }
    }
}

pub(super) mod index {
    crate::support::aliases! { Entry = domain::index::IndexEntry; }
}

pub(super) mod object {
    crate::support::aliases! { Link = domain::content::Link; }
}
