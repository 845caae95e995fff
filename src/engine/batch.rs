//! Runs the writes of a batch that is not atomic. The writes to one object keep their order.
//!
//! A changed batch must not apply a write twice under the batch's idempotency key.
//! The writes to one object are numbered, and each number has its own stored key. A changed batch can move an applied
//! write to an unused number. To detect this, a write runs only if all lower numbers are used by the same writes as in
//! this batch. A rejected write would leave its number unused, so it stores a *placeholder* there if more writes follow.
//! A retry of the rejected write finds the placeholder and fails, because it must not run after those later writes.
//! For that reason, a rejected write with its own idempotency key stores a placeholder too, under that key.

use std::sync::OnceLock;

use ahash::HashMap;
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::consume_budget;

use super::{Engine, EngineError, Guarantees, Turn, UpdatedObject, WriteRequest, decode_aside};
use crate::domain::idempotency::{Fingerprint, IdempotencyKey};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::precondition::Unmet;
use crate::support::join::join_all;
use crate::support::receipt::Receipt;

/// The number of writes that run concurrently.
const WRITES_TOGETHER: usize = 16;

/// A part of a batch that runs on another thread has at least this many writes.
const PART_WRITES_MIN: usize = 64;
const PARTS_MAX: usize = 4;

impl Engine {
    /// The size of the consecutive parts of a batch that may run in parallel, as batches of their own.
    pub(crate) fn batch_part_size(&self, bucket: &BucketName, keys: Vec<&Bytes>) -> usize {
        let workers = Handle::current().metrics().num_workers();
        let size = keys.len().div_ceil((keys.len() / PART_WRITES_MIN).clamp(1, workers.min(PARTS_MAX)));
        let mut parts = HashMap::default();
        let mut are_apart =
            || keys.iter().enumerate().all(|(at, key)| *parts.entry(key).or_insert(at / size) == at / size);
        // With a unique index, the outcome of a write depends on the earlier writes to other maps.
        let is_independent = || self.buckets().props(bucket).is_some_and(|props| !props.has_unique_index());
        if size < keys.len() && is_independent() && are_apart() { size } else { keys.len() }
    }
}

/// The writes of a batch, which a front end parses only when they run.
pub(crate) trait BatchWrites: Sync {
    type Error: BatchError;

    /// Parses a write. The caller keeps the turn for as long as it has the request.
    fn parse(
        &self,
        at: usize,
        name: &ObjectName,
        guarantees: &Guarantees,
    ) -> impl Future<Output = Result<(WriteRequest, Turn), Self::Error>> + Send;

    /// Identifies a write even if it is invalid.
    fn digest(&self, at: usize) -> u64;

    /// The write's own idempotency key, if it has a valid one.
    fn own_key(&self, at: usize) -> Option<IdempotencyKey>;
}

/// A front end's error for one write.
pub(crate) trait BatchError: From<EngineError> + Clone + Send + Sync {
    fn of_unmet(unmet: Unmet, lacks_context: bool) -> Self;

    fn is_key_reused(&self) -> bool;

    /// Whether the write itself caused the error, and not the state of the server.
    fn is_rejection(&self) -> bool;

    /// The error of the later writes to the same object, which are skipped because of this error.
    fn for_later_writes(&self) -> Self;
}

pub(crate) struct BatchEntry {
    pub(crate) key: Bytes,
    pub(crate) size_bytes: usize,
    /// Whether the write has its own idempotency key, instead of one derived from the batch's.
    pub(crate) has_own_key: bool,
}

pub(crate) enum BatchResult<E> {
    Attempted(Attempt<E>),
    /// The batch has stopped because the write at this position failed.
    Skipped(usize),
}

type Attempt<E> = (Result<Option<UpdatedObject>, E>, Receipt);

pub(crate) struct Batch<'a, W: BatchWrites> {
    engine: &'a Engine,
    bucket: &'a BucketName,
    writes: &'a W,
    /// Each entry with its number in its object's sequence.
    entries: Vec<(BatchEntry, u32)>,
    sequences: HashMap<Bytes, Sequence<W::Error>>,
    guarantees: Guarantees,
    stops_on_failure: bool,
    done: usize,
    failed: Option<usize>,
}

