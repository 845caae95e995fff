//! Floors among the rows of a data type: the floors at and around a path, and the rows that they cover.

use bytes::Bytes;

use super::header::Header;
use crate::domain::cell::Path;
use crate::domain::context::CausalContext;
use crate::domain::dot::Dot;
use crate::domain::floor::{Floor, FloorTarget};
use crate::store::embedded::row_key::{self, CellRow, RowId};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::view::View;
use crate::support::receipt::StoreError;

/// The floor of one actor at a path.
pub(crate) fn floor_at(path: Path, dot: Dot) -> Floor {
    Floor { target: FloorTarget::Subtree(path), context: CausalContext::from_iter([dot]) }
}

/// The floors at a path and at every field around it. Most objects have no floors. Their headers show this, so nothing
/// is read.
#[inline(always)]
pub(crate) fn floors_above(
    view: &dyn View,
    header: &Header,
    data_type: RowId,
    path: &Path,
) -> Result<Vec<Floor>, StoreError> {
    let mut floors = Vec::new();
    if header.floors == 0 {
        return Ok(floors);
    }
    for depth in 0..=path.fields().len() {
        let around = Path::from(path.fields()[..depth].to_vec());
        for &(actor, _) in &header.actors {
            if let Some(time) = row_value::time_at(view, &row_key::floor(data_type, &around, actor))? {
                floors.push(floor_at(around.clone(), Dot { actor, time }));
            }
        }
    }
    Ok(floors)
}

/// Whether the context covers the cell of a row, and the cell is at or under the path.
pub(crate) fn ends(path: &Path, context: &CausalContext, row: &Bytes, value: Bytes) -> Result<bool, StoreError> {
    let (key, mut value) = row_value::open(row, value)?;
    Ok(match row_key::parse_cell(&key)? {
        // Other sweeps delete the floors under the path.
        CellRow::Floor(..) => false,
        CellRow::Cell(key, actor) => {
            key.path.is_within(path) && context.covers(Dot { actor, time: row_value::take_time(&mut value)? })
        }
    })
}
