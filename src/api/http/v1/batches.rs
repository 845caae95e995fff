//! Requests that name many keys. Unless they are atomic, each key is read or written as if by a request of its own.

use std::sync::Arc;

use hyper::StatusCode;

use super::batch_items::{Item, Target, list};
use super::batch_results::{ANSWER_BYTES_MAX, Returned, push_object, push_result};
use super::call::{Call, Shared, require};
use super::endpoints::READ;
use super::parameters::Parameters;
use super::transactions;
use super::values::Values;
use super::writes::refusal;
use crate::api::http::api::ApiError;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::text::enclosed;
use crate::domain::idempotency::IdempotencyKey;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::precondition::Unmet;
use crate::engine::{
    Batch, BatchEntry, BatchError, BatchResult, BatchWrites, Guarantees, Turn, WriteRequest, text_elements,
};
use crate::security::Access;
use crate::support::receipt::Receipt;
use crate::support::telemetry::task::{self, Panicked};
use crate::support::telemetry::work;

pub(super) async fn get(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let body = call.json_body().await?;
    let (targets, [is_atomic]) = list(&body, "keys", ["atomic"], Target::read)?;
    let keys: Vec<_> = targets.iter().map(|target| target.key.clone()).collect();
    call.exchange.held.note_batch_keys(targets.iter().map(|target| target.name(&call.name.bucket)));
    let Values { mut json, count, .. } = if is_atomic {
        let names: Vec<_> = targets.iter().map(|target| target.name(&call.name.bucket)).collect();
        names.iter().try_for_each(|name| require(&call.access, READ, name))?;
        Values::read_atomically(&mut call, &names, ANSWER_BYTES_MAX).await?
    } else {
        targets.iter().try_for_each(Target::check_own_bucket)?;
        Values::read(&mut call, &keys, ANSWER_BYTES_MAX).await?
    };
    if count < keys.len() {
        return Err(Problem::new(
            Code::TOO_LARGE,
            format_args!("the response reached its size limit after {count} objects: request fewer keys"),
        ));
    }
    json.extend(b"}\n");
    Ok(response::json(StatusCode::OK, json))
}

