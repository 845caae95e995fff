//! Converts the `DtOp` of an update into the domain's operation.

use crate::api::pbc::message::generated::{CounterOp, DtOp, SetOp};
use crate::api::pbc::message::map_op::{MapOp, MapOpLayoutOption};
use crate::api::pbc::service::refusal::{Defect, Refusal};
use crate::api::pbc::service::{ClientState, Service};
use crate::domain::datatype::{MapOperation, Operation, SetOperation};
use crate::support::telemetry::refused;
use crate::support::telemetry::tally::{self, Event};

/// If the message contains several operations, the first one in this order is used, as in Riak.
pub(super) fn operation(
    service: &Service,
    state: &mut ClientState,
    op: Option<DtOp>,
    has_context: bool,
) -> Result<Operation, Refusal> {
    Ok(match op.unwrap_or_default() {
        DtOp { counter_op: Some(CounterOp { increment }), .. } => Operation::Counter(increment.unwrap_or(1)),
        DtOp { set_op: Some(SetOp { adds, removes }), .. } => Operation::Set(SetOperation { adds, removes }),
        DtOp { hll_op: Some(op), .. } => Operation::Hll(op.adds),
        DtOp { gset_op: Some(op), .. } => Operation::GSet(op.adds),
        DtOp { map_op: Some(op), .. } => Operation::Map(map_operation(service, state, &op, has_context)?),
        _ => return Err(Defect::UpdateWithoutOperation.into()),
    })
}

/// Decodes a `MapOp`, and remembers its layout for later requests on the same connection.
fn map_operation(
    service: &Service,
    state: &mut ClientState,
    op: &MapOp,
    has_context: bool,
) -> Result<MapOperation, Refusal> {
    let options = service.map_op_options(state);
    let (operation, detected) = op.to_operation(options)?;
    state.map_op_layout = detected.or(state.map_op_layout);

    let is_guessed = options.layout == MapOpLayoutOption::Auto && state.map_op_layout.is_none() && op.is_ambiguous();
    // Released clients send a context with their removes, so a context confirms the guess.
    if is_guessed && !has_context {
        tally::note(Event::LayoutGuessed, 1);
        refused::guess(state.caller.peer);
    }
    Ok(operation)
}
