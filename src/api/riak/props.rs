//! The JSON text `{"props":{…}}`, in which the properties of buckets and types are shown and changed.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::domain::props::{BucketProps, Hook, ModFun, Property, PropertyError, PropsChange, PropsError, Reason};
use crate::support::erlang::Term;
use crate::support::erlang::json::{self, Object};

/// The largest number of JSON values in such a text, names included.
const TERMS_MAX: usize = 100_000;

/// The text is malformed, whatever its properties are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum PropsProblem {
    /// The text is not a JSON object.
    #[error("invalid json")]
    InvalidJson,
    /// The object has no member `props` that is an object.
    #[error("no props field found in json")]
    NoPropsField,
}

/// Returns the properties in their order, including repeated ones.
pub(crate) fn parse_props(text: &str) -> Result<Vec<(String, Term)>, PropsProblem> {
    let term = json::parse(text.as_bytes(), TERMS_MAX).map_err(|_| PropsProblem::InvalidJson)?;
    // Riak has the same text for JSON that is not an object.
    let given = Object::of(&term).ok_or(PropsProblem::InvalidJson)?;
    let props = given.get("props").and_then(Object::of).ok_or(PropsProblem::NoPropsField)?;
    let pair = |(name, value): (&[u8], &Term)| (String::from_utf8_lossy(name).into_owned(), value.clone());
    Ok(props.members().map(pair).collect())
}

/// The change for the given properties. Unknown names are refused, since they are probably mistakes. Answers also show
/// the bucket's name and that its type is active. Clients may send these two back.
pub(crate) fn known_change(given: Vec<(String, Term)>, props: &BucketProps) -> Result<PropsChange, PropsError> {
    let mut unknown = Vec::new();
    let mut properties = Vec::new();
    for (name, value) in
        given.into_iter().filter(|(name, value)| name != "name" && !(name == "active" && value.is_atom("true")))
    {
        match Property::from_term(&name, value) {
            property if property.is_unknown() && !props.extensions.inert.contains_key(&name) => {
                unknown.push(PropertyError::new(&name, Reason::Atom("unknown_property")));
            }
            property => properties.push(property),
        }
    }
    if unknown.is_empty() { Ok(PropsChange { properties }) } else { Err(PropsError(unknown)) }
}

/// Why properties were refused, as an administrator is told.
pub(crate) fn props_reasons(error: &PropsError) -> Vec<String> {
    let reason = |error: &PropertyError| match &error.reason {
        Reason::Atom("not_integer") => format!("{} must be an integer", error.property),
        Reason::Atom("not_boolean") => format!("{} should be \"true\" or \"false\"", error.property),
        Reason::Atom("not_valid_quorum") => format!("{} must be an integer or (one|quorum|all)", error.property),
        Reason::Atom("unknown_property") => {
            let hint = Property::nearest_name(&error.property).map(|name| format!(" (did you mean {name}?)"));
            format!("{}: unknown_property{}", error.property, hint.unwrap_or_default())
        }
        Reason::Atom(other) => format!("{}: {other}", error.property),
        Reason::Text(text) => text.clone(),
    };
    error.0.iter().map(reason).collect()
}

/// The value of a property as JSON.
pub(crate) fn property_json(property: &Property) -> Value {
    let text = |bytes: &[u8]| Value::from(String::from_utf8_lossy(bytes));
    let function = |ModFun { module, function }: &ModFun| json!({ "mod": text(module), "fun": text(function) });
    let hook = |hook: &Hook| match hook {
        Hook::ModFun(hook) => function(hook),
        Hook::Name(name) => json!({ "name": text(name) }),
    };
    match property {
        Property::ChashKeyfun(named) | Property::Linkfun(named) => function(named),
        Property::Precommit(hooks) | Property::Postcommit(hooks) => hooks.iter().map(hook).collect(),
        other => {
            let written = json::render(&other.to_term()).ok();
            written.and_then(|written| serde_json::from_str(&written).ok()).unwrap_or(Value::Null)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_keep_their_order_and_repetitions() {
        let props = parse_props(r#" {"props": {"w": "quorum", "allow_mult": true, "w": 2}} "#);
        let expected = [("w", Term::binary(b"quorum")), ("allow_mult", Term::atom("true")), ("w", Term::Integer(2))];
        assert_eq!(props, Ok(expected.map(|(name, value)| (name.to_owned(), value)).to_vec()));
        assert_eq!(parse_props(r#"{"more":1,"props":{}}"#), Ok(Vec::new()));
        // This is what Riak's JSON library returns.
        assert_eq!(parse_props("{\"props\":{\"a\":\"\\w\n\",},}"), Ok(vec![("a".to_owned(), Term::binary(b"\\w\n"))]));
    }

    #[test]
    fn what_is_no_json_and_what_has_no_props_differ() {
        let cut = ["", "props", "{", r#"{"props":{}"#, r#"{"props":{}} x"#, r#"{'props':{}}"#];
        for text in cut.into_iter().chain(["null", "1", "[]", r#"[{"n_val":1}]"#]) {
            assert_eq!(parse_props(text), Err(PropsProblem::InvalidJson), "{text}");
        }
        let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
        assert_eq!(parse_props(&deep), Err(PropsProblem::InvalidJson));
        for text in ["{}", r#"{"props":[]}"#, r#"{"props":null}"#, r#"{"n_val":1}"#] {
            assert_eq!(parse_props(text), Err(PropsProblem::NoPropsField), "{text}");
        }
    }
}
