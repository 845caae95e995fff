//! Reads many objects of a bucket for one answer, which has a bounded size.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::call::{Call, Shared};
use super::objects::{large_object_json, object_json, push_etag};
use super::parameters::Parameters;
use crate::api::http::problem::Problem;
use crate::api::json::text::push_bytes;
use crate::api::json::value::JsonValue;
use crate::domain::datatype::DataType;
use crate::domain::key::ObjectName;
use crate::domain::object_size::content_bytes;
use crate::domain::selection::{LiveCells, Observation, Selection};
use crate::engine::{Engine, EngineError, ExpiringView, ReadView, UpdatedObject, decode_aside};
use crate::support::join::join_all;
use crate::support::receipt::{Receipt, StoreError};

/// The number of objects that are read concurrently.
const TOGETHER: usize = 16;
/// Other requests get the thread after so many objects.
const PER_TURN: usize = 4 * TOGETHER;
/// The size of a small map in an answer.
const ITEM_BYTES: usize = 256;

/// The beginning of an answer with the member `objects`, and their number.
pub(super) struct Values {
    pub(super) json: Vec<u8>,
    pub(super) count: usize,
    /// Where each of them is in `json`, and whether its key has no object.
    pub(super) items: Vec<(Range<usize>, bool)>,
    /// For each of them, the cells that a query has asked for.
    pub(super) observed: Vec<Option<LiveCells>>,
    selections: Option<Arc<[Selection]>>,
    /// What was read of data types that were too large.
    dropped_bytes: usize,
    data_type: DataType,
    as_document: bool,
    value_bytes_max: usize,
}

impl Values {
    fn new(shared: &Shared, (place, asked): (&ObjectName, &Parameters)) -> Result<Self, Problem> {
        Ok(Self {
            json: b"{\"objects\":[".to_vec(),
            count: 0,
            items: Vec::new(),
            observed: Vec::new(),
            selections: asked.observed.clone(),
            dropped_bytes: 0,
            data_type: shared.engine.content_data_type(place)?,
            as_document: asked.as_document,
            value_bytes_max: asked.value_bytes_max.min(shared.service.reply_size_bytes_max),
        })
    }

    fn sink(&self) -> JsonValue {
        let mut value = JsonValue::of_object(self.data_type, self.as_document, self.value_bytes_max);
        value.observation = self.selections.clone().map(|selections| Box::new(Observation { selections, cells: None }));
        value
    }

    /// Reads the result of one update.
    pub(super) async fn read_updated(
        shared: &Shared,
        (name, asked): (&ObjectName, &Parameters),
        object: UpdatedObject,
        receipt: &mut Receipt,
    ) -> Result<Self, Problem> {
        let mut values = Self::new(shared, (name, asked))?;
        let mut value = values.sink();
        let view = shared.engine.read_updated(name, object, &mut value, receipt).await;
        values.push(&shared.engine, (name, asked), view, value, receipt).await?;
        values.json.push(b']');
        receipt.memory.recount();
        shared.engine.afford(values.json.len(), receipt).await?;
        Ok(values)
    }

    /// Reads the objects of keys in their order, until they have `bytes_max`.
    pub(super) async fn read(call: &mut Call<'_, '_>, keys: &[Bytes], bytes_max: usize) -> Result<Self, Problem> {
        Self::read_for(&call.api.shared, (call.name, &call.parameters), keys, bytes_max, call.receipt).await
    }

    /// The same without a request, for the bucket of `place`.
    ///
    /// A page that outgrows the memory reserve is discarded before it waits, so that it does not block smaller reads.
    pub(super) async fn read_for(
        shared: &Shared,
        request: (&ObjectName, &Parameters),
        keys: &[Bytes],
        bytes_max: usize,
        receipt: &mut Receipt,
    ) -> Result<Self, Problem> {
        loop {
            receipt.memory.begin_restartable();
            let values = Self::read_once(shared, request, keys, bytes_max, receipt).await;
            match receipt.memory.end_restartable() {
                Some(bytes) if values.is_err() => receipt.memory.restart(bytes).await.map_err(EngineError::from)?,
                _ => return values,
            }
        }
    }

    /// Like [`read`](Self::read), for objects of any buckets as they were at one moment.
    pub(super) async fn read_atomically(
        Call { api, engine, name, parameters, receipt, .. }: &mut Call<'_, '_>,
        names: &[ObjectName],
        bytes_max: usize,
    ) -> Result<Self, Problem> {
        loop {
            let view = engine.read_view(names, receipt).await?;
            receipt.memory.begin_restartable();
            let values = Self::read_in(&api.shared, (name, parameters), &view, names, bytes_max, receipt).await;
            drop(view);
            match receipt.memory.end_restartable() {
                Some(bytes) if values.is_err() => receipt.memory.restart(bytes).await.map_err(EngineError::from)?,
                _ => return values,
            }
        }
    }

