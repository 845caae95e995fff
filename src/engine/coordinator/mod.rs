//! Runs every put, delete and update. [`Coordinator::run`] lists the steps in order.
//!
//! A write has three stages. [`Change::validate`] needs no stored data. [`Change::resolve`] computes the delta under the
//! object's lock. [`Coordinator::commit`] stores the delta together with the idempotency key.

mod change;
mod permit;
mod result;
mod transaction;

use std::pin::pin;
use std::time::Duration;

pub(super) use self::change::{Change, Kind, Planned, Resolution, Size, Write};
use self::permit::ObjectPermit;
pub(crate) use self::transaction::Aborted;
pub(super) use self::transaction::{Transaction, TransactionKey};
use super::error::RefusedFor;
use super::idempotency::Once;
use super::large::Turn;
use super::reads::unhurried;
use super::{EngineError, SyncOnDrop};
use crate::domain::datatype::UpdateError;
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::value::ValueSink;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry::Expiry;
use crate::domain::object::ObjectError;
use crate::domain::precondition::Unmet;
use crate::domain::query::entries::MEMBERS_MAX;
use crate::domain::quorum::Level;
use crate::domain::refusal::{FinalRefusal, Reason};
use crate::domain::selection::{LiveCells, Selection};
use crate::store::used_keys::KeyedWrite;
use crate::store::{Demand, OtherDatacenters, Replication};
use crate::support::receipt::{ErrorClass, Receipt, StoreError};

/// How a write has ended.
#[must_use]
pub(super) enum Ending {
    Written,
    /// The write succeeded, but had nothing to change.
    Unchanged,
    /// An earlier attempt with the same idempotency key was applied.
    Replayed,
    /// A condition failed, and nothing was written.
    Unmet(Box<Unmet>),
    /// The validation failed, and nothing was written.
    Invalid(Box<EngineError>),
}

/// Holds the resources of one write. Keep it until the result is read, because dropping it starts a requested sync.
#[derive(Default)]
pub(super) struct Coordinator<'a> {
    permit: Option<ObjectPermit<'a>>,
    key: Once<'a>,
    sync: Option<SyncOnDrop<'a>>,
    /// Set if the write must reach the replicas of other datacenters.
    replication: Option<Box<dyn Replication + 'a>>,
    /// Whether the lock is released right after the commit, because even a read can wait for other datacenters.
    unlocks_early: bool,
    /// Set while the object's end is checked in the update's own read, which saves a separate read.
    assumes_alive: bool,
}

