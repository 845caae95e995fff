//! Indents JSON without a tree of it, which would take some hundred bytes for each member of a set.

use std::collections::BTreeMap;

use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::{Error, Value as Json};

use crate::support::raw_json::Raw;

struct Indented<'a>(Raw<'a>);

impl Serialize for Indented<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(members) = self.0.members() {
            let members = members.map(|(name, value)| Ok((serde_json::from_str(name.text())?, Self(value))));
            serializer.collect_map(members.collect::<Result<BTreeMap<String, _>, Error>>().map_err(S::Error::custom)?)
        } else if let Some(items) = self.0.items() {
            serializer.collect_seq(items.map(Self))
        } else {
            serde_json::from_str::<Json>(self.0.text()).map_err(S::Error::custom)?.serialize(serializer)
        }
    }
}

/// The same JSON with a line for each item, and the members of objects in the order of their names.
pub(crate) fn indented(json: &[u8]) -> Result<String, Error> {
    let text = str::from_utf8(json).map_err(Error::custom)?;
    serde_json::to_string_pretty(&Indented(Raw::new(text)?))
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

    #[test]
    fn no_key_has_a_special_meaning() {
        let json = r#"{"$serde_json::private::RawValue":"[1]"}"#;
        assert!(serde_json::from_str::<Json>(json).unwrap().is_object());
    }
}
