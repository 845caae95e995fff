//! The state of a change that declares indexes.

use std::sync::OnceLock;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::domain::expiry_rules::Scope;
use crate::domain::query::definition::Definition;
use crate::support::receipt::StoreError;

/// Returns examples of the maps that violate a pending definition.
type FindViolations = dyn Fn(Scope, Definition) -> BoxFuture<'static, Result<Vec<String>, StoreError>> + Send + Sync;

#[derive(Default)]
pub(in crate::engine) struct Declarations {
    pub(in crate::engine) find_violations: OnceLock<Box<FindViolations>>,
    /// Held by a change that affects indexes.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) pending: Mutex<Option<(Scope, Vec<Definition>)>>,
}
