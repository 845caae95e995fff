//! Reads the JSON of rustdoc, and prints a line for each thing that a program may rely on. A compatible change only adds
//! lines. They name no modules, because items may move: `tests/house/released_paths.rs` holds the paths.

use std::collections::BTreeSet;
use std::error::Error;

use public_api::tokens::Token;
use public_api::{Builder, PublicItem};
use serde_json::Value;

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("name a JSON file of rustdoc")?;
    let json: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
    let index = &json["index"];
    let mut lines = BTreeSet::new();
    for item in Builder::from_rustdoc_json(path).omit_blanket_impls(true).build()?.items() {
        let parent = item.parent_id().map_or(&Value::Null, |id| &index[id.0.to_string()]);
        let raw = &index[item.id().0.to_string()];
        // The line of an implementation stands for the methods of its trait.
        if parent["inner"]["impl"]["trait"].is_null() || raw["inner"]["function"].is_null() {
            let signature = signature(item);
            // A constant function is a function too.
            lines.insert(signature.replacen("const fn ", "fn ", 1));
            lines.insert(signature);
            lines.extend(closed_list(raw, index));
        }
    }
    // Nobody can rely on a missing trait, or on an unstable one.
    lines.retain(|line| {
        !["impl !", "> !", "Freeze for ", "TrivialClone for ", "UnsafeUnpin for "]
            .iter()
            .any(|name| line.contains(name))
    });
    for line in lines {
        println!("{line}");
    }
    Ok(())
}

fn signature(item: &PublicItem) -> String {
    let mut text = String::new();
    let mut tokens = item.tokens().map(Token::text).peekable();
    while let Some(token) = tokens.next() {
        let is_module = token.starts_with(char::is_lowercase) && tokens.next_if_eq(&"::").is_some();
        if !is_module {
            text.push_str(token);
        }
    }
    text
}

/// The names that a literal, a `match` or an implementation must list completely, so that a new one is a break.
fn closed_list(item: &Value, index: &Value) -> Option<String> {
    if item["attrs"].as_array()?.iter().any(|attribute| attribute == "non_exhaustive") {
        return None;
    }
    let (kind, inner) = item["inner"].as_object()?.iter().next()?;
    let (holder, list) = match kind.as_str() {
        "enum" => (inner, "variants"),
        "trait" => (inner, "items"),
        "struct" => (&inner["kind"]["plain"], "fields"),
        "variant" => (&inner["kind"]["struct"], "fields"),
        _ => return None,
    };
    if holder["has_stripped_fields"] == true {
        return None;
    }
    let members = holder[list].as_array()?.iter().map(|id| &index[id.to_string()]);
    let required = members.filter(|member| member["inner"]["function"]["has_body"] != true);
    let mut names: Vec<_> = required.filter_map(|member| member["name"].as_str()).collect();
    // The order of variants gives them their numbers.
    if kind != "enum" {
        names.sort_unstable();
    }
    Some(format!("{kind} {} needs: {}", item["name"].as_str()?, names.join(" ")))
}
