//! Applies an update to a counter, set, map or HyperLogLog.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::coordinator::{Change, Coordinator, Ending, Kind, Planned, Resolution, Size, Write};
use super::datatypes::DataTypeBucket;
use super::documents::{self, Access};
use super::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN};
use super::reads::send_value;
use super::{Engine, EngineError, UpdateGuarantees, WriteOptions, check_hooks};
use crate::domain::cell::{CellKey, CounterShare, Element, Path, Payload};
use crate::domain::context::CausalContext;
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::dotted::{self, DottedField, Repeatable};
use crate::domain::datatype::update::{UpdateInput, resolve};
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::datatype::{DataType, ELEMENT_BYTES, Operation, UpdateError, overwrite};
use crate::domain::deadline;
use crate::domain::delta::Delta;
use crate::domain::dot::Dot;
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{Demand, OpenObject};
use crate::support::budget::Allowance;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::operation::Operation as Timed;
use crate::support::telemetry::tally;

/// An update, as a front end passes it to the engine.
#[derive(Debug)]
pub struct Update {
    pub operation: Operation,
    /// The context's bytes, if the client sent any. A context without bytes counts as none.
    pub context: Option<Bytes>,
    /// Quorums and timeout.
    pub options: WriteOptions,
}

/// An object in the state in which an update left it. [`Engine::read_updated`] reads it.
pub struct UpdatedObject(pub(super) Box<(OpenObject, Expiry)>);

/// The result of a valid update. A retry with a used idempotency key counts as applied.
#[must_use]
pub enum UpdateOutcome {
    /// The update is applied. A caller that asked for the object must read it separately.
    Applied,
    /// The update is applied, and the sink has received the value that this causal context describes.
    AppliedAndRead(CausalContext),
    /// The update is applied, and the caller asked for the object.
    AppliedAndOpened(UpdatedObject),
    /// A precondition failed, and nothing was written.
    Unmet(Unmet),
}

impl UpdateOutcome {
    /// The context of the returned value, or the precondition that failed.
    pub(crate) fn into_result(self) -> Result<Option<CausalContext>, Unmet> {
        match self {
            Self::Applied | Self::AppliedAndOpened(_) => Ok(None),
            Self::AppliedAndRead(context) => Ok(Some(context)),
            Self::Unmet(unmet) => Err(unmet),
        }
    }
}

