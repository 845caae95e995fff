//! What a put, delete or update gives to the coordinator.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::overwrite;
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::object::{self, PutCondition};
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::riak_clock;
use crate::domain::selection::{LiveCells, Selection};
use crate::engine::import::riak_contexts::Use;
use crate::engine::replicas::nonzero;
use crate::engine::{Engine, EngineError, Guarantees, WriteOptions};
use crate::store::Demand;
use crate::store::used_keys::KeyedWrite;
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;

/// The rules of one kind of write. A change takes no lock and writes nothing.
pub(in crate::engine) trait Change: Send + Sync {
    /// Runs the checks that need no stored data, and [decodes the context](Write::decode_context).
    fn validate(&mut self, write: &mut Write<'_>) -> Result<(), EngineError>;

    /// Further checks that need no stored data. A single write leaves them to `resolve`, because Riak reports a failed
    /// condition first.
    fn validate_early(&self, _write: &Write<'_>) -> Result<(), EngineError> {
        Ok(())
    }

    fn conditions(&self) -> &Conditions {
        Conditions::NONE
    }

    /// The operation under which the write appears in the metrics.
    fn operation(&self) -> Operation {
        Operation::Put
    }

    /// Work that may wait for memory, and so cannot be done under the lock.
    fn prepare<'a>(&'a mut self, _write: &'a Write<'_>) -> Option<BoxFuture<'a, Result<(), EngineError>>> {
        None
    }

    fn size(&self) -> Size {
        Size::default()
    }

    /// The cells that [`resolve`](Self::resolve) needs, in order.
    fn selections(&self, _write: &Write<'_>) -> Vec<Selection> {
        Selection::values()
    }

    /// What the change would do to the object's data type if it came from a new actor with this dot.
    fn preview(&self, _write: &Write<'_>, dot: Dot, _seen: LiveCells) -> Result<Delta, EngineError> {
        Ok(Delta { dot, puts: Vec::new(), floors: Vec::new() })
    }

    /// Checks the conditions and computes the delta. This is called once, while the object is locked.
    fn resolve(&mut self, write: &Write<'_>, seen: LiveCells) -> Result<Resolution, EngineError>;
}

/// A write that is ready to run, with its idempotency key.
pub(in crate::engine) struct Planned<'a, C = Box<dyn Change + 'a>> {
    pub(in crate::engine) write: Write<'a>,
    pub(in crate::engine) change: C,
    pub(in crate::engine) key: Option<KeyedWrite<'a>>,
}

impl<'a, C: Change + 'a> Planned<'a, C> {
    pub(in crate::engine) fn boxed(self) -> Planned<'a> {
        Planned { write: self.write, change: Box::new(self.change), key: self.key }
    }
}

impl Planned<'_> {
    /// Runs all checks that need no stored data.
    pub(in crate::engine) fn validate(&mut self) -> Result<(), EngineError> {
        self.change.validate(&mut self.write)?;
        self.change.validate_early(&self.write)
    }
}

#[derive(Default)]
pub(in crate::engine) struct Size {
    /// The number of members, fields or metadata entries.
    pub(in crate::engine) elements: usize,
    /// Whether the write holds memory for reading its whole object.
    pub(in crate::engine) has_edit: bool,
    pub(in crate::engine) content_bytes: usize,
    /// The total size of the names that the store repeats for each cell or index entry.
    pub(in crate::engine) names_bytes: usize,
    /// Whether the write must queue behind other large writes.
    pub(in crate::engine) is_large: bool,
}

/// The delta of a write, which is `None` if nothing changes, or the condition that failed.
pub(in crate::engine) type Resolution = Result<Option<Delta>, Unmet>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Kind {
    Put,
    Delete,
    Update,
    /// An update that replaces a whole map.
    Replace,
    /// Conditions on an object that is not changed.
    Check,
}

impl Kind {
    pub(super) fn is_update(self) -> bool {
        matches!(self, Self::Update | Self::Replace)
    }
}

/// The parts of a request that all kinds of write have.
pub(in crate::engine) struct Write<'a> {
    pub(in crate::engine) engine: &'a Engine,
    pub(in crate::engine) name: &'a ObjectName,
    pub(in crate::engine) props: &'a BucketProps,
    pub(in crate::engine) guarantees: &'a Guarantees,
    pub(in crate::engine) options: WriteOptions,
    pub(in crate::engine) demand: Demand,
    pub(in crate::engine) expiry: Expiry,
    pub(in crate::engine) context: Option<CausalContext>,
    /// For a delete without a context, this covers the siblings that were fetched from other datacenters.
    pub(in crate::engine) fetched: Option<CausalContext>,
    /// The condition that a strongly consistent bucket imposes.
    pub(in crate::engine) consistency: Option<PutCondition>,
    pub(in crate::engine) may_wait_for_memory: bool,
    /// In a transaction, a removal fails if its context is outdated. Otherwise, only the other writes would take effect.
    pub(in crate::engine) is_in_transaction: bool,
    pub(super) kind: Kind,
    sent_context: Option<Bytes>,
    if_context: Option<Bytes>,
}

