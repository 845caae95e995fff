//! Reads a value or a part of it, together with the context that lets a client remove what it was shown.

use bytes::Bytes;

use super::datatypes::timed_fetch;
use super::reads::send_value;
use super::{Engine, EngineError, ExpiringView, InspectError, MemberRange, Members, UpdatedObject};
use crate::domain::cell::{CellKey, Element, FieldName, Path};
use crate::domain::datatype::value::{Folder, Full, ValueBuilder, ValueSink};
use crate::domain::datatype::{DataType, FieldValue, Value};
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::part::{PartContext, Shown, Span, field_after, first_field, is_collection, name_after};
use crate::domain::props::BucketProps;
use crate::store::{CellRange, OpenObject};
use crate::support::budget::{Allowance, SMALL_BYTES_MAX};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::tally;

/// A page to read. It has the members or fields that follow `after`.
#[derive(Clone, Debug)]
pub(crate) struct PageRequest<T> {
    pub(crate) after: Option<T>,
    pub(crate) count_max: usize,
    pub(crate) size_bytes_max: usize,
}

/// A page of the fields of a map. Sets and maps among them are empty here.
#[derive(Debug)]
pub(crate) struct Fields {
    pub(crate) fields: Vec<(FieldName, FieldValue)>,
    /// The field after which the next page begins, if there is one.
    pub(crate) next_after: Option<FieldName>,
}

