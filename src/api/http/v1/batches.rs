//! Requests that name many keys of a bucket. Each key is read or written as if by a request of its own.

use std::collections::HashMap;

use bytes::Bytes;
use hyper::StatusCode;

use super::batch_retries::{Sequence, Step};
use super::call::{Call, Shared, require, text};
use super::endpoints::{Need, READ};
use super::headers;
use super::parameters::{LIMIT_MAX, Parameters};
use super::values::{TOGETHER, Values};
use super::writes::Write;
use crate::api::http::api::ApiError;
use crate::api::http::guarantees::unquoted;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::raw::Raw;
use crate::api::json::shape::{Mismatch, raw_bytes};
use crate::api::json::text::push_bytes;
use crate::domain::idempotency::{Fingerprint, IdempotencyKey};
use crate::domain::key::ObjectName;
use crate::engine::{Guarantees, UpdatedObject, decode_aside};
use crate::security::{Access, Permission};
use crate::support::join::join_all;
use crate::support::receipt::Receipt;

const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// An answer may have one more object than fits into this.
const ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The members of a write that are no part of the body of its single request.
const OWN: [&str; 5] = ["key", "delete", "if_match", "if_none_match", "idempotency_key"];

pub(super) async fn get(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let body = call.json_body().await?;
    let (keys, _) = list(&body, "keys", None, raw_bytes)?;
    call.exchange.held.note_batch_keys(keys.iter());
    let Values { mut json, count, .. } = Values::read(&mut call, &keys, ANSWER_BYTES_MAX).await?;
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
    let (mut items, stops_on_failure) =
        list(&body, "writes", Some("stop_on_failure"), |item| Item::read(item, &mut counts))?;
    items.iter_mut().for_each(|item| item.writes = counts[&item.key]);
    call.exchange.held.note_batch_keys(counts.keys());
    let Call { api, name, parameters, guarantees, access, receipt, exchange, .. } = call;
    let (mut json, mut rest) = (b"{\"results\":[".to_vec(), &items[..]);
    let sequences: HashMap<_, _> = counts.into_keys().map(|key| (key, Sequence::new(stops_on_failure))).collect();
    let mut are_all_replayed = !items.is_empty();
    let mut guarantees = Guarantees { returns_object: parameters.returns_body, ..guarantees.clone() };
    if let Some(key) = guarantees.idempotency_key.as_mut().filter(|_| stops_on_failure) {
        // Otherwise, a second transfer with the same key would replay the first debit and credit another account.
        key.batch = Some(items.iter().fold(&mut Fingerprint::new(), |hash, item| hash.bytes(&item.key)).finish());
    }

    let name_of = |item: &Item<'_>| ObjectName { bucket: name.bucket.clone(), key: item.key.clone() };
    // An updated object holds memory until it is in the response.
    let together_max = if parameters.returns_body || stops_on_failure { 1 } else { TOGETHER };
    let mut has_stopped = false;
    while !rest.is_empty() && !has_stopped {
        // The writes of one key keep their order.
        let is_new = |at: &usize| rest[..*at].iter().all(|earlier| earlier.key != rest[*at].key);
        let (together, later) = rest.split_at((0..rest.len().min(together_max)).take_while(is_new).count());
        let writes = together.iter().map(|item| async {
            item.run(&api.shared, &access, &name_of(item), &guarantees, &sequences[&item.key]).await
        });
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
                &item.key,
                of_item.is_replayed(),
                made.map(drop).map_err(|problem| if of_item.is_applied() { problem.after_write() } else { problem }),
            );
            are_all_replayed &= of_item.is_replayed();
            guarantees.is_retry |= stops_on_failure && of_item.is_replayed();
            receipt.absorb(of_item);
            if returns_object {
                push_object(&mut json, &api.shared, (&name_of(item), &parameters), updated, receipt).await;
            }
        }
        rest = later;
        tokio::task::yield_now().await;
    }
    for item in rest {
        let detail = format!("this write was not attempted, because writes[{}] failed", items.len() - rest.len() - 1);
        push_result(&mut json, &item.key, false, Err(Problem::new(Code::SKIPPED, detail)));
    }
    if are_all_replayed {
        receipt.note_replayed();
    }
    json.extend(b"]}\n");
    Ok(response::json(StatusCode::OK, json))
}

