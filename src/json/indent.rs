//! Indents JSON without a tree of it, which would take some hundred bytes for each member of a set.

use std::collections::BTreeMap;

use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

struct Indented<'a>(&'a RawValue);

impl Serialize for Indented<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = self.0.get();
        if text.starts_with('{') {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).map_err(S::Error::custom)?;
            serializer.collect_map(members.into_iter().map(|(name, value)| (name, Indented(value))))
        } else if text.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(text).map_err(S::Error::custom)?;
            serializer.collect_seq(items.into_iter().map(Indented))
        } else {
            self.0.serialize(serializer)
        }
    }
}

/// The same JSON with a line for each item, and the members of objects in the order of their names.
///
/// # Errors
/// When the text is not JSON.
pub(crate) fn indented(json: &[u8]) -> serde_json::Result<String> {
    serde_json::to_string_pretty(&Indented(serde_json::from_slice(json)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_that_of_a_tree() {
        let json = br#"{"z":[{"base64":"/w=="},"[\"\u0000"],"a\n":{"e":[],"d":{},"c":-3,"b":null}}"#;
        let tree: serde_json::Value = serde_json::from_slice(json).unwrap();
        assert_eq!(indented(json).unwrap(), format!("{tree:#}"));
    }
}
