//! When an object expires: at its own deadline, or when its age exceeds the TTL (`docs/coding/expiry.md`).
//!
//! The age needs no rows of its own. It follows from the cells that
//! [`Selection::values`] selects:
//!
//! - A plain value was written at its `modified`, whatever its dot is.
//! - A data type was written at the latest time among the dots of its root's presence. So an import keeps an age if it
//!   puts no presence under the server's own dot, and one under an actor that never writes again, with the time of the
//!   last change in microseconds since 1970. Dots that count events are far below such a time, and do not matter.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cell::{Cell, CellKey, Element, FieldKind, FieldName, Path, Payload};
use super::content::Content;
use super::context::CausalContext;
use super::datatype::document::{Change, Leaf};
use super::datatype::{FieldOperation, Operation, paths};
use super::deadline::{self, InvalidDeadline};
use super::delta::Delta;
use super::dot::{Dot, Time};
use super::floor::{Floor, FloorTarget};
use super::props::{BucketProps, REGISTER_SUFFIX};
use super::selection::{LiveCells, Selection};

/// Riak's HTTP API stores user metadata under the name of its header.
const METADATA_PREFIX: &[u8] = b"x-riak-meta-";

/// How the objects of a bucket expire. All times count from 1970.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Expiry {
    pub(crate) ttl: Option<Duration>,
    field: Option<DeadlineField>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredField", into = "StoredField")]
enum DeadlineField {
    Register(CellKey),
    Metadata(Bytes),
}

/// The name of a [`DeadlineField`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StoredField {
    Register(Bytes),
    Metadata(Bytes),
}

/// A plain value, or the data type of an object.
#[derive(Clone, Copy)]
pub(crate) struct Version {
    pub(crate) written: Duration,
    pub(crate) deadline: Option<Duration>,
    pub(crate) is_tombstone: bool,
}

/// The times of an object that exists or has a tombstone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime {
    /// The last write. A delete is a write too.
    pub(crate) written: Duration,
    /// The last moment at which the object is alive. `None` if it never expires.
    pub(crate) end: Option<Duration>,
}

impl Lifetime {
    pub(crate) fn is_alive(self, now: Duration) -> bool {
        self.end.is_none_or(|end| now <= end)
    }

    /// The time after which no write can start that renews the object. A client may store a deadline that has already
    /// passed, but other servers treat the object as alive until that write.
    pub(crate) fn renewable_until(self) -> Option<Duration> {
        self.end.map(|end| end.max(self.written))
    }
}

impl Expiry {
    #[inline]
    pub(crate) fn of(props: &BucketProps, ttl_default: Duration) -> Self {
        let ttl = Some(props.expire_after().unwrap_or(ttl_default)).filter(|ttl| !ttl.is_zero());
        Self { ttl, field: props.deadline_field().map(|name| DeadlineField::new(name, props.datatype.is_some())) }
    }

    /// Lets nothing expire.
    pub(crate) fn off() -> Self {
        Self { ttl: None, field: None }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.ttl.is_some() || self.has_deadlines()
    }

    pub(crate) fn has_deadlines(&self) -> bool {
        self.field.is_some()
    }

    /// The key of the register that holds the deadline of a map.
    pub(crate) fn register(&self) -> Option<&CellKey> {
        if let Some(DeadlineField::Register(key)) = &self.field { Some(key) } else { None }
    }

    /// The cells that decide when an object expires.
    pub(crate) fn selections(&self) -> Vec<Selection> {
        Selection::values_and(self.register())
    }

    /// The lifetime of an object without a deadline.
    pub(crate) fn by_ttl(&self, written: Duration) -> Lifetime {
        Lifetime { written, end: self.ttl.and_then(|ttl| written.checked_add(ttl)) }
    }

    /// `cells` must include [`Self::selections`]. Returns `None` if there is no object.
    pub(crate) fn lifetime(&self, cells: &LiveCells) -> Option<Lifetime> {
        self.lifetime_among(cells.all().iter())
    }

