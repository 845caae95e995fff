//! Converts the `DtOp` of an update into the domain's operation.

use crate::api::pbc::message::generated::{CounterOp, DtOp, SetOp};
use crate::api::pbc::message::map_op::{MapOp, MapOpError, MapOpLayout, MapOpLayoutOption};
use crate::api::pbc::service::refusal::{Defect, PbcRefusal};
use crate::api::pbc::service::{ClientState, Service};
use crate::domain::datatype::{Operation, SetOperation};

/// What a request says about the layout that its client uses.
#[derive(Clone, Copy)]
pub(super) enum Layout {
    /// It says nothing that the bucket must remember.
    Irrelevant,
    Known(MapOpLayout),
    /// The `MapOp` has only field 1, which the operation lists as removes.
    Ambiguous,
}

/// If the message contains several operations, the first one in this order is used, as in Riak.
#[inline(always)]
pub(super) fn operation(
    service: &Service,
    state: &mut ClientState,
    op: Option<DtOp>,
    declares_released: bool,
) -> Result<(Operation, Layout), PbcRefusal> {
    let operation = match op.unwrap_or_default() {
        DtOp { counter_op: Some(CounterOp { increment }), .. } => Operation::Counter(increment.unwrap_or(1)),
        DtOp { set_op: Some(SetOp { adds, removes }), .. } => Operation::Set(SetOperation { adds, removes }),
        DtOp { hll_op: Some(op), .. } => Operation::Hll(op.adds),
        DtOp { gset_op: Some(op), .. } => Operation::GSet(op.adds),
        DtOp { map_op: Some(op), .. } => return map_operation(service, state, op, declares_released),
        _ => return Err(Defect::UpdateWithoutOperation.into()),
    };
    Ok((operation, Layout::Irrelevant))
}

/// Decodes a `MapOp`, and remembers its layout for later requests on the same connection.
fn map_operation(
    service: &Service,
    state: &mut ClientState,
    op: MapOp,
    declares_released: bool,
) -> Result<(Operation, Layout), PbcRefusal> {
    let mut options = service.map_op_options(state);
    if declares_released {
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

    let layout = match state.map_op_layout {
        // Such clients never need a guess, so they must not influence the guesses for other clients.
        _ if declares_released || service.is_preview_listener => Layout::Irrelevant,
        Some(layout) => Layout::Known(layout),
        None if is_ambiguous && options.layout == MapOpLayoutOption::Auto => Layout::Ambiguous,
        None => Layout::Irrelevant,
    };
    Ok((Operation::Map(operation), layout))
}
