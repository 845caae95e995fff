//! Turns a riak.conf into an ombak.toml. Each setting is converted, or named in a comment. No value of the others is
//! repeated, since some are secrets.

use std::collections::BTreeMap;

use figment::value::Value;

use super::companions::refuse_erlang_terms;
use super::file::{INCLUDE, RiakConf};
use super::keys::{Rule, counterpart};
use crate::admin::config::check::OBJECT_BYTES_MAX;
use crate::admin::config::installed::INSTALLED_DATA_DIR;
use crate::admin::config::keys::SECTION;
use crate::admin::config::layers::{Layer, LayerSource, to_dict};
use crate::admin::config::{ConfigError, OFF, Settings, Sources};
use crate::support::units::{parse_duration_in, parse_size, parse_switch, refuse_ambiguous_unit};

/// The backends of Riak: the beginning of their keys, and their name in `storage_backend`.
const BACKENDS: [(&str, &str); 3] = [("bitcask.", "bitcask"), ("leveldb.", "leveldb"), ("memory_backend.", "memory")];

/// Its other values.
const OTHER_BACKENDS: [&str; 3] = ["leveled", "multi", "prefix_multi"];

const JAVASCRIPT_JOBS: &str = "cluster.job.riak_kv.map_reduce_js";
/// Riak runs no JavaScript jobs if both of these are 0.
const JAVASCRIPT_POOLS: [&str; 2] = ["javascript.map_pool_size", "javascript.reduce_pool_size"];

const PER_BUCKET: &str =
    "set the property expire_after_ms on each bucket type and bucket that used this backend in Riak";

/// The result of a conversion.
pub(crate) struct Converted {
    /// The text of an ombak.toml whose keys and values are valid.
    pub(crate) toml: String,
    /// What its reader must know, line by line.
    pub(crate) warnings: Vec<String>,
    /// Whether a setting that affects the server is missing from the result.
    pub(crate) is_incomplete: bool,
}

/// Why a setting gives no value.
enum Left {
    /// Somebody must decide about it, for this reason.
    ToDo(String),
    /// Nothing needs to be set, for this reason.
    Needless(String),
    NoCounterpart,
}

impl From<String> for Left {
    fn from(reason: String) -> Self {
        Self::ToDo(reason)
    }
}

#[derive(Default)]
struct Conversion<'a> {
    values: toml::Table,
    /// For each key of `values`, those of Riak from which it comes.
    sources: BTreeMap<&'static str, Vec<&'a str>>,
    left: Vec<(&'a str, Left)>,
    /// How the result differs from Riak, although its settings were converted.
    notes: Vec<String>,
}

/// Converts the text of a riak.conf.
///
/// # Errors
/// When it is none. The reason is one line.
pub(crate) fn convert_riak_conf(text: &str) -> Result<Converted, String> {
    refuse_erlang_terms(text)?;
    let (file, defaults) = (RiakConf::parse(text)?, Layer::defaults().values);
    let mut conversion = Conversion::default();
    for &(key, value) in &file.0 {
        let added = converted(&file, key, value, &mut conversion.notes)
            .and_then(|(ours, text)| conversion.add(key, ours, text, &defaults[ours]));
        conversion.left.extend(added.err().map(|left| (key, left)));
    }
    conversion.drop_refused().map_err(|error| error.to_string())?;
    conversion.note_hooks();
    conversion.settle_listeners(&file);
    conversion.note_folds(&file);
    conversion.set("map_op_layout", "released", "Riak's clients send map updates in this layout");
    let is_incomplete = !conversion.to_do().is_empty();
    Ok(Converted { toml: conversion.to_toml(), warnings: conversion.warnings(), is_incomplete })
}