impl<'a> Write<'a> {
    #[inline]
    pub(in crate::engine) fn new(
        engine: &'a Engine,
        kind: Kind,
        name: &'a ObjectName,
        props: &'a BucketProps,
        sent_context: Option<Bytes>,
        options: WriteOptions,
        guarantees: &'a Guarantees,
    ) -> Self {
        let level = options.level(&engine.inner, props);
        // Except in a put, the delta depends on the cells that were read, so the read and write quorums must overlap.
        let level = if kind == Kind::Put { level } else { level.at_least_majority() };
        let timeout = if kind.is_update() { nonzero(options.timeout) } else { options.timeout };
        Self {
            engine,
            name,
            props,
            guarantees,
            options,
            demand: Demand { is_conditional: guarantees.is_conditional(), ..engine.inner.demand(level, timeout) },
            expiry: engine.inner.expiry(props),
            context: None,
            fetched: None,
            consistency: None,
            may_wait_for_memory: true,
            is_in_transaction: false,
            kind,
            sent_context,
            if_context: guarantees.if_context.clone(),
        }
    }

    /// A context from Riak counts as empty until it is [translated](Self::translate_contexts).
    #[inline]
    pub(in crate::engine) fn decode_context(&mut self) -> Result<(), EngineError> {
        if let Some(bytes) = &self.sent_context {
            self.context = Some(self.engine.inner.context(self.name, bytes)?);
        }
        Ok(())
    }

    /// Whether the client has sent a context that no read of this object has returned, and wants to be told.
    pub(in crate::engine) fn has_foreign_context(&self) -> bool {
        let is_foreign = |bytes: &Bytes| !CausalContext::is_of(bytes, ObjectIdentity::of(self.name));
        self.guarantees.refuses_mistakes && self.sent_context.as_ref().is_some_and(is_foreign)
    }

    pub(super) fn has_riak_context(&self) -> bool {
        self.sent_context.iter().chain(&self.if_context).any(|bytes| riak_clock::may_be_riak_clock(bytes))
    }

    /// Translates the contexts that Riak issued before the object was imported. This reads the import's record.
    pub(in crate::engine) async fn translate_contexts(&mut self, receipt: &mut Receipt) -> Result<(), EngineError> {
        let used_as = if self.kind.is_update() { Use::DataType } else { Use::Vclock };
        self.engine.inner.adopt(self.name, &mut self.sent_context, used_as, receipt).await?;
        self.engine.inner.adopt(self.name, &mut self.if_context, Use::Vclock, receipt).await
    }

    /// The first precondition that does not hold for these cells.
    pub(in crate::engine) fn unmet(&self, seen: &LiveCells) -> Result<Option<Unmet>, EngineError> {
        if self.guarantees.is_conditional() {
            let view = self.engine.view_of(self.name, self.props, seen, object::context_of(seen));
            let version = (!view.is_deleted()).then(|| view.version(self.name));
            if let Err(unmet) = self.guarantees.preconditions.check(version.as_ref()) {
                return Ok(Some(unmet));
            }
            if self.kind == Kind::Delete && version.is_none() {
                return Ok(Some(Unmet::Missing(view.tombstone_context(self.name))));
            }
            if self.guarantees.needs_current_context
                && self.context.as_ref().is_some_and(|it| !overwrite::is_unchanged(it, seen))
            {
                return Ok(Some(Unmet::Changed));
            }
            if let Some(context) = &self.if_context {
                let condition = PutCondition { if_none_match: false, if_not_modified: true };
                condition.check(&self.engine.inner.context(self.name, context)?, seen, self.props)?;
            }
        }
        Ok(self.is_stale(seen).then_some(Unmet::Stale))
    }

    /// The first of these conditions that does not hold.
    pub(in crate::engine) fn unmet_among(&self, conditions: &Conditions, seen: &LiveCells) -> Option<Unmet> {
        let now = || Time(self.engine.inner.clock.wall().as_micros() as u64);
        conditions.check(seen, now).err().map(Unmet::Condition)
    }

    pub(super) fn is_stale(&self, seen: &LiveCells) -> bool {
        self.consistency
            .is_some_and(|it| it.check(&self.context.clone().unwrap_or_default(), seen, self.props).is_err())
    }

    /// Names the quorum that a failed write did not meet.
    pub(super) fn failure(&self, error: impl Into<EngineError>) -> EngineError {
        self.options.failure(self.props, error.into())
    }
}
