//! Says what was probably meant by an unknown key, or by a file that is no TOML.

use super::keys::{SECTION, key_docs};
use super::riak::keys::counterpart;

/// What to write in place of an unknown key. The parts of a key inside a table are joined with dots.
pub(super) fn for_unknown_key(key: &str) -> String {
    if let Some((ours, _)) = counterpart(key) {
        return format!("this is a riak.conf key; the Ombak equivalent is `{ours}`");
    }
    let in_section = key.strip_prefix(SECTION).and_then(|rest| rest.strip_prefix('_')).map(|rest| (SECTION, rest));
    if let Some((section, rest)) = in_section.or(key.rsplit_once('.')).filter(|(_, rest)| is_known(rest)) {
        return format!("`{rest}` belongs above the line [{}]", section.escape_debug());
    }
    let key = key.to_lowercase().replace(['-', '.'], "_");
    let key = key.trim_start_matches("ombak_").trim_end_matches("_level");
    // Shared pairs of letters find words that are missing or in another order. The edit distance finds slips.
    let similarity =
        |known: &str| strsim::sorensen_dice(key, known) + strsim::normalized_damerau_levenshtein(key, known) / 2.0;
    let nearest = key_docs().map(|(known, _)| known).max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    format!("the nearest known key is `{}`", nearest.unwrap_or_default())
}

/// The reason for a syntax error in a line, counted from 1. `message` is that of the parser.
pub(super) fn for_syntax(text: &str, line: usize, message: &str) -> String {
    let keys = text.lines().filter_map(assignment).map(|(key, _)| key).filter(|key| !is_known(key));
    let of_riak: Vec<_> =
        keys.filter_map(|key| Some(format!("`{}` for `{}`", counterpart(key)?.0, key.escape_debug()))).collect();
    if !of_riak.is_empty() {
        return format!(
            "this looks like a riak.conf, but Ombak uses TOML with quoted strings and different key names: \
             {}. Run `ombak config convert` to convert the file",
            of_riak.join(", ")
        );
    }
    let line = text.lines().nth(line - 1).unwrap_or_default();
    let is_typographic = |c: &char| "“”„‘’\u{200b}".contains(*c) || c.is_whitespace() && !c.is_ascii();
    if let Some(found) = line.chars().find(is_typographic) {
        return format!("{message}; the line has {found:?}, but TOML requires ASCII quotes and spaces");
    }
    match assignment(line) {
        Some((key, value))
            if !value.contains(['"', '\'', '[']) && !value.is_empty() && value.parse::<toml::Value>().is_err() =>
        {
            // The value of an unknown key may be a password.
            let value = if is_known(key) || is_known(&format!("{SECTION}_{key}")) { value } else { "..." };
            format!("the value needs quotes: {} = {value:?}", key.escape_debug())
        }
        _ => format!("{message} (the file must be TOML)"),
    }
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split('#').next()?.split_once('=')?;
    Some((key.trim(), value.trim()))
}

fn is_known(key: &str) -> bool {
    key_docs().any(|(known, _)| known == key)
}
