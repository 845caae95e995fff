//! `wt=json`

use std::io::{self, Write};

use serde_json::to_writer;

use super::tree::{HitList, Node};
use crate::search::solr::answer::{separated, write_json_value};
use crate::search::solr::value::print_float;

pub(super) fn write(out: &mut dyn Write, node: &Node<'_>, counts_are_maps: bool) -> io::Result<()> {
    match node {
        Node::Int(number) => write!(out, "{number}"),
        Node::Str(text) => Ok(to_writer(out, text)?),
        Node::Null => out.write_all(b"null"),
        Node::Value(scalar, text) => write_json_value(out, *scalar, text, u64::MAX),
        Node::Array(items) => {
            out.write_all(b"[")?;
            separated(out, items, |out, item| write(out, item, counts_are_maps))?;
            out.write_all(b"]")
        }
        Node::Result(list) => result(out, list),
        Node::List(members) => {
            out.write_all(b"{")?;
            separated(out, members, |out, (name, node)| {
                to_writer(&mut *out, name)?;
                out.write_all(b":")?;
                write(out, node, counts_are_maps)
            })?;
            out.write_all(b"}")
        }
        Node::Counts(counts) => {
            let ([open, between, close], missing) =
                if counts_are_maps { (['{', ':', '}'], Some("")) } else { (['[', ',', ']'], None) };
            write!(out, "{open}")?;
            separated(out, *counts, |out, (value, count)| {
                to_writer(&mut *out, &value.as_deref().or(missing))?;
                write!(out, "{between}{count}")
            })?;
            write!(out, "{close}")
        }
    }
}

fn result(out: &mut dyn Write, list: &HitList<'_>) -> io::Result<()> {
    write!(out, r#"{{"numFound":{},"start":{},"#, list.found, list.start)?;
    if let Some(score) = list.max_score {
        write!(out, r#""maxScore":{},"#, print_float(score))?;
    }
    out.write_all(br#""docs":["#)?;
    separated(out, list.hits, |out, hit| {
        out.write_all(b"{")?;
        separated(out, list.answer.fields(hit), |out, field| field.write_json(out, u64::MAX))?;
        if let Some(score) = hit.score {
            write!(out, r#"{}"score":{}"#, if hit.stored.is_empty() { "" } else { "," }, print_float(score))?;
        }
        out.write_all(b"}")
    })?;
    out.write_all(b"]}")
}
