//! Converts the `DtOp` of an update into the domain's operation.

use crate::api::pbc::message::generated::{CounterOp, DtOp, SetOp};
use crate::api::pbc::message::map_op::{MapOp, MapOpError, MapOpLayout, MapOpLayoutOption};
use crate::api::pbc::service::refusal::{Defect, Refusal};
use crate::api::pbc::service::{ClientState, Service};
use crate::domain::datatype::{MapOperation, Operation, SetOperation};
use crate::support::telemetry::refused;
use crate::support::telemetry::tally::{self, Event};

/// What the rest of a request reveals about the layout of its `MapOp`.
#[derive(Clone, Copy)]
pub(super) struct LayoutHints {
    pub(super) declares_released: bool,
    pub(super) has_context: bool,
}

/// If the message contains several operations, the first one in this order is used, as in Riak.
#[inline(always)]
pub(super) fn operation(
    service: &Service,
    state: &mut ClientState,
    op: Option<DtOp>,
    hints: LayoutHints,
) -> Result<Operation, Refusal> {
    Ok(match op.unwrap_or_default() {
        DtOp { counter_op: Some(CounterOp { increment }), .. } => Operation::Counter(increment.unwrap_or(1)),
        DtOp { set_op: Some(SetOp { adds, removes }), .. } => Operation::Set(SetOperation { adds, removes }),
        DtOp { hll_op: Some(op), .. } => Operation::Hll(op.adds),
        DtOp { gset_op: Some(op), .. } => Operation::GSet(op.adds),
        DtOp { map_op: Some(op), .. } => Operation::Map(map_operation(service, state, op, hints)?),
        _ => return Err(Defect::UpdateWithoutOperation.into()),
    })
}

/// Decodes a `MapOp`, and remembers its layout for later requests on the same connection.
fn map_operation(
    service: &Service,
    state: &mut ClientState,
    op: MapOp,
    hints: LayoutHints,
) -> Result<MapOperation, Refusal> {
    let mut options = service.map_op_options(state);
    if hints.declares_released {
        if options.layout == MapOpLayoutOption::Preview {
            return Err(
                MapOpError::LayoutRefused { accepted: MapOpLayout::Preview, found: MapOpLayout::Released }.into()
            );
        }
        options.layout = MapOpLayoutOption::Released;
    }
    let is_ambiguous = op.is_ambiguous();
    let (operation, detected) = op.into_operation(options)?;
    state.map_op_layout = detected.or(state.map_op_layout);

    let is_guessed = options.layout == MapOpLayoutOption::Auto && state.map_op_layout.is_none() && is_ambiguous;
    // Released clients send a context with their removes, so a context confirms the guess.
    if is_guessed && !hints.has_context {
        tally::note(Event::LayoutGuessed, 1);
        refused::guess(state.caller.peer);
    }
    Ok(operation)
}
