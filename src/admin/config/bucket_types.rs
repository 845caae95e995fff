//! Reads the declarations of bucket types: the key `bucket_types`, and the files in `bucket_types_dir`.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Value as Json, json};

use crate::support::sorting::DynSort;
use crate::support::text_file;
use crate::support::units::{DURATION_PROPERTIES, parse_setting_ms, parse_switch};

/// The properties that are on or off.
const SWITCHES: [&str; 9] = [
    "allow_mult",
    "basic_quorum",
    "consistent",
    "dvv_enabled",
    "last_write_wins",
    "notfound_ok",
    "search",
    "stat_tracked",
    "write_once",
];

const FORMS: &str = "must be a table, a list of strings, or a string such as \"carts=set,users=map\"";

/// The properties of each type, as a JSON object.
pub(super) type BucketTypes = BTreeMap<String, Json>;

/// A declared type, whose name and properties are not checked yet.
#[derive(Debug)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    /// `{"props":{…}}`
    pub(crate) props_json: String,
    /// The key or the file that has it.
    pub(crate) source: String,
}

/// Takes a table or a list of `NAME=DATATYPE`, either also as a text in JSON, or a text with commas.
pub(super) fn deserialize_bucket_types<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BucketTypes, D::Error> {
    of_value(toml::Value::deserialize(deserializer)?).map_err(D::Error::custom)
}

fn of_value(value: toml::Value) -> Result<BucketTypes, String> {
    match value {
        toml::Value::Table(table) => table.into_iter().map(of_entry).collect(),
        toml::Value::String(text) if text.trim_start().starts_with(['{', '[']) => {
            of_value(serde_json::from_str(&text).map_err(|error| format!("invalid JSON: {error}"))?)
        }
        toml::Value::String(text) => of_list(&text),
        toml::Value::Array(items) => {
            let items: Option<Vec<_>> = items.iter().map(toml::Value::as_str).collect();
            of_list(&items.ok_or(FORMS)?.join(","))
        }
        _ => Err(FORMS.to_owned()),
    }
}

fn of_list(text: &str) -> Result<BucketTypes, String> {
    let mut types = BucketTypes::new();
    for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let (name, props) = match item.split_once('=') {
            Some((name, data_type)) => (name.trim(), json!({ "datatype": data_type.trim() })),
            None => (item, json!({})),
        };
        // Any other character is more likely a wrong separator, and a type cannot be removed.
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c)) {
            return Err(format!(
                "{item:?} is neither NAME nor NAME=DATATYPE. Separate bucket types with commas. If a name contains \
                 characters other than letters, digits, `_`, `-` and `.`, declare the bucket types in a TOML table \
                 instead"
            ));
        }
        if types.insert(name.to_owned(), props).is_some() {
            return Err(format!("bucket type {name:?} is declared twice"));
        }
    }
    Ok(types)
}

fn of_entry((name, value): (String, toml::Value)) -> Result<(String, Json), String> {
    let mut props = match value {
        _ if name.is_empty() => return Err("a bucket type name is empty".to_owned()),
        toml::Value::String(data_type) => json!({ "datatype": data_type }),
        // This is the form that `bucket-type create` takes.
        toml::Value::Table(table) if table.len() == 1 && table.contains_key("props") => json!(table["props"]),
        toml::Value::Table(props) => json!(props),
        _ => return Err(format!("bucket type {name:?} needs a data type or a table of properties")),
    };
    for switch in SWITCHES {
        if let Some(text) = props[switch].as_str() {
            props[switch] = parse_switch(text).map_err(|reason| format!("{switch} of {name:?}: {reason}"))?.into();
        }
    }
    for property in DURATION_PROPERTIES {
        if let Some(text) = props[property].as_str() {
            props[property] =
                parse_setting_ms(property, text).map_err(|reason| format!("{property} of {name:?}: {reason}"))?.into();
        }
    }
    Ok((name, props))
}

