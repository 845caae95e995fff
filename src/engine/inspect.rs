//! Reads parts of an object: one member, one field, a range of members, their number, or the causal state. However
//! large the object is, this costs only as much as the part, and needs the memory of a page.

use bytes::Bytes;
use thiserror::Error;

use super::reads::{fold, next_page};
use super::{Engine, EngineError};
use crate::domain::cell::{Cell, CellKey, Element, FieldKind, FieldName, Path};
use crate::domain::content::Content;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, Kind, ValueSink};
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{CellPages, CellRange, Demand, Layout, ObjectState, OpenObject, Seen};
use crate::support::budget::Allowance;
use crate::support::receipt::{Receipt, StoreError};

/// Why a part of an object cannot be read.
#[derive(Debug, Error)]
pub enum InspectError {
    /// The bucket type is unknown, the store failed, or the part is too large for the answer.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The object has no data type content.
    #[error("not found")]
    NotFound,
    /// The map has no such field.
    #[error("the map has no such field")]
    NoSuchField,
    /// The path leads through something other than a map.
    #[error("only a map has fields")]
    NotAMap,
    /// The request asks for members of something other than a set.
    #[error("only a set has members")]
    NotASet,
    /// The request counts something that is neither a set nor a map.
    #[error("only a set or a map can be counted")]
    NotACollection,
    #[error("the name has values of several types: read the object around it, or read its fields by their suffixes")]
    Siblings,
}

impl From<StoreError> for InspectError {
    fn from(error: StoreError) -> Self {
        Self::Engine(error.into())
    }
}

/// A range of members to list.
#[derive(Clone, Debug)]
pub struct MemberRange {
    /// The list begins here. The set need not have this member.
    pub from: Option<Bytes>,
    /// The most members.
    pub count_max: usize,
    /// The most bytes of all members together.
    pub size_bytes_max: usize,
}

/// A list of members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The members, in order.
    pub members: Vec<Bytes>,
    /// The member that follows them, if there is one.
    pub next: Option<Bytes>,
}

/// The causal state of an object, without its values.
#[derive(Clone, Debug, PartialEq)]
pub struct CausalState {
    /// The context that a client gets.
    pub context: CausalContext,
    /// The context as the client gets it.
    pub context_bytes: Bytes,
    /// The last update of each actor to the data type content. It is empty if there is none.
    pub data_type_clock: CausalContext,
    /// The plain values.
    pub siblings: Vec<SiblingState>,
    /// Whether the store keeps it packed, in one row, and not spread over many.
    pub packed: bool,
    /// How many floors are kept, because cells that they cover are not deleted yet.
    pub floors: u32,
}

/// The state of a plain value in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SiblingState {
    /// The dot of its write.
    pub dot: Dot,
    /// Whether it is a tombstone.
    pub deleted: bool,
    /// The size of the value, in bytes.
    pub size_bytes: usize,
}

/// The cells of a part of an object.
pub(super) struct PartPages {
    /// A page that was read in advance, to check that the part exists.
    first: Option<Vec<Cell>>,
    rest: Box<dyn CellPages>,
}

impl PartPages {
    pub(super) async fn next(&mut self, memory: &mut Allowance) -> Result<Option<Vec<Cell>>, StoreError> {
        if self.first.is_some() { Ok(self.first.take()) } else { next_page(&mut *self.rest, memory).await }
    }

    pub(super) fn seen(&self) -> CausalContext {
        self.rest.seen()
    }
}

impl Engine {
    /// Whether the set at a path has a member.
    pub async fn is_member(
        &self,
        name: &ObjectName,
        path: &Path,
        member: &Bytes,
        receipt: &mut Receipt,
    ) -> Result<bool, InspectError> {
        let key = CellKey { path: path.clone(), element: Element::Member(member.clone()) };
        let (kind, seen) = self.find(name, path, Some(&key), receipt).await?;
        if kind.is_set() { Ok(!seen.at(&key).is_empty()) } else { Err(InspectError::NotASet) }
    }

    /// Counts the members of the set at a path, or the fields of the map there. This reads all of them.
    pub async fn count(&self, name: &ObjectName, path: &Path, receipt: &mut Receipt) -> Result<u64, InspectError> {
        self.count_distinct(name, path, |a, b| a == b, receipt).await
    }