impl Engine {
    /// The data type of an object's bucket type. The default type has none, although it can hold old counters.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub(crate) fn declared_data_type(&self, name: &ObjectName) -> Result<Option<DataType>, EngineError> {
        let props = self.inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        Ok(props.data_type().filter(|_| !name.bucket.is_default_type()))
    }

    /// Reads an object, whatever it holds. The sink gets the value of its data type.
    ///
    /// # Errors
    /// [`EngineError::ValueTooLarge`] when the sink takes no more, and all that a read can meet.
    pub(crate) async fn get_whole(
        &self,
        name: &ObjectName,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let _counted = tally::begin(self.declared_data_type(name)?.map_or(Operation::Get, timed_fetch));
        self.look_whole(name, sink, receipt).await
    }

    /// Reads one of many objects of a request. `None` if it is so large that it needs memory from the budget.
    pub(crate) async fn get_small(
        &self,
        name: &ObjectName,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<Option<ExpiringView>, EngineError> {
        receipt.memory = Allowance::small();
        match self.get_whole(name, sink, receipt).await {
            Err(EngineError::Store(StoreError::NoMemory)) => Ok(None),
            view => view.map(Some),
        }
    }

    /// How many of the `wanted` [small reads](Self::get_small) a request may make at once: all if it gets their memory now, or else one.
    pub(crate) fn small_reads(&self, wanted: usize, receipt: &mut Receipt) -> usize {
        receipt.memory.draw_on(&self.inner.options.budget.answers, self.inner.options.request_timeout_default);
        if receipt.memory.try_make_room(wanted * SMALL_BYTES_MAX) { wanted } else { 1 }
    }

    /// Reads an object without its data type. Of large plain values, the view has only the sizes.
    pub(crate) async fn get_head(&self, name: &ObjectName, receipt: &mut Receipt) -> Result<ExpiringView, EngineError> {
        let props = self.plain_props(&name.bucket)?;
        let (state, expires_at) = self.inner.inspect_unexpired(name, &props, receipt).await?;
        Ok(ExpiringView { view: self.view_of(name, &props, &state.values.cells, state.values.context), expires_at })
    }

    /// Reads a whole object, without counting a request.
    pub(super) async fn look_whole(
        &self,
        name: &ObjectName,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let props = self.plain_props(&name.bucket)?;
        if props.data_type().is_none() {
            return self.look_expiring(name, Some(sink), receipt).await;
        }
        let expiry = self.inner.expiry(&props);
        self.inner.check_clock(&expiry)?;
        let object = self.inner.open_expiring(name, &expiry, self.inner.majority_of(&props), receipt).await?;
        self.read_opened(name, (&props, &expiry), object, sink, receipt).await
    }

    /// Like [`get_whole`](Self::get_whole), but reads the result of an update.
    pub(crate) async fn read_updated(
        &self,
        name: &ObjectName,
        updated: UpdatedObject,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let (object, expiry) = *updated.0;
        let props = self.plain_props(&name.bucket)?;
        receipt.memory.draw_on(&self.inner.options.budget.answers, self.inner.options.request_timeout_default);
        self.read_opened(name, (&props, &expiry), object, sink, receipt).await
    }

    async fn read_opened(
        &self,
        name: &ObjectName,
        (props, expiry): (&BucketProps, &Expiry),
        OpenObject { values, pages }: OpenObject,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let view = self.view_of(name, props, &values, Default::default());
        let expires_at = expiry.end(&values);
        if view.is_deleted() || self.inner.has_passed(expires_at) {
            return Ok(ExpiringView::default());
        }
        // Where several servers write, only the pages tell that the last update is complete.
        if let (Some(typed), []) = (view.typed, &view.siblings[..]) {
            let context = send_value(typed.data_type, pages, sink, &mut receipt.memory).await?;
            return Ok(ExpiringView { view: self.view_of(name, props, &values, context), expires_at });
        }
        drop((view, values, pages));
        receipt.memory.release();
        self.look_expiring(name, Some(sink), receipt).await
    }

    /// Sends the value at a path to the sink.
    pub(crate) async fn part_value(
        &self,
        name: &ObjectName,
        path: Path,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<PartContext, InspectError> {
        let (_, seen) = self.value_and_context(name, &path, sink, receipt).await?;
        Ok(PartContext { path, shown: Shown::Value, seen })
    }

    /// Looks for a member of the set at a path. `None` if the set lacks it.
    pub(crate) async fn part_member(
        &self,
        name: &ObjectName,
        path: Path,
        member: Bytes,
        receipt: &mut Receipt,
    ) -> Result<Option<PartContext>, InspectError> {
        // The context comes first, so that it covers nothing that the answer lacks.
        let demand = self.demand_of_part(name)?;
        let from = self.datacenters().map(|_| CellKey { path: path.clone(), element: Element::Member(member.clone()) });
        let range = CellRange { path: path.clone(), keys_max: usize::from(from.is_some()), from };
        let mut pages = self.inner.open_object(name, range, demand, receipt).await?.pages;
        let mut seen = pages.seen();
        if seen.listed().is_some_and(|listed| !listed.is_complete()) {
            // A context can list only the cells that were read.
            pages.next().await.map_err(EngineError::from)?;
            seen = pages.seen();
        }
        drop(pages);
        let is_member = self.is_member(name, &path, &member, receipt).await?;
        let shown = Shown::Members(Span { until: Some(name_after(&member)), from: member });
        Ok(is_member.then_some(PartContext { path, shown, seen }))
    }

    /// Reads a page of the set at a path.
    pub(crate) async fn part_members(
        &self,
        name: &ObjectName,
        path: Path,
        PageRequest { after, count_max, size_bytes_max }: PageRequest<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<(Members, PartContext), InspectError> {
        let from = after.as_deref().map(name_after);
        let range = MemberRange { from: from.clone(), count_max, size_bytes_max };
        let (members, seen) = self.members_and_context(name, &path, range, receipt).await?;
        let shown = match (from, members.next.clone()) {
            (None, None) => Shown::Value,
            (from, until) => Shown::Members(Span { from: from.unwrap_or_default(), until }),
        };
        Ok((members, PartContext { path, shown, seen }))
    }

    /// Reads a page of the map at a path. The cost does not grow with the sets and maps in it.
    pub(crate) async fn part_fields(
        &self,
        name: &ObjectName,
        path: Path,
        request: PageRequest<FieldName>,
        receipt: &mut Receipt,
    ) -> Result<(Fields, PartContext), InspectError> {
        let from = request.after.as_ref().map(field_after);
        self.fields_from(name, path, (from, false), (request.count_max, request.size_bytes_max), receipt).await
    }

    /// With `by_name`, the fields of a name count as one, and stay on one page.
    pub(super) async fn fields_from(
        &self,
        name: &ObjectName,
        path: Path,
        from: (Option<FieldName>, bool),
        limits: (usize, usize),
        receipt: &mut Receipt,
    ) -> Result<(Fields, PartContext), InspectError> {
        // A field has at most three keys, unless it is a set or a map. A busy map with those needs a longer read.
        match self
            .read_fields(
                name,
                path.clone(),
                from.clone(),
                limits,
                limits.0.saturating_mul(3).saturating_add(2),
                receipt,
            )
            .await
        {
            Err(InspectError::Engine(EngineError::Store(StoreError::Changing))) => {
                Box::pin(self.read_fields(name, path, from, limits, usize::MAX, receipt)).await
            }
            fields => fields,
        }
    }

    async fn read_fields(
        &self,
        name: &ObjectName,
        path: Path,
        (from, by_name): (Option<FieldName>, bool),
        (count_max, size_bytes_max): (usize, usize),
        keys_max: usize,
        receipt: &mut Receipt,
    ) -> Result<(Fields, PartContext), InspectError> {
        let (kind, _) = self.find(name, &path, None, receipt).await?;
        if !kind.is_map() {
            return Err(InspectError::NotAMap);
        }
        let depth = path.fields().len();
        let start = from.clone().map(|from| CellKey { path: path.child(from), element: Element::Presence });
        let from = from.unwrap_or_else(first_field);
        let mut pages = self.open_part(name, &path, (start, keys_max), receipt).await?;
        let mut builder = ValueBuilder::new(DataType::Map);
        let mut folder = Folder::at(&path, kind, &mut builder);
        let too_large = |Full| EngineError::ValueTooLarge;
        let (mut count, mut size_bytes) = (0, 0);
        let (mut last, mut until) = (None::<FieldName>, None);
        'pages: while let Some(page) = pages.next(&mut receipt.memory).await? {
            let mut is_inside = false;
            for cell in &page {
                let Some(field) = cell.key.path.fields().get(depth) else { continue };
                if last.as_ref() != Some(field) {
                    let is_new = !by_name || last.as_ref().is_none_or(|last| last.name != field.name);
                    if is_new && (count == count_max || size_bytes > size_bytes_max) {
                        until = Some(field.clone());
                        break 'pages;
                    }
                    (count, last) = (count + usize::from(is_new), Some(field.clone()));
                }
                let is_presence = cell.key.element == Element::Presence && cell.key.path.fields().len() == depth + 1;
                is_inside = is_collection(field) && !is_presence;
                if !is_inside {
                    size_bytes += cell.size_bytes();
                    folder.push(cell).map_err(too_large)?;
                }
            }
            receipt.memory.take(folder.new_bytes()).await.map_err(EngineError::from)?;
            if let Some(collection) = last.as_ref().filter(|_| is_inside) {
                pages = self.skip_in_part(name, &path, field_after(collection), pages, receipt).await?;
            }
        }
        folder.close().map_err(too_large)?;
        folder.check_exact().map_err(EngineError::from)?;
        let fields = if let Value::Map(fields) = builder.finish() { fields } else { Vec::new() };
        let fields = Fields { fields, next_after: last.filter(|_| until.is_some()) };
        Ok((fields, PartContext { path, shown: Shown::Fields(Span { from, until }), seen: pages.seen() }))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;
    use crate::domain::cell::FieldKind;
    use crate::domain::datatype::{self, FieldOperation, FieldUpdate, MapOperation, SetOperation};
    use crate::domain::dot::ActorId;
    use crate::domain::key::BucketName;
    use crate::engine::{EngineOptions, Update, WriteOptions};
    use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};

    fn name() -> ObjectName {
        ObjectName { bucket: BucketName::new(Some("maps".into()), "b".into()), key: "k".into() }
    }

    fn nested_map() -> FieldName {
        FieldName { name: "m".into(), kind: FieldKind::Map }
    }

    fn updating(updates: Vec<(&'static str, FieldOperation)>) -> MapOperation {
        let updates = updates.into_iter().map(|(name, operation)| FieldUpdate { name: name.into(), operation });
        MapOperation { updates: updates.collect(), ..MapOperation::default() }
    }

    /// Increments the counters on both sides of a set in the nested map, and adds members to that set.
    fn increment_and_add(member_count: usize) -> MapOperation {
        let adds = (0..member_count).map(|number| number.to_string().into()).collect();
        let set = FieldOperation::Set(SetOperation { adds, removes: Vec::new() });
        let fields = vec![("a", FieldOperation::Counter(1)), ("s", set), ("z", FieldOperation::Counter(1))];
        updating(vec![("m", FieldOperation::Map(updating(fields)))])
    }

    async fn update(engine: &Engine, operation: MapOperation) {
        let bucket = engine.data_type_bucket(&name().bucket).unwrap();
        let operation = datatype::Operation::Map(operation);
        let update = Update { operation, context: None, options: WriteOptions::default() };
        engine.plain_update(&name(), &bucket, update, None, &mut Receipt::default()).await.unwrap();
    }

    async fn read_fields(engine: &Engine) -> String {
        let page = PageRequest { after: None, count_max: 10, size_bytes_max: 10_000 };
        let read = engine.part_fields(&name(), Path::root().child(nested_map()), page, &mut Receipt::default()).await;
        format!("{:?}", read.map(|(fields, _)| fields))
    }

    async fn start(dir: &tempfile::TempDir) -> (Engine, Arc<EmbeddedStore>) {
        let store = Arc::new(EmbeddedStore::open(EmbeddedOptions::new(dir.path().join("data"), ActorId(1))).unwrap());
        let options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
        (Engine::start(store.clone(), options).await.unwrap(), store)
    }

    #[tokio::test]
    async fn a_page_of_fields_does_not_scan_a_large_set() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, store) = start(&dir).await;
        update(&engine, increment_and_add(10_000)).await;
        let before = store.counts().scanned;
        assert!(read_fields(&engine).await.contains("\"z\""));
        assert!(store.counts().scanned - before < 1000);
    }

    #[tokio::test]
    async fn a_page_of_fields_is_a_snapshot_even_if_it_skips_a_large_set() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, _) = start(&dir).await;
        let removal = MapOperation { removes: vec![nested_map()], ..MapOperation::default() };
        for change in [increment_and_add(1), removal] {
            for polls in 0.. {
                update(&engine, increment_and_add(1000)).await;
                let before = read_fields(&engine).await;
                let mut reading = pin!(read_fields(&engine));
                if (0..polls).any(|_| reading.as_mut().now_or_never().is_some()) {
                    assert!(polls > 2, "the read never waited");
                    break;
                }
                update(&engine, change.clone()).await;
                let (during, after) = (reading.await, read_fields(&engine).await);
                assert!(during == before || during == after, "{during} is neither {before} nor {after}");
            }
        }
    }
}