impl Engine {
    /// Applies an update atomically, if the preconditions in `guarantees` hold. A sink receives the resulting value.
    pub async fn update(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        Update { operation, context, options }: Update,
        guarantees: &UpdateGuarantees,
        mut sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<UpdateOutcome, EngineError> {
        let data_type = bucket.check_accepts(&operation)?;
        let _timer = tally::begin(timed_update(data_type));
        let Planned { mut write, change: mut update, key } =
            self.plan_update(name, (&bucket.props, data_type), Update { operation, context, options }, guarantees);
        update.returns_value = sink.is_some();

        let mut coordinator = Coordinator::default();
        let demand = write.demand;
        let ending = loop {
            match coordinator.run(&mut write, &mut update, key, sink.as_deref_mut(), receipt).await {
                Err(EngineError::NeedsExclusion { reads_whole }) => {
                    coordinator = Coordinator::default();
                    write.demand = Demand { is_conditional: true, ..demand };
                    (update.is_exclusive, update.reads_whole) = (true, update.reads_whole || reads_whole);
                }
                ending => break ending?,
            }
        };
        let sink = sink.filter(|_| !guarantees.write.returns_object);
        match ending {
            Ending::Written | Ending::Unchanged => {}
            Ending::Replayed => return answer_retry(&write, data_type, sink, receipt).await,
            Ending::Unmet(unmet) => return Ok(UpdateOutcome::Unmet(*unmet)),
            Ending::Invalid(error) => return Err(*error),
        }
        if sink.is_none() && !guarantees.write.returns_object {
            return Ok(UpdateOutcome::Applied);
        }
        drop(update);
        self.inner.hurry(receipt);
        let opened = self.inner.open_expiring(name, &write.expiry, write.demand, receipt).await;
        let object = match coordinator.unlock_after(opened, &write, receipt)? {
            Some(object) => object,
            None if sink.is_none() => return Ok(UpdateOutcome::Applied),
            None => self.inner.open_whole(name, write.demand, receipt).await?,
        };
        let Some(sink) = sink else {
            return Ok(UpdateOutcome::AppliedAndOpened(UpdatedObject(Box::new((object, write.expiry)))));
        };
        send_value(data_type, object.pages, sink, &mut receipt.memory).await.map(UpdateOutcome::AppliedAndRead)
    }

    #[inline(always)]
    pub(super) fn plan_update<'a>(
        &'a self,
        name: &'a ObjectName,
        (props, data_type): (&'a BucketProps, DataType),
        Update { operation, context, options }: Update,
        guarantees: &'a UpdateGuarantees,
    ) -> Planned<'a, UpdateChange<'a>> {
        // Only data types with removes use a context.
        let context = context.filter(|bytes| data_type.has_context() && !bytes.is_empty());
        let key = guarantees.write.keyed(name, Some(guarantees), |hash| hash.update(&operation).optional(&context));
        let edits_register =
            matches!(&operation, Operation::Document(patch) if self.is_shared() && patch.edits_register());
        let change = UpdateChange {
            operation,
            // Concurrent replacements must exclude each other too, because merging them would add up their counters.
            is_exclusive: !guarantees.conditions.is_empty() || guarantees.replaces_value || edits_register,
            reads_whole: guarantees.replaces_value,
            guarantees,
            elements: 0,
            names_bytes: 0,
            dotted: Vec::new(),
            edit_memory: None,
            returns_value: false,
        };
        let kind = if guarantees.replaces_value { Kind::Replace } else { Kind::Update };
        let mut write = Write::new(self, kind, name, props, context, options, &guarantees.write);
        write.demand.is_conditional |= change.is_exclusive;
        Planned { write, change, key }
    }
}

/// Answers a request that was already applied. The sink receives the current value.
async fn answer_retry(
    write: &Write<'_>,
    data_type: DataType,
    sink: Option<&mut (dyn ValueSink + Send)>,
    receipt: &mut Receipt,
) -> Result<UpdateOutcome, EngineError> {
    let Some(sink) = sink else { return Ok(UpdateOutcome::Applied) };
    let object = write.engine.inner.open_expiring(write.name, &write.expiry, write.demand, receipt).await?;
    if write.engine.inner.has_expired(&write.expiry, &object.values) {
        Folder::new(data_type, sink).finish().map_err(|Full| EngineError::ValueTooLarge)?;
        return Ok(UpdateOutcome::Applied);
    }
    send_value(data_type, object.pages, sink, &mut receipt.memory).await.map(UpdateOutcome::AppliedAndRead)
}

pub(super) struct UpdateChange<'a> {
    operation: Operation,
    guarantees: &'a UpdateGuarantees,
    /// Whether other servers must not run such an update at the same time.
    is_exclusive: bool,
    /// Whether the update tries to compare the whole map with its replacement.
    reads_whole: bool,
    /// The number of members and fields in the operation.
    elements: usize,
    names_bytes: usize,
    dotted: Vec<DottedField>,
    /// Set if a replacement reads the whole map, and writes only the difference.
    edit_memory: Option<Box<Allowance>>,
    returns_value: bool,
}

