//! What the store of a standby remembers: the history that it follows, and how far it is.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::names::Point;
use super::record::{Branch, Source};
use super::time::Moment;
use crate::store::records;
use crate::support::receipt::StoreError;

/// The record [`records::STANDBY`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Following {
    /// A random number. It identifies this standby's promotion, and names the history that begins with it.
    pub(super) standby: u64,
    /// The identity of the store, from its first start on.
    pub(super) store: Option<u64>,
    pub(crate) history: u64,
    /// The store contains all writes up to here, unless it is being resynchronized to this point.
    pub(super) at: Point,
    #[serde(default)]
    pub(crate) is_resyncing: bool,
    pub(crate) is_promoted: bool,
    /// The source of the history that began with the promotion.
    pub(super) source: Option<Source>,
}

impl Following {
    pub(super) fn new(standby: u64, history: u64, at: Point) -> Self {
        Self { standby, store: None, history, at, is_resyncing: false, is_promoted: false, source: None }
    }

    /// Whether the record applies to a store. A copy of a standby is not a standby, because both would have the same
    /// number, and both their promotions would succeed.
    pub(crate) fn holds_for(&self, identity: u64) -> bool {
        self.is_promoted || self.store.is_none_or(|store| store == identity)
    }

    pub(crate) fn last_write(&self) -> Moment {
        self.at.time
    }

    pub(super) fn branch(&self) -> Branch {
        Branch { history: self.history, point: self.at, is_complete: !self.is_resyncing }
    }

    pub(crate) fn find(stored: &[(Bytes, Bytes)]) -> Result<Option<Self>, StoreError> {
        let decoded = records::find(stored, records::STANDBY).map(|record| serde_json::from_slice(record));
        decoded.transpose().map_err(|_| StoreError::Damaged { what: "record of a standby" })
    }

    pub(crate) fn encode(&self) -> Result<Bytes, StoreError> {
        serde_json::to_vec(self).map(Bytes::from).map_err(|error| StoreError::failed(error.to_string()))
    }
}
