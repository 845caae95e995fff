//! The dots of imported cells. Each copy of an object has actors of its own, which never write again. So a new copy can
//! replace an old one by floors, and any other dot shows that the object was written here.

use std::time::Duration;

use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::presence::presence_of;
use crate::domain::riak_object::{ACTORS_MAX, RiakObject};
use crate::support::sorting::DynSort;

/// An actor of an import has this tag in its first 28 bits, then its generation, and then its number.
const TAG: u64 = 0x71a_c0de;
const GENERATION_BITS: u32 = 24;
const NUMBER_BITS: u32 = 12;
const _: () = assert!(ACTORS_MAX + 1 < 1 << NUMBER_BITS);

/// The greatest time that stands for a count. It lies in January 1970, so it never counts as the time of a write.
const COUNT_MAX: u64 = 1 << 40;

/// More cells than this are written in several pieces, so that every store takes them.
const PIECE_BYTES_MAX: usize = 512 * 1024;

/// Tells the copies of one object apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Generation(pub(super) u32);

impl Generation {
    /// The generation of an actor, if it is one of an import.
    pub(super) fn of(actor: ActorId) -> Option<Self> {
        let tagged = actor.0 >> NUMBER_BITS;
        (tagged >> GENERATION_BITS == TAG).then_some(Self((tagged % (1 << GENERATION_BITS)) as u32))
    }

    /// A later generation. The step depends on the time: a write whose outcome is unknown may have used the next one.
    pub(crate) fn next(self, now: Time) -> Self {
        Self((self.0 + 1 + u32::from(now.0 as u8)) % (1 << GENERATION_BITS))
    }

    pub(super) fn actor(self, number: usize) -> ActorId {
        ActorId((TAG << GENERATION_BITS | u64::from(self.0)) << NUMBER_BITS | number as u64)
    }

    /// Gives an object the dots of this generation. Returns its cells, and the latest time of the actor 0. These times
    /// are those of Riak's writes, so that the object keeps its age.
    pub(super) fn stamp(self, object: RiakObject, now: Time) -> (Vec<Cell>, Time) {
        let RiakObject { mut siblings, mut cells, clock, modified, .. } = object;
        let time_of = |modified: Duration| match u64::try_from(modified.as_micros()) {
            Ok(micros @ 1..) => Time(micros).min(now),
            _ => now,
        };
        for Cell { dot, .. } in &mut cells {
            let number = dot.actor.0 as usize;
            let time = match number.checked_sub(1).and_then(|at| clock.get(at)) {
                Some(&(_, greatest)) => time_of_count(dot.time.0, greatest).max(Time(1)),
                None => time_of(modified),
            };
            *dot = Dot { actor: self.actor(number), time };
        }
        let of_data_type = if cells.is_empty() { Time(0) } else { time_of(modified) };
        let mut last = Time(0);
        siblings.dyn_sort_by_key(|content| time_of(content.modified));
        for mut content in siblings {
            last = time_of(content.modified).max(Time(last.0 + 1));
            if content.modified.is_zero() {
                content.modified = Duration::from_micros(now.0);
            }
            let key = CellKey { path: Path::root(), element: Element::Sibling(last) };
            let dot = Dot { actor: self.actor(0), time: last };
            cells.push(Cell { key, dot, payload: Payload::Content(Box::new(content)) });
        }
        (cells, last.max(of_data_type))
    }
}

/// The time for a count of an actor whose greatest count is known. It is the count itself, unless that is huge.
pub(super) fn time_of_count(count: u64, greatest: u64) -> Time {
    Time(count.min(greatest).saturating_sub(greatest.saturating_sub(COUNT_MAX)))
}

/// Splits stamped cells into writes. Earlier dots come first, so a reader in between gets no context for later ones.
pub(crate) fn pieces(mut cells: Vec<Cell>) -> Vec<Vec<Cell>> {
    if cells.iter().map(Cell::size_bytes).sum::<usize>() <= PIECE_BYTES_MAX {
        return vec![cells];
    }
    // The first cell has the age of the data type.
    cells[1..].dyn_sort_by_key(|cell| cell.dot.time);
    let (mut pieces, mut piece, mut bytes) = (Vec::new(), Vec::new(), 0);
    for cell in cells {
        if !piece.is_empty() && bytes + cell.size_bytes() > PIECE_BYTES_MAX {
            pieces.push(std::mem::take(&mut piece));
            bytes = 0;
        }
        bytes += cell.size_bytes();
        piece.push(cell);
    }
    pieces.push(piece);
    pieces.iter_mut().for_each(|piece| piece.extend(presence_of(piece)));
    pieces
}
