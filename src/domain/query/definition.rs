//! The declarations in the bucket property `indexes`.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::domain::cell::{FieldKind, Path};
use crate::domain::datatype::document::{component, name_text, parse_name};
use crate::domain::key::quoted;
use crate::domain::part::DEPTH_MAX;

const INDEXES_MAX: usize = 16;
pub(crate) const FIELDS_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 64;
const FIELD_BYTES_MAX: usize = 1024;

/// A name in a document, or the path to a nested name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "FieldJson", into = "FieldJson")]
pub(crate) struct Field {
    pub(crate) path: Path,
    /// The top-level names on which its value depends.
    roots: Vec<Bytes>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "a field is a name, or a list of nested names")]
enum FieldJson {
    Name(String),
    Path(Vec<String>),
}

impl Field {
    pub(crate) fn new(path: Path) -> Self {
        let roots = component::readings(&path).filter_map(|it| Some(it.fields().first()?.name.clone())).collect();
        Self { path, roots }
    }

    /// Refuses a name that is probably a mistake, and would silently select a missing field. In a list, any name is
    /// accepted.
    pub(crate) fn check_bare_name(name: &str) -> Result<(), String> {
        let lowercase = name.to_ascii_lowercase();
        let has_suffix = |part: &str| FieldKind::ALL.iter().any(|kind| part.ends_with(kind.suffix()));
        let advice = if name.split('.').any(has_suffix) {
            "omit suffixes such as _register"
        } else if name.starts_with(['-', '+']) || matches!(lowercase.rsplit_once([' ', ':']), Some((_, "asc" | "desc")))
        {
            "use `reverse` for the direction of a query"
        } else if name.contains(',') {
            "give each field as a string of its own"
        } else if name.is_empty() {
            "the name is empty"
        } else {
            return Ok(());
        };
        let name = quoted(name.as_bytes());
        Err(format!("{advice}. If the field really has this name, replace \"{name}\" with [\"{name}\"]"))
    }

    /// Whether a change at this path, or inside it, can change the field's value.
    #[inline]
    pub(super) fn depends_on(&self, path: &Path) -> bool {
        path.fields().first().is_some_and(|first| self.roots.contains(&first.name))
    }
}

impl TryFrom<FieldJson> for Field {
    type Error = String;

    fn try_from(json: FieldJson) -> Result<Self, String> {
        let names = match json {
            FieldJson::Name(name) => Self::check_bare_name(&name).map(|()| vec![name])?,
            FieldJson::Path(names) => names,
        };
        if !(1..=DEPTH_MAX).contains(&names.len()) || names.iter().map(String::len).sum::<usize>() > FIELD_BYTES_MAX {
            return Err(format!("a field has 1 to {DEPTH_MAX} names, with at most {FIELD_BYTES_MAX} bytes"));
        }
        let names: Option<Vec<_>> = names.into_iter().map(|name| parse_name(&name.into())).collect();
        Ok(Self::new(Path::of_names(names.ok_or("a name starts with a single $: write it as $$")?)))
    }
}

impl From<Field> for FieldJson {
    fn from(field: Field) -> Self {
        let mut names: Vec<_> = field.path.fields().iter().map(|it| name_text(&it.name).into_owned()).collect();
        let is_bare = matches!(&names[..], [name] if Field::check_bare_name(name).is_ok());
        if is_bare { Self::Name(names.remove(0)) } else { Self::Path(names) }
    }
}

/// The fields of an index or a sort.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Fields(pub(crate) Vec<Field>);

impl Fields {
    /// The fields as part of a sentence.
    pub(crate) fn in_words(&self) -> String {
        let names = |field: &Field| field.path.fields().iter().map(|it| quoted(&it.name).to_string()).collect();
        let dotted = self.0.iter().map(names).map(|names: Vec<_>| format!("`{}`", names.join(".")));
        dotted.collect::<Vec<_>>().join(" and ")
    }
}

/// Shows the JSON list.
impl fmt::Display for Fields {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", serde_json::to_string(self).unwrap_or_default())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Definition {
    pub(crate) fields: Fields,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unique: bool,
}

/// The indexes of a bucket, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Definitions(pub(crate) BTreeMap<String, Definition>);

impl Definitions {
    pub(crate) fn parse(json: &str) -> Result<Self, String> {
        // An error of a `Value` has no position, which would refer to a text that the client has not seen.
        let values: BTreeMap<String, serde_json::Value> = serde_json::from_str(json)
            .map_err(|_| r#"must be an object such as {"email": {"fields": ["email"]}}"#.to_owned())?;
        let definition = |(name, value): (String, serde_json::Value)| {
            let refusal = |reason: &str| format!("in the index `{}`, {reason}", quoted(name.as_bytes()));
            if !value["fields"].is_array() {
                return Err(refusal(r#"`fields` must be a list, as in {"fields": ["email"]}"#));
            }
            let definition = serde_json::from_value(value).map_err(|error| refusal(&error.to_string()))?;
            Ok((name, definition))
        };
        let all: BTreeMap<String, Definition> = values.into_iter().map(definition).collect::<Result<_, _>>()?;
        if all.len() > INDEXES_MAX {
            return Err(format!("a bucket is limited to {INDEXES_MAX} indexes"));
        }
        for (at, (name, Definition { fields, .. })) in all.iter().enumerate() {
            let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte);
            let reason = if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
                format!("needs a name of up to {NAME_BYTES_MAX} lowercase letters, digits, _ and -")
            } else if name.ends_with("_bin") || name.ends_with("_int") {
                "must not end in _bin or _int: Riak clients add these suffixes in their queries".to_owned()
            } else if !(1..=FIELDS_MAX).contains(&fields.0.len()) {
                format!("needs 1 to {FIELDS_MAX} fields")
            } else if fields.0.iter().enumerate().any(|(at, field)| fields.0[..at].contains(field)) {
                "has a field twice".to_owned()
            } else if all.values().take(at).any(|other| other.fields == *fields) {
                "has the same fields as another".to_owned()
            } else {
                continue;
            };
            return Err(format!("the index `{}` {reason}", quoted(name.as_bytes())));
        }
        Ok(Self(all))
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// An index that a store maintains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FieldIndex {
    /// An index that is dropped and declared again gets another id, and so does not find its old entries.
    pub(crate) id: u64,
    pub(crate) definition: Definition,
}

impl FieldIndex {
    /// The name of the secondary index that has the entries. No index of a plain object can have this name.
    pub(crate) fn stored_name(&self) -> Bytes {
        format!("${:x}", self.id).into()
    }

    /// The id in a [stored name](Self::stored_name), unless that belongs to plain objects.
    pub(crate) fn id_in(stored_name: &[u8]) -> Option<u64> {
        u64::from_str_radix(str::from_utf8(stored_name.strip_prefix(b"$")?).ok()?, 16).ok()
    }

    pub(crate) fn fields(&self) -> &[Field] {
        &self.definition.fields.0
    }
}
