//! `wt=xml`

use std::fmt::{self, Display, Write as _};
use std::io::{self, Write};

use super::tree::{HitList, Members, Node};
use crate::search::solr::value::print_float;

pub(super) fn write(out: &mut dyn Write, members: &Members<'_>) -> io::Result<()> {
    out.write_all(b"<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n")?;
    element(out, "response", None, |out| list(out, members))
}

fn list(out: &mut dyn Write, members: &Members<'_>) -> io::Result<()> {
    members.iter().try_for_each(|(name, node)| write_node(out, Some(name), node))
}

fn write_node(out: &mut dyn Write, name: Option<&str>, node: &Node<'_>) -> io::Result<()> {
    match node {
        Node::Null => leaf(out, "null", name, ""),
        Node::Int(number) => leaf(out, "int", name, &number.to_string()),
        Node::Value(scalar, text) => leaf(out, scalar.name(), name, text),
        Node::Str(text) => leaf(out, "str", name, text),
        Node::Array(items) => {
            element(out, "arr", name, |out| items.iter().try_for_each(|item| write_node(out, None, item)))
        }
        Node::List(members) => element(out, "lst", name, |out| list(out, members)),
        Node::Counts(counts) => element(out, "lst", name, |out| {
            counts.iter().try_for_each(|(value, count)| leaf(out, "int", value.as_deref(), &count.to_string()))
        }),
        Node::Result(hits) => result(out, name.unwrap_or_default(), hits),
    }
}

fn result(out: &mut dyn Write, name: &str, list: &HitList<'_>) -> io::Result<()> {
    write!(out, r#"<result name="{name}" numFound="{}" start="{}""#, list.found, list.start)?;
    if let Some(score) = list.max_score {
        write!(out, r#" maxScore="{}""#, print_float(score))?;
    }
    out.write_all(b">")?;
    for hit in list.hits {
        out.write_all(b"<doc>")?;
        for field in list.answer.fields(hit) {
            let values = |out: &mut dyn Write, name| {
                field.values().try_for_each(|value| leaf(out, field.scalar.name(), name, value))
            };
            if field.is_multi_valued {
                element(out, "arr", Some(field.name), |out| values(out, None))?;
            } else {
                values(out, Some(field.name))?;
            }
        }
        if let Some(score) = hit.score {
            leaf(out, "float", Some("score"), &print_float(score))?;
        }
        out.write_all(b"</doc>")?;
    }
    out.write_all(b"</result>")
}

fn element(
    out: &mut dyn Write,
    tag: &str,
    name: Option<&str>,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    match name {
        Some(name) => write!(out, r#"<{tag} name="{}">"#, Escaped(name))?,
        None => write!(out, "<{tag}>")?,
    }
    content(out)?;
    write!(out, "</{tag}>")
}

fn leaf(out: &mut dyn Write, tag: &str, name: Option<&str>, text: &str) -> io::Result<()> {
    element(out, tag, name, |out| write!(out, "{}", Escaped(text)))
}

struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|character| match character {
            '&' => f.write_str("&amp;"),
            '<' => f.write_str("&lt;"),
            '>' => f.write_str("&gt;"),
            '"' => f.write_str("&quot;"),
            '\t' | '\n' | '\r' => write!(f, "&#{};", u32::from(character)),
            // XML has no form for these. This one is Solr's.
            ..' ' | '\u{fffe}' | '\u{ffff}' => write!(f, "#{};", u32::from(character)),
            _ => f.write_char(character),
        })
    }
}
