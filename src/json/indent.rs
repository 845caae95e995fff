//! Indents JSON without a tree of it, which would take some hundred bytes for each member of a set.
//!
//! This does without serde_json's feature `raw_value`, which gives one key a special meaning in all JSON that is parsed.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::{Deserializer, Error, Value as Json};

/// JSON without white space.
struct Indented<'a>(&'a str);

impl<'a> Indented<'a> {
    /// The items of a list, or the names and values of an object in turn.
    fn items(&self) -> Result<Vec<&'a str>, Error> {
        let (mut items, mut rest) = (Vec::new(), self.0.get(1..).unwrap_or_default());
        while rest.len() > 1 {
            let mut values = Deserializer::from_str(rest).into_iter::<IgnoredAny>();
            values.next().transpose()?;
            let (item, after) = rest.split_at(values.byte_offset());
            items.push(item);
            rest = after.get(1..).unwrap_or_default();
        }
        Ok(items)
    }

    fn members(&self) -> Result<BTreeMap<String, Self>, Error> {
        let items = self.items()?;
        items.as_chunks().0.iter().map(|[name, value]| Ok((serde_json::from_str(name)?, Self(value)))).collect()
    }
}

impl Serialize for Indented<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.bytes().next() {
            Some(b'{') => serializer.collect_map(self.members().map_err(S::Error::custom)?),
            Some(b'[') => serializer.collect_seq(self.items().map_err(S::Error::custom)?.into_iter().map(Indented)),
            _ => serde_json::from_str::<Json>(self.0).map_err(S::Error::custom)?.serialize(serializer),
        }
    }
}

/// The same JSON with a line for each item, and the members of objects in the order of their names. It must have no white
/// space between its tokens.
///
/// # Errors
/// When a value in it is not JSON.
pub(crate) fn indented(json: &[u8]) -> Result<String, Error> {
    let text = str::from_utf8(json).map_err(<Error as serde::de::Error>::custom)?;
    serde_json::to_string_pretty(&Indented(text))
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
