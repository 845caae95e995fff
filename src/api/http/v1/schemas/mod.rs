//! The JSON schemas of requests and answers, for the OpenAPI document. Values are written while they are read, and
//! operations may repeat names, so neither has a Rust type from which a schema could be derived.
//!
//! The schemas are exact, in forms that generators of clients understand. `tests/suites/openapi` checks both.
//! - Each object in a union has a name, which becomes that of its class.
//! - Python's client takes the first variant whose required members and constants fit. If that has
//!   `additionalProperties: false`, it drops the other members. So the order of variants matters.
//! - Generators overlook `if`, `not`, `propertyNames` and `unevaluatedProperties`. These say what their types cannot.

mod answers;
mod documents;
mod forms;
mod requests;
mod search;
mod top;
mod values;

use serde_json::Value as Json;

pub(super) use self::forms::schema;
pub(super) use self::values::PLAIN;

/// A batch may have `items_max` items.
pub(super) fn schemas(items_max: usize) -> Json {
    [
        values::schemas(),
        documents::schemas(),
        answers::schemas(),
        search::schemas(),
        top::schemas(),
        requests::schemas(items_max),
    ]
    .into_iter()
    .flatten()
    .collect()
}