    /// The same for cells in any order.
    pub(crate) fn lifetime_among<'a>(&self, cells: impl Iterator<Item = &'a Cell> + Clone) -> Option<Lifetime> {
        let updates = cells.clone().filter(|cell| cell.key.is_root_presence()).map(|cell| cell.dot);
        let data_type = last_update(updates).map(|time| Version {
            written: Duration::from_micros(time.0),
            deadline: self.register_value(cells.clone()).and_then(readable),
            is_tombstone: false,
        });
        let siblings = cells.filter_map(|cell| match &cell.payload {
            Payload::Content(content) => Some(self.version(content)),
            _ => None,
        });
        self.lifetime_of(siblings.chain(data_type))
    }

    /// The lifetime after a write. `before` must include [`Self::selections`].
    pub(crate) fn lifetime_after(&self, before: &[Cell], delta: &Delta) -> Option<Lifetime> {
        let is_kept = |cell: &&Cell| !delta.floors.iter().any(|floor| floor.covers(&cell.key, cell.dot));
        self.lifetime_among(before.iter().filter(is_kept).chain(&delta.puts))
    }

    /// The deadline that a request assigns to a map.
    #[inline]
    pub(crate) fn assigned_deadline(&self, delta: &Delta) -> Option<Duration> {
        let key = self.register()?;
        delta
            .puts
            .iter()
            .rev()
            .find_map(|cell| match &cell.payload {
                Payload::Register(register) if cell.dot == delta.dot && cell.key.is_same(key) => Some(&register.value),
                _ => None,
            })?
            .as_ref()
            .and_then(readable)
    }

    /// Whether a write to an existing object certainly does not make it expire earlier.
    #[inline]
    pub(crate) fn only_renews(&self, delta: &Delta, last_write: Duration) -> bool {
        let written = delta.puts.iter().find_map(|cell| match &cell.payload {
            Payload::Content(content) => Some(content.modified),
            _ => cell.key.is_root_presence().then(|| Duration::from_micros(cell.dot.time.0)),
        });
        let may_set_deadline = |cell: &Cell| match &cell.payload {
            Payload::Register(_) => self.register().is_some_and(|key| cell.key.is_same(key)),
            payload => matches!(payload, Payload::Content(_)),
        };
        let may_remove_deadline = |floor: &Floor| match (&floor.target, self.register()) {
            (FloorTarget::Element(key), Some(register)) => {
                matches!(key.element, Element::Sibling(_)) || key.is_same(register)
            }
            (FloorTarget::Subtree(path), Some(register)) => register.path.is_within(path),
            _ => true,
        };
        let may_change_deadline =
            || delta.floors.iter().any(may_remove_deadline) || delta.puts.iter().any(may_set_deadline);
        written.is_some_and(|written| written >= last_write) && !(self.has_deadlines() && may_change_deadline())
    }

    /// The versions of an object expire together, when the last one would.
    pub(crate) fn lifetime_of(&self, versions: impl Iterator<Item = Version>) -> Option<Lifetime> {
        let (mut written, mut deadline, mut ttl_start, mut lacks_deadline) = (None, None, Duration::ZERO, false);
        for version in versions {
            written = written.max(Some(version.written));
            if version.deadline.is_some() {
                deadline = deadline.max(version.deadline);
            } else {
                ttl_start = ttl_start.max(version.written);
                // A tombstone cannot have a deadline, and must not keep its siblings alive.
                lacks_deadline |= !version.is_tombstone;
            }
        }
        let end = match deadline {
            Some(_) if !lacks_deadline => deadline,
            _ => self.by_ttl(ttl_start).end.map(|end| end.max(deadline.unwrap_or_default())),
        };
        Some(Lifetime { written: written?, end })
    }

    /// The last moment at which the object is alive. `None` if it never expires or does not exist.
    #[inline]
    pub(crate) fn end(&self, cells: &LiveCells) -> Option<Duration> {
        if self.is_on() { self.lifetime(cells)?.end } else { None }
    }

    /// Like [`Self::end`], for an object that is not stored yet. If `written` is zero, the TTL starts with the import.
    pub(crate) fn end_of_import(&self, versions: impl Iterator<Item = Version>) -> Option<Duration> {
        let dated = |it: Version| if it.written.is_zero() { Version { written: Duration::MAX, ..it } } else { it };
        self.lifetime_of(versions.map(dated))?.end
    }

    pub(crate) fn version(&self, content: &Content) -> Version {
        let deadline = self.metadata_values(content).filter_map(readable).max().filter(|_| !content.deleted);
        Version { written: content.modified, deadline, is_tombstone: content.deleted }
    }

    /// The deadline of the map that these cells belong to.
    pub(crate) fn map_deadline(&self, cells: &[Cell]) -> Option<Duration> {
        readable(self.register_value(cells.iter())?)
    }

    /// The name and value of the map's deadline register, if it holds a deadline.
    pub(crate) fn deadline_register(&self, cells: &[Cell]) -> Option<(FieldName, Bytes)> {
        let value = self.register_value(cells.iter()).filter(|value| readable(value).is_some())?;
        Some((self.register_field()?.clone(), value.clone()))
    }

    pub(crate) fn register_field(&self) -> Option<&FieldName> {
        self.register()?.path.fields().first()
    }

    fn register_value<'a>(&self, cells: impl Iterator<Item = &'a Cell>) -> Option<&'a Bytes> {
        let key = self.register()?;
        let assignments = cells.filter_map(|cell| match &cell.payload {
            Payload::Register(register) if cell.key.is_same(key) => Some(register),
            _ => None,
        });
        assignments.max()?.value.as_ref()
    }

    /// Checks the deadlines that an operation assigns, and returns the last one.
    pub(crate) fn check_operation(&self, operation: &Operation) -> Result<Option<Duration>, InvalidDeadline> {
        let Some(field) = self.register_field() else { return Ok(None) };
        match operation {
            Operation::Map(map) => {
                let mut updates = map.updates.iter().filter(|update| update.name == field.name);
                updates.try_fold(None, |last, update| match &update.operation {
                    FieldOperation::Typed(value) if value.text == "null" => Ok(None),
                    operation => operation.assigned_text().map_or(Ok(last), deadline::parse),
                })
            }
            Operation::Document(patch) => match patch.get(&field.name) {
                Some(Change::Assign(leaf)) if *leaf != Leaf::Null => deadline::parse(leaf.content()),
                Some(Change::Object(_) | Change::AssignSet(_) | Change::Items(_)) => Err(InvalidDeadline::Other),
                _ => Ok(None),
            },
            _ => Ok(None),
        }
    }

    /// Checks the deadline in the metadata of a new plain value, and returns it.
    pub(crate) fn check_content(&self, content: &Content) -> Result<Option<Duration>, InvalidDeadline> {
        self.metadata_values(content)
            .try_fold(None, |latest: Option<Duration>, value| Ok(latest.max(deadline::parse(value)?)))
    }

    fn metadata_values<'a>(&'a self, content: &'a Content) -> impl Iterator<Item = &'a Bytes> {
        let (wanted, entries): (&[u8], &[_]) = match &self.field {
            Some(DeadlineField::Metadata(name)) => (name, &content.user_metadata),
            _ => (&[], &[]),
        };
        entries
            .iter()
            .filter(move |(name, _)| without_prefix(name).eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value)
    }
}

