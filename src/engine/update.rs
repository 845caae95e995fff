//! Applies an update to a counter, set, map or HyperLogLog. [`Engine::update_with`] lists the steps in order.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;

use super::datacenters::RemoteSteps;
use super::datatypes::DataTypeBucket;
use super::idempotency::Once;
use super::import::riak_contexts::Use;
use super::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN, Turn};
use super::reads::{send_value, unhurried};
use super::replicas::nonzero;
use super::{Engine, EngineError, Guarantees, ObjectPermit, WriteOptions, check_hooks};
use crate::domain::cell::{CellKey, Element, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::dotted::{self, DottedField};
use crate::domain::datatype::update::{Request, resolve_with};
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::datatype::{DataType, Operation, overwrite};
use crate::domain::delta::Delta;
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{Demand, OpenObject, OtherDatacenters};
use crate::support::budget::Allowance;
use crate::support::receipt::{Cause, Receipt};
use crate::support::telemetry::operation::Operation as Timed;
use crate::support::telemetry::tally;

/// An update, as a front end passes it to the engine.
#[derive(Debug)]
pub struct Update {
    /// The operation.
    pub operation: Operation,
    /// The context's bytes, if the client sent any. A context without bytes counts as none.
    pub context: Option<Bytes>,
    /// Quorums and timeout.
    pub options: WriteOptions,
}

/// An object in the state in which an update left it. [`Engine::read_updated`] reads it.
pub(crate) struct UpdatedObject(pub(super) Box<(OpenObject, Expiry)>);

/// The result of a valid update. A retry with a used idempotency key counts as applied.
#[must_use]
pub(crate) enum UpdateOutcome {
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
    pub(crate) async fn update_with(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        Update { mut operation, context, options }: Update,
        guarantees: &Guarantees,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<UpdateOutcome, EngineError> {
        let data_type = bucket.check_accepts(&operation)?;
        let _timer = tally::begin(timed_update(data_type));
        let mut update = ValidUpdate::validate(self, name, &bucket.props, &operation, &options, guarantees)?;
        // Only data types with removes use a context.
        let context = context.filter(|bytes| data_type.has_context() && !bytes.is_empty());

        let keyed = guarantees.keyed(name, |hash| hash.update(&operation).optional(&context));
        let is_conditional = update.demand.is_conditional;
        let mut reservation =
            self.inner.once(keyed, (update.props, guarantees), options.timeout, is_conditional, receipt).await?;
        if reservation.is_repeated() {
            self.inner.replicate_retry(name, update.props, options).await?;
            return update.answer_retry(sink, receipt).await;
        }
        let context = if context.is_some() { update.decode_context(context, receipt).await? } else { None };
        if guarantees.replaces_value {
            Box::pin(update.prepare_edit()).await?;
        }
        let remote = match self.datacenters() {
            Some(datacenters) => Some(Box::pin(update.prepare_remote(datacenters, context.as_ref())).await?),
            None => None,
        };
        let (permit, _sync_on_return) = loop {
            let (turn, permit) = update.admit(&operation).await?;
            let sync_on_return = self.inner.sync_on_write(update.props, guarantees.sync_on_write, receipt);
            // Pinning the large future here avoids moving it.
            let written = turn.run(pin!(update.write(operation, context.as_ref(), &mut reservation, receipt))).await?;
            match written {
                Written::Done => break (permit, sync_on_return),
                Written::Unmet(unmet) => return Ok(UpdateOutcome::Unmet(unmet)),
                Written::Expired(unapplied) => (operation, update.assumes_alive) = (*unapplied, false),
            }
        };
        drop(reservation);
        let mut permit = Some(permit);
        if let Some(mut remote) = remote {
            remote.finish(&mut permit).await?;
        }
        if sink.is_none() && !guarantees.returns_object {
            return Ok(UpdateOutcome::Applied);
        }
        update.edit_memory = None;
        let object = match update.open_result(permit, receipt).await? {
            Some(object) => object,
            None if sink.is_none() => return Ok(UpdateOutcome::Applied),
            None => self.inner.open_whole(name, update.demand, receipt).await?,
        };
        let Some(sink) = sink else {
            return Ok(UpdateOutcome::AppliedAndOpened(UpdatedObject(Box::new((object, update.expiry)))));
        };
        send_value(data_type, object.pages, sink, &mut receipt.memory).await.map(UpdateOutcome::AppliedAndRead)
    }

    /// Applies an update atomically. If there is a sink, it receives the resulting value, and the causal context of that
    /// value is returned.
    ///
    /// # Errors
    /// When the update is refused, or the store fails. [`EngineError::ValueTooLarge`] means that the update was
    /// applied, but its result does not fit into the sink.
    pub async fn update(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        update: Update,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Option<CausalContext>, EngineError> {
        let outcome = self.update_with(name, bucket, update, &Guarantees::default(), sink, receipt).await?;
        // The default guarantees have no precondition that could fail.
        Ok(outcome.into_result().unwrap_or_default())
    }
}

enum Written {
    Done,
    Unmet(Unmet),
    /// The map may have expired, so the operation was not applied.
    Expired(Box<Operation>),
}

/// The state that the steps of one update share.
struct ValidUpdate<'a> {
    engine: &'a Engine,
    name: &'a ObjectName,
    props: &'a BucketProps,
    data_type: DataType,
    options: &'a WriteOptions,
    guarantees: &'a Guarantees,
    demand: Demand,
    expiry: Expiry,
    /// Set while the map's deadline is checked in the update's own read, which saves a separate one.
    assumes_alive: bool,
    /// The number of members and fields in the operation.
    elements: usize,
    /// The total size of the field paths, which the store repeats for each cell.
    names_bytes: usize,
    /// Set if a replacement reads the whole map, and writes only the difference.
    edit_memory: Option<Box<Allowance>>,
}

impl<'a> ValidUpdate<'a> {
    /// Runs the checks that do not need the stored object.
    fn validate(
        engine: &'a Engine,
        name: &'a ObjectName,
        props: &'a BucketProps,
        operation: &Operation,
        options: &'a WriteOptions,
        guarantees: &'a Guarantees,
    ) -> Result<Self, EngineError> {
        options.check(props)?;
        check_hooks(props)?;
        engine.inner.check_name(name)?;
        let (elements, names_bytes) = engine.inner.options.update_limits.measure(operation)?;
        // The write depends on the cells that were read, so the read and write quorums must overlap.
        let demand =
            engine.inner.demand(options.level(&engine.inner, props).at_least_majority(), nonzero(options.timeout));
        // Concurrent replacements must exclude each other too, because merging them would add up their counters.
        let is_exclusive = !guarantees.conditions.is_empty() || guarantees.replaces_value;
        if is_exclusive {
            engine.check_consistency()?;
        }
        let demand = Demand { is_conditional: is_exclusive || guarantees.is_conditional(), ..demand };
        let data_type = operation.data_type();
        let expiry = engine.inner.expiry(props);
        let assumes_alive = expiry.register().is_some();
        if assumes_alive {
            engine.inner.note_deadline(props, expiry.check_operation(operation)?);
        }
        Ok(Self {
            engine,
            name,
            props,
            data_type,
            options,
            guarantees,
            demand,
            expiry,
            assumes_alive,
            elements,
            names_bytes,
            edit_memory: None,
        })
    }

    /// Answers a request that was already applied. The sink receives the current value.
    async fn answer_retry(
        &self,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<UpdateOutcome, EngineError> {
        let Some(sink) = sink else { return Ok(UpdateOutcome::Applied) };
        let object = self.engine.inner.open_expiring(self.name, &self.expiry, self.demand, receipt).await?;
        if self.engine.inner.has_expired(&self.expiry, &object.values) {
            Folder::new(self.data_type, sink).finish().map_err(|Full| EngineError::ValueTooLarge)?;
            return Ok(UpdateOutcome::Applied);
        }
        send_value(self.data_type, object.pages, sink, &mut receipt.memory).await.map(UpdateOutcome::AppliedAndRead)
    }

    /// Decodes the client's causal context. For an imported object, the context may have been issued by Riak.
    async fn decode_context(
        &self,
        mut context: Option<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<Option<CausalContext>, EngineError> {
        self.engine.inner.adopt(self.name, &mut context, Use::DataType, receipt).await?;
        context.map(|bytes| self.engine.inner.context(self.name, &bytes)).transpose()
    }

    /// Reserves the memory for comparing the stored map with its replacement.
    async fn prepare_edit(&mut self) -> Result<(), EngineError> {
        match self.engine.inner.reserve_for_edit(self.name, self.demand).await? {
            Some((memory, cells)) => {
                (self.edit_memory, self.elements) = (Some(Box::new(memory)), self.elements + cells)
            }
            None if self.may_rewrite() => {}
            None => return Err(Cause::MapTooLarge.error().into()),
        }
        Ok(())
    }

    /// Whether a replacement may remove all fields and write them again. In a shared store, a concurrent increment by
    /// another server would add that server's share of the old counter to the new one.
    fn may_rewrite(&self) -> bool {
        !self.engine.is_shared()
    }

    /// Runs the steps that may wait for other datacenters before the object is locked.
    async fn prepare_remote(
        &mut self,
        datacenters: &'a dyn OtherDatacenters,
        context: Option<&CausalContext>,
    ) -> Result<Box<RemoteSteps<'a>>, EngineError> {
        if let Some(context) = context {
            datacenters.fetch_listed(self.name, context, self.demand).await?;
        }
        RemoteSteps::begin(datacenters, self.name, self.props, *self.options, &mut self.demand).await
    }

    /// Waits for write memory and the object's lock. A large update first queues behind other large updates.
    async fn admit(&self, operation: &Operation) -> Result<(Turn, ObjectPermit<'a>), EngineError> {
        let inner = &self.engine.inner;
        let is_large = self.elements > LARGE_ELEMENTS_MIN || self.names_bytes > LARGE_BYTES_MIN;
        let turn = inner.large.permit(is_large, self.names_bytes, self.demand.timeout).await?;
        let size_bytes = operation.size_bytes().saturating_add(self.names_bytes);
        if self.assumes_alive || !self.expiry.is_on() {
            return Ok((turn, inner.bare_permit(self.name, size_bytes, self.demand).await?));
        }
        Ok((turn, inner.permit(self.name, self.props, size_bytes, self.demand).await?))
    }

    /// Reads the cells that the operation needs, and commits its delta together with the idempotency key. If a
    /// precondition fails, nothing is written and the precondition is returned.
    async fn write(
        &self,
        operation: Operation,
        context: Option<&CausalContext>,
        reservation: &mut Once<'a>,
        receipt: &mut Receipt,
    ) -> Result<Written, EngineError> {
        let inner = &self.engine.inner;
        // Removing elements from a missing object must not create the object.
        let needs_object = self.guarantees.ignores_absent && operation.only_removes();
        let dotted = match self.guarantees.checks_dotted_names {
            // A replacement may create any field.
            true => dotted::fields(
                (!self.guarantees.replaces_value).then_some(&operation),
                context.is_some() || self.guarantees.ignores_absent,
                &self.guarantees.conditions,
            ),
            false => Vec::new(),
        };
        let selections = self.plan(&operation, context.is_some(), needs_object, &dotted);
        let mut outcome = Written::Done;
        let resolve = |seen: LiveCells| {
            if self.assumes_alive && self.may_have_expired(&seen) {
                outcome = Written::Expired(Box::new(operation));
                return Ok(None);
            }
            if let Some(unmet) = self.unmet(context, &dotted, &seen)? {
                outcome = Written::Unmet(unmet);
                return Ok(None);
            }
            if let Some(unmet) =
                self.guarantees.expires_at.and_then(|sent| self.check_end(sent, &operation, context, &seen))
            {
                outcome = Written::Unmet(unmet);
                return Ok(None);
            }
            if needs_object && seen.data_type_clock().is_empty() {
                return self.resolve_on_missing(operation, context);
            }
            let mut delta = self.resolve(operation, context, seen)?;
            if self.guarantees.replaces_value {
                self.engine.mark_replacement(&mut delta);
            }
            Ok(Some(delta))
        };
        let written = if self.guarantees.replaces_value {
            let writing = inner.overwrite(self.name, selections, self.demand, reservation.attempt(), receipt, resolve);
            Box::pin(writing).await
        } else {
            inner.update_once(self.name, selections, self.demand, reservation.attempt(), receipt, resolve).await
        };
        let is_written = written.map_err(|error| self.options.failure(self.props, error))?;
        if !is_written && matches!(outcome, Written::Done) {
            // An update that changed nothing still uses its key, so that a retry cannot change anything either.
            Box::pin(inner.use_key(reservation, receipt)).await?;
        }
        Ok(outcome)
    }

    /// Checks that the client has not edited the expiry time that it read, unless it also assigns that deadline.
    #[cold]
    fn check_end(
        &self,
        sent: Duration,
        operation: &Operation,
        context: Option<&CausalContext>,
        seen: &LiveCells,
    ) -> Option<Unmet> {
        // Only this map's context shows that the time was read from this map. Any other context decodes as empty.
        context.filter(|context| !context.is_empty())?;
        let is_sent = |end: Duration| end.as_millis() == sent.as_millis();
        if is_sent(self.expiry.end(seen)?) || self.expiry.check_operation(operation).ok().flatten().is_some_and(is_sent)
        {
            return None;
        }
        Some(if self.expiry.map_deadline(seen.all()).is_some() { Unmet::EditedExpiry } else { Unmet::OtherTtl })
    }

    /// Without a TTL, the register alone shows that a map is alive.
    fn may_have_expired(&self, seen: &LiveCells) -> bool {
        let expiry = &self.expiry;
        self.engine.inner.has_passed(if expiry.ttl.is_some() {
            expiry.end(seen)
        } else {
            expiry.map_deadline(seen.all())
        })
    }

    /// Selects the cells to read.
    fn plan(
        &self,
        operation: &Operation,
        has_context: bool,
        needs_object: bool,
        dotted: &[DottedField],
    ) -> Vec<Selection> {
        let Guarantees { conditions, replaces_value, .. } = self.guarantees;
        let mut selections = match replaces_value {
            true => Vec::from_iter(self.edit_memory.is_some().then(|| Selection::Subtree(Path::root()))),
            false => operation.plan(has_context),
        };
        let needs_values = needs_object || (self.assumes_alive && self.expiry.ttl.is_some());
        if self.guarantees.is_conditional() || *replaces_value || needs_values {
            selections.extend(Selection::values());
        } else if !self.engine.inner.store.has_eager_tombstones() {
            selections.retain(|selection| *selection != Selection::Siblings);
        }
        if self.demand.is_conditional || needs_values || !dotted.is_empty() {
            selections.extend(dotted.iter().flat_map(|it| [&it.field, &it.map]).map(presence).map(Selection::Key));
            conditions.plan(&mut selections);
            selections.sort();
            selections.dedup();
        }
        if let Some(register) = self.expiry.register().cloned().map(Selection::Key)
            && let Err(at) = selections.binary_search(&register)
        {
            selections.insert(at, register);
        }
        selections
    }

    /// Returns the first precondition that does not hold. An expired object has already been removed.
    fn unmet(
        &self,
        context: Option<&CausalContext>,
        dotted: &[DottedField],
        seen: &LiveCells,
    ) -> Result<Option<Unmet>, EngineError> {
        if let Err(name) = dotted::check(dotted, |path| !seen.at(&presence(path)).is_empty()) {
            return Ok(Some(Unmet::DottedName(name)));
        }
        if !self.demand.is_conditional {
            return Ok(None);
        }
        if self.guarantees.replaces_value && context.is_some_and(|context| !overwrite::is_unchanged(context, seen)) {
            return Ok(Some(Unmet::Changed));
        }
        let unmet = self.engine.unmet(self.name, self.props, seen, self.guarantees, false)?;
        Ok(unmet.or_else(|| self.guarantees.conditions.check(seen).err().map(Unmet::Condition)))
    }

    /// Resolves removals from a missing object. The context may cover writes that are still on their way from another
    /// datacenter, so in that case the floors are written.
    #[cold]
    fn resolve_on_missing(
        &self,
        operation: Operation,
        context: Option<&CausalContext>,
    ) -> Result<Option<Delta>, EngineError> {
        if context.is_none() || self.engine.datacenters().is_none() {
            return Ok(None);
        }
        let delta = Delta { puts: Vec::new(), ..self.resolve(operation, context, LiveCells::default())? };
        Ok(Some(delta).filter(|delta| !delta.is_empty()))
    }

    /// Assigns a dot to the operation, and computes its delta from the cells that were read.
    fn resolve(
        &self,
        operation: Operation,
        context: Option<&CausalContext>,
        seen: LiveCells,
    ) -> Result<Delta, EngineError> {
        let dot = self.engine.inner.clock.draw()?;
        // A register assignment must also replace a value from a server whose clock is ahead.
        let assigned = dot.time.max(seen.after_assignments());
        let request = Request { dot, assigned, context, hll_precision: self.props.hll_precision() };
        if self.edit_memory.is_some() {
            let edit = overwrite::edit(&operation, &seen).map_err(EngineError::from);
            let limits = self.engine.inner.options.update_limits;
            match edit.and_then(|edit| Ok(limits.check(&edit).map(|_| edit)?)) {
                Ok(edit) => return Ok(resolve_with(edit, Request { context: None, ..request }, seen, true)?),
                Err(error) if !self.may_rewrite() => return Err(error),
                Err(_) => {}
            }
        }
        if self.guarantees.replaces_value {
            return Ok(overwrite::resolve(operation, request, &seen)?);
        }
        Ok(resolve_with(operation, request, seen, self.guarantees.ignores_absent)?)
    }

    /// Opens the updated object for reading.
    ///
    /// If the caller still has the lock, the value contains no later update. A lock holder must not wait for read
    /// memory, though. If none is free, this returns `None`.
    async fn open_result(
        &self,
        permit: Option<ObjectPermit<'a>>,
        receipt: &mut Receipt,
    ) -> Result<Option<OpenObject>, EngineError> {
        let inner = &self.engine.inner;
        inner.hurry(receipt);
        let opened = inner.open_expiring(self.name, &self.expiry, self.demand, receipt).await;
        drop(permit);
        Ok(unhurried(opened, self.demand, receipt)?)
    }
}

fn presence(path: &Path) -> CellKey {
    CellKey { path: path.clone(), element: Element::Presence }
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
