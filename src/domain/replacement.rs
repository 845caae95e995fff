//! The whole new value of an object, as an import brings it.

use std::time::Duration;

use bytes::Bytes;

use super::cell::FieldName;
use super::content::Content;
use super::datatype::limits::{LimitError, UpdateLimits};
use super::datatype::{FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use super::hll::Registers;
use super::key::ObjectName;

/// A larger operation is split, so that every store takes it, and other requests get their turn.
const PIECE_BYTES_MAX: usize = 512 * 1024;
/// A store may keep an object of up to this size in one row, where no name counts as long.
const SMALL_BYTES_MAX: usize = 16 * 1024;

/// What an object is to hold, whatever it holds now.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub(crate) name: ObjectName,
    /// The plain values. One whose `modified` is zero gets the time of its write.
    pub(crate) siblings: Vec<Content>,
    /// The operation that makes the value of the data type of an empty one. It removes nothing.
    pub(crate) operation: Option<Operation>,
    /// The time of the last update of the data type, since 1970. Without it, that is the time of the write.
    pub(crate) updated: Option<Duration>,
    /// The content of a HyperLogLog.
    pub(crate) registers: Option<Registers>,
    /// Whether this adds to the replacement before it.
    pub(crate) is_continued: bool,
}

impl Replacement {
    /// Makes the object count as written at the time of the import.
    pub(crate) fn clear_times(&mut self) {
        self.updated = None;
        self.siblings.iter_mut().for_each(|content| content.modified = Duration::ZERO);
    }
}

/// Splits the operation of a replacement into small ones with the same effect. The first has the longest name, so a store
/// that takes no long names refuses before the old value is gone.
///
/// # Errors
/// When a single member or field exceeds a limit.
pub(crate) fn pieces(operation: Operation, limits: UpdateLimits) -> Result<Vec<Operation>, LimitError> {
    let (mut left, mut pieces) = (vec![operation], Vec::new());
    while let Some(mut piece) = left.pop() {
        let measured = limits.measure(&piece);
        let fits = measured.is_ok_and(|(_, names_bytes)| piece.size_bytes() + names_bytes <= PIECE_BYTES_MAX);
        match if fits { None } else { halve(&mut piece) } {
            Some(half) => left.extend([half, piece]),
            None => pieces.push(measured.map(|_| piece)?),
        }
    }
    if let Some(longest) = (0..pieces.len()).rev().max_by_key(|&index| longest_name_bytes(&pieces[index])) {
        pieces[..=longest].rotate_right(1);
    }
    enlarge_first(&mut pieces);
    Ok(pieces)
}

/// Makes the first piece also assign a top-level register that a later piece assigns.
pub(crate) fn copy_to_first(pieces: &mut [Operation], register: &FieldName) {
    let [Operation::Map(first), later @ ..] = pieces else { return };
    for piece in later {
        if let Operation::Map(map) = piece {
            first.updates.extend(map.updates.iter().filter(|update| update.field() == *register).cloned());
        }
    }
}

/// Joins a small first piece of a map with another one. Only the halves of a map can be that unequal.
fn enlarge_first(pieces: &mut Vec<Operation>) {
    let is_small = |piece: &Operation| piece.size_bytes() <= SMALL_BYTES_MAX;
    if !pieces.first().is_some_and(|first| matches!(first, Operation::Map(_)) && is_small(first)) {
        return;
    }
    let Some(index) = pieces.iter().position(|piece| !is_small(piece)) else { return };
    if let (Operation::Map(other), Some(Operation::Map(first))) = (pieces.remove(index), pieces.first_mut()) {
        first.updates.extend(other.updates);
    }
}

/// The size of the longest member or field, with the names of the fields around it.
fn longest_name_bytes(operation: &Operation) -> usize {
    match operation {
        Operation::Set(SetOperation { adds, .. }) | Operation::GSet(adds) => longest_of(adds),
        Operation::Map(map) => longest_in(map),
        Operation::Counter(_) | Operation::Hll(_) | Operation::Document(_) => 0,
    }
}

fn longest_of(members: &[Bytes]) -> usize {
    members.iter().map(Bytes::len).max().unwrap_or(0)
}

fn longest_in(map: &MapOperation) -> usize {
    let inside = |update: &FieldUpdate| match &update.operation {
        FieldOperation::Set(set) => longest_of(&set.adds),
        FieldOperation::Map(map) => longest_in(map),
        _ => 0,
    };
    map.updates.iter().map(|update| update.name.len() + inside(update)).max().unwrap_or(0)
}

/// Takes the second half out of an operation, if it has two.
fn halve(operation: &mut Operation) -> Option<Operation> {
    match operation {
        Operation::Set(set) => halve_set(set).map(Operation::Set),
        Operation::GSet(members) => halve_list(members).map(Operation::GSet),
        Operation::Map(map) => halve_map(map).map(Operation::Map),
        Operation::Counter(_) | Operation::Hll(_) | Operation::Document(_) => None,
    }
}

fn halve_set(set: &mut SetOperation) -> Option<SetOperation> {
    Some(SetOperation { adds: halve_list(&mut set.adds)?, removes: Vec::new() })
}

fn halve_map(map: &mut MapOperation) -> Option<MapOperation> {
    let updates = halve_list(&mut map.updates).or_else(|| {
        let only = map.updates.first_mut()?;
        let operation = match &mut only.operation {
            FieldOperation::Set(set) => FieldOperation::Set(halve_set(set)?),
            FieldOperation::Map(map) => FieldOperation::Map(halve_map(map)?),
            _ => return None,
        };
        Some(vec![FieldUpdate { name: only.name.clone(), operation }])
    })?;
    Some(MapOperation { updates, ..MapOperation::default() })
}

fn halve_list<T>(list: &mut Vec<T>) -> Option<Vec<T>> {
    let half = (list.len() > 1).then(|| list.split_off(list.len() / 2));
    list.shrink_to_fit();
    half
}