pub(super) async fn write(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    if !call.guarantees.preconditions.is_empty() {
        return Err(Problem::new(
            Code::MALFORMED,
            "conditional headers are not supported on a batch: set `if_match` or `if_none_match` on each write",
        ));
    }
    if call.parameters.returns_body {
        require(&call.access, READ, call.name)?;
    }
    call.engine.data_type_bucket(&call.name.bucket)?;
    let body = call.json_body().await?;
    let (mut items, [stops_on_failure, is_atomic]) = list(&body, "writes", ["stop_on_failure", "atomic"], Item::read)?;
    call.exchange.held.note_batch_keys(items.iter().map(|item| item.target.name(&call.name.bucket)));
    if stops_on_failure && is_atomic {
        return Err(Problem::new(Code::INVALID, "a batch cannot have both `atomic` and `stop_on_failure`"));
    }
    if call.api.completion.as_ref().is_some_and(|completion| !completion.begin()) {
        return Err(Problem::new(Code::UNAVAILABLE, "nothing was written, because the server is stopping"));
    }
    if is_atomic {
        return transactions::write(call, &items, &body).await;
    }
    check_own_keys(&items, call.guarantees.idempotency_key.as_ref())?;
    let Call { api, name, parameters, guarantees, access, receipt, exchange, .. } = call;
    let guarantees = Guarantees { returns_object: parameters.returns_body, ..guarantees.clone() };
    let keys = items.iter().map(|item| &item.target.key);
    let part_items = match stops_on_failure || parameters.returns_body {
        true => items.len(),
        false => api.shared.engine.batch_part_size(&name.bucket, keys.collect()),
    };
    let part = |items| Part {
        shared: api.shared.clone(),
        bucket: name.bucket.clone(),
        parameters: parameters.clone(),
        guarantees: guarantees.clone(),
        access: access.clone(),
        stops_on_failure,
        items,
    };
    let mut others = Vec::new();
    while items.len() > part_items {
        let part = part(items.split_off((items.len() - 1) / part_items * part_items));
        others.push(task::spawn(
            "a part of a batch",
            work::for_task(async move {
                let mut receipt = Receipt::default();
                (part.run(&mut receipt).await, receipt)
            }),
        ));
    }
    let mut all = part(items).run(receipt).await;
    for other in others.into_iter().rev() {
        let ((results, of_part), of_task) = other.await.map_err(|_| Problem::from(Panicked))?;
        work::take(of_task);
        receipt.absorb(of_part);
        all.json.push(b',');
        all.json.extend(&results.json[1..]);
        all.failures.extend(results.failures);
        all.are_replayed &= results.are_replayed;
    }
    all.failures.iter().for_each(|problem| exchange.held.note_failed_part(problem, problem.severity()));
    if all.are_replayed {
        receipt.note_replayed();
    }
    Ok(response::json(StatusCode::OK, enclosed(br#"{"results":"#, all.json, b"]}\n")))
}

/// Refuses a batch in which a write has the same idempotency key as the writes to its object that use the header.
fn check_own_keys(items: &[Item], of_batch: Option<&IdempotencyKey>) -> Result<(), Problem> {
    let Some(of_batch) = of_batch else { return Ok(()) };
    let uses_header = |key| items.iter().any(|item| !item.has_idempotency_key() && item.target.key == key);
    let collides = |item: &Item| item.own_key().as_ref() == Some(of_batch) && uses_header(item.target.key.clone());
    let Some(at) = items.iter().position(collides) else { return Ok(()) };
    Err(Problem::new(
        Code::INVALID,
        format_args!(
            "nothing was written, because writes[{at}].idempotency_key equals the Idempotency-Key header, which another \
             write to the same object uses"
        ),
    ))
}

/// Consecutive writes of a batch that is not atomic. Each part runs in a task of its own.
struct Part {
    shared: Arc<Shared>,
    bucket: BucketName,
    parameters: Parameters,
    guarantees: Guarantees,
    access: Access,
    stops_on_failure: bool,
    items: Vec<Item>,
}

struct Results {
    /// A list without its closing bracket.
    json: Vec<u8>,
    failures: Vec<Problem>,
    are_replayed: bool,
}

impl Part {
    async fn run(&self, receipt: &mut Receipt) -> Results {
        let Self { shared, bucket, parameters, items, .. } = self;
        let entry = |item: &Item| BatchEntry {
            key: item.target.key.clone(),
            size_bytes: item.body.len(),
            has_own_key: item.has_idempotency_key(),
        };
        let writes = (self, items.iter().map(entry).collect());
        let mut batch = Batch::new(&shared.engine, bucket, writes, self.guarantees.clone(), self.stops_on_failure);
        let mut results = Results { json: b"[".to_vec(), failures: Vec::new(), are_replayed: !items.is_empty() };
        let (json, mut rest) = (&mut results.json, items.iter());
        while rest.len() > 0 {
            for (result, Item { target, .. }) in batch.next(receipt).await.into_iter().zip(&mut rest) {
                let (mut made, of_item) = match result {
                    BatchResult::Attempted(attempt) => attempt,
                    BatchResult::Skipped(failed) => {
                        let detail = format!("this write was not attempted, because writes[{failed}] failed");
                        push_result(json, &target.key, false, Err(Problem::new(Code::SKIPPED, detail)));
                        continue;
                    }
                };
                let updated = made.as_mut().ok().map(Option::take).filter(|_| parameters.returns_body);
                let made = made.map(drop).map_err(|problem| {
                    results.failures.push(problem.clone());
                    if of_item.is_applied() { problem.after_write() } else { problem }
                });
                push_result(json, &target.key, of_item.is_replayed(), made);
                results.are_replayed &= of_item.is_replayed();
                receipt.absorb(of_item);
                if let Some(updated) = updated {
                    let returned = updated.map_or(Returned::Current, Returned::Updated);
                    push_object(json, shared, (&target.name(bucket), parameters), returned, receipt).await;
                }
            }
            tokio::task::yield_now().await;
        }
        results
    }
}

impl BatchWrites for Part {
    type Error = Problem;

    async fn parse(
        &self,
        at: usize,
        name: &ObjectName,
        of_batch: &Guarantees,
    ) -> Result<(WriteRequest, Turn), Problem> {
        let (item, body) = (&self.items[at], self.items[at].body.as_bytes());
        item.target.check_own_bucket()?;
        let (write, guarantees) = (item.write(&self.shared, &self.access, name)?, item.guarantees(of_batch)?);
        let turn = self.shared.engine.turn_to_decode(text_elements(body)).await?;
        Ok((write.parse((&self.shared, &self.parameters), &self.access, name, body, guarantees)?, turn))
    }

    fn digest(&self, at: usize) -> u64 {
        self.items[at].digest()
    }

    fn own_key(&self, at: usize) -> Option<IdempotencyKey> {
        self.items[at].own_key()
    }
}

impl BatchError for Problem {
    fn of_unmet(unmet: Unmet, lacks_context: bool) -> Self {
        refusal(unmet, lacks_context)
    }

    fn is_key_reused(&self) -> bool {
        self.code() == Code::KEY_REUSED
    }

    fn is_rejection(&self) -> bool {
        self.status().is_client_error()
    }

    fn for_later_writes(&self) -> Self {
        let code = if self.code() == Code::UNCERTAIN { Code::UNAVAILABLE } else { self.code() };
        Self::new(code, format_args!("skipped because an earlier write to this object failed: {self}"))
    }
}
