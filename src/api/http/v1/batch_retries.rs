//! Prevents a changed batch from applying a write twice under the same `Idempotency-Key` header.
//!
//! The writes to one object are numbered, and each number has its own stored key. A changed batch can move an applied
//! write to an unused number. To detect this, a write runs only if all lower numbers are used by the same writes as in
//! this batch. A rejected write would leave its number unused, so it stores a *placeholder* there if more writes follow.
//! A retry of the rejected write finds the placeholder and fails, because it must not run after those later writes.

use std::sync::OnceLock;

use crate::api::http::problem::{Code, Problem};
use crate::api::json::raw::Raw;
use crate::domain::idempotency::{Fingerprint, IdempotencyKey};
use crate::domain::key::ObjectName;
use crate::engine::{Engine, Guarantees, decode_aside};
use crate::support::receipt::Receipt;

/// Deeper JSON is hashed as text. This bounds the recursion, which scans the text once per level.
const DIGEST_DEPTH_MAX: usize = 32;

const REJECTED_BEFORE: &str = "this write was rejected when the batch was first sent, and was not applied: to try it \
                               again, use a new idempotency key";

/// The writes of a batch that go to one object and use the request's idempotency key.
pub(super) struct Sequence {
    /// No write follows a failed one, so no placeholder is needed.
    stops_on_failure: bool,
    /// The error for all remaining writes.
    refusal: OnceLock<(Code, String)>,
}

/// One write of a [`Sequence`].
pub(super) struct Step<'a> {
    pub(super) name: &'a ObjectName,
    pub(super) key: IdempotencyKey,
    pub(super) json: Raw<'a>,
    pub(super) is_last: bool,
}

type Outcome<T> = (Result<T, Problem>, Receipt);

impl Sequence {
    pub(super) fn new(stops_on_failure: bool) -> Self {
        Self { stops_on_failure, refusal: OnceLock::new() }
    }

    /// Runs the next write. `write` makes one attempt with the given idempotency key.
    pub(super) async fn run<T, F: Future<Output = Outcome<T>>>(
        &self,
        engine: &Engine,
        step: Step<'_>,
        write: impl Fn(IdempotencyKey) -> F,
    ) -> Outcome<T> {
        if let Some((code, detail)) = self.refusal.get() {
            return (Err(Problem::new(*code, detail)), Receipt::default());
        }
        let mut outcome = write(step.key.clone()).await;
        // A final refusal has used the key, as a placeholder would.
        let needs_placeholder = !step.is_last && !self.stops_on_failure && !outcome.1.has_final_refusal;
        let Some(problem) = failure(&outcome).filter(|_| needs_placeholder) else {
            return outcome;
        };
        let was_used = problem.code() == Code::KEY_REUSED;
        if problem.status().is_client_error() {
            match Box::pin(step.store_placeholder(engine)).await {
                Ok(()) if was_used => outcome.0 = Err(Problem::new(Code::CONFLICT, REJECTED_BEFORE)),
                Ok(()) => {}
                // A concurrent retry may have applied this write after it was rejected here.
                Err(problem) if problem.code() == Code::KEY_REUSED && !was_used => {
                    outcome = write(step.key.clone()).await;
                    if failure(&outcome).is_some() && !outcome.1.has_final_refusal {
                        self.refuse_rest(&problem);
                    }
                }
                Err(problem) if was_used => {
                    self.refuse_rest(&problem);
                    outcome.0 = Err(problem);
                }
                Err(problem) => self.refuse_rest(&problem),
            }
        }
        let ends_sequence =
            |problem: &&Problem| problem.status().is_server_error() || problem.code() == Code::KEY_REUSED;
        if let Some(problem) = failure(&outcome).filter(ends_sequence) {
            self.refuse_rest(problem);
        }
        outcome
    }

    fn refuse_rest(&self, cause: &Problem) {
        let code = if cause.code() == Code::UNCERTAIN { Code::UNAVAILABLE } else { cause.code() };
        self.refusal.get_or_init(|| (code, format!("skipped because an earlier write to this object failed: {cause}")));
    }
}

impl Step<'_> {
    async fn store_placeholder(&self, engine: &Engine) -> Result<(), Problem> {
        let digest = decode_aside(self.json.text().len(), || digest(self.json, DIGEST_DEPTH_MAX));
        let guarantees = Guarantees { idempotency_key: Some(self.key.clone()), ..Guarantees::default() };
        Ok(engine.store_placeholder(self.name, &guarantees, digest).await?)
    }
}

/// The error of a write that is not known to be applied.
fn failure<T>((result, receipt): &Outcome<T>) -> Option<&Problem> {
    result.as_ref().err().filter(|_| !receipt.is_applied())
}

/// Hashes JSON, ignoring whitespace and the order of members and items. Digests are stored, so this must not change.
fn digest(json: Raw<'_>, depth_left: usize) -> u64 {
    let inner = |json| digest(json, depth_left - 1);
    let (kind, sum) = if let Some(members) = json.members().filter(|_| depth_left > 0) {
        let member = |(name, value)| Fingerprint::new().number(inner(name)).number(inner(value)).finish();
        ("{", members.map(member).fold(0, u64::wrapping_add))
    } else if let Some(items) = json.items().filter(|_| depth_left > 0) {
        ("[", items.map(inner).fold(0, u64::wrapping_add))
    } else {
        (json.text(), 0)
    };
    Fingerprint::new().bytes(kind.as_bytes()).number(sum).finish()
}
