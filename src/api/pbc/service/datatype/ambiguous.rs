//! Decides what a `MapOp` with only field 1 means, if neither the configuration nor the connection does
//! (`protocol.md#map-operations`).

use std::mem;
use std::net::SocketAddr;

use crate::api::pbc::message::map_op::{MapOpError, MapOpLayout};
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::domain::datatype::MapOperation;
use crate::domain::key::BucketName;
use crate::engine::{Engine, UpdateGuarantees};
use crate::support::telemetry::refused;
use crate::support::telemetry::tally::{self, Event};

/// The mark on a bucket that a client has updated in this layout. The store keeps these values.
pub(super) fn mark(layout: MapOpLayout) -> u8 {
    match layout {
        MapOpLayout::Released => b'R',
        MapOpLayout::Preview => b'P',
    }
}

/// Turns the removes of `operation` into adds, if the client must mean those. A removal needs a context, because most
/// released clients send one, and the published specification of `MapOp` shows none.
pub(super) async fn decide(
    engine: &Engine,
    (bucket, peer): (&BucketName, Option<SocketAddr>),
    (operation, has_context): (&mut MapOperation, bool),
    guarantees: &mut UpdateGuarantees,
) -> Result<(), PbcRefusal> {
    tally::note(Event::LayoutGuessed, 1);
    let saw_preview = engine.has_mark(bucket, mark(MapOpLayout::Preview)).await?;
    if has_context && !saw_preview {
        return Ok(());
    }
    if engine.has_mark(bucket, mark(MapOpLayout::Released)).await? {
        return Err(refuse(peer));
    }
    guarantees.adds_only_new_fields = !saw_preview;
    operation.adds = mem::take(&mut operation.removes);
    Ok(())
}

/// Logs the refusal too, because one of its remedies is up to the operator.
pub(super) fn refuse(peer: Option<SocketAddr>) -> PbcRefusal {
    refused::map_op(peer, &MapOpError::Ambiguous);
    MapOpError::Ambiguous.into()
}