impl Change for UpdateChange<'_> {
    fn validate(&mut self, write: &mut Write<'_>) -> Result<(), EngineError> {
        let inner = &write.engine.inner;
        write.options.check(write.props)?;
        check_hooks(write.props)?;
        inner.check_name(write.name)?;
        (self.elements, self.names_bytes) = inner.options.update_limits.measure(&self.operation)?;
        if self.is_exclusive {
            write.engine.check_consistency()?;
        }
        if write.expiry.register().is_some() {
            deadline::check_new(write.expiry.check_operation(&self.operation)?)?;
        }
        write.decode_context()?;
        if write.guarantees.refuses_mistakes {
            // A replacement may create any field.
            let operation = (!self.guarantees.replaces_value).then_some(&self.operation);
            let repeatable = match write.context {
                _ if write.guarantees.ignores_absent => Repeatable::AllRemovals,
                Some(_) => Repeatable::FieldRemovals,
                None => Repeatable::Nothing,
            };
            self.dotted = dotted::fields(operation, repeatable, &self.guarantees.conditions);
        }
        Ok(())
    }

    fn validate_early(&self, write: &Write<'_>) -> Result<(), EngineError> {
        // A replacement stores only what it changes, and a HyperLogLog stores no members.
        let is_stored_whole = !self.guarantees.replaces_value && !matches!(self.operation, Operation::Hll(_));
        let bytes = self.operation.size_bytes().saturating_sub(self.elements * ELEMENT_BYTES);
        let bytes_max = write.engine.inner.store.mode().shared().map(|shared| shared.update_bytes_max());
        match bytes_max.filter(|max| is_stored_whole && bytes > *max) {
            Some(size_bytes_max) => Err(StoreError::TooLarge { size_bytes_max }.into()),
            None => Ok(()),
        }
    }

    fn conditions(&self) -> &Conditions {
        &self.guarantees.conditions
    }

    fn operation(&self) -> Timed {
        timed_update(self.operation.data_type())
    }

    fn prepare<'a>(&'a mut self, write: &'a Write<'_>) -> Option<BoxFuture<'a, Result<(), EngineError>>> {
        (self.reads_whole && self.edit_memory.is_none()).then(|| Box::pin(self.prepare_edit(write)) as _)
    }

    fn size(&self) -> Size {
        let is_large = self.elements > LARGE_ELEMENTS_MIN || self.names_bytes > LARGE_BYTES_MIN;
        Size {
            elements: self.elements,
            has_edit: self.edit_memory.is_some(),
            content_bytes: self.operation.size_bytes(),
            names_bytes: self.names_bytes,
            is_large,
        }
    }

    fn selections(&self, write: &Write<'_>) -> Vec<Selection> {
        let UpdateGuarantees { conditions, replaces_value, .. } = self.guarantees;
        let mut selections = match self.operation {
            _ if self.edit_memory.is_some() => vec![Selection::Subtree(Path::root())],
            Operation::Map(_) if *replaces_value => Vec::new(),
            _ => self.operation.plan(write.context.is_some() && !write.is_in_transaction),
        };
        let needs_object = self.needs_object() || (write.is_in_transaction && write.context.is_some());
        if write.guarantees.is_conditional() || *replaces_value || needs_object {
            selections.extend(Selection::values());
        } else if write.engine.is_shared() {
            // A read costs more than a write there, so tombstones stay hidden until the reaper removes them.
            selections.retain(|selection| *selection != Selection::Siblings);
        }
        if write.demand.is_conditional
            || needs_object
            || !self.dotted.is_empty()
            || self.guarantees.adds_only_new_fields
        {
            selections.extend(self.new_fields().map(Selection::Key));
            dotted::plan(&self.dotted, &mut selections);
            conditions.plan(&mut selections);
            selections.sort();
            selections.dedup();
        }
        selections
    }

    fn preview(&self, write: &Write<'_>, dot: Dot, seen: LiveCells) -> Result<Delta, EngineError> {
        let request = UpdateInput {
            dot,
            assigned: dot.time,
            context: write.context.as_ref(),
            hll_precision: write.props.hll_precision(),
        };
        if let Operation::Document(patch) = &self.operation {
            let request =
                UpdateInput { assigned: write.engine.inner.clock.now().max(seen.after_assignments()), ..request };
            let is_whole = self.edit_memory.is_some();
            return documents::resolve(
                patch,
                write,
                request,
                seen,
                Access { is_whole, is_preview: true, is_exclusive: true },
            );
        }
        Ok(match self.guarantees.replaces_value {
            true => overwrite::resolve(self.operation.clone(), request, &seen)?,
            false => resolve(&self.operation, request, seen, write.guarantees.ignores_absent)?,
        })
    }

    fn resolve(&mut self, write: &Write<'_>, seen: LiveCells) -> Result<Resolution, EngineError> {
        if let Some(unmet) = self.unmet(write, &seen)? {
            return Ok(Err(unmet));
        }
        if self.guarantees.adds_only_new_fields && self.new_fields().any(|key| !seen.at(&key).is_empty()) {
            return Err(UpdateError::FieldExists.into());
        }
        if let (Operation::Counter(amount), true) = (&self.operation, self.returns_value) {
            check_returnable(*amount, &seen)?;
        }
        if self.needs_object() && seen.data_type_clock().is_empty() {
            return self.delta_on_missing(write).map(Ok);
        }
        let mut delta = self.delta(write, seen)?;
        if self.guarantees.replaces_value {
            write.engine.mark_replacement(&mut delta);
        }
        Ok(Ok(Some(delta)))
    }
}

