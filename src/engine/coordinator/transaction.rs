//! Runs the writes of a transaction through the stages of a single write, under the locks of all their objects.
//!
//! Like a single write, a transaction takes its idempotency key, then its memory, and then the locks of its objects.

use std::pin::pin;
use std::time::Duration;

use super::change::{Kind, Planned, Size};
use super::{final_reason, may_meet_expired_duplicate, prepare, refused_before, select};
use crate::domain::datatype::condition::Conditions;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::idempotency::UsedKey;
use crate::domain::imported::{Generation, generation_of};
use crate::domain::precondition::Unmet;
use crate::domain::query::entries::MEMBERS_MAX;
use crate::domain::refusal::{FinalRefusal, Reason};
use crate::domain::selection::LiveCells;
use crate::engine::expiry::Removal;
use crate::engine::idempotency::Once;
use crate::engine::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN};
use crate::engine::read_view::ReadView;
use crate::engine::{Engine, EngineError};
use crate::store::used_keys::KeyedWrite;
use crate::support::fault;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::tally;

/// The limit on the memory of the rows that a transaction changes. These depend on the stored data too.
const ROWS_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(in crate::engine) struct Transaction<'e, 'a> {
    engine: &'e Engine,
    entries: Vec<Planned<'a>>,
}

/// The two records of a transaction's idempotency key.
#[derive(Clone, Copy)]
pub(in crate::engine) struct TransactionKey<'a> {
    /// Committed with the writes. Its id depends on the first of their buckets by name. Release 0.6.0 knows only this
    /// record, so it must stay for retries and merges that span an upgrade.
    pub(in crate::engine) outcome: KeyedWrite<'a>,
    /// Stored before the writes. Its id depends on the user, so it also stops a changed retry that has other buckets.
    pub(in crate::engine) claim: KeyedWrite<'a>,
}

/// Why a transaction has written nothing, unless the error says that its outcome is unknown.
pub(crate) struct Aborted {
    /// The position of the write that caused it, if one did.
    pub(crate) entry: Option<usize>,
    pub(crate) reason: Result<Unmet, EngineError>,
}

impl<E: Into<EngineError>> From<E> for Aborted {
    fn from(error: E) -> Self {
        Self { entry: None, reason: Err(error.into()) }
    }
}

impl Aborted {
    /// The refusal to store, if the stored data has caused it.
    fn final_refusal(&self) -> Option<FinalRefusal> {
        let reason = match &self.reason {
            Err(EngineError::Store(StoreError::TooLarge { .. } | StoreError::ManyRows { .. })) => Reason::OverLimit,
            reason => final_reason(reason.as_ref())?,
        };
        Some(FinalRefusal { entry: self.entry.map_or(u8::MAX, |entry| entry as u8), reason })
    }

    pub(in crate::engine) fn at<E: Into<EngineError>>(entry: usize) -> impl FnOnce(E) -> Self {
        move |error| Self { entry: Some(entry), reason: Err(error.into()) }
    }
}

/// A write that changes its object.
struct Resolved {
    entry: usize,
    delta: Delta,
    /// The copy from Riak that the write may replace.
    imported: Option<Generation>,
}

impl<'e, 'a> Transaction<'e, 'a> {
    pub(in crate::engine) fn new(engine: &'e Engine, mut entries: Vec<Planned<'a>>) -> Self {
        entries.iter_mut().for_each(|entry| entry.write.is_in_transaction = true);
        Self { engine, entries }
    }

    pub(in crate::engine) async fn run(
        mut self,
        key: Option<TransactionKey<'_>>,
        returns_objects: bool,
        receipt: &mut Receipt,
    ) -> Result<Option<ReadView<'e>>, Aborted> {
        let engine = self.engine;
        let inner = &engine.inner;
        let timeout = inner.options.request_timeout_default;
        let _timers: Vec<_> = self.entries.iter().map(|entry| tally::begin(entry.change.operation())).collect();
        let sync = |Planned { write, .. }: &Planned<'_>| inner.sync_on_write(write.props, None, receipt);
        let _sync = self.entries.iter().find_map(sync);

