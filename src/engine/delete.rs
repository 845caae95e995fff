//! Deletes an object.

use super::coordinator::{Change, Coordinator, Ending, Kind, Planned, Resolution, Write};
use super::objects::count_entries;
use super::put::WriteOutcome;
use super::requirements::Requirements;
use super::{DeleteRequest, Engine, EngineError, Guarantees, ReadOptions, check_hooks, consistent};
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::overwrite;
use crate::domain::key::ObjectName;
use crate::domain::object::Delete;
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::quorum::Quorum;
use crate::domain::selection::{LiveCells, Selection};
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::tally;

impl Engine {
    /// Deletes an object, if the preconditions in `guarantees` hold. If there are conditions, the object must exist.
    pub(crate) fn delete(
        &self,
        name: &ObjectName,
        request: DeleteRequest,
        guarantees: &Guarantees,
        receipt: &mut Receipt,
    ) -> impl Future<Output = Result<WriteOutcome, EngineError>> {
        self.delete_if(name, request, guarantees, Conditions::NONE, receipt)
    }

    /// Deletes an object if the conditions on its fields hold.
    pub(crate) async fn delete_if(
        &self,
        name: &ObjectName,
        request: DeleteRequest,
        guarantees: &Guarantees,
        conditions: &Conditions,
        receipt: &mut Receipt,
    ) -> Result<WriteOutcome, EngineError> {
        let _timer = tally::begin(Operation::Put);
        let (inner, props) = (&self.inner, &*self.plain_props(&name.bucket)?);
        let Planned { mut write, mut change, key } = self.plan_delete(name, props, request, guarantees, conditions);

        let mut coordinator = Coordinator::default();
        match coordinator.run(&mut write, &mut change, key, None, receipt).await? {
            Ending::Written => {
                self.notice_tombstones(name, &inner.store.inspect(name, write.demand, receipt).await?.values.cells);
            }
            Ending::Unchanged | Ending::Replayed => {}
            Ending::Unmet(unmet) => return Ok(WriteOutcome::Unmet(*unmet)),
            // No such key can exist. With a context, Riak tries to store a tombstone and never answers.
            Ending::Invalid(error)
                if matches!(*error, EngineError::KeyTooLarge { .. })
                    && write.context.is_none()
                    && conditions.is_empty() => {}
            Ending::Invalid(error) => return Err(*error),
        }
        Ok(WriteOutcome::Applied)
    }

    #[inline(always)]
    pub(super) fn plan_delete<'a>(
        &'a self,
        name: &'a ObjectName,
        props: &'a BucketProps,
        mut request: DeleteRequest,
        guarantees: &'a Guarantees,
        conditions: &'a Conditions,
    ) -> Planned<'a, DeleteChange<'a>> {
        let consistency = props.is_consistent().then(|| consistent::delete(&mut request));
        let DeleteRequest { context, rw, mut read, write: mut options } = request;
        let rw = rw.filter(|rw| *rw != Quorum::DEFAULT).unwrap_or(Quorum(props.rw));
        if read.r.is_none() && options.w.is_none() {
            // Once the client gives r or w, rw no longer counts for the read.
            read.r = Some(rw);
        }
        options.w = options.w.or(Some(rw));
        let key = guarantees
            .keyed(name, None, |hash| hash.bytes(b"delete").optional(&context).requirements(conditions, false));
        let mut write = Write::new(self, Kind::Delete, name, props, context, options, guarantees);
        write.demand.is_conditional |= consistency.is_some() || !conditions.is_empty();
        write.consistency = consistency;
        Planned { write, change: DeleteChange { read, requirements: Requirements::new(conditions) }, key }
    }
}

pub(super) struct DeleteChange<'a> {
    /// A delete without a context reads first.
    read: ReadOptions,
    requirements: Requirements<'a>,
}

impl Change for DeleteChange<'_> {
    fn validate(&mut self, write: &mut Write<'_>) -> Result<(), EngineError> {
        if !self.conditions().is_empty() {
            write.engine.check_consistency()?;
        }
        write.decode_context()?;
        if write.context.is_none() {
            self.read.check(write.props)?;
        }
        let bytes_max = write.engine.inner.options.key_size_bytes_max;
        if write.name.key.len() > bytes_max {
            return Err(EngineError::KeyTooLarge { bytes_max });
        }
        write.engine.inner.check_lookup(&write.name.bucket, write.name.key.len())
    }

    fn conditions(&self) -> &Conditions {
        self.requirements.conditions
    }

    fn selections(&self, _: &Write<'_>) -> Vec<Selection> {
        self.requirements.selections()
    }

    fn resolve(&mut self, write: &Write<'_>, seen: LiveCells) -> Result<Resolution, EngineError> {
        if write.has_foreign_context() {
            return Ok(Err(Unmet::ForeignContext));
        }
        let is_outdated =
            write.is_in_transaction && write.context.as_ref().is_some_and(|it| !overwrite::is_unchanged(it, &seen));
        match self.requirements.unmet(write, &seen)? {
            None | Some(Unmet::Missing(_)) if is_outdated => return Ok(Err(Unmet::Changed)),
            Some(unmet) => return Ok(Err(unmet)),
            None => {}
        }
        let inner = &write.engine.inner;
        let props = write.props;
        if write.context.is_none() {
            self.read.check_confirmed(props, &seen)?;
        }
        let delete = Delete { context: write.context.clone(), deleted_at: inner.clock.wall() };
        let Some(mut tombstone) = delete.tombstone(&seen, props) else {
            // The tombstone may hide the loser of a race, or a sibling from a time with `allow_mult`.
            return inner.without_losers(&seen, props).map(Ok);
        };
        if let Some(fetched) = &write.fetched {
            // Siblings that have arrived since the fetch are concurrent.
            tombstone.context = seen.data_type_clock();
            tombstone.context.join(fetched);
        }
        // Riak checks the write only when there is something to write.
        write.options.check(props)?;
        check_hooks(props)?;
        let may_lag = write.engine.datacenters().is_some();
        let written = tombstone.resolve(&seen, inner.clock.draw()?, props, inner.options.object_limits, may_lag)?;
        count_entries(&written);
        Ok(Ok(Some(written.delta)))
    }
}