/// Converts durations such as `"1d"` in `{"props":{…}}` to milliseconds. The server rejects other mistakes.
pub(crate) fn with_durations_in_ms(props_json: String) -> Result<String, String> {
    let has_text = |property: &str| {
        let is_text = |rest: &str| rest.trim_start_matches(|c: char| c == ':' || c.is_whitespace()).starts_with('"');
        props_json.split(&format!("\"{property}\"")).skip(1).any(is_text)
    };
    // Like Riak, the server accepts some invalid JSON.
    if !DURATION_PROPERTIES.into_iter().any(has_text) {
        return Ok(props_json);
    }
    let mut json: Json = serde_json::from_str(&props_json).map_err(|error| format!("invalid JSON: {error}"))?;
    for property in DURATION_PROPERTIES {
        if let Some(text) = json["props"][property].as_str() {
            json["props"][property] =
                parse_setting_ms(property, text).map_err(|reason| format!("{property}: {reason}"))?.into();
        }
    }
    Ok(json.to_string())
}

/// All declarations. An empty `dir` means none. The error and each warning are one line, which names its file.
pub(crate) fn declarations(
    types: &BucketTypes,
    dir: &Path,
    warnings: &mut Vec<String>,
) -> Result<Vec<Declaration>, String> {
    let of_key = |(name, props): (&String, &Json)| Declaration {
        name: name.clone(),
        props_json: json!({ "props": props }).to_string(),
        source: "key `bucket_types`".to_owned(),
    };
    let mut all: Vec<_> = types.iter().map(of_key).collect();
    if dir.as_os_str().is_empty() {
        return Ok(all);
    }
    let paths = files(dir, &mut HashSet::new());
    for path in paths.map_err(|cause| format!("cannot read bucket_types_dir {}: {cause}", dir.display()))? {
        if !is_dt(&path) {
            // Some editors add `.txt`.
            if is_dt(&path.with_extension("")) {
                warnings.push(format!("{} is skipped: its name does not end in .dt", path.display()));
            }
            continue;
        }
        let found =
            read(&path).map_err(|cause| format!("cannot read the bucket type in {}: {cause}", path.display()))?;
        if let Some(Declaration { name, source, .. }) = all.iter().find(|other| other.name == found.name) {
            return Err(format!("bucket type {name:?} is declared twice: in {source} and in {}", found.source));
        }
        all.push(found);
    }
    if all.len() == types.len() {
        warnings.push(format!("bucket_types_dir {} contains no .dt files", dir.display()));
    }
    Ok(all)
}

fn is_dt(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("dt"))
}

/// The files in a directory and below it. Links are followed, but no directory is read twice.
fn files(dir: &Path, visited: &mut HashSet<PathBuf>) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if !visited.insert(dir.canonicalize()?) {
        return Ok(found);
    }
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // Kubernetes keeps a second copy of each mounted file in a hidden directory.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path, visited)?);
        } else {
            found.push(path);
        }
    }
    found.dyn_sort();
    Ok(found)
}

fn read(path: &Path) -> io::Result<Declaration> {
    let name = path
        .file_stem()
        .and_then(|name| name.to_str())
        .ok_or_else(|| io::Error::other("the file name is not UTF-8"))?;
    let props_json = match text_file::read(path)?.trim() {
        "" => {
            return Err(io::Error::other(
                "the file is empty; write a data type such as map, or JSON properties in the form {\"props\":{…}}",
            ));
        }
        json if json.starts_with('{') => with_durations_in_ms(json.to_owned()).map_err(io::Error::other)?,
        word if !word.contains(|c: char| c.is_whitespace() || c == '{') => {
            json!({ "props": { "datatype": word } }).to_string()
        }
        _ => return Err(io::Error::other("line 1: expected a JSON object or a data type such as map")),
    };
    Ok(Declaration { name: name.to_owned(), props_json, source: format!("file {}", path.display()) })
}