impl<'a> Coordinator<'a> {
    /// Runs a write, unless its result would not fit into the sink. The rarely used steps are boxed, because their
    /// futures are large.
    pub(super) async fn run(
        &mut self,
        write: &mut Write<'a>,
        change: &mut (impl Change + ?Sized),
        key: Option<KeyedWrite<'a>>,
        result: Option<&mut (dyn ValueSink + Send + '_)>,
        receipt: &mut Receipt,
    ) -> Result<Ending, EngineError> {
        let validated = change.validate(write);
        if let Some(key) = key {
            let reserving = write.engine.inner.reserve_key(key, write.props, write.guarantees, write.demand, receipt);
            match Box::pin(reserving).await {
                // An invalid update reports its validation error instead. Other key errors may hide an applied attempt.
                Err(EngineError::KeyReused) if validated.is_err() && write.kind.is_update() => {}
                reserved => self.key = reserved?,
            }
        }
        let datacenters = write.engine.datacenters();
        let ending = if self.key.is_repeated() {
            // A retry succeeds even if a change of the bucket's properties has made the write invalid.
            Ending::Replayed
        } else if let Once::Refused(refusal) = self.key {
            Ending::Unmet(Box::new(refused_before(refusal.reason, change.conditions())?))
        } else if let Err(error) = validated {
            Ending::Invalid(Box::new(error))
        } else {
            prepare(write, change, receipt).await?;
            if let Some(sink) = result {
                Box::pin(result::check(write, change, sink, receipt)).await?;
            }
            if let Some(datacenters) = datacenters {
                Box::pin(self.prepare_remote(write, datacenters)).await?;
            }
            let _admission = match write.expiry.is_on() {
                true => write.engine.inner.expiry_backlog.admit(1, write.demand.timeout).await?,
                false => None,
            };
            self.assumes_alive = write.expiry.is_on() && write.kind.is_update();
            loop {
                let turn = self.lock(write, change.size()).await?;
                if write.consistency.is_some() && Box::pin(is_late(write, receipt)).await? {
                    break Ending::Unmet(Box::new(Unmet::Stale));
                }
                // Pinning the large future here avoids moving it.
                if let Some(ending) = turn.run(pin!(self.commit(write, change, receipt))).await? {
                    break ending;
                }
                self.permit = None;
                self.assumes_alive = false;
            }
        };
        self.key = Once::Unkeyed;
        if let Some(datacenters) = datacenters {
            Box::pin(self.finish_remote(write, datacenters, &ending)).await.map_err(|error| write.failure(error))?;
        }
        Ok(ending)
    }

    /// Fetches the remote data that the write removes. If the write needs remote replicas, this checks that they
    /// respond, and lowers its demand to a local quorum. So an unconditional write never waits for them under its lock.
    async fn prepare_remote(
        &mut self,
        write: &mut Write<'a>,
        datacenters: &'a dyn OtherDatacenters,
    ) -> Result<(), EngineError> {
        let Write { name, demand, .. } = *write;
        match (write.kind, &write.context) {
            (Kind::Update | Kind::Replace, Some(context)) => datacenters.fetch_listed(name, context, demand).await?,
            (Kind::Put, _) | (Kind::Delete, Some(_)) => {
                let context = write.context.take().unwrap_or_default();
                write.context = Some(datacenters.fetch_replaced(name, Some(context), demand).await?);
            }
            (Kind::Delete, None) if write.props.keeps_siblings() && !demand.is_conditional => {
                write.fetched = Some(datacenters.fetch_replaced(name, None, demand).await?);
            }
            (Kind::Check, _) | (_, None) => {}
        }
        self.unlocks_early = !demand.is_conditional;
        if self.unlocks_early {
            self.replication = datacenters.check_replicas(name, demand).await.map_err(|error| write.failure(error))?;
        }
        if self.replication.is_some() {
            write.demand.level = Level::majority(demand.level.replicas);
        }
        Ok(())
    }

    /// Waits for write memory and the object's lock. Unless the object is assumed to be alive, this also removes it if
    /// it has expired.
    async fn lock(&mut self, write: &mut Write<'a>, size: Size) -> Result<Turn, EngineError> {
        let inner = &write.engine.inner;
        let turn = inner.large.permit(size.is_large, size.names_bytes, write.demand.timeout).await?;
        let bytes = size.content_bytes.saturating_add(size.names_bytes);
        if self.assumes_alive || !write.expiry.is_on() {
            self.permit = Some(inner.bare_permit(write.name, bytes, write.demand).await?);
            inner.check_clock(&write.expiry)?;
            return Ok(turn);
        }
        let mut permit = inner.permit(write.name, write.props, bytes, write.demand).await?;
        if write.kind == Kind::Delete && !write.demand.is_conditional && inner.must_claim_to_remove(&write.expiry) {
            let claiming = Box::pin(inner.claim_for_removal(permit, write.name, &write.expiry, write.demand));
            permit = claiming.await.map_err(|error| write.failure(error))?;
            write.demand.is_conditional = true;
            write.fetched = None;
        }
        self.permit = Some(permit);
        Ok(turn)
    }

    /// Reads the object, resolves the change and commits its delta. Returns `None` without resolving the change if an
    /// object that was assumed to be alive may have expired.
    async fn commit(
        &mut self,
        write: &Write<'a>,
        change: &mut (impl Change + ?Sized),
        receipt: &mut Receipt,
    ) -> Result<Option<Ending>, EngineError> {
        let Write { engine, name, props, demand, .. } = *write;
        self.sync = engine.inner.sync_on_write(props, write.guarantees.sync_on_write, receipt);
        let selections = select(write, change, self.assumes_alive);
        let (mut ending, mut latest, mut kept) = (None, None, None);
        let latest_arrival = self.key.attempt().and_then(|attempt| attempt.latest_arrival());
        let resolve = |seen: LiveCells| {
            if self.assumes_alive && may_have_expired(write, &seen) {
                return Ok(None);
            }
            latest = latest_acknowledgement(write, &seen);
            if let (Some(latest), Some(of_key)) = (latest, &latest_arrival) {
                of_key.get_or_init(|| Time(latest.as_micros().try_into().unwrap_or(u64::MAX)));
            }
            match change.resolve(write, seen)? {
                Ok(Some(delta)) if latest.is_some_and(|latest| Duration::from_micros(delta.dot.time.0) > latest) => {
                    Err(EngineError::Timeout)
                }
                Ok(delta) => {
                    ending = Some(if delta.is_some() { Ending::Written } else { Ending::Unchanged });
                    if may_meet_expired_duplicate(write) {
                        kept = delta.clone().map(Box::new);
                    }
                    Ok(delta)
                }
                Err(unmet) => {
                    ending = Some(Ending::Unmet(Box::new(unmet)));
                    Ok(None)
                }
            }
        };
        let race = if write.kind.is_update() { None } else { engine.race(name, props) };
        let mut written = match write.kind {
            Kind::Update => {
                engine.inner.update_once(name, selections, demand, self.key.attempt(), receipt, resolve).await
            }
            _ => engine.inner.overwrite(name, selections, demand, self.key.attempt(), receipt, resolve).await,
        };
        if let Some(delta) = kept.filter(|_| written.is_err()) {
            written = Box::pin(self.retry_duplicate(write, &delta, written, receipt)).await;
        }
        if let Some(race) = race {
            Box::pin(race.end(written.as_ref().copied(), demand)).await;
        }
        if write.guarantees.is_final {
            let unmet = if let Some(Ending::Unmet(unmet)) = &ending { Some(Ok(&**unmet)) } else { None };
            if let Some(reason) = written.as_ref().err().map(Err).or(unmet).and_then(final_reason) {
                Box::pin(engine.inner.use_key(&mut self.key, Some(FinalRefusal { entry: 0, reason }), receipt)).await?;
            }
        }
        written.map_err(|error| write.failure(error))?;
        if matches!(ending, Some(Ending::Written)) && latest.is_some_and(|latest| engine.inner.clock.wall() > latest) {
            // Another server may remove the expired object together with this update.
            receipt.note_uncertain();
            return Err(StoreError::Unanswered { wanted: 1, had: 0 }.into());
        }
        let had_nothing_to_do = match &ending {
            Some(Ending::Unmet(unmet)) => matches!(**unmet, Unmet::Missing(_)),
            other => matches!(other, Some(Ending::Unchanged)),
        };
        if had_nothing_to_do {
            // The key is still used, so that a retry cannot change anything either.
            Box::pin(engine.inner.use_key(&mut self.key, None, receipt)).await?;
        }
        Ok(ending)
    }

    /// Commits a delta again for as long as a unique index refuses it because of a map that has expired.
    async fn retry_duplicate(
        &mut self,
        Write { engine, name, demand, .. }: &Write<'a>,
        delta: &Delta,
        mut written: Result<bool, EngineError>,
        receipt: &mut Receipt,
    ) -> Result<bool, EngineError> {
        for _ in 0..MEMBERS_MAX {
            match &written {
                Err(error) if engine.inner.has_freed_duplicate(error, &[name]).await? => {}
                _ => break,
            }
            let resolve = |_| Ok(Some(delta.clone()));
            written = engine.inner.update_once(name, Vec::new(), *demand, self.key.attempt(), receipt, resolve).await;
        }
        written
    }

    /// Copies the write to other datacenters, if its quorum includes their replicas.
    async fn finish_remote(
        &mut self,
        write: &Write<'a>,
        datacenters: &dyn OtherDatacenters,
        ending: &Ending,
    ) -> Result<(), StoreError> {
        let requested = Demand { level: write.options.level(&write.engine.inner, write.props), ..write.demand };
        // `send` collects the writes to copy, so it is called under the lock.
        let sending = match (ending, &mut self.replication) {
            (Ending::Written, Some(replication)) => Some(replication.send()),
            // The request that did the work may have reached only the local replicas.
            (Ending::Replayed, _) | (Ending::Unchanged, Some(_)) => Some(datacenters.replicate(write.name, requested)),
            _ => None,
        };
        if self.unlocks_early {
            self.permit = None;
        }
        if let Some(sending) = sending { sending.await } else { Ok(()) }
    }

    /// Releases the lock after a [hurried](super::Inner::hurry) read of the result. If that read found no free memory, this
    /// returns `None`, and the caller may read again.
    pub(super) fn unlock_after<T>(
        &mut self,
        read: Result<T, StoreError>,
        write: &Write<'_>,
        receipt: &mut Receipt,
    ) -> Result<Option<T>, StoreError> {
        self.permit = None;
        unhurried(read, write.demand, receipt)
    }
}

/// Does the work of a write that cannot be done under its object's lock.
#[inline]
async fn prepare(
    write: &mut Write<'_>,
    change: &mut (impl Change + ?Sized),
    receipt: &mut Receipt,
) -> Result<(), EngineError> {
    if write.props.has_unique_index() && write.kind.is_update() {
        Box::pin(write.engine.inner.await_unique_indexes(&write.name.bucket, write.props, write.demand.timeout))
            .await?;
    }
    if write.has_riak_context() {
        Box::pin(write.translate_contexts(receipt)).await?;
        write.decode_context()?;
    }
    if let Some(preparing) = change.prepare(write) { preparing.await } else { Ok(()) }
}

#[inline]
fn may_meet_expired_duplicate(write: &Write<'_>) -> bool {
    write.expiry.is_on() && write.props.has_unique_index()
}

/// The cells that a write reads under its object's lock.
#[inline]
fn select(write: &Write<'_>, change: &(impl Change + ?Sized), assumes_alive: bool) -> Vec<Selection> {
    let mut selections = change.selections(write);
    if assumes_alive || (write.kind.is_update() && (write.expiry.has_deadlines() || has_grace(write))) {
        select_end(write, &mut selections);
    }
    selections
}

/// Checks whether the context of a strongly consistent put is already stale, before the put claims its object. With
/// several servers, a claim costs two transactions, and most puts to a busy key have a stale context.
async fn is_late(write: &Write<'_>, receipt: &mut Receipt) -> Result<bool, EngineError> {
    let guarantees = write.guarantees;
    if write.kind != Kind::Put || guarantees.is_conditional() || guarantees.is_final || !write.engine.is_shared() {
        return Ok(false);
    }
    write.engine.inner.consult_datacenters(write.name).await?;
    Ok(write.is_stale(&write.engine.inner.inspect_unexpired(write.name, write.props, receipt).await?.0.values.cells))
}

/// The reason to store for a final refusal, if the stored data has caused the refusal.
fn final_reason(refusal: Result<&Unmet, &EngineError>) -> Option<Reason> {
    match refusal {
        Ok(unmet) => Reason::of(unmet),
        Err(EngineError::Update(UpdateError::MemberNotPresent(_) | UpdateError::FieldNotPresent(_))) => {
            Some(Reason::NotPresent)
        }
        Err(EngineError::Store(StoreError::Duplicate(_))) => Some(Reason::Duplicate),
        Err(EngineError::Store(StoreError::Incomparable { .. })) => Some(Reason::WrongType),
        Err(
            EngineError::UpdateLimit(_)
            | EngineError::Object(ObjectError::TooLarge(_))
            | EngineError::Store(StoreError::ManyMembers { .. }),
        ) => Some(Reason::OverLimit),
        Err(error @ (EngineError::Document(_) | EngineError::InvalidDeadline(_))) => Some(match error.class() {
            ErrorClass::WrongType => Reason::WrongType,
            ErrorClass::OverLimit => Reason::OverLimit,
            _ => Reason::Invalid,
        }),
        Err(EngineError::Update(_) | EngineError::Object(_)) => Some(Reason::Conflict),
        Err(_) => None,
    }
}

impl EngineError {
    /// Whether every attempt with the same idempotency key is refused too, if the write asks for final refusals.
    pub(crate) fn is_final_refusal(&self) -> bool {
        matches!(self, Self::RefusedBefore { .. } | Self::RejectedInBatch) || final_reason(Err(self)).is_some()
    }
}

/// Repeats a final refusal.
#[cold]
fn refused_before(reason: Reason, conditions: &Conditions) -> Result<Unmet, EngineError> {
    let fault = match reason {
        Reason::Invalid => RefusedFor::Invalid,
        Reason::NotPresent => RefusedFor::NotPresent,
        Reason::OverLimit => RefusedFor::OverLimit,
        Reason::WrongType => RefusedFor::WrongType,
        Reason::Duplicate => RefusedFor::Duplicate,
        _ => RefusedFor::Conflict,
    };
    reason.unmet(conditions).ok_or(EngineError::RefusedBefore { fault })
}

/// Adds the cells that [`may_have_expired`] needs.
fn select_end(write: &Write<'_>, selections: &mut Vec<Selection>) {
    let insert = |selections: &mut Vec<Selection>, selection: Selection| {
        if let Err(at) = selections.binary_search(&selection) {
            selections.insert(at, selection);
        }
    };
    if !ends_by_register(&write.expiry) {
        Selection::values().into_iter().for_each(|selection| insert(selections, selection));
    }
    // A renewal has already selected the register.
    if let Some(register) = write.expiry.register()
        && !selections.iter().any(|it| matches!(it, Selection::Key(key) if key.is_same(register)))
    {
        insert(selections, Selection::Key(register.clone()));
    }
}

/// Without a TTL, the register alone shows that a map is alive.
fn ends_by_register(expiry: &Expiry) -> bool {
    expiry.ttl.is_none() && expiry.register().is_some()
}

fn end_of(Write { expiry, .. }: &Write<'_>, seen: &LiveCells) -> Option<Duration> {
    if ends_by_register(expiry) { expiry.map_deadline(seen.all()) } else { expiry.end(seen) }
}

fn may_have_expired(write: &Write<'_>, seen: &LiveCells) -> bool {
    write.engine.inner.has_passed(end_of(write, seen))
}

#[inline]
fn has_grace(write: &Write<'_>) -> bool {
    write.expiry.is_on() && write.kind.is_update() && write.engine.is_shared()
}

/// The time after which another server may remove the object together with this update.
#[inline]
fn latest_acknowledgement(write: &Write<'_>, seen: &LiveCells) -> Option<Duration> {
    let (inner, end) = (&write.engine.inner, has_grace(write).then(|| end_of(write, seen))??);
    let latest = end.checked_add(inner.update_grace()?);
    // During a partition, an update renews an object that looks expired. A removal spares updates that begin this late.
    latest.filter(|_| write.engine.datacenters().is_none() || !inner.has_passed(latest))
}
