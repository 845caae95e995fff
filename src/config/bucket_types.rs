//! Reads the declarations of bucket types: the key `bucket_types`, and the files in `bucket_types_dir`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Value as Json, json};

use crate::text_file;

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

/// Takes a table, the same as a text in JSON, or `NAME=DATATYPE` with commas.
pub(super) fn deserialize_bucket_types<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BucketTypes, D::Error> {
    let table: toml::Table = match toml::Value::deserialize(deserializer)? {
        toml::Value::Table(table) => table,
        toml::Value::String(text) if text.trim_start().starts_with('{') => {
            serde_json::from_str(&text).map_err(D::Error::custom)?
        }
        toml::Value::String(text) => {
            let entry = |item: &str| match item.split_once('=') {
                Some((name, data_type)) => (name.trim().to_owned(), data_type.trim().into()),
                None => (item.to_owned(), toml::Table::new().into()),
            };
            text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(entry).collect()
        }
        _ => return Err(D::Error::custom("must be a table, or a text such as \"carts=set,users=map\"")),
    };
    let entry = |(name, value): (String, toml::Value)| match value {
        _ if name.is_empty() => Err(D::Error::custom("a type has no name")),
        toml::Value::String(data_type) => Ok((name, json!({ "datatype": data_type }))),
        // This is the form that `bucket-type create` takes.
        toml::Value::Table(table) if table.len() == 1 && table.contains_key("props") => {
            Ok((name, json!(table["props"])))
        }
        toml::Value::Table(props) => Ok((name, json!(props))),
        _ => Err(D::Error::custom(format!("{name:?} needs a data type or a table of properties"))),
    };
    table.into_iter().map(entry).collect()
}

/// All declarations. An empty `dir` means none. The error is one line, which names its file.
pub(crate) fn declarations(types: &BucketTypes, dir: &Path) -> Result<Vec<Declaration>, String> {
    let of_key = |(name, props): (&String, &Json)| Declaration {
        name: name.clone(),
        props_json: json!({ "props": props }).to_string(),
        source: "key `bucket_types`".to_owned(),
    };
    let mut all: Vec<_> = types.iter().map(of_key).collect();
    if dir.as_os_str().is_empty() {
        return Ok(all);
    }
    for path in files(dir).map_err(|cause| format!("cannot read bucket_types_dir {}: {cause}", dir.display()))? {
        let found =
            read(&path).map_err(|cause| format!("cannot read the bucket type in {}: {cause}", path.display()))?;
        if let Some(Declaration { name, source, .. }) = all.iter().find(|other| other.name == found.name) {
            return Err(format!("bucket type {name:?} is declared twice: in {source} and in {}", found.source));
        }
        all.push(found);
    }
    Ok(all)
}

/// The files `NAME.dt` in a directory and below it.
fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // Kubernetes keeps a second copy of each mounted file in a hidden directory.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            found.extend(files(&path)?);
        } else if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("dt")) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

fn read(path: &Path) -> io::Result<Declaration> {
    let name =
        path.file_stem().and_then(|name| name.to_str()).ok_or_else(|| io::Error::other("its name is not UTF-8"))?;
    let props_json = match text_file::read(path)?.trim() {
        "" => return Err(io::Error::other("it is empty; write a data type such as map, or {\"props\":{…}}")),
        json if json.starts_with('{') => json.to_owned(),
        data_type => json!({ "props": { "datatype": data_type } }).to_string(),
    };
    Ok(Declaration { name: name.to_owned(), props_json, source: format!("file {}", path.display()) })
}
