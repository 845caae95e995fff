//! Writes the results of a batch.

use super::call::Shared;
use super::parameters::Parameters;
use super::values::Values;
use crate::api::http::problem::{Code, Problem};
use crate::api::json::text::push_bytes;
use crate::domain::key::ObjectName;
use crate::engine::{ReadView, UpdatedObject};
use crate::support::receipt::Receipt;

/// An answer may have one more object than fits into this.
pub(super) const ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Where to find the object that a write returns.
pub(super) enum Returned<'a> {
    Current,
    Updated(UpdatedObject),
    InView(&'a ReadView<'a>),
}

pub(super) fn push_result(json: &mut Vec<u8>, key: &[u8], is_replayed: bool, made: Result<(), Problem>) {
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
pub(super) async fn push_object(
    json: &mut Vec<u8>,
    shared: &Shared,
    request: (&ObjectName, &Parameters),
    returned: Returned<'_>,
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
        let values = match returned {
            Returned::Updated(object) => Values::read_updated(shared, request, object, receipt).await?,
            Returned::InView(view) => {
                Values::read_in(shared, request, view, std::slice::from_ref(request.0), ANSWER_BYTES_MAX, receipt)
                    .await?
            }
            Returned::Current => {
                Values::read_once(shared, request, std::slice::from_ref(key), ANSWER_BYTES_MAX, receipt).await?
            }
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