impl DeadlineField {
    fn new(name: &[u8], is_map: bool) -> Self {
        match name.strip_suffix(REGISTER_SUFFIX).filter(|_| is_map) {
            Some(name) => Self::register(name),
            None => Self::Metadata(Bytes::copy_from_slice(without_prefix(name))),
        }
    }

    fn register(name: &[u8]) -> Self {
        Self::Register(CellKey { path: paths::top_level(name, FieldKind::Register), element: Element::Register })
    }
}

impl From<StoredField> for DeadlineField {
    fn from(stored: StoredField) -> Self {
        match stored {
            StoredField::Register(name) => Self::register(&name),
            StoredField::Metadata(name) => Self::Metadata(name),
        }
    }
}

impl From<DeadlineField> for StoredField {
    fn from(field: DeadlineField) -> Self {
        match field {
            DeadlineField::Register(key) => {
                Self::Register(key.path.fields().iter().flat_map(|it| it.name.clone()).collect())
            }
            DeadlineField::Metadata(name) => Self::Metadata(name),
        }
    }
}

/// When a data type with this presence at its root was last updated. An actor is replaced if its clock was far ahead, so
/// its time does not count once its successor has written.
#[inline]
pub(crate) fn last_update(presence: impl Iterator<Item = Dot> + Clone) -> Option<Time> {
    let is_current = |dot: &Dot| !presence.clone().any(|other| other.actor.succeeds(dot.actor));
    let latest = presence.clone().max_by_key(|dot| dot.time)?;
    if is_current(&latest) { Some(latest.time) } else { presence.clone().filter(is_current).map(|dot| dot.time).max() }
}

/// A stored value that cannot be parsed is no deadline.
fn readable(value: &Bytes) -> Option<Duration> {
    deadline::parse(value).ok().flatten()
}

fn without_prefix(name: &[u8]) -> &[u8] {
    match name.split_at_checked(METADATA_PREFIX.len()) {
        Some((prefix, rest)) if prefix.eq_ignore_ascii_case(METADATA_PREFIX) => rest,
        _ => name,
    }
}

/// The floors that remove all of an object, and nothing that is written later.
pub(crate) fn floors_over(values: &LiveCells) -> Vec<Floor> {
    floors_until(values.data_type_clock(), values)
}

/// The same, with a context that covers at least the data type's updates.
pub(crate) fn floors_until(updates: CausalContext, values: &LiveCells) -> Vec<Floor> {
    let floors = [
        Floor { target: FloorTarget::Subtree(Path::root()), context: updates },
        Floor { target: FloorTarget::Siblings, context: values.siblings().map(|(dot, _)| dot).collect() },
    ];
    floors.into_iter().filter(|floor| !floor.context.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dot::ActorId;

    #[test]
    fn only_removals_that_cannot_affect_the_deadline_count_as_renewals() {
        let expiry = Expiry { ttl: None, field: Some(DeadlineField::register(b"until")) };
        let dot = Dot { actor: ActorId(1), time: Time(5) };
        let presence = CellKey { path: Path::root(), element: Element::Presence };
        let renews = |target| {
            let puts = vec![Cell { key: presence.clone(), dot, payload: Payload::Mark }];
            let floors = vec![Floor { target, context: [dot].into_iter().collect() }];
            expiry.only_renews(&Delta { dot, puts, floors }, Duration::ZERO)
        };
        let [own, other] = [b"until", b"other"].map(|name| paths::top_level(name, FieldKind::Register));
        let register = |path: &Path| FloorTarget::Element(CellKey { path: path.clone(), element: Element::Register });
        assert!(renews(register(&other)) && renews(FloorTarget::Subtree(other)));
        let sibling = Floor::of_sibling(dot).target;
        let subtrees = [own.clone(), Path::root()].map(FloorTarget::Subtree);
        assert!(![register(&own), sibling, FloorTarget::Siblings].into_iter().chain(subtrees).any(renews));
    }
}
