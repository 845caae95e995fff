//! Turns a value as people write it into the form of its key. The key's default and its name tell which that is.

use figment::value::{Num, Value};
use tracing::level_filters::LevelFilter;

use super::layers::Sources;
use super::values::OFF;
use crate::support::units::{parse_setting_ms, parse_size, parse_switch};

/// The keys whose values are fixed words, which count in any case.
const WORD_KEYS: [&str; 14] = [
    "bucket_defaults_dw",
    "bucket_defaults_pr",
    "bucket_defaults_pw",
    "bucket_defaults_r",
    "bucket_defaults_rw",
    "bucket_defaults_w",
    "cassandra_conditional",
    "cassandra_datacenters",
    "delete_mode",
    "durability",
    "log_format",
    "map_op_layout",
    "password_hash",
    "store",
];

/// A value of the wrong type is returned as it is, so that the key's type refuses it.
pub(super) fn normalize(key: &str, value: Value, default: &Value, sources: &Sources) -> Result<Value, String> {
    let has = |word| key.split('_').any(|part| part == word);
    if key.ends_with("_files") {
        return paths(value, sources);
    }
    // No client sends a login from a URL, and commands and the log print these URLs.
    if (has("endpoint") || has("endpoints")) && has_login(&value) {
        return Err("the URL must not contain a user name or password".to_owned());
    }
    let text = match (&value, default) {
        (Value::String(_, text), _) => text.clone(),
        (Value::Bool(_, false), Value::String(..)) if has("listen") => OFF.to_owned(),
        (_, Value::Bool(..)) if let Some(number) = value.to_i128() => number.to_string(),
        _ if (has("listen") || key == "group_partitions")
            && let Some(number) = value.to_i128() =>
        {
            number.to_string()
        }
        _ => return Ok(value),
    };
    if key.ends_with("_file") || key.ends_with("_dir") {
        return sources.expand_path(&text).map(Value::from);
    }
    let text = text.trim();
    Ok(match default {
        _ if WORD_KEYS.contains(&key) => text.to_lowercase().into(),
        _ if key == "log" && text.is_empty() => default.clone(),
        _ if key == "log" => log_filter(text, default.as_str().unwrap_or_default())?.into(),
        Value::Bool(..) => parse_switch(text)?.into(),
        Value::Num(..) if has("bytes") => parse_size(text)?.into(),
        Value::Num(_, Num::U32(_)) if has("ms") => {
            let ms = parse_setting_ms(key, text)?;
            u32::try_from(ms)
                .map_err(|_| format!("{ms} ms is more than the maximum of {} ms, about 49 days", u32::MAX))?
                .into()
        }
        Value::Num(..) if has("ms") => parse_setting_ms(key, text)?.into(),
        Value::Num(..) => text.replace('_', "").parse::<u64>().map_or(value, Value::from),
        Value::String(..) if has("listen") && text != "0" && parse_switch(text) == Ok(false) => OFF.into(),
        _ => text.into(),
    })
}

fn has_login(urls: &Value) -> bool {
    match urls {
        Value::Array(_, list) => list.iter().any(has_login),
        url => url.as_str().is_some_and(|url| url.contains('@')),
    }
}

/// Expands a list of paths, or a text with commas.
fn paths(value: Value, sources: &Sources) -> Result<Value, String> {
    Ok(match value {
        Value::String(_, text) => {
            let paths: Result<Vec<_>, _> = text.split(',').map(|path| sources.expand_path(path.trim())).collect();
            paths?.join(",").into()
        }
        Value::Array(tag, list) => {
            Value::Array(tag, list.into_iter().map(|one| paths(one, sources)).collect::<Result<_, _>>()?)
        }
        other => other,
    })
}

/// Translates Riak's levels. The library takes any other word for a module, and then logs nothing but that module. So
/// without a level for all modules, the default holds for those that are not named.
fn log_filter(text: &str, default: &str) -> Result<String, String> {
    let translate = |directive: &str| {
        let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        target.to_owned()
            + match &*level.to_lowercase() {
                "notice" => "info",
                "warning" => "warn",
                "critical" | "alert" | "emergency" => "error",
                "none" => "off",
                _ => level,
            }
    };
    let directives: Vec<_> = text.split(',').map(str::trim).filter(|one| !one.is_empty()).map(translate).collect();
    let has_level = directives.iter().any(|one| one.parse::<LevelFilter>().is_ok());
    let is_module = |one: &str| one == "ombak" || one.contains("::") || one.contains(['=', '[', ']']);
    if has_level {
        return Ok(directives.join(","));
    }
    if let Some(word) = directives.iter().find(|one| !is_module(one)) {
        return Err(format!(
            "{word:?} is not a log level: use off, error, warn, info, debug or trace, or MODULE=LEVEL"
        ));
    }
    let is_named = |of_default: &str| {
        let mut modules = directives.iter().map(|one| one.split('=').next().unwrap_or_default());
        of_default.contains('=') && modules.any(|module| of_default.starts_with(module))
    };
    let others = default.split(',').filter(|one| !is_named(one));
    Ok(others.chain(directives.iter().map(String::as_str)).collect::<Vec<_>>().join(","))
}