        let validated = self.validate();
        let mut once = match key.zip(self.entries.first()) {
            Some((key, Planned { write, .. })) => {
                inner.reserve_key(key.outcome, write.props, write.guarantees, write.demand, receipt).await?
            }
            None => Once::Unkeyed,
        };
        match once {
            Once::Repeated if returns_objects => {
                let names: Vec<_> = self.entries.iter().map(|entry| entry.write.name.clone()).collect();
                return Ok(Some(engine.read_view(&names, receipt).await?));
            }
            Once::Repeated => return Ok(None),
            Once::Refused(refusal) => return Err(self.refused_before(refusal)),
            Once::Unkeyed | Once::First { .. } => {}
        }
        let mut claim = self.reserve_claim(key, receipt).await?;
        let mut size = validated?;
        let _admission = match self.entries.iter().filter(|entry| entry.write.expiry.is_on()).count() {
            0 => None,
            expiring => inner.expiry_backlog.admit(expiring, timeout).await?,
        };
        self.prepare(&mut size, receipt).await?;

        let turn = inner.large.permit(size.is_large, size.names_bytes, timeout).await?;
        let is_locked = |entry: &&Planned<'_>| entry.write.kind != Kind::Check || !fault::is_planted("unlocked_checks");
        let names: Vec<_> = self.entries.iter().filter(is_locked).map(|entry| entry.write.name).collect();
        let _permit = inner.joint_permit(&names, size.content_bytes.saturating_add(size.names_bytes), timeout).await?;
        inner.use_key(&mut claim, None, receipt).await?;
        let committed = turn.run(pin!(self.commit(key.map(|key| key.outcome), receipt))).await;
        let now = match committed {
            Ok(now) => now,
            Err(aborted) => {
                if let Some(refusal) = aborted.final_refusal() {
                    inner.use_key(&mut once, Some(refusal), receipt).await?;
                }
                return Err(aborted);
            }
        };
        Ok(returns_objects.then(|| ReadView::at(engine, now, receipt)).transpose()?)
    }

    /// Fails if another transaction has used the idempotency key.
    async fn reserve_claim<'k>(
        &self,
        key: Option<TransactionKey<'k>>,
        receipt: &mut Receipt,
    ) -> Result<Once<'k>, EngineError>
    where
        'e: 'k,
    {
        let Some((key, Planned { write, .. })) = key.zip(self.entries.first()) else { return Ok(Once::Unkeyed) };
        let mut of_claim = Receipt::default();
        let claim =
            self.engine.inner.reserve_key(key.claim, write.props, write.guarantees, write.demand, &mut of_claim);
        // An earlier attempt may have stored the claim and then failed, so finding the claim is not a replay.
        claim.await.inspect_err(|_| receipt.absorb(of_claim))
    }

    /// Validates each write, and adds up their sizes.
    fn validate(&mut self) -> Result<Size, Aborted> {
        let mut total = Size::default();
        for (at, entry) in self.entries.iter_mut().enumerate() {
            entry.validate().map_err(Aborted::at(at))?;
            let size = entry.change.size();
            total.content_bytes += size.content_bytes;
            total.names_bytes = total.names_bytes.saturating_add(size.names_bytes);
            total.elements += size.elements;
        }
        total.is_large =
            total.elements > LARGE_ELEMENTS_MIN || total.content_bytes.max(total.names_bytes) > LARGE_BYTES_MIN;
        Ok(total)
    }

    /// Does the work that cannot be done under the locks.
    async fn prepare(&mut self, size: &mut Size, receipt: &mut Receipt) -> Result<(), Aborted> {
        for (at, Planned { write, change, .. }) in self.entries.iter_mut().enumerate() {
            // Waiting for more memory while an earlier write holds some could deadlock with another transaction.
            write.may_wait_for_memory = !size.has_edit;
            prepare(write, &mut **change, receipt).await.map_err(Aborted::at(at))?;
            let prepared = change.size();
            size.is_large |= prepared.is_large;
            size.has_edit |= prepared.has_edit;
        }
        Ok(())
    }

    /// Resolves all writes, and commits their deltas. Returns the time by which objects had expired.
    async fn commit(&mut self, key: Option<KeyedWrite<'_>>, receipt: &mut Receipt) -> Result<Duration, Aborted> {
        let inner = &self.engine.inner;
        let now = self.remove_expired().await?;
        let mut resolved = Vec::with_capacity(self.entries.len());
        for entry in 0..self.entries.len() {
            resolved.extend(self.resolve(entry, receipt).await?);
        }
        let written: Vec<_> = resolved.iter().map(|it| (&self.entries[it.entry].write, it.imported)).collect();
        let key = key.map(|KeyedWrite { id, fingerprint, .. }| UsedKey { id, fingerprint, time: inner.clock.now() });
        self.commit_resolved(resolved, key, receipt).await?;
        for (write, imported) in written {
            if let Some(imported) = imported {
                inner.note_written(write.name, imported, receipt).await?;
            }
            if write.kind == Kind::Delete {
                self.engine.find_tombstones(write.name, receipt).await?;
            }
        }
        Ok(now)
    }

    async fn commit_resolved(
        &self,
        resolved: Vec<Resolved>,
        key: Option<UsedKey>,
        receipt: &mut Receipt,
    ) -> Result<(), Aborted> {
        let inner = &self.engine.inner;
        let entries: Vec<_> = resolved.iter().map(|it| it.entry).collect();
        let names: Vec<_> = entries.iter().map(|entry| self.entries[*entry].write.name).collect();
        let mut deltas: Vec<_> =
            resolved.into_iter().zip(&names).map(|(it, name)| ((*name).clone(), it.delta)).collect();
        let mut retries =
            if self.entries.iter().any(|it| may_meet_expired_duplicate(&it.write)) { MEMBERS_MAX } else { 0 };
        loop {
            let sent = if retries > 0 { deltas.clone() } else { std::mem::take(&mut deltas) };
            let Err(error) = inner.commit_together(sent, key, ROWS_BYTES_MAX, receipt) else { return Ok(()) };
            if retries == 0 || !inner.has_freed_duplicate(&error, &names).await? {
                let write =
                    if let EngineError::Store(StoreError::Duplicate(it)) = &error { Some(it.write) } else { None };
                return Err(Aborted { entry: write.map(|write| entries[write]), reason: Err(error) });
            }
            retries -= 1;
        }
    }

    /// Chooses one time for all objects, and removes those that have expired by then. The others count as alive.
    async fn remove_expired(&self) -> Result<Duration, Aborted> {
        let inner = &self.engine.inner;
        let now = inner.clock.wall();
        let writes = self.entries.iter().map(|entry| &entry.write).enumerate();
        for (at, write) in writes.filter(|(_, write)| write.expiry.is_on()) {
            let removing = async {
                inner.check_clock(&write.expiry)?;
                let end = inner.read_end(write.name, &write.expiry, &mut Receipt::default()).await?;
                if end.is_none_or(|end| now <= end) {
                    return Ok(());
                }
                let expiry = (&write.expiry, Duration::ZERO);
                match inner.remove_expired(write.name, expiry, Time::default(), write.demand).await? {
                    Removal::Gone => Ok(()),
                    Removal::Alive | Removal::Undecided => Err(EngineError::WrongClock),
                }
            };
            Box::pin(removing).await.map_err(Aborted::at(at))?;
        }
        Ok(now)
    }

    async fn resolve(&mut self, entry: usize, receipt: &mut Receipt) -> Result<Option<Resolved>, Aborted> {
        let Planned { write, change, .. } = &mut self.entries[entry];
        let selections = select(write, &**change, false);
        let mut imported = None;
        let mut resolution = Ok(None);
        let resolve = |seen: LiveCells| {
            imported = generation_of(&seen).filter(|_| write.kind != Kind::Update);
            resolution = change.resolve(write, seen)?;
            Ok(None)
        };
        let reading = self.engine.inner.update(write.name, selections, write.demand, receipt, resolve);
        reading.await.map_err(|error| Aborted::at(entry)(write.failure(error)))?;
        if fault::is_planted("unlocked_checks") {
            // This gives other transactions the chance to reveal the fault.
            tokio::task::yield_now().await;
        }
        match resolution {
            Ok(delta) => Ok(delta.map(|delta| Resolved { entry, delta, imported })),
            Err(Unmet::Missing(_)) => Ok(None),
            Err(unmet) => Err(Aborted { entry: Some(entry), reason: Ok(unmet) }),
        }
    }

    fn refused_before(&self, FinalRefusal { entry, reason }: FinalRefusal) -> Aborted {
        let refused = self.entries.get(usize::from(entry));
        let conditions = refused.map_or(Conditions::NONE, |it| it.change.conditions());
        Aborted { entry: refused.map(|_| entry.into()), reason: refused_before(reason, conditions) }
    }
}