    /// Like [`count`](Self::count), but neighbours count once if `is_same` holds.
    pub(super) async fn count_distinct(
        &self,
        name: &ObjectName,
        path: &Path,
        is_same: fn(&CellKey, &CellKey) -> bool,
        receipt: &mut Receipt,
    ) -> Result<u64, InspectError> {
        let (kind, _) = self.find(name, path, None, receipt).await?;
        let depth = path.fields().len();
        let counts = |cell: &Cell| match &cell.key.element {
            Element::Member(_) => kind.is_set(),
            Element::Presence => kind.is_map() && cell.key.path.fields().len() == depth + 1,
            _ => false,
        };
        if !kind.is_set() && !kind.is_map() {
            return Err(InspectError::NotACollection);
        }
        let mut pages = self.open_part(name, path, (None, usize::MAX), receipt).await?;
        let mut count = 0;
        let mut last: Option<CellKey> = None;
        while let Some(page) = pages.next(&mut receipt.memory).await? {
            for cell in page.into_iter().filter(counts) {
                // Several actors may have written the same thing.
                if !last.as_ref().is_some_and(|last| is_same(last, &cell.key)) {
                    count += 1;
                    last = Some(cell.key);
                }
            }
        }
        Ok(count)
    }

    /// Lists members of the set at a path.
    ///
    /// # Errors
    /// When there is no set at the path, or the store fails. [`EngineError::ValueTooLarge`] when not even one member
    /// has room.
    pub async fn members(
        &self,
        name: &ObjectName,
        path: &Path,
        range: MemberRange,
        receipt: &mut Receipt,
    ) -> Result<Members, InspectError> {
        Ok(self.members_and_context(name, path, range, receipt).await?.0)
    }

    pub(super) async fn members_and_context(
        &self,
        name: &ObjectName,
        path: &Path,
        range: MemberRange,
        receipt: &mut Receipt,
    ) -> Result<(Members, CausalContext), InspectError> {
        // A busy set needs a longer read if its first members are removed meanwhile.
        match self.read_members(name, path, &range, range.count_max.saturating_add(2), receipt).await {
            Err(InspectError::Engine(EngineError::Store(StoreError::Changing))) => {
                Box::pin(self.read_members(name, path, &range, usize::MAX, receipt)).await
            }
            members => members,
        }
    }

    async fn read_members(
        &self,
        name: &ObjectName,
        path: &Path,
        range: &MemberRange,
        keys_max: usize,
        receipt: &mut Receipt,
    ) -> Result<(Members, CausalContext), InspectError> {
        let (kind, _) = self.find(name, path, None, receipt).await?;
        if !kind.is_set() {
            return Err(InspectError::NotASet);
        }
        let from = range.from.clone().map(|member| CellKey { path: path.clone(), element: Element::Member(member) });
        let mut pages = self.open_part(name, path, (from, keys_max), receipt).await?;
        let mut found = Members::default();
        let mut size_bytes = 0;
        while let Some(page) = pages.next(&mut receipt.memory).await? {
            for cell in page {
                let Element::Member(member) = cell.key.element else { continue };
                if found.members.last() == Some(&member) {
                    continue;
                }
                size_bytes += member.len();
                if found.members.len() == range.count_max || size_bytes > range.size_bytes_max {
                    let progress = !found.members.is_empty() || range.count_max == 0;
                    found.next = Some(member);
                    return if progress { Ok((found, pages.seen())) } else { Err(EngineError::ValueTooLarge.into()) };
                }
                receipt.memory.take(member.len()).await.map_err(EngineError::from)?;
                found.members.push(member);
            }
        }
        Ok((found, pages.seen()))
    }

