//! Compares an object of the source with the one here, as clients see them. Times, vtags and contexts may differ.

use std::time::Duration;

use crate::domain::content::Content;
use crate::domain::datatype::Value;
use crate::domain::datatype::value::ValueBuilder;
use crate::domain::key::ObjectName;
use crate::domain::riak_object::RiakObject;
use crate::engine::{Engine, EngineError};
use crate::support::receipt::Receipt;
use crate::support::sorting::DynSort;

/// How the two sides differ; `None` if they do not.
///
/// # Errors
/// When the object cannot be read here.
pub(super) async fn difference(
    engine: &Engine,
    name: &ObjectName,
    there: Option<RiakObject>,
    receipt: &mut Receipt,
) -> Result<Option<&'static str>, EngineError> {
    let data_type = engine.content_data_type(name)?;
    let mut value = ValueBuilder::new(data_type);
    let view = engine.look(name, Some(&mut value), receipt).await?;
    Ok(match (there, view.is_deleted()) {
        (None, true) => None,
        (None, false) => Some("the object exists only on this server"),
        (Some(_), true) => Some("missing on this server"),
        (Some(there), false) => {
            let siblings = view.siblings.into_iter().map(|(_, content)| content).collect();
            compare(there.into_values(Some(data_type)), (view.typed.map(|_| value.finish()), siblings))
        }
    })
}

fn compare(there: (Option<Value>, Vec<Content>), here: (Option<Value>, Vec<Content>)) -> Option<&'static str> {
    if there.0 != here.0 {
        return Some("the object's CRDT value differs");
    }
    let [there, here] = [there.1, here.1].map(|mut contents| {
        // Beside a value, a tombstone comes and goes with `delete_mode`.
        contents.retain(|content| !content.deleted);
        contents.iter_mut().for_each(|content| content.modified = Duration::ZERO);
        contents.dyn_sort();
        contents
    });
    let pairs = || there.iter().zip(&here);
    if there.len() != here.len() {
        Some("the object's sibling count differs")
    } else if pairs().any(|(a, b)| a.value != b.value) {
        Some("the object's value differs")
    } else if pairs().any(|(a, b)| a.indexes != b.indexes) {
        Some("the object's index entries differ")
    } else {
        (there != here).then_some("the object's metadata differs")
    }
}
