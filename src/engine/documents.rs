//! Resolves the patch of a document under its object's lock.

use super::EngineError;
use super::coordinator::Write;
use crate::domain::datatype::document::{Lowered, Patch, Rules};
use crate::domain::datatype::update::{self, UpdateInput};
use crate::domain::datatype::{Operation, overwrite};
use crate::domain::delta::Delta;
use crate::domain::selection::LiveCells;
use crate::domain::{deadline, divergence};

/// How the cells were read.
#[derive(Clone, Copy)]
pub(super) struct Access {
    pub(super) is_whole: bool,
    /// Whether no other server can run an exclusive update at the same time.
    pub(super) is_exclusive: bool,
    /// Whether the delta only predicts the size of the result.
    pub(super) is_preview: bool,
}

pub(super) fn resolve(
    patch: &Patch,
    write: &Write<'_>,
    request: UpdateInput<'_>,
    seen: LiveCells,
    access: Access,
) -> Result<Delta, EngineError> {
    let is_shared = write.engine.is_shared();
    // A replacement uses its context only as a condition.
    let request = UpdateInput { context: request.context.filter(|_| !patch.replaces), ..request };
    let rules = Rules {
        now: if access.is_preview { request.assigned } else { request.dot.time },
        is_whole: access.is_whole,
        context: request.context,
        is_shared,
        deadline: write.expiry.register_field().map(|field| &field.name[..]),
    };
    let Lowered { operation, depends_on_stored, needs_whole } = patch.lower(&seen, rules)?;
    if is_shared && !access.is_preview && (needs_whole || (depends_on_stored && !access.is_exclusive)) {
        return Err(EngineError::NeedsExclusion { reads_whole: needs_whole });
    }
    let operation = Operation::Map(operation);
    if depends_on_stored && rules.deadline.is_some() {
        deadline::check_new(write.expiry.check_operation(&operation)?)?;
    }
    if access.is_whole
        && let Err(error) = write.engine.inner.options.update_limits.check(&operation)
    {
        // The differences exceed the limits. Only a store with one writer may rewrite the map instead.
        let access = Access { is_whole: false, ..access };
        return if is_shared { Err(error.into()) } else { resolve(patch, write, request, seen, access) };
    }
    let mut delta = match patch.replaces && !access.is_whole {
        true => overwrite::resolve(operation, request, &seen)?,
        false => update::resolve(operation, request, seen, true)?,
    };
    if depends_on_stored && !patch.replaces && !is_shared {
        divergence::mark_dependent(&mut delta);
    }
    Ok(delta)
}
