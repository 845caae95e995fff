//! Runs writes of any kind, alone or as a transaction.

use std::sync::Arc;

use bytes::Bytes;

use super::coordinator::{
    Aborted, Change, Coordinator, Ending, Kind, Planned, Resolution, Transaction, TransactionKey, Write,
};
use super::put::WriteOutcome;
use super::read_view::ReadView;
use super::requirements::Requirements;
use super::{
    DataTypeBucket, DeleteRequest, Engine, EngineError, Guarantees, PutRequest, Update, UpdateGuarantees,
    UpdateOutcome, UpdatedObject, WriteOptions,
};
use crate::domain::datatype::condition::Conditions;
use crate::domain::datatype::value::ValueSink;
use crate::domain::idempotency::{Fingerprint, IdempotencyKey};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::metadata::MetadataSize;
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::used_keys::KeyedWrite;
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;

pub(crate) enum Action {
    Put(PutRequest),
    Update(DataTypeBucket, Update),
    Delete(DeleteRequest),
    /// Checks the conditions, and writes nothing.
    Check,
}

/// A write of any kind. Only updates, deletes and checks can have conditions on fields.
pub(crate) struct WriteRequest {
    pub(crate) action: Action,
    pub(crate) guarantees: UpdateGuarantees,
}

impl WriteRequest {
    pub(crate) fn lacks_context(&self) -> bool {
        matches!(&self.action, Action::Put(put) if put.context.is_none())
    }
}

impl UpdateOutcome {
    /// The object that was opened for the response, if any. Deleting a missing object counts as a success.
    pub(crate) fn into_object(self) -> Result<Option<UpdatedObject>, Unmet> {
        match self {
            Self::AppliedAndOpened(object) => Ok(Some(object)),
            Self::Applied | Self::AppliedAndRead(_) | Self::Unmet(Unmet::Missing(_)) => Ok(None),
            Self::Unmet(unmet) => Err(unmet),
        }
    }
}

/// The writes of a transaction. They are counted as they are parsed, because parsed writes need much more memory than
/// their text.
#[derive(Default)]
pub(crate) struct TransactionWrites {
    writes: Vec<(ObjectName, WriteRequest)>,
    elements: usize,
    names_bytes: usize,
}

impl TransactionWrites {
    /// # Errors
    /// When the writes together exceed the limits of one update.
    pub(crate) fn push(&mut self, engine: &Engine, name: ObjectName, request: WriteRequest) -> Result<(), Aborted> {
        let limits = engine.inner.options.update_limits;
        let (elements, names_bytes) = match &request.action {
            Action::Update(_, update) => limits.measure(&update.operation).map_err(Aborted::at(self.writes.len()))?,
            Action::Put(put) => {
                let size = MetadataSize::of(&name, &put.content, &put.indexes);
                (size.elements, size.names_bytes)
            }
            Action::Delete(_) | Action::Check => (0, 0),
        };
        self.elements += elements;
        self.names_bytes = self.names_bytes.saturating_add(names_bytes);
        if self.elements > limits.elements_max || self.names_bytes > limits.names_size_bytes_max {
            return Err(EngineError::LargeTransaction { elements_max: limits.elements_max }.into());
        }
        self.writes.push((name, request));
        Ok(())
    }
}

