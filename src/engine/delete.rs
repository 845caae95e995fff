//! Deletes an object. [`Engine::delete_with`] lists the steps in order.

use super::datacenters::RemoteSteps;
use super::idempotency::Once;
use super::import::riak_contexts::Use;
use super::objects::count_entries;
use super::put::WriteOutcome;
use super::{DeleteRequest, Engine, EngineError, Guarantees, ReadOptions, WriteOptions, check_hooks, consistent};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::key::ObjectName;
use crate::domain::object::{Delete, ObjectError, PutCondition};
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::quorum::Quorum;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{Demand, OtherDatacenters};
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::tally;

impl Engine {
    /// Deletes an object, if the preconditions in `guarantees` hold. If there are conditions, the object must exist.
    pub(crate) async fn delete_with(
        &self,
        name: &ObjectName,
        mut request: DeleteRequest,
        guarantees: &Guarantees,
        receipt: &mut Receipt,
    ) -> Result<WriteOutcome, EngineError> {
        let _timer = tally::begin(Operation::Put);
        let (inner, props) = (&self.inner, &*self.plain_props(&name.bucket)?);
        let condition = props.is_consistent().then(|| consistent::delete(&mut request));

        let keyed = guarantees.keyed(name, |hash| hash.bytes(b"delete").optional(&request.context));
        let is_conditional = condition.is_some() || guarantees.is_conditional();
        let mut reservation =
            inner.once(keyed, (props, guarantees), request.write.timeout, is_conditional, receipt).await?;
        if reservation.is_repeated() {
            inner.replicate_retry(name, props, request.write).await?;
            return Ok(WriteOutcome::Applied);
        }
        inner.adopt(name, &mut request.context, Use::Vclock, receipt).await?;
        let guarantees = &*self.adopted(name, guarantees, receipt).await?;
        let Some(mut delete) = ValidDelete::validate(self, name, props, request, condition, guarantees)? else {
            return Ok(WriteOutcome::Applied);
        };

        let remote = match self.datacenters() {
            Some(datacenters) => Some(Box::pin(delete.prepare_remote(datacenters)).await?),
            None => None,
        };
        let mut permit = inner.permit(name, props, 0, delete.demand).await?;
        let expiry = inner.expiry(props);
        if !is_conditional && inner.must_claim_to_remove(&expiry) {
            let claiming = Box::pin(inner.claim_for_removal(permit, name, &expiry, delete.demand));
            permit = claiming.await.map_err(|error| delete.write.failure(props, error))?;
            (delete.demand.is_conditional, delete.fetched) = (true, None);
        }
        let _sync_on_return = inner.sync_on_write(props, guarantees.sync_on_write, receipt);
        let (is_written, unmet) = delete.write(&mut reservation, receipt).await?;
        let mut permit = Some(permit);
        match remote {
            Some(mut remote) if is_written || is_conditional => remote.finish(&mut permit).await?,
            Some(_) => {
                // Another request has deleted the object, but perhaps only on the local replicas.
                drop(permit);
                inner.replicate_retry(name, props, delete.write).await?;
            }
            None => {}
        }
        if is_written {
            self.notice_tombstones(name, &inner.store.inspect(name, delete.demand, receipt).await?.values.cells);
        }
        Ok(unmet.map_or(WriteOutcome::Applied, WriteOutcome::Unmet))
    }

    /// Removes an object. If it does not exist, this is not an error.
    ///
    /// # Errors
    /// When the request is refused, or the store fails.
    pub async fn delete(
        &self,
        name: &ObjectName,
        request: DeleteRequest,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        self.delete_with(name, request, &Guarantees::default(), receipt)
            .await?
            .into_result()
            .map(drop)
            .map_err(|_| ObjectError::Modified.into())
    }
}

/// The state that the steps of one delete share.
struct ValidDelete<'a> {
    engine: &'a Engine,
    name: &'a ObjectName,
    props: &'a BucketProps,
    context: Option<CausalContext>,
    /// Without a context, this covers the siblings that were fetched from other datacenters. Later ones are concurrent.
    fetched: Option<CausalContext>,
    /// Only a strongly consistent type has one.
    condition: Option<PutCondition>,
    read: ReadOptions,
    write: WriteOptions,
    guarantees: &'a Guarantees,
    demand: Demand,
}

