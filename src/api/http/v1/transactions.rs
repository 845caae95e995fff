//! Batches with `"atomic": true`, which apply all of their writes or none.

use hyper::StatusCode;

use super::batch_items::Item;
use super::batch_results::{Returned, push_object, push_result};
use super::call::{Call, require};
use super::endpoints::READ;
use super::writes::refusal;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::domain::key::ObjectName;
use crate::engine::{Aborted, Guarantees, TRANSACTION_OBJECTS_MAX, TransactionWrites, WriteRequest, text_elements};

pub(super) async fn write(call: Call<'_, '_>, items: &[Item], body: &[u8]) -> Result<Response, Problem> {
    call.engine.check_transactions()?;
    if items.len() > TRANSACTION_OBJECTS_MAX {
        let detail = format!("a transaction is limited to {TRANSACTION_OBJECTS_MAX} objects");
        return Err(Problem::new(Code::OVER_LIMIT, detail));
    }
    let turn = call.engine.turn_to_decode(text_elements(body)).await?;
    let names: Vec<_> = items.iter().map(|item| item.target.name(&call.name.bucket)).collect();
    let (mut writes, mut lack_contexts) = (TransactionWrites::default(), Vec::new());
    for (at, (item, name)) in items.iter().zip(&names).enumerate() {
        let request = parse(&call, item, name, &names[..at]).map_err(|problem| problem.in_entry(at))?;
        lack_contexts.push(request.lacks_context());
        writes.push(call.engine, name.clone(), request).map_err(|aborted| problem(aborted, &lack_contexts))?;
    }

    let Call { api, engine, parameters, guarantees, access, receipt, .. } = call;
    let key = guarantees.idempotency_key.as_ref();
    let view = engine.transact(writes, key, access.user(), parameters.returns_body, receipt).await;
    let view = view.map_err(|aborted| problem(aborted, &lack_contexts))?;
    drop(turn);

    let mut json = b"{\"results\":[".to_vec();
    for name in &names {
        push_result(&mut json, &name.key, receipt.is_replayed(), Ok(()));
        if let Some(view) = &view {
            push_object(&mut json, &api.shared, (name, &parameters), Returned::InView(view), receipt).await;
        }
    }
    json.extend(b"]}\n");
    Ok(response::json(StatusCode::OK, json))
}

fn problem(Aborted { entry, reason }: Aborted, lack_contexts: &[bool]) -> Problem {
    let problem = match reason {
        Ok(unmet) => refusal(unmet, entry.is_some_and(|at| lack_contexts[at])),
        Err(error) => error.into(),
    };
    if problem.code() == Code::KEY_REUSED {
        return Problem::new(Code::KEY_REUSED, "this idempotency key was used for another transaction");
    }
    entry.into_iter().fold(problem, Problem::in_entry)
}

fn parse(
    Call { api, access, parameters, guarantees, .. }: &Call<'_, '_>,
    item: &Item,
    name: &ObjectName,
    earlier: &[ObjectName],
) -> Result<WriteRequest, Problem> {
    if let Some(at) = earlier.iter().position(|earlier| earlier == name) {
        let detail = format!("writes[{at}] names the same object: combine both in one write");
        return Err(Problem::new(Code::INVALID, detail));
    }
    if item.has_idempotency_key() {
        let detail = "a transaction has one idempotency key: send it in the Idempotency-Key header";
        return Err(Problem::new(Code::INVALID, detail));
    }
    if parameters.returns_body {
        require(access, READ, name)?;
    }
    let write = item.write(&api.shared, access, name)?;
    let guarantees = Guarantees { returns_object: false, ..item.guarantees(guarantees)? };
    write.parse((&api.shared, parameters), access, name, item.body.as_bytes(), guarantees)
}