/// Ombak's key for a setting, and its value as a text.
fn converted(file: &RiakConf, key: &str, value: &str, notes: &mut Vec<String>) -> Result<(&'static str, String), Left> {
    if key == INCLUDE {
        return Err(Left::ToDo(
            "other files are not read by the converter: append the included files to this riak.conf".to_owned(),
        ));
    }
    let backend = file.get("storage_backend").map_or(Ok("bitcask".to_owned()), |name| file.expanded(name));
    let backend = backend.map(|name| name.to_lowercase());
    let is_multi = backend.as_ref().is_ok_and(|name| name.ends_with("multi"));
    let of_one_backend = key.strip_prefix("multi_backend.").and_then(|rest| Some(rest.split_once('.')?.1));
    let (ours, rule) = match of_one_backend.map(counterpart) {
        None => counterpart(key).ok_or(Left::NoCounterpart)?,
        Some(Some((ours, Rule::Age))) if is_multi => (ours, Rule::Age),
        Some(_) => return Err(Left::NoCounterpart),
    };
    let value = file.expanded(value)?;
    if let Some(odd) = value.chars().find(|c| !(c.is_ascii_graphic() || c.is_alphanumeric() || " \t".contains(*c))) {
        return Err(Left::ToDo(format!(
            "the value contains the character {}, which is not supported",
            odd.escape_unicode()
        )));
    }
    let of_backend = BACKENDS.iter().find(|(start, _)| key.starts_with(start));
    if let (Ok(name), true) = (&backend, key == "storage_backend" || of_backend.is_some())
        && !BACKENDS.iter().map(|(_, name)| name).chain(&OTHER_BACKENDS).any(|known| known == name)
    {
        return Err(Left::ToDo(format!(
            "Riak has no storage_backend {name:?}, so the converter cannot tell which backend settings apply"
        )));
    }
    if let Some((_, owner)) = of_backend
        && !is_multi
        && backend? != *owner
    {
        return Err(Left::Needless(format!("storage_backend is not {owner}")));
    }
    let word = value.to_lowercase();
    let by_default = || Left::Needless(format!("the default value of {ours} has the same effect"));
    let text = match rule {
        Rule::Same => value,
        Rule::Always(text) => text.to_owned(),
        Rule::DataDir if !value.starts_with('/') => {
            return Err(Left::Needless(format!("Ombak cannot read Riak's files, and has its own default {ours}")));
        }
        Rule::DataDir => {
            if !value.starts_with("/var/lib/") {
                notes.push(format!(
                    "{key}: Ombak stores its data in {INSTALLED_DATA_DIR}. To use the disk of {value}, change {ours}, \
                     and add that directory to ReadWritePaths in the systemd unit"
                ));
            }
            INSTALLED_DATA_DIR.to_owned()
        }
        Rule::JavaScript if file.get(JAVASCRIPT_JOBS).is_some() => {
            return Err(Left::Needless(format!("{JAVASCRIPT_JOBS} decides whether JavaScript runs")));
        }
        Rule::JavaScript => JAVASCRIPT_POOLS.iter().any(|pool| file.get(pool) != Some("0")).to_string(),
        Rule::Address => match value.rsplit_once(':') {
            Some((host, port)) if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}"),
            _ => value,
        },
        Rule::ObjectSize if parse_size(&value).is_ok_and(|bytes| bytes > OBJECT_BYTES_MAX) => {
            notes.push(format!("{key}: lowered to {OBJECT_BYTES_MAX} bytes, the most that Ombak allows"));
            OBJECT_BYTES_MAX.to_string()
        }
        Rule::ObjectSize => value,
        // A bare level would also show the routine work of the libraries.
        Rule::Level if word == "info" || word == "notice" => return Err(by_default()),
        Rule::Level if word == "debug" => "ombak=debug".to_owned(),
        Rule::Level => word,
        Rule::Job if word == "enabled" || word == "disabled" => (word == "enabled").to_string(),
        Rule::Job => value,
        Rule::Age if ["off", "unlimited", "0"].contains(&word.as_str()) => return Err(by_default()),
        Rule::Age if matches!(parse_duration_in(&word, "ms"), Ok(0)) => return Err(by_default()),
        Rule::Age if is_multi => return Err(Left::ToDo(PER_BUCKET.to_owned())),
        Rule::Age if key.starts_with("leveldb.") && !is_on(file, "leveldb.expiration")? => {
            return Err(Left::Needless("leveldb.expiration is not on".to_owned()));
        }
        Rule::Age => refuse_ambiguous_unit(&value).and_then(|()| age(&word))?,
        Rule::Expiration => {
            parse_switch(&value)?;
            return Err(Left::Needless("this setting only enables leveldb.expiration.retention_time".to_owned()));
        }
        Rule::Keep(reason) => return Err(Left::Needless(format!("with the default value of {ours}, {reason}"))),
        Rule::Unless(usual, _) if parse_switch(&value) == parse_switch(usual) => return Err(by_default()),
        Rule::Unless(_, advice) => return Err(Left::ToDo(advice.to_owned())),
    };
    Ok((ours, text))
}

