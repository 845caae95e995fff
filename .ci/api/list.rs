//! Reads the JSON of rustdoc, and prints a line for each thing that a program may rely on.
//!
//! An item has a line for each of its public paths. Elsewhere a type goes by the first of them, so it may move among
//! private modules.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use public_api::tokens::Token;
use public_api::{Builder, PublicItem};
use serde_json::Value;

/// Each public path of a type or a trait, with the first path of the same item.
type Names = BTreeMap<String, String>;

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("name a JSON file of rustdoc")?;
    let json: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
    let index = &json["index"];
    let api = Builder::from_rustdoc_json(path).omit_blanket_impls(true).build()?;
    let raw = |item: &PublicItem| &index[item.id().0.to_string()];
    let is_type = |item: &&PublicItem| {
        ["struct", "enum", "trait", "type_alias"].iter().any(|kind| !raw(item)["inner"][kind].is_null())
    };
    let names = names(api.items().filter(is_type));

    let mut lines = BTreeSet::new();
    for item in api.items() {
        let parent = item.parent_id().map_or(&Value::Null, |id| &index[id.0.to_string()]);
        // The line of an implementation stands for the methods of its trait.
        if parent["inner"]["impl"]["trait"].is_null() || raw(item)["inner"]["function"].is_null() {
            let is_member =
                ["struct", "enum", "variant", "trait", "impl"].iter().any(|kind| !parent["inner"][kind].is_null());
            let signature = signature(item, &names, is_member);
            // A constant function is a function too.
            lines.insert(signature.replacen("const fn ", "fn ", 1));
            lines.insert(signature);
            lines.extend(
                closed_list(raw(item), index).map(|list| format!("{} needs: {list}", named(&own_path(item), &names))),
            );
        }
    }
    // Nobody can rely on a missing trait, or on an unstable one.
    lines.retain(|line| {
        !["impl !", "> !", "Freeze for ", "TrivialClone for ", "UnsafeUnpin for "]
            .iter()
            .any(|name| line.contains(name))
    });
    for line in lines {
        println!("{}", line.replace("ombak::", ""));
    }
    Ok(())
}

/// The tokens of an item. A path counts as one.
fn words(item: &PublicItem) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for token in item.tokens().map(Token::text) {
        match words.last_mut() {
            Some(last) if token == "::" || last.ends_with("::") => last.push_str(token),
            _ => words.push(token.to_owned()),
        }
    }
    words
}

fn own_path(item: &PublicItem) -> String {
    words(item).into_iter().find(|word| word.starts_with("ombak")).unwrap_or_default()
}

fn names<'a>(types: impl Iterator<Item = &'a PublicItem>) -> Names {
    let mut paths = BTreeMap::<u32, BTreeSet<String>>::new();
    types.for_each(|item| _ = paths.entry(item.id().0).or_default().insert(own_path(item)));
    paths.values().flat_map(|all| all.iter().cloned().zip(all.first().into_iter().cycle().cloned())).collect()
}

/// The name of a type or of its member. Those of other crates, and those without a public path, lose their modules.
fn named(path: &str, names: &Names) -> String {
    let parts: Vec<_> = path.split("::").collect();
    let modules = parts.iter().take(parts.len() - 1).take_while(|part| part.starts_with(char::is_lowercase)).count();
    match names.get(&parts[..=modules].join("::")) {
        Some(first) => [&[first.as_str()], &parts[modules + 1..]].concat().join("::"),
        None => parts[modules..].join("::"),
    }
}

fn signature(item: &PublicItem, names: &Names, is_member: bool) -> String {
    let own = Some(own_path(item)).filter(|_| !is_member);
    words(item).into_iter().map(|word| if Some(&word) == own.as_ref() { word } else { named(&word, names) }).collect()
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
    Some(names.join(" "))
}