    /// Sends the value at a path to the sink, and returns its kind.
    ///
    /// # Errors
    /// When there is nothing at the path, or the store fails. [`EngineError::ValueTooLarge`] when the sink takes no
    /// more.
    pub async fn value_at(
        &self,
        name: &ObjectName,
        path: &Path,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<Kind, InspectError> {
        Ok(self.value_and_context(name, path, sink, receipt).await?.0)
    }

    pub(super) async fn value_and_context(
        &self,
        name: &ObjectName,
        path: &Path,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<(Kind, CausalContext), InspectError> {
        let (kind, _) = self.find(name, path, None, receipt).await?;
        let mut pages = self.open_part(name, path, (None, usize::MAX), receipt).await?;
        let mut folder = Folder::at(path, kind, sink);
        pages
            .first
            .take()
            .into_iter()
            .flatten()
            .try_for_each(|cell| folder.push(&cell))
            .map_err(|_| EngineError::ValueTooLarge)?;
        fold(&mut *pages.rest, folder, &mut receipt.memory).await?;
        Ok((kind, pages.seen()))
    }

    /// Opens the cells at and under a path, without those before `from`. The caller expects to need `keys_max` keys.
    pub(super) async fn open_part(
        &self,
        name: &ObjectName,
        path: &Path,
        (from, keys_max): (Option<CellKey>, usize),
        receipt: &mut Receipt,
    ) -> Result<PartPages, InspectError> {
        let is_from_start = from.is_none();
        let range = CellRange { path: path.clone(), from, keys_max };
        let OpenObject { values, pages } =
            self.inner.open_object(name, range, self.demand_of_part(name)?, receipt).await?;
        if values.data_type_clock().is_empty() {
            return Err(InspectError::NotFound);
        }
        if is_from_start && path.fields().is_empty() {
            return Ok(PartPages { first: None, rest: pages });
        }
        let pages = self.read_ahead_in_part(name, path, pages, receipt).await?;
        // A field starts with its presence cell.
        if is_from_start && pages.first.is_none() { Err(InspectError::NoSuchField) } else { Ok(pages) }
    }

    /// Skips to a later field of the map at `path`. See [`CellPages::skip_to`].
    pub(super) async fn skip_in_part(
        &self,
        name: &ObjectName,
        path: &Path,
        field: FieldName,
        PartPages { mut rest, .. }: PartPages,
        receipt: &mut Receipt,
    ) -> Result<PartPages, InspectError> {
        rest.skip_to(&path.child(field))?;
        self.read_ahead_in_part(name, path, rest, receipt).await
    }

    /// Reads one page in advance. If there is none, this checks whether the part has ended or has been removed.
    async fn read_ahead_in_part(
        &self,
        name: &ObjectName,
        path: &Path,
        mut rest: Box<dyn CellPages>,
        receipt: &mut Receipt,
    ) -> Result<PartPages, InspectError> {
        let first = next_page(&mut *rest, &mut receipt.memory).await?;
        if first.is_none() {
            self.find(name, path, None, receipt).await?;
        }
        Ok(PartPages { first, rest })
    }

    /// Returns the causal state of an object, whatever it holds.
    pub async fn causal_state(&self, name: &ObjectName, receipt: &mut Receipt) -> Result<CausalState, InspectError> {
        let props = self.inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        let ObjectState { values: Seen { cells, context }, layout, floors } =
            self.inner.inspect_unexpired(name, &props, receipt).await?.0;
        if cells.all().is_empty() {
            return Err(InspectError::NotFound);
        }
        let sibling = |(dot, content): (Dot, &Content)| SiblingState {
            dot,
            deleted: content.deleted,
            size_bytes: content.value_bytes(),
        };
        Ok(CausalState {
            context_bytes: context.encode(ObjectIdentity::of(name)),
            context,
            data_type_clock: cells.data_type_clock(),
            siblings: cells.siblings().map(sibling).collect(),
            packed: layout == Layout::Packed,
            floors,
        })
    }

    /// The demand on the replicas. These requests have no quorum of their own.
    pub(super) fn demand_of_part(&self, name: &ObjectName) -> Result<Demand, EngineError> {
        let props = self.inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        Ok(self.inner.majority_of(&props))
    }

    /// Checks that there is something at a path, and returns its kind. If `also` is given, the cells at that key are
    /// read at the same moment.
    pub(super) async fn find(
        &self,
        name: &ObjectName,
        path: &Path,
        also: Option<&CellKey>,
        receipt: &mut Receipt,
    ) -> Result<(Kind, LiveCells), InspectError> {
        let data_type = self.content_data_type(name)?;
        let is_map = |kind: &FieldKind| *kind == FieldKind::Map;
        let kind = match path.fields().split_last() {
            None => Kind::Root(data_type),
            Some((last, around)) => {
                if data_type != DataType::Map || !around.iter().all(|field| is_map(&field.kind)) {
                    return Err(InspectError::NotAMap);
                }
                Kind::Field(last.kind)
            }
        };
        let expiry = self.inner.expiry_in(&name.bucket);
        if expiry.is_on() && self.inner.are_alive(&name.bucket, &[&name.key], &expiry, receipt).await? != [true] {
            return Err(InspectError::NotFound);
        }
        // Every update writes the presence of all fields on its path. So it is enough to look at the last field.
        let root = CellKey { path: Path::root(), element: Element::Presence };
        let presence = CellKey { path: path.clone(), element: Element::Presence };
        let keys = [Some(&root), Some(&presence), also].into_iter().flatten().cloned();
        let selections: Vec<_> = keys.map(Selection::Key).collect();
        let seen = self.inner.store.read(name, &selections, self.demand_of_part(name)?, receipt).await?.cells;
        if seen.at(&root).is_empty() {
            return Err(InspectError::NotFound);
        }
        if seen.at(&presence).is_empty() {
            return Err(InspectError::NoSuchField);
        }
        Ok((kind, seen))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::domain::cell::Payload;
    use crate::domain::datatype::value::{Value, ValueBuilder};
    use crate::domain::delta::Delta;
    use crate::domain::dot::{ActorId, Time};
    use crate::domain::key::BucketName;
    use crate::engine::EngineOptions;

    use crate::store::Objects;
    use crate::tests::SlowStore;

    fn name() -> ObjectName {
        let bucket = BucketName::new(Some("maps".into()), "b".into());
        ObjectName { bucket, key: "k".into() }
    }

    fn path(name: &'static str, kind: FieldKind) -> Path {
        Path::root().child(FieldName { name: name.into(), kind })
    }

    /// An engine with a map. Two actors have written to a set in it, as after a merge.
    async fn engine() -> Engine {
        let store = Arc::new(SlowStore::new(ActorId(1)));
        let options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
        for (actor, members) in [(1, ["a", "b"]), (2, ["b", "c"])] {
            let dot = Dot { actor: ActorId(actor), time: Time(actor) };
            let at = |path: Path, element| Cell { key: CellKey { path, element }, dot, payload: Payload::Mark };
            let set = path("s", FieldKind::Set);
            let mut puts = vec![at(Path::root(), Element::Presence), at(set.clone(), Element::Presence)];
            puts.extend(members.map(|member| at(set.clone(), Element::Member(member.into()))));
            let timeout = Duration::from_secs(1);
            let demand = Demand { level: crate::domain::quorum::Level::majority(3), timeout, is_conditional: false };
            store.commit(name(), Delta { dot, puts, floors: vec![] }, demand, &mut Receipt::default()).await.unwrap();
        }
        Engine::start(store, options).await.unwrap()
    }

    #[tokio::test]
    async fn what_several_actors_wrote_counts_once() {
        let engine = engine().await;
        let set = path("s", FieldKind::Set);
        assert_eq!(engine.count(&name(), &set, &mut Receipt::default()).await.unwrap(), 3);
        assert_eq!(engine.count(&name(), &Path::root(), &mut Receipt::default()).await.unwrap(), 1);
        let ask = |from: Option<&'static str>, count_max, size_bytes_max| {
            let range = MemberRange { from: from.map(Bytes::from), count_max, size_bytes_max };
            let (engine, set) = (&engine, &set);
            async move { engine.members(&name(), set, range, &mut Receipt::default()).await }
        };
        let members = |members: &[&'static str], next: Option<&'static str>| Members {
            members: members.iter().map(|&member| member.into()).collect(),
            next: next.map(Bytes::from),
        };
        assert_eq!(ask(None, 9, 9).await.unwrap(), members(&["a", "b", "c"], None));
        assert_eq!(ask(None, 2, 9).await.unwrap(), members(&["a", "b"], Some("c")));
        assert_eq!(ask(None, 9, 1).await.unwrap(), members(&["a"], Some("b")));
        assert_eq!(ask(Some("aa"), 1, 9).await.unwrap(), members(&["b"], Some("c")));
        assert_eq!(ask(Some("d"), 9, 9).await.unwrap(), Members::default());
        assert!(matches!(ask(None, 9, 0).await, Err(InspectError::Engine(EngineError::ValueTooLarge))));
        let mut value = ValueBuilder::new(DataType::Set);
        assert_eq!(
            engine.value_at(&name(), &set, &mut value, &mut Receipt::default()).await.unwrap(),
            Kind::Field(FieldKind::Set)
        );
        assert_eq!(value.finish(), Value::Set(vec!["a".into(), "b".into(), "c".into()]));
        assert!(engine.is_member(&name(), &set, &"b".into(), &mut Receipt::default()).await.unwrap());
        assert!(!engine.is_member(&name(), &set, &"d".into(), &mut Receipt::default()).await.unwrap());
    }

    #[tokio::test]
    async fn the_state_tells_every_actor() {
        let state = engine().await.causal_state(&name(), &mut Receipt::default()).await.unwrap();
        let dot = |actor| Dot { actor: ActorId(actor), time: Time(actor) };
        assert_eq!(state.data_type_clock, CausalContext::from_iter([dot(1), dot(2)]));
        assert_eq!((&state.context, state.siblings.len()), (&state.data_type_clock, 0));
    }

    #[tokio::test]
    async fn what_is_not_there_is_told_from_what_cannot_be_asked() {
        let engine = engine().await;
        let other = ObjectName { key: "other".into(), ..name() };
        assert!(matches!(
            engine.count(&other, &Path::root(), &mut Receipt::default()).await,
            Err(InspectError::NotFound)
        ));
        let set = path("s", FieldKind::Set);
        let inside = set.child(FieldName { name: "s".into(), kind: FieldKind::Set });
        assert!(matches!(engine.count(&name(), &inside, &mut Receipt::default()).await, Err(InspectError::NotAMap)));
        let missing = path("t", FieldKind::Set);
        assert!(matches!(
            engine.count(&name(), &missing, &mut Receipt::default()).await,
            Err(InspectError::NoSuchField)
        ));
        assert!(matches!(
            engine.is_member(&name(), &Path::root(), &"a".into(), &mut Receipt::default()).await,
            Err(InspectError::NotASet)
        ));
    }
}