fn is_on(file: &RiakConf, key: &str) -> Result<bool, String> {
    file.get(key).map_or(Ok(false), |value| parse_switch(&file.expanded(value)?))
}

/// A duration of Riak, such as `1d12h`, as Ombak reads it.
fn age(text: &str) -> Result<String, String> {
    // Ombak would take it for milliseconds, and let everything expire.
    if text.ends_with(|c: char| c.is_ascii_digit()) {
        return Err(format!("{text:?} lacks a unit, such as s or d"));
    }
    let in_weeks = |part: &str| match part.strip_suffix('f').and_then(|count| count.parse::<f64>().ok()) {
        Some(fortnights) => format!("{}w", fortnights * 2.0),
        None => part.to_owned(),
    };
    let text: String = text.split_inclusive(char::is_alphabetic).map(in_weeks).collect();
    parse_duration_in(&text, "ms").map(|_| text)
}

impl<'a> Conversion<'a> {
    /// Sets a key. Its default tells the type of its value.
    fn add(&mut self, key: &'a str, ours: &'static str, text: String, default: &Value) -> Result<(), Left> {
        let value: toml::Value = match default {
            Value::Bool(..) => parse_switch(&text)?.into(),
            Value::Num(..) => text.parse::<i64>().map_or(text.into(), Into::into),
            _ => text.into(),
        };
        match (self.values.get_mut(ours), default) {
            (None, Value::Array(..)) => drop(self.values.insert(ours.to_owned(), vec![value].into())),
            (None, _) => drop(self.values.insert(ours.to_owned(), value)),
            (Some(toml::Value::Array(list)), _) if !list.contains(&value) => list.push(value),
            (Some(earlier), _) if earlier.is_array() || *earlier == value => {}
            (Some(_), _) => {
                return Err(Left::ToDo(format!(
                    "{ours} takes one value, and was already set from an earlier line of riak.conf"
                )));
            }
        }
        self.sources.entry(ours).or_default().push(key);
        Ok(())
    }

    /// Sets a key that no line of riak.conf stands for.
    fn set(&mut self, ours: &'static str, value: &str, reason: &'a str) {
        self.values.insert(ours.to_owned(), value.into());
        self.sources.insert(ours, vec![reason]);
    }

    /// Leaves out the values that a server would refuse.
    fn drop_refused(&mut self) -> Result<(), ConfigError> {
        loop {
            let layer = Layer { source: LayerSource::Flag, values: to_dict(&self.values).unwrap_or_default() };
            let Err(error) = Settings::of_layers([layer], &Sources::default()) else { return Ok(()) };
            let ConfigError::BadValue { key, reason, .. } = &error else { return Err(error) };
            let Some(sources) = self.sources.remove(key.as_str()) else { return Err(error) };
            self.values.remove(key);
            self.left.extend(sources.into_iter().map(|source| (source, Left::ToDo(format!("{key}: {reason}")))));
        }
    }