    pub(super) async fn read_in(
        shared: &Shared,
        (place, asked): (&ObjectName, &Parameters),
        view: &ReadView<'_>,
        names: &[ObjectName],
        bytes_max: usize,
        receipt: &mut Receipt,
    ) -> Result<Self, Problem> {
        let engine = &shared.engine;
        let mut values = Self::new(shared, (place, asked))?;
        for name in names {
            if values.count > 0 && values.read_bytes() >= bytes_max.min(shared.service.reply_size_bytes_max) {
                break;
            }
            values.data_type = engine.content_data_type(name)?;
            let mut value = values.sink();
            let object = view.get(name, values.value_bytes_max, &mut value, receipt).await;
            values.push(engine, (name, asked), object, value, receipt).await?;
            receipt.memory.recount();
            engine.afford(values.json.len(), receipt).await?;
            tokio::task::consume_budget().await;
        }
        values.json.push(b']');
        Ok(values)
    }

    pub(super) async fn read_once(
        shared: &Shared,
        (place, asked): (&ObjectName, &Parameters),
        keys: &[Bytes],
        bytes_max: usize,
        receipt: &mut Receipt,
    ) -> Result<Self, Problem> {
        let (engine, reply_bytes_max) = (&shared.engine, shared.service.reply_size_bytes_max);
        let mut values = Self::new(shared, (place, asked))?;
        let bucket = &place.bucket;
        values.json.reserve(keys.len().min(PER_TURN) * ITEM_BYTES);
        'all: while values.count < keys.len() {
            let keys = &keys[values.count..];
            let keys = &keys[..engine.small_reads(keys.len().min(TOGETHER), receipt)];
            let name = |key: &Bytes| ObjectName { bucket: bucket.clone(), key: key.clone() };
            let mut reads: Vec<_> = keys.iter().map(|key| (name(key), values.sink(), Receipt::default())).collect();
            let small =
                join_all(reads.iter_mut().map(|(name, value, receipt)| engine.get_small(name, value, receipt))).await;
            for ((name, mut value, of_read), small) in reads.into_iter().zip(small) {
                if values.count > 0 && values.read_bytes() >= bytes_max.min(reply_bytes_max) {
                    break 'all;
                }
                receipt.absorb(of_read);
                let view = match small.transpose() {
                    Some(view) => view,
                    None => {
                        value = values.sink();
                        Box::pin(values.read_large(engine, &name, &mut value, receipt)).await
                    }
                };
                values.push(engine, (&name, asked), view, value, receipt).await?;
                receipt.memory.recount();
                engine.afford(values.json.len(), receipt).await?;
            }
            if values.count % PER_TURN < keys.len() {
                tokio::task::yield_now().await;
            }
        }
        values.json.push(b']');
        Ok(values)
    }

    pub(super) fn read_bytes(&self) -> usize {
        self.json.len() + self.dropped_bytes
    }

    /// Plain values that the answer will leave out are not loaded.
    async fn read_large(
        &self,
        engine: &Engine,
        name: &ObjectName,
        value: &mut JsonValue,
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let head = engine.get_head(name, receipt).await?;
        if plain_bytes(&head) > self.value_bytes_max {
            return Ok(head);
        }
        drop(head);
        engine.get_whole(name, value, receipt).await
    }

    async fn push(
        &mut self,
        engine: &Engine,
        (name, asked): (&ObjectName, &Parameters),
        view: Result<ExpiringView, EngineError>,
        mut value: JsonValue,
        receipt: &mut Receipt,
    ) -> Result<(), Problem> {
        self.observed.extend(value.observation.take().map(|observation| observation.cells));
        let json = &mut self.json;
        json.extend((self.count > 0).then_some(b','));
        let (start, is_deleted) = (json.len(), view.as_ref().is_ok_and(|view| view.is_deleted()));
        json.extend(b"{\"key\":");
        self.count += 1;
        push_bytes(json, &name.key);
        let too_large = |data_type, expires_at| [b",", &large_object_json(data_type, expires_at)[1..]].concat();
        match view {
            Ok(_) if is_deleted => json.extend(b",\"type\":null}"),
            Ok(view) if plain_bytes(&view) > self.value_bytes_max => {
                json.extend(too_large(view.typed.map(|typed| typed.data_type), view.expires_at));
            }
            Ok(view) => {
                push_etag(json, asked.etags.then(|| view.version(name)));
                json.push(b',');
                json.extend_from_slice(
                    &decode_aside(plain_bytes(&view), || object_json(name, &view, value, asked.plain_json))[1..],
                );
            }
            Err(EngineError::ValueTooLarge) => {
                self.dropped_bytes += self.value_bytes_max;
                json.extend(too_large(Some(self.data_type), Box::pin(engine.expires_at(name, receipt)).await?));
            }
            // These are faults of one object, and a retry would meet them again.
            Err(error @ (EngineError::Update(_) | EngineError::Store(StoreError::Damaged { .. }))) => {
                json.extend(format!(",\"error\":{}}}", Problem::from(error).json()).bytes());
            }
            Err(error) => return Err(error.into()),
        }
        self.items.push((start..json.len(), is_deleted));
        Ok(())
    }
}

fn plain_bytes(view: &ExpiringView) -> usize {
    view.siblings.iter().map(|(_, content)| content_bytes(content)).sum()
}