fn push_result(json: &mut Vec<u8>, key: &[u8], is_replayed: bool, made: Result<(), Problem>) {
    json.extend_from_slice(if json.ends_with(b"[") { b"{\"key\":" } else { b",{\"key\":" });
    push_bytes(json, key);
    if is_replayed {
        json.extend(b",\"replayed\":true");
    }
    match made {
        Ok(()) => json.extend(b",\"status\":204}"),
        Err(problem) => {
            json.extend(format!(",\"status\":{},\"error\":{}}}", problem.status().as_u16(), problem.json()).bytes())
        }
    }
}

/// Adds `object` to the last result. The write has succeeded, so a failed read is reported only inside `object`.
async fn push_object(
    json: &mut Vec<u8>,
    shared: &Shared,
    request: (&ObjectName, &Parameters),
    updated: Option<UpdatedObject>,
    receipt: &mut Receipt,
) {
    let key = &request.0.key;
    json.pop();
    json.extend(b",\"object\":");
    // Waiting while the response occupies the memory reserve would block smaller reads. In that case the read fails.
    // It is not restarted, because the earlier results cannot be discarded.
    receipt.memory.begin_restartable();
    let read = async {
        if json.len() >= ANSWER_BYTES_MAX.min(shared.service.reply_size_bytes_max) {
            return Err(Problem::new(
                Code::TOO_LARGE,
                "the response reached its size limit: read the object separately",
            ));
        }
        let values = match updated {
            Some(object) => Values::read_updated(shared, request, object, receipt).await?,
            None => Values::read_once(shared, request, std::slice::from_ref(key), ANSWER_BYTES_MAX, receipt).await?,
        };
        shared.engine.afford(json.len(), receipt).await?;
        Ok(values)
    };
    match read.await {
        Ok(values) => values.items.iter().for_each(|(item, _)| json.extend_from_slice(&values.json[item.clone()])),
        Err(problem) => {
            json.extend(b"{\"key\":");
            push_bytes(json, key);
            json.extend(format!(",\"error\":{}}}", problem.json()).bytes());
        }
    }
    receipt.memory.end_restartable();
    json.push(b'}');
}

/// Reads a body that contains a list, and optionally the boolean `switch`.
fn list<'a, T>(
    body: &'a [u8],
    name: &str,
    switch: Option<&str>,
    mut read: impl FnMut(Raw<'a>) -> Result<T, Mismatch>,
) -> Result<(Vec<T>, bool), Problem> {
    let over_limit = || {
        Problem::new(
            Code::OVER_LIMIT,
            format_args!("the batch is too large: a batch is limited to {LIMIT_MAX} {name} and {BODY_BYTES_MAX} bytes"),
        )
    };
    if body.len() > BODY_BYTES_MAX {
        return Err(over_limit());
    }
    decode_aside(body.len(), || {
        let wrong_shape = || {
            let optional = switch.map(|switch| format!(", and optionally the boolean `{switch}`")).unwrap_or_default();
            Mismatch::from(format!("must be an object that contains only the list `{name}`{optional}"))
        };
        let (mut list, mut is_on) = (None, None);
        for (found, value) in Raw::new(text(body)?)?.members().into_iter().flatten() {
            if found.is(name) && list.is_none() {
                list = Some(value);
            } else if switch.is_some_and(|switch| found.is(switch)) && is_on.is_none() {
                is_on = Some(value.text().parse().map_err(|_| wrong_shape())?);
            } else {
                return Err(wrong_shape().into());
            }
        }
        let items = list.and_then(Raw::items).ok_or_else(wrong_shape)?;
        let item = |(index, item): (usize, _)| match index {
            LIMIT_MAX => Err(over_limit()),
            _ => Ok(read(item).map_err(|error| error.within(index.to_string().as_bytes()).within(name.as_bytes()))?),
        };
        Ok((items.enumerate().map(item).collect::<Result<_, _>>()?, is_on == Some(true)))
    })
}

