//! Requests that name many keys. Unless they are atomic, each key is read or written as if by a request of its own.

use std::collections::HashMap;

use hyper::StatusCode;
use tokio::task::consume_budget;

use super::batch_items::{Item, Target, list};
use super::batch_results::{ANSWER_BYTES_MAX, Returned, push_object, push_result};
use super::batch_retries::{Sequence, Step};
use super::call::{Call, Shared, require};
use super::endpoints::READ;
use super::transactions;
use super::values::{TOGETHER, Values};
use super::writes::Write;
use crate::api::http::api::ApiError;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::domain::idempotency::{Fingerprint, IdempotencyKey};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{Guarantees, Turn, UpdatedObject, WriteRequest, decode_aside, text_elements};
use crate::security::Access;
use crate::support::join::join_all;
use crate::support::receipt::Receipt;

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
    let mut counts = HashMap::new();
    let (mut items, [stops_on_failure, is_atomic]) =
        list(&body, "writes", ["stop_on_failure", "atomic"], |item| Item::read(item, &mut counts))?;
    items.iter_mut().for_each(|item| item.writes = counts[&item.target.key]);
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
    let Call { api, name, parameters, guarantees, access, receipt, exchange, .. } = call;
    let (mut json, mut rest) = (b"{\"results\":[".to_vec(), &items[..]);
    let sequences: HashMap<_, _> = counts.into_keys().map(|key| (key, Sequence::new(stops_on_failure))).collect();
    let mut are_all_replayed = !items.is_empty();
    let mut guarantees = Guarantees { returns_object: parameters.returns_body, ..guarantees.clone() };
    if let Some(key) = guarantees.idempotency_key.as_mut().filter(|_| stops_on_failure) {
        // Otherwise, a second transfer with the same key would replay the first debit and credit another account.
        key.batch =
            Some(items.iter().fold(&mut Fingerprint::new(), |hash, item| hash.bytes(&item.target.key)).finish());
    }

    let batch = Batch { shared: &api.shared, access: &access, bucket: &name.bucket };
    if stops_on_failure && let Some((failed, problem)) = batch.find_invalid(&items, &guarantees, receipt).await {
        exchange.held.note_failed_part(&problem, problem.severity());
        items[..failed].iter().for_each(|item| push_skipped(&mut json, item, failed));
        push_result(&mut json, &items[failed].target.key, false, Err(problem));
        items[failed + 1..].iter().for_each(|item| push_skipped(&mut json, item, failed));
        json.extend(b"]}\n");
        return Ok(response::json(StatusCode::OK, json));
    }
    // An updated object holds memory until it is in the response.
    let together_max = if parameters.returns_body || stops_on_failure { 1 } else { TOGETHER };
    let mut has_stopped = false;
    while !rest.is_empty() && !has_stopped {
        // The writes of one key keep their order.
        let is_new = |at: &usize| rest[..*at].iter().all(|earlier| earlier.target.key != rest[*at].target.key);
        let (together, later) = rest.split_at((0..rest.len().min(together_max)).take_while(is_new).count());
        let writes = together.iter().map(|item| batch.run(item, &guarantees, &sequences[&item.target.key]));
        let results = join_all(writes).await;
        for (item, (mut made, of_item)) in together.iter().zip(results) {
            let returns_object = parameters.returns_body && made.is_ok();
            let updated = made.as_mut().ok().and_then(Option::take);
            if let Err(problem) = &made {
                exchange.held.note_failed_part(problem, problem.severity());
                has_stopped = stops_on_failure && !of_item.is_applied();
            }
            push_result(
                &mut json,
                &item.target.key,
                of_item.is_replayed(),
                made.map(drop).map_err(|problem| if of_item.is_applied() { problem.after_write() } else { problem }),
            );
            are_all_replayed &= of_item.is_replayed();
            guarantees.is_retry |= stops_on_failure && of_item.is_replayed();
            receipt.absorb(of_item);
            if returns_object {
                let returned = updated.map_or(Returned::Current, Returned::Updated);
                push_object(&mut json, &api.shared, (&item.target.name(&name.bucket), &parameters), returned, receipt)
                    .await;
            }
        }
        rest = later;
        tokio::task::yield_now().await;
    }
    rest.iter().for_each(|item| push_skipped(&mut json, item, items.len() - rest.len() - 1));
    if are_all_replayed {
        receipt.note_replayed();
    }
    json.extend(b"]}\n");
    Ok(response::json(StatusCode::OK, json))
}