impl Engine {
    /// Makes one write. An update is refused if `sink` could not take its result.
    pub(crate) async fn write(
        &self,
        name: &ObjectName,
        WriteRequest { action, guarantees }: WriteRequest,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<UpdateOutcome, EngineError> {
        let outcome = match action {
            Action::Update(bucket, update) => {
                return self.update(name, &bucket, update, &guarantees, sink, receipt).await;
            }
            Action::Put(request) => self.put(name, request, &guarantees.write, None, receipt).await?,
            Action::Delete(request) => {
                self.delete_if(name, request, &guarantees.write, &guarantees.conditions, receipt).await?
            }
            Action::Check => Box::pin(self.check_alone(name, &guarantees, receipt)).await?,
        };
        Ok(match outcome {
            WriteOutcome::Applied | WriteOutcome::AppliedAndRead(_) => UpdateOutcome::Applied,
            WriteOutcome::Unmet(unmet) => UpdateOutcome::Unmet(unmet),
        })
    }

    async fn check_alone(
        &self,
        name: &ObjectName,
        guarantees: &UpdateGuarantees,
        receipt: &mut Receipt,
    ) -> Result<WriteOutcome, EngineError> {
        let props = self.plain_props(&name.bucket)?;
        let Planned { mut write, mut change, key } =
            self.plan_check(name, &props, &guarantees.write, &guarantees.conditions);
        let mut coordinator = Coordinator::default();
        match coordinator.run(&mut write, &mut change, key, None, receipt).await? {
            Ending::Written | Ending::Unchanged | Ending::Replayed => Ok(WriteOutcome::Applied),
            Ending::Unmet(unmet) => Ok(WriteOutcome::Unmet(*unmet)),
            Ending::Invalid(error) => Err(*error),
        }
    }

    /// Runs the checks of a write that need no stored data.
    pub(super) fn validate(&self, name: &ObjectName, request: WriteRequest) -> Result<(), EngineError> {
        let props = self.props_for(name, &request.action)?;
        self.plan(name, &props, request.action, &request.guarantees)?.validate()
    }

    /// Whether an earlier attempt of a write, with the same idempotency key, was applied.
    pub(super) async fn was_applied(
        &self,
        name: &ObjectName,
        request: WriteRequest,
        receipt: &mut Receipt,
    ) -> Result<bool, EngineError> {
        let props = self.props_for(name, &request.action)?;
        let Planned { write, key, .. } = self.plan(name, &props, request.action, &request.guarantees)?;
        let Some(key) = key else { return Ok(false) };
        Ok(self.inner.reserve_key(key, &props, write.guarantees, write.demand, receipt).await?.is_repeated())
    }

    /// # Errors
    /// When the store has no transactions.
    pub(crate) fn check_transactions(&self) -> Result<(), EngineError> {
        self.inner.local().map(drop)
    }

    /// Applies all writes or none. Their objects must be distinct. If there is an idempotency key, all writes
    /// must have it too. If `returns_objects` is set, this returns the state in which the transaction ended.
    pub(crate) async fn transact(
        &self,
        TransactionWrites { writes, .. }: TransactionWrites,
        key: Option<&IdempotencyKey>,
        user: Option<&str>,
        returns_objects: bool,
        receipt: &mut Receipt,
    ) -> Result<Option<ReadView<'_>>, Aborted> {
        let mut subjects = Vec::with_capacity(writes.len());
        let mut actions = Vec::with_capacity(writes.len());
        for (entry, (name, WriteRequest { action, guarantees })) in writes.into_iter().enumerate() {
            let props = self.props_for(&name, &action).map_err(Aborted::at(entry))?;
            subjects.push((name, props, guarantees));
            actions.push(action);
        }
        let mut entries = Vec::with_capacity(subjects.len());
        for ((name, props, guarantees), action) in subjects.iter().zip(actions) {
            entries.push(self.plan(name, props, action, guarantees).map_err(Aborted::at(entries.len()))?);
        }

        // Both ids of the idempotency key belong to an object with an empty key, which no other write has.
        let owner = |bucket| ObjectName { bucket, key: Bytes::new() };
        let bucket = subjects.iter().map(|(name, ..)| &name.bucket).min_by_key(|it| (&it.bucket_type, &it.bucket));
        let of_user = || BucketName { bucket_type: Bytes::new(), bucket: user.unwrap_or_default().to_owned().into() };
        let owners = bucket.filter(|_| key.is_some()).map(|bucket| [bucket.clone(), of_user()].map(owner));
        let key = owners.as_ref().zip(key).map(|(owners, key)| {
            let fingerprint = fingerprint(entries.iter().filter_map(|entry| entry.key.as_ref()));
            let [outcome, claim] = owners.each_ref().map(|name| KeyedWrite { name, id: key.id_for(name), fingerprint });
            TransactionKey { outcome, claim }
        });
        Transaction::new(self, entries).run(key, returns_objects, receipt).await
    }

    fn props_for(&self, name: &ObjectName, action: &Action) -> Result<Arc<BucketProps>, EngineError> {
        if let Action::Update(bucket, _) = action { Ok(bucket.props.clone()) } else { self.plain_props(&name.bucket) }
    }

    fn plan<'a>(
        &'a self,
        name: &'a ObjectName,
        props: &'a BucketProps,
        action: Action,
        guarantees: &'a UpdateGuarantees,
    ) -> Result<Planned<'a>, EngineError> {
        let UpdateGuarantees { write: of_write, conditions, .. } = guarantees;
        Ok(match action {
            Action::Put(request) => self.plan_put(name, props, request, of_write).boxed(),
            Action::Update(bucket, update) => {
                let data_type = bucket.check_accepts(&update.operation)?;
                self.plan_update(name, (props, data_type), update, guarantees).boxed()
            }
            Action::Delete(request) => self.plan_delete(name, props, request, of_write, conditions).boxed(),
            Action::Check => self.plan_check(name, props, of_write, conditions).boxed(),
        })
    }

    fn plan_check<'a>(
        &'a self,
        name: &'a ObjectName,
        props: &'a BucketProps,
        guarantees: &'a Guarantees,
        conditions: &'a Conditions,
    ) -> Planned<'a, Check<'a>> {
        let mut write = Write::new(self, Kind::Check, name, props, None, WriteOptions::default(), guarantees);
        write.demand.is_conditional = true;
        Planned {
            write,
            change: Check(Requirements::new(conditions)),
            key: guarantees.keyed(name, None, |hash| hash.bytes(b"check").requirements(conditions, false)),
        }
    }
}

/// Fingerprints are stored, so this must not change. The id of each write's key covers the name of its object.
fn fingerprint<'a>(writes: impl Iterator<Item = &'a KeyedWrite<'a>>) -> u64 {
    let mut hash = Fingerprint::new();
    writes.fold(hash.bytes(b"transaction"), |hash, write| hash.bytes(&write.id).number(write.fingerprint)).finish()
}

struct Check<'a>(Requirements<'a>);

impl Change for Check<'_> {
    fn validate(&mut self, write: &mut Write<'_>) -> Result<(), EngineError> {
        if !self.conditions().is_empty() {
            write.engine.check_consistency()?;
        }
        write.engine.inner.check_name(write.name)
    }

    fn conditions(&self) -> &Conditions {
        self.0.conditions
    }

    fn operation(&self) -> Operation {
        Operation::Get
    }

    fn selections(&self, _: &Write<'_>) -> Vec<Selection> {
        self.0.selections()
    }

    fn resolve(&mut self, write: &Write<'_>, seen: LiveCells) -> Result<Resolution, EngineError> {
        Ok(self.0.unmet(write, &seen)?.map_or(Ok(None), Err))
    }
}
