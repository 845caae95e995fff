//! What earlier releases had in public, and the program no longer uses (`docs/reference/compatibility.md`).
//!
//! Each module here is re-exported as a whole by the module that it is named after, and nothing else may use it. Two kinds
//! of old paths cannot be here, and are marked `#[doc(hidden)]` in their own modules: names that the module imports itself,
//! and items that would otherwise be private.

pub(crate) mod cli;
pub(crate) mod control;
pub(crate) mod maintenance;

use tokio::sync::watch;

use crate::domain::atomix::Partition;
use crate::domain::cell::CellKey;
use crate::domain::dot::Dot;
use crate::domain::floor::{Floor, FloorTarget, Floors};
use crate::engine::atomix::Maps;
use crate::message::Request;

/// Old names of structs. Rust warns of a deprecated alias, but not of a deprecated `use`. Other items need a `use` all
/// the same: an alias is no constructor, and variants cannot be imported from it.
macro_rules! aliases {
    ($($old:ident = $($new:ident)::+;)+) => {$(
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "it has moved: see docs/reference/compatibility.md")]
        pub type $old = crate::$($new)::+;
    )+};
}

pub(crate) mod domain {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `domain::atomix`")]
    pub mod map {
        pub use crate::domain::atomix::{Condition, OptimisticLockFailure, fnv1a_32};
        aliases! {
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

pub(crate) mod domain_cell {
    pub use crate::domain::floor::FloorTarget;
    pub use crate::domain::selection::Selection;
    aliases! {
        Floor = domain::floor::Floor;
        Floors = domain::floor::Floors;
        LiveCells = domain::selection::LiveCells;
    }
}

pub(crate) mod domain_datatype {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `domain::hll`")]
    pub mod hll {
        pub use crate::domain::hll::{Form, PRECISIONS};
        aliases! {
            Registers = domain::hll::Registers;
            Sketch = domain::hll::Sketch;
        }
    }
}

pub(crate) mod domain_index {
    aliases! { Entry = domain::index::IndexEntry; }
}

pub(crate) mod domain_object {
    aliases! { Link = domain::content::Link; }
}

pub(crate) mod engine {
    pub use crate::store::Layout;

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `engine::atomix`")]
    pub mod maps {
        pub use crate::engine::atomix::MapError;
        aliases! {
            Applied = engine::atomix::Applied;
            Change = domain::atomix::Change;
            Entries = engine::atomix::Entries;
            KeyPage = domain::atomix::KeyPage;
            KeyState = domain::atomix::KeyState;
            MapOptions = engine::atomix::MapOptions;
            Maps = engine::atomix::Maps;
            PageLimits = domain::atomix::PageLimits;
            StandbyMark = engine::atomix::StandbyMark;
        }
    }
}

pub(crate) mod mapreduce {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `erlang::json`")]
    pub mod json {
        pub use crate::erlang::json::{Object, RenderError, parse, render, render_list};
    }
}

pub(crate) mod service {
    aliases! {
        IndexQueries = riak::IndexQueries;
        Listings = riak::Listings;
    }
}

pub(crate) mod store {
    pub use crate::receipt::watermark::LogPosition as Position;
    aliases! { Content = store::OpenObject; }
}

pub(crate) mod store_maps {
    aliases! { KeyState = domain::atomix::KeyState; }
}

impl Floor {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `covers`")]
    pub fn ends(&self, key: &CellKey, dot: Dot) -> bool {
        self.covers(key, dot)
    }
}

impl Floors {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `cover`")]
    pub fn end(&self, key: &CellKey, dot: Dot) -> bool {
        self.cover(key, dot)
    }
}

impl FloorTarget {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `contains`")]
    pub fn reaches(&self, key: &CellKey) -> bool {
        self.contains(key)
    }
}

impl Maps {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `synced_position`")]
    pub fn durable_position(&self, partition: Partition) -> watch::Receiver<u64> {
        self.synced_position(partition)
    }
}

impl Request {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Code::is_read`")]
    pub fn is_read(&self) -> bool {
        self.code().is_read()
    }
}