/// A write of a batch.
struct Item<'a> {
    key: Bytes,
    /// The number of earlier writes to its key, and of all. Those with an idempotency key of their own do not count.
    ordinal: u32,
    writes: u32,
    /// The members with the names of [`OWN`].
    own: [Option<Raw<'a>>; OWN.len()],
    /// The body of its single request.
    body: String,
    has_value: bool,
    json: Raw<'a>,
}

impl<'a> Item<'a> {
    fn read(item: Raw<'a>, counts: &mut HashMap<Bytes, u32>) -> Result<Self, Mismatch> {
        let (mut own, mut twice, mut has_value) = ([None; OWN.len()], None, false);
        let body = item.without(|name, value| {
            let name = name.string().unwrap_or_default();
            has_value |= name == "value" || name == "json";
            let Some(at) = OWN.iter().position(|own| name == *own) else { return false };
            twice = own[at].replace(value).and(Some(OWN[at])).or(twice);
            true
        });
        if let Some(name) = twice {
            return Err(Mismatch::from("appears more than once").within(name.as_bytes()));
        }
        let key = raw_bytes(own[0].ok_or("must be an object with a `key`")?).map_err(|error| error.within(b"key"))?;
        let ([.., idempotency_key], count) = (own, counts.entry(key.clone()).or_default());
        let ordinal = *count;
        *count += u32::from(idempotency_key.is_none_or(Raw::is_null));
        Ok(Self { key, ordinal, writes: 0, own, body, has_value, json: item })
    }

    /// Makes the write, as a part of `sequence` if the write uses the idempotency key of the batch.
    async fn run(
        &self,
        shared: &Shared,
        access: &Access,
        name: &ObjectName,
        of_batch: &Guarantees,
        sequence: &Sequence,
    ) -> (Result<Option<UpdatedObject>, Problem>, Receipt) {
        let attempt = |idempotency_key| async move {
            let (guarantees, mut receipt) = (Guarantees { idempotency_key, ..of_batch.clone() }, Receipt::default());
            (self.make(shared, access, name, &guarantees, &mut receipt).await, receipt)
        };
        let [.., own_key] = self.own;
        let Some(key) = of_batch.idempotency_key.as_ref().filter(|_| own_key.is_none_or(Raw::is_null)) else {
            return attempt(None).await;
        };
        let (key, is_last) = (key.nth(self.ordinal, self.writes), self.ordinal + 1 == self.writes);
        sequence.run(&shared.engine, Step { name, key, json: self.json, is_last }, |key| attempt(Some(key))).await
    }

    async fn make(
        &self,
        shared: &Shared,
        access: &Access,
        name: &ObjectName,
        of_batch: &Guarantees,
        receipt: &mut Receipt,
    ) -> Result<Option<UpdatedObject>, Problem> {
        let [_, delete, ..] = self.own;
        require(access, Need::OnBucket(if delete.is_some() { Permission::DELETE } else { Permission::PUT }), name)?;
        let write = match delete.map(Raw::text) {
            Some("true") => Write::Delete(None),
            Some(_) => return Err(Mismatch::from("must be true").within(b"delete").into()),
            None if self.has_value => Write::put(shared, name)?,
            None => Write::update(shared, name)?,
        };
        write.make(shared, access, name, self.body.as_bytes(), &self.guarantees(of_batch)?, receipt).await
    }

    fn guarantees(&self, of_batch: &Guarantees) -> Result<Guarantees, Problem> {
        let text = |at: usize| {
            let no_text = || Mismatch::from("must be a string").within(OWN[at].as_bytes());
            self.own[at]
                .filter(|member| !member.is_null())
                .map(|member| member.string().ok_or_else(no_text))
                .transpose()
        };
        let [_, _, if_match, if_none_match, idempotency_key] = std::array::from_fn(text);
        let mut guarantees = of_batch.clone();
        guarantees.preconditions.if_match = if_match?.map(|tags| headers::if_match(tags.as_bytes())).transpose()?;
        guarantees.preconditions.if_none_match =
            if_none_match?.map(|tags| headers::if_none_match(tags.as_bytes())).transpose()?;
        if let Some(text) = idempotency_key? {
            guarantees.idempotency_key = Some(IdempotencyKey::new(unquoted(text.as_bytes()))?);
        }
        Ok(guarantees)
    }
}
