//! The former names of renamed methods.

use tokio::sync::watch;

use crate::api::pbc::message::Request;
use crate::domain::atomix::Partition;
use crate::domain::cell::CellKey;
use crate::domain::dot::Dot;
use crate::domain::floor::{Floor, FloorTarget, Floors};
use crate::engine::atomix::Maps;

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