impl<'a> ValidDelete<'a> {
    /// Runs the checks that do not need the stored object. `None` if the key is too long to exist.
    fn validate(
        engine: &'a Engine,
        name: &'a ObjectName,
        props: &'a BucketProps,
        request: DeleteRequest,
        condition: Option<PutCondition>,
        guarantees: &'a Guarantees,
    ) -> Result<Option<Self>, EngineError> {
        let inner = &engine.inner;
        let DeleteRequest { context, rw, mut read, mut write } = request;
        let rw = rw.filter(|rw| *rw != Quorum::DEFAULT).unwrap_or(Quorum(props.rw));
        if read.r.is_none() && write.w.is_none() {
            // Once the client gives r or w, rw no longer counts for the read.
            read.r = Some(rw);
        }
        write.w = write.w.or(Some(rw));
        if context.is_none() {
            read.check(props)?;
        }
        let context = match context {
            Some(bytes) => Some(inner.context(name, &bytes)?),
            None => None,
        };
        if name.key.len() > inner.options.key_size_bytes_max {
            // No such key can exist. With a context, Riak tries to store a tombstone and never answers.
            let bytes_max = inner.options.key_size_bytes_max;
            return if context.is_some() { Err(EngineError::KeyTooLarge { bytes_max }) } else { Ok(None) };
        }
        inner.check_lookup(&name.bucket, name.key.len())?;
        // What is removed depends on what was read, so both must meet.
        let demand = inner.demand(write.level(inner, props).at_least_majority(), write.timeout);
        let demand = Demand { is_conditional: guarantees.is_conditional() || condition.is_some(), ..demand };

        Ok(Some(Self { engine, name, props, context, fetched: None, condition, read, write, guarantees, demand }))
    }

    /// Runs the steps that may wait for other datacenters before the object is locked.
    async fn prepare_remote(
        &mut self,
        datacenters: &'a dyn OtherDatacenters,
    ) -> Result<Box<RemoteSteps<'a>>, EngineError> {
        if self.context.is_some() {
            self.context = Some(datacenters.fetch_replaced(self.name, self.context.take(), self.demand).await?);
        } else if self.props.keeps_siblings() && !self.demand.is_conditional {
            self.fetched = Some(datacenters.fetch_replaced(self.name, None, self.demand).await?);
        }
        RemoteSteps::begin(datacenters, self.name, self.props, self.write, &mut self.demand).await
    }

    /// Commits the tombstone together with the idempotency key. Returns whether anything was written, and the
    /// precondition that failed.
    async fn write(
        &self,
        reservation: &mut Once<'_>,
        receipt: &mut Receipt,
    ) -> Result<(bool, Option<Unmet>), EngineError> {
        let Self { engine, name, props, demand, .. } = *self;
        let mut unmet = None;
        let resolve = |seen: LiveCells| {
            let is_stale = self
                .condition
                .zip(self.context.as_ref())
                .is_some_and(|(it, held)| it.check(held, &seen, props).is_err());
            unmet = engine.unmet(name, props, &seen, self.guarantees, true)?.or(is_stale.then_some(Unmet::Stale));
            if unmet.is_some() { Ok(None) } else { self.resolve(&seen) }
        };
        let (inner, race) = (&engine.inner, engine.race(name, props));
        let written = inner.overwrite(name, Selection::values(), demand, reservation.attempt(), receipt, resolve).await;
        if let Some(race) = race {
            Box::pin(race.end(written.as_ref().copied(), demand)).await;
        }
        let is_written = written.map_err(|error| self.write.failure(props, error))?;
        if !is_written && matches!(unmet, None | Some(Unmet::Missing(_))) {
            inner.use_key(reservation, receipt).await?;
        }
        Ok((is_written, unmet))
    }

    /// Computes the delta from the cells that were read. `None` if there is nothing to delete.
    fn resolve(&self, seen: &LiveCells) -> Result<Option<Delta>, EngineError> {
        let (inner, props) = (&self.engine.inner, self.props);
        if self.context.is_none() {
            self.read.check_confirmed(props, seen)?;
        }
        let delete = Delete { context: self.context.clone(), deleted_at: inner.clock.wall() };
        let Some(mut tombstone) = delete.tombstone(seen, props) else {
            // The tombstone may hide the loser of a race, or a sibling from a time with `allow_mult`.
            return inner.without_losers(seen, props);
        };
        if let Some(fetched) = &self.fetched {
            tombstone.context = seen.data_type_clock();
            tombstone.context.join(fetched);
        }
        // Riak checks the write only when there is something to write.
        self.write.check(props)?;
        check_hooks(props)?;
        let may_lag = self.engine.datacenters().is_some();
        let written = tombstone.resolve_with(seen, inner.clock.draw()?, props, inner.options.object_limits, may_lag)?;
        count_entries(&written);
        Ok(Some(written.delta))
    }
}