/// The writes of a batch that go to one object.
struct Sequence<E> {
    /// The position of the last one in the batch.
    last: usize,
    /// The number of those that have no idempotency key of their own.
    length: u32,
    /// The error for the remaining ones among them, if the batch's idempotency key was misused.
    refusal: OnceLock<E>,
    /// The error for all remaining writes, if the server has failed.
    failure: OnceLock<E>,
}

impl<'a, W: BatchWrites> Batch<'a, W> {
    pub(crate) fn new(
        engine: &'a Engine,
        bucket: &'a BucketName,
        (writes, entries): (&'a W, Vec<BatchEntry>),
        mut guarantees: Guarantees,
        stops_on_failure: bool,
    ) -> Self {
        if let Some(key) = guarantees.idempotency_key.as_mut().filter(|_| stops_on_failure) {
            // Otherwise, a second transfer with the same key would replay the first debit and credit another account.
            key.batch = Some(entries.iter().fold(&mut Fingerprint::new(), |hash, it| hash.bytes(&it.key)).finish());
        }
        let mut sequences = HashMap::with_capacity_and_hasher(entries.len(), Default::default());
        let number = |(at, entry): (usize, BatchEntry)| {
            let new = Sequence { last: at, length: 0, refusal: OnceLock::new(), failure: OnceLock::new() };
            let sequence = sequences.entry(entry.key.clone()).or_insert(new);
            let number = sequence.length;
            sequence.last = at;
            sequence.length += u32::from(!entry.has_own_key);
            (entry, number)
        };
        let entries = entries.into_iter().enumerate().map(number).collect();
        Self { engine, bucket, writes, entries, sequences, guarantees, stops_on_failure, done: 0, failed: None }
    }

    /// Runs the next writes, and returns their results in order. Returns none at the end.
    pub(crate) async fn next(&mut self, receipt: &mut Receipt) -> Vec<BatchResult<W::Error>> {
        let (first, end) = (self.done, self.entries.len());
        if first == 0
            && self.stops_on_failure
            && let Some((failed, error)) = self.find_invalid(receipt).await
        {
            let mut results: Vec<_> = (1..end).map(|_| BatchResult::Skipped(failed)).collect();
            results.insert(failed, BatchResult::Attempted((Err(error), Receipt::default())));
            self.done = end;
            return results;
        }
        if let Some(failed) = self.failed {
            self.done = end;
            return (first..end).map(|_| BatchResult::Skipped(failed)).collect();
        }
        // An updated object holds memory until it is in the response.
        let together_max = if self.guarantees.returns_object || self.stops_on_failure { 1 } else { WRITES_TOGETHER };
        let is_new = |at: &usize| self.entries[first..*at].iter().all(|it| it.0.key != self.entries[*at].0.key);
        self.done += (first..end).take(together_max).take_while(is_new).count();
        let outcomes = join_all((first..self.done).map(|at| self.run(at))).await;
        if let Some(outcome) = outcomes.first().filter(|_| self.stops_on_failure) {
            self.failed = failure(outcome).map(|_| first);
            self.guarantees.is_retry |= outcome.1.is_replayed();
        }
        outcomes.into_iter().map(BatchResult::Attempted).collect()
    }

    fn name(&self, at: usize) -> ObjectName {
        ObjectName { bucket: self.bucket.clone(), key: self.entries[at].0.key.clone() }
    }

    /// The idempotency key that a write derives from the batch's, unless it has its own.
    fn derived_key(&self, at: usize) -> Option<IdempotencyKey> {
        let (entry, number) = &self.entries[at];
        let key = self.guarantees.idempotency_key.as_ref().filter(|_| !entry.has_own_key)?;
        Some(key.nth(*number, self.sequences[&entry.key].length))
    }

    async fn parse(&self, at: usize, name: &ObjectName) -> Result<(WriteRequest, Turn), W::Error> {
        let guarantees = Guarantees { idempotency_key: self.derived_key(at), ..self.guarantees.clone() };
        self.writes.parse(at, name, &guarantees).await
    }

    async fn attempt(&self, at: usize) -> Attempt<W::Error> {
        let (name, mut receipt) = (self.name(at), Receipt::default());
        let result = async {
            let (request, _turn) = self.parse(at, &name).await?;
            let lacks_context = request.lacks_context();
            let outcome = self.engine.write(&name, request, None, &mut receipt).await?;
            outcome.into_object().map_err(|unmet| W::Error::of_unmet(unmet, lacks_context))
        };
        (result.await, receipt)
    }

    /// Makes a write, and stores a placeholder if it is rejected in the middle of its sequence.
    async fn run(&self, at: usize) -> Attempt<W::Error> {
        let (entry, _) = &self.entries[at];
        let sequence = &self.sequences[&entry.key];
        if let Some(error) = sequence.refusal.get().filter(|_| !entry.has_own_key).or(sequence.failure.get()) {
            return (Err(error.clone()), Receipt::default());
        }
        let refuse_rest = |cause: &W::Error| {
            if !cause.is_rejection() {
                sequence.failure.get_or_init(|| cause.for_later_writes());
            } else if !entry.has_own_key {
                sequence.refusal.get_or_init(|| cause.for_later_writes());
            }
        };
        let mut outcome = self.attempt(at).await;
        // A final refusal has used the key, as a placeholder would.
        let needs_placeholder = (entry.has_own_key || self.guarantees.idempotency_key.is_some())
            && at < sequence.last
            && !self.stops_on_failure
            && !outcome.1.has_final_refusal;
        let Some(error) = failure(&outcome) else { return outcome };
        let was_used = error.is_key_reused();
        if needs_placeholder && error.is_rejection() {
            match Box::pin(self.store_placeholder(at)).await {
                Ok(()) if was_used => outcome.0 = Err(EngineError::RejectedInBatch.into()),
                Ok(()) => {}
                // A concurrent retry may have applied this write after it was rejected here.
                Err(error @ EngineError::KeyReused) if !was_used => {
                    outcome = self.attempt(at).await;
                    if failure(&outcome).is_some() && !outcome.1.has_final_refusal {
                        refuse_rest(&error.into());
                    }
                }
                Err(error) => {
                    let error = W::Error::from(error);
                    refuse_rest(&error);
                    if was_used {
                        outcome.0 = Err(error);
                    }
                }
            }
        }
        // A retry must not apply this write after the later ones.
        let ends_sequence = |error: &&W::Error| !error.is_rejection() || needs_placeholder && error.is_key_reused();
        if let Some(error) = failure(&outcome).filter(ends_sequence) {
            refuse_rest(error);
        }
        outcome
    }

    async fn store_placeholder(&self, at: usize) -> Result<(), EngineError> {
        let idempotency_key = self.derived_key(at).or_else(|| self.writes.own_key(at));
        let guarantees = Guarantees { idempotency_key, ..Guarantees::default() };
        self.engine.store_placeholder(&self.name(at), &guarantees, self.writes.digest(at)).await
    }

    /// Runs the checks that need no stored data for all writes but the first, which fails by itself if it is invalid.
    /// Returns the write that prevents the batch from starting.
    async fn find_invalid(&self, receipt: &mut Receipt) -> Option<(usize, W::Error)> {
        for (at, (entry, _)) in self.entries.iter().enumerate().skip(1) {
            consume_budget().await;
            let name = self.name(at);
            let validate =
                |(request, _turn)| Ok(decode_aside(entry.size_bytes, || self.engine.validate(&name, request))?);
            let Err(error) = self.parse(at, &name).await.and_then(validate) else { continue };
            // If an earlier attempt has begun, the write was valid then, and the results must show what was applied.
            return match self.has_begun(receipt).await {
                Ok(has_begun) => (!has_begun).then_some((at, error)),
                Err(of_first) => Some((0, of_first)),
            };
        }
        None
    }

    async fn has_begun(&self, receipt: &mut Receipt) -> Result<bool, W::Error> {
        let (name, mut of_first) = (self.name(0), Receipt::default());
        let (request, _turn) = self.parse(0, &name).await?;
        let was_applied = self.engine.was_applied(&name, request, &mut of_first).await;
        receipt.absorb(of_first);
        Ok(was_applied?)
    }
}

/// The error of a write that is not known to be applied.
fn failure<E>((result, receipt): &Attempt<E>) -> Option<&E> {
    result.as_ref().err().filter(|_| !receipt.is_applied())
}