impl UpdateChange<'_> {
    /// The presence of each field that the update adds, if those fields must be new.
    fn new_fields(&self) -> impl Iterator<Item = CellKey> {
        let adds = match &self.operation {
            Operation::Map(map) if self.guarantees.adds_only_new_fields => &map.adds[..],
            _ => &[],
        };
        adds.iter().map(|field| CellKey { path: Path::root().child(field.clone()), element: Element::Presence })
    }

    /// Removing elements from a missing object must not create the object.
    fn needs_object(&self) -> bool {
        self.guarantees.write.ignores_absent && self.operation.only_removes()
    }

    /// Reserves the memory for comparing the stored map with its replacement.
    async fn prepare_edit(&mut self, write: &Write<'_>) -> Result<(), EngineError> {
        let timeout = if write.may_wait_for_memory { write.demand.timeout } else { Duration::ZERO };
        let reserved = match write.engine.inner.reserve_for_edit(write.name, Demand { timeout, ..write.demand }).await {
            Err(EngineError::Store(StoreError::NoMemory)) if !write.may_wait_for_memory => None,
            reserved => reserved?,
        };
        match reserved {
            Some((memory, cells)) => {
                self.edit_memory = Some(Box::new(memory));
                self.elements += cells;
            }
            None if may_rewrite(write.engine) => {}
            None => return Err(EngineError::MapTooLarge),
        }
        Ok(())
    }

    /// Returns the first precondition that does not hold. An expired object has already been removed.
    fn unmet(&self, write: &Write<'_>, seen: &LiveCells) -> Result<Option<Unmet>, EngineError> {
        if let Err(name) = dotted::check_cells(&self.dotted, seen) {
            return Ok(Some(Unmet::DottedName(name)));
        }
        if write.has_foreign_context() && self.removed().next().is_some() {
            return Ok(Some(Unmet::ForeignContext));
        }
        let unmet = if write.demand.is_conditional { self.unmet_condition(write, seen)? } else { None };
        Ok(unmet.or_else(|| (write.is_in_transaction && self.misses_removal(write, seen)).then_some(Unmet::Changed)))
    }

    fn unmet_condition(&self, write: &Write<'_>, seen: &LiveCells) -> Result<Option<Unmet>, EngineError> {
        let is_outdated = |context| !overwrite::is_unchanged(context, seen);
        if self.guarantees.replaces_value && write.context.as_ref().is_some_and(is_outdated) {
            return Ok(Some(Unmet::Changed));
        }
        let unmet = write.unmet(seen)?.or_else(|| write.unmet_among(&self.guarantees.conditions, seen));
        Ok(unmet.or_else(|| self.check_end(write, seen)))
    }

    /// What the update removes with its context. A replacement uses its context only as a condition.
    fn removed(&self) -> impl Iterator<Item = CellKey> {
        (!self.guarantees.replaces_value).then(|| self.operation.removed()).into_iter().flatten()
    }

    /// Whether a removal would leave data that was written after the client's read, or finds that another client may
    /// have removed its target first.
    fn misses_removal(&self, write: &Write<'_>, seen: &LiveCells) -> bool {
        let Some(context) = &write.context else { return false };
        let may_be_absent = write.guarantees.ignores_absent || overwrite::is_unchanged(context, seen);
        self.removed().any(|key| match seen.at(&key) {
            [] => !may_be_absent && key.element != Element::Flag,
            cells => cells.iter().any(|cell| !context.covers(cell.dot)),
        })
    }

    /// Checks that the client has not edited the expiry time that it read, unless it also assigns that deadline.
    fn check_end(&self, Write { context, expiry, .. }: &Write<'_>, seen: &LiveCells) -> Option<Unmet> {
        // A new map is a copy, and has the time of its original.
        let sent = self.guarantees.expires_at.filter(|_| !seen.data_type_clock().is_empty())?;
        let ends = [expiry.end(seen), expiry.check_operation(&self.operation).ok().flatten()];
        let differs = ends.into_iter().flatten().all(|end| end.as_millis() != sent.as_millis());
        differs.then_some(if expiry.has_deadlines() || context.is_none() {
            Unmet::EditedExpiry
        } else {
            Unmet::OtherTtl
        })
    }

    /// Resolves removals from a missing object. The context may cover writes that are still on their way from another
    /// datacenter, so in that case the floors are written.
    #[cold]
    fn delta_on_missing(&mut self, write: &Write<'_>) -> Result<Option<Delta>, EngineError> {
        if write.context.is_none() || write.engine.datacenters().is_none() {
            return Ok(None);
        }
        let delta = Delta { puts: Vec::new(), ..self.delta(write, LiveCells::default())? };
        Ok(Some(delta).filter(|delta| !delta.is_empty()))
    }

    /// Consumes the operation, assigns a dot to it, and computes its delta from the cells that were read.
    fn delta(&mut self, write: &Write<'_>, seen: LiveCells) -> Result<Delta, EngineError> {
        let dot = write.engine.inner.clock.draw()?;
        // A register assignment must also replace a value from a server whose clock is ahead.
        let assigned = dot.time.max(seen.after_assignments());
        let request =
            UpdateInput { dot, assigned, context: write.context.as_ref(), hll_precision: write.props.hll_precision() };
        if let Operation::Document(patch) = &self.operation {
            let access =
                Access { is_whole: self.edit_memory.is_some(), is_exclusive: self.is_exclusive, is_preview: false };
            return documents::resolve(patch, write, request, seen, access);
        }
        let operation = mem::replace(&mut self.operation, Operation::Counter(0));
        if self.edit_memory.is_some() {
            let edit = overwrite::edit(&operation, &seen).map_err(EngineError::from);
            let limits = write.engine.inner.options.update_limits;
            match edit.and_then(|edit| Ok(limits.check(&edit).map(|_| edit)?)) {
                Ok(edit) => return Ok(resolve(edit, UpdateInput { context: None, ..request }, seen, true)?),
                Err(error) if !may_rewrite(write.engine) => return Err(error),
                Err(_) => {}
            }
        }
        if self.guarantees.replaces_value {
            return Ok(overwrite::resolve(operation, request, &seen)?);
        }
        Ok(resolve(operation, request, seen, write.guarantees.ignores_absent)?)
    }
}

/// Refuses an increment that leaves a counter out of range, where a merge or an import may have taken it.
fn check_returnable(amount: i64, seen: &LiveCells) -> Result<(), UpdateError> {
    let sum = seen.all().iter().fold(CounterShare::default().plus(amount), |sum, cell| match cell.payload {
        Payload::Counter(share) => sum.and(share),
        _ => sum,
    });
    i64::try_from(sum.value()).map(drop).map_err(|_| UpdateError::CounterOverflow)
}

/// Whether a replacement may remove all fields and write them again. In a shared store, a concurrent increment by
/// another server would add that server's share of the old counter to the new one.
fn may_rewrite(engine: &Engine) -> bool {
    !engine.is_shared()
}

/// The operation under which an update appears in the metrics.
fn timed_update(data_type: DataType) -> Timed {
    match data_type {
        DataType::Counter => Timed::PutCounter,
        DataType::Set | DataType::GSet => Timed::PutSet,
        DataType::Map => Timed::PutMap,
        DataType::Hll => Timed::PutHll,
    }
}