    fn note_hooks(&mut self) {
        let effects = [
            ("precommit", "so writes to the default bucket type fail until you remove the hooks"),
            ("postcommit", "and are skipped"),
        ];
        for (kind, effect) in effects {
            if self.values.contains_key(&format!("{SECTION}_{kind}")) {
                self.notes.push(format!("buckets.default.{kind}: hooks cannot run here, {effect}"));
            }
        }
    }

    fn note_folds(&mut self, file: &RiakConf) {
        const KEY: &str = "tictacaae_active";
        if file.get(KEY).is_some_and(|value| value.eq_ignore_ascii_case("active")) {
            self.left.retain(|(key, _)| *key != KEY);
            self.notes.push(format!(
                "{KEY}: Ombak refuses anti-entropy folds with status 501. Jobs that count, list or erase data with \
                 them must use key listings, index queries or expiry instead"
            ));
        }
    }

    /// Riak has only the listeners that its file names, but Ombak has two by default. A file without any is a fragment.
    fn settle_listeners(&mut self, file: &RiakConf) {
        let is_named = |kind: &str| file.0.iter().any(|(key, _)| key.starts_with(kind));
        if !is_named("listener.") {
            return;
        }
        if !is_named("listener.http.") {
            self.set("http_listen", OFF, "riak.conf has no listener.http");
        }
        if !is_named("listener.protobuf.") {
            self.notes.push("there is no listener.protobuf, but Ombak needs one: see pbc_listen".to_owned());
        }
    }

    /// The settings that are left for a reason, each as a line.
    fn lines(&self, reason: fn(&Left) -> Option<&String>) -> Vec<String> {
        self.left.iter().filter_map(|(key, left)| Some(format!("{key}: {}", reason(left)?))).collect()
    }

    fn to_do(&self) -> Vec<String> {
        self.lines(|left| if let Left::ToDo(reason) = left { Some(reason) } else { None })
    }

    fn without_counterpart(&self) -> Vec<String> {
        let keys = self.left.iter().filter(|(_, left)| matches!(left, Left::NoCounterpart));
        keys.map(|(key, _)| (*key).to_owned()).collect()
    }

    fn to_toml(&self) -> String {
        let (mut text, mut section) = ("# Converted from riak.conf.\n".to_owned(), String::new());
        for (key, _) in crate::admin::config::key_docs() {
            let (Some(value), Some(sources)) = (self.values.get(key), self.sources.get(key)) else { continue };
            let in_section = key.strip_prefix(SECTION).map(|rest| &rest[1..]);
            let lines = format!("\n# {}\n{} = {value}\n", sources.join(", "), in_section.unwrap_or(key));
            if in_section.is_some() { section += &lines } else { text += &lines }
        }
        if !section.is_empty() {
            text += &format!("\n[{SECTION}]\n{section}");
        }
        let needless = self.lines(|left| if let Left::Needless(reason) = left { Some(reason) } else { None });
        for (title, lines) in [
            ("Different from Riak", self.notes.clone()),
            ("Not converted, and left to you", self.to_do()),
            ("Nothing to set", needless),
            ("Without a counterpart", self.without_counterpart()),
        ] {
            if !lines.is_empty() {
                text += &format!("\n# {title}:\n#   {}\n", lines.join("\n#   "));
            }
        }
        text
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.to_do().iter().map(|line| format!("not converted: {line}")).collect();
        warnings.extend_from_slice(&self.notes);
        if self.values.get("mapreduce_javascript").and_then(toml::Value::as_bool) == Some(true) {
            warnings.push("mapreduce_javascript is on, so clients can run JavaScript jobs, as in Riak".to_owned());
        }
        if let Some(age) = self.values.get("expire_after_ms_default") {
            warnings.push(format!(
                "objects in all buckets, including imported objects, expire {age} after their last write"
            ));
        }
        match self.without_counterpart().len() {
            0 => {}
            1 => warnings.push("1 setting has no counterpart: see the comment at the end of the output".to_owned()),
            count => warnings
                .push(format!("{count} settings have no counterpart: see the comments at the end of the output")),
        }
        warnings
    }
}