fn push_skipped(json: &mut Vec<u8>, item: &Item<'_>, failed: usize) {
    let detail = format!("this write was not attempted, because writes[{failed}] failed");
    push_result(json, &item.target.key, false, Err(Problem::new(Code::SKIPPED, detail)));
}

/// The parts of a request that the writes of its batch share.
struct Batch<'a> {
    shared: &'a Shared,
    access: &'a Access,
    bucket: &'a BucketName,
}

impl Batch<'_> {
    /// Makes a write, as a part of `sequence` if the write uses the idempotency key of the batch.
    async fn run(
        &self,
        item: &Item<'_>,
        of_batch: &Guarantees,
        sequence: &Sequence,
    ) -> (Result<Option<UpdatedObject>, Problem>, Receipt) {
        let name = &ObjectName { bucket: self.bucket.clone(), key: item.target.key.clone() };
        let attempt = |idempotency_key| async move {
            let mut receipt = Receipt::default();
            let made = async {
                let (write, guarantees) = self.plan(item, name, &Guarantees { idempotency_key, ..of_batch.clone() })?;
                write.make(self.shared, self.access, name, item.body.as_bytes(), (guarantees, None), &mut receipt).await
            };
            (made.await, receipt)
        };
        let Some(key) = shared_key(item, of_batch) else { return attempt(None).await };
        let step = Step { name, key, json: item.json, is_last: item.ordinal + 1 == item.writes };
        sequence.run(&self.shared.engine, step, |key| attempt(Some(key))).await
    }

    fn plan(&self, item: &Item<'_>, name: &ObjectName, of_batch: &Guarantees) -> Result<(Write, Guarantees), Problem> {
        item.target.check_own_bucket()?;
        Ok((item.write(self.shared, self.access, name)?, item.guarantees(of_batch)?))
    }

    /// Parses a write without making it. The caller keeps the turn for as long as it has the request.
    async fn parse(&self, item: &Item<'_>, of_batch: &Guarantees) -> Result<(ObjectName, WriteRequest, Turn), Problem> {
        let name = item.target.name(self.bucket);
        let of_batch = Guarantees { idempotency_key: shared_key(item, of_batch), ..of_batch.clone() };
        let (write, guarantees) = self.plan(item, &name, &of_batch)?;
        let turn = self.shared.engine.turn_to_decode(text_elements(item.body.as_bytes())).await?;
        let request = write.parse(self.shared, self.access, &name, item.body.as_bytes(), guarantees)?;
        Ok((name, request, turn))
    }

    /// Runs the checks that need no stored data for all writes but the first, which fails by itself if it is invalid.
    /// Returns the write that prevents the batch from starting.
    async fn find_invalid(
        &self,
        items: &[Item<'_>],
        of_batch: &Guarantees,
        receipt: &mut Receipt,
    ) -> Option<(usize, Problem)> {
        let engine = &self.shared.engine;
        for (at, item) in items.iter().enumerate().skip(1) {
            consume_budget().await;
            let validate =
                |(name, request, _turn)| Ok(decode_aside(item.body.len(), || engine.validate(&name, request))?);
            let Err(problem) = self.parse(item, of_batch).await.and_then(validate) else { continue };
            // If an earlier attempt has begun, the write was valid then, and the results must show what was applied.
            let has_begun = async {
                let (name, request, _turn) = self.parse(&items[0], of_batch).await?;
                let mut of_first = Receipt::default();
                let was_applied = engine.was_applied(&name, request, &mut of_first).await;
                receipt.absorb(of_first);
                Ok(was_applied?)
            };
            return match has_begun.await {
                Ok(has_begun) => (!has_begun).then_some((at, problem)),
                Err(of_first) => Some((0, of_first)),
            };
        }
        None
    }
}

/// The key that a write derives from that of its batch, unless it has its own.
fn shared_key(item: &Item<'_>, of_batch: &Guarantees) -> Option<IdempotencyKey> {
    let key = of_batch.idempotency_key.as_ref().filter(|_| !item.has_idempotency_key())?;
    Some(key.nth(item.ordinal, item.writes))
}
