//! Reads a schema, with the checks that Solr makes when it creates an index.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use super::fields::{CopyField, Field, Kind, Schema};
use super::{check, classes};
use crate::search::solr::error::{SchemaError, excerpt};
use crate::search::solr::xml::Element;
use crate::support::sorting::DynSort;

/// Each value is compared with all dynamic fields and copies.
const PATTERNS_MAX: usize = 1024;
/// Each regular expression is compiled and stays in memory.
const REGEXES_MAX: usize = 64;

type Types<'a> = HashMap<&'a str, (&'a Element, Arc<Kind>)>;

impl Schema {
    pub(crate) fn parse(xml: &[u8]) -> Result<Self, SchemaError> {
        let root = check::checked(xml)?;
        let analyzers = declared(&root, &["fieldType", "fieldtype"]).flat_map(|element| element.all("analyzer"));
        let regexes = analyzers.flat_map(|analyzer| &analyzer.children).filter_map(|part| part.get("pattern"));
        if regexes.count() > REGEXES_MAX {
            return Err(SchemaError(format!("the analyzers have more than {REGEXES_MAX} regular expressions")));
        }
        let mut types = Types::new();
        for element in declared(&root, &["fieldType", "fieldtype"]) {
            types.insert(attribute(element, "name")?, (element, Arc::new(classes::kind(element))));
        }
        if declared(&root, &["dynamicField", "copyField"]).count() > PATTERNS_MAX {
            return Err(SchemaError(format!("there are more than {PATTERNS_MAX} dynamicField and copyField elements")));
        }
        let mut schema = Self {
            default_field: root.all("defaultSearchField").next().map(|element| element.text.clone()),
            requires_all: root.all("solrQueryParser").any(|element| element.get("defaultOperator") == Some("AND")),
            ..Self::default()
        };
        let mut names = HashSet::new();
        for element in declared(&root, &["field", "dynamicField"]) {
            let name = attribute(element, "name")?;
            if !names.insert((&element.name, name)) {
                return Err(problem(element, name, "is defined twice"));
            }
            schema.add_field(element, name, &types)?;
        }
        schema.dynamic.dyn_sort_by_key(|(pattern, _)| Reverse(pattern.len()));
        for element in declared(&root, &["copyField"]) {
            schema.add_copy(element)?;
        }
        Ok(schema)
    }

    fn add_field(&mut self, element: &Element, name: &str, types: &Types<'_>) -> Result<(), SchemaError> {
        let type_name = attribute(element, "type")?;
        let Some((of_type, kind)) = types.get(type_name) else {
            return Err(problem(element, name, &format!("has the unknown fieldType '{}'", excerpt(type_name))));
        };
        let flag = |name, default| element.flag(name).or(of_type.flag(name)).unwrap_or(default);
        let field = Field {
            kind: Arc::clone(kind),
            is_indexed: flag("indexed", true) || flag("docValues", false),
            is_stored: flag("stored", true),
            is_multi_valued: flag("multiValued", false),
            sorts_missing_first: flag("sortMissingFirst", false),
            sorts_missing_last: flag("sortMissingLast", false) && element.flag("sortMissingFirst") != Some(true),
        };
        if element.name == "dynamicField" {
            check_pattern(element, name)?;
            self.dynamic.push((name.into(), field));
            return Ok(());
        }
        // Riak fills these in each document, so a schema may require them.
        let stays_empty = ["_yz_ed", "_yz_pn", "_yz_fpn"].contains(&name);
        let default = element.get("default");
        if default.is_some_and(|default| field.scalar().term(default, Duration::ZERO).is_none()) {
            return Err(problem(
                element,
                name,
                &format!("has a default that is not a valid {}", field.scalar().name()),
            ));
        }
        if default.is_some() || (flag("required", false) && !stays_empty) {
            self.required.push((name.into(), default.map(Into::into)));
        }
        self.named.insert(name.into(), field);
        Ok(())
    }

    fn add_copy(&mut self, element: &Element) -> Result<(), SchemaError> {
        let (source, destination) = (attribute(element, "source")?, attribute(element, "dest")?);
        for name in [source, destination] {
            if name.contains('*') {
                check_pattern(element, name)?;
            } else if self.field(name).is_none() {
                return Err(problem(element, name, "is not a field in the schema"));
            }
        }
        let characters_max = match element.get("maxChars").map(str::parse) {
            None | Some(Ok(0)) => usize::MAX,
            Some(count) => count.map_err(|_| problem(element, source, "has a maxChars that is not a number"))?,
        };
        self.copies.push(CopyField { source: source.into(), destination: destination.into(), characters_max });
        Ok(())
    }
}

/// The elements with these names, in the root or in one of its groups.
fn declared<'a>(root: &'a Element, names: &'a [&str]) -> impl Iterator<Item = &'a Element> {
    let groups = root.all("fields").chain(root.all("types")).chain([root]);
    groups.flat_map(|group| &group.children).filter(|element| names.contains(&element.name.as_str()))
}

fn attribute<'a>(element: &'a Element, name: &str) -> Result<&'a str, SchemaError> {
    element.get(name).ok_or_else(|| SchemaError(format!("a {} lacks the attribute '{name}'", element.name)))
}

fn check_pattern(element: &Element, pattern: &str) -> Result<(), SchemaError> {
    match pattern.strip_prefix('*').or(pattern.strip_suffix('*')) {
        Some(rest) if !rest.contains('*') => Ok(()),
        _ => Err(problem(element, pattern, "must contain exactly one *, at the start or the end")),
    }
}

fn problem(element: &Element, name: &str, text: &str) -> SchemaError {
    SchemaError(format!("{} '{}' {text}", element.name, excerpt(name)))
}
