//! What a response has, and the parameters that choose its form.

use std::io::{self, Write};
use std::time::Duration;

use super::tree::{Members, Node};
use super::{json, sections, xml};
use crate::search::solr::answer::Answer;
use crate::search::solr::parameters::Parameters;

pub(crate) struct Response<'a> {
    given: Parameters<'a>,
    took: Duration,
}

impl<'a> Response<'a> {
    pub(crate) fn new(parameters: &'a [(String, String)], took: Duration) -> Self {
        Self { given: Parameters(parameters), took }
    }

    fn is_json(&self) -> bool {
        self.given.get("wt") == Some("json")
    }

    pub(crate) fn media_type(&self) -> &'static str {
        if self.is_json() { "application/json; charset=UTF-8" } else { "application/xml; charset=UTF-8" }
    }

    pub(crate) fn write_answer(&self, answer: &Answer, out: &mut dyn Write) -> io::Result<()> {
        self.write(0, sections::of(answer), out)
    }

    pub(crate) fn error(&self, status: u16, message: &str) -> Vec<u8> {
        let error = Node::List(vec![("msg", Node::Str(message)), ("code", Node::Int(status.into()))]);
        let mut out = Vec::new();
        // Writes to memory never fail.
        _ = self.write(status, vec![("error", error)], &mut out);
        out
    }

    fn write<'b>(&'b self, status: u16, mut members: Members<'b>, out: &mut dyn Write) -> io::Result<()> {
        if self.given.flag("omitHeader") != Ok(true) {
            let mut header =
                vec![("status", Node::Int(status.into())), ("QTime", Node::Int(self.took.as_millis() as u64))];
            if self.given.get("echoParams") != Some("none") {
                header.push(("params", self.echo()));
            }
            members.insert(0, ("responseHeader", Node::List(header)));
        }
        if self.is_json() {
            json::write(out, &Node::List(members), self.given.get("json.nl") == Some("map"))?;
        } else {
            xml::write(out, &members)?;
        }
        out.write_all(b"\n")
    }

    fn echo(&self) -> Node<'_> {
        let mut members = Members::new();
        for (name, first) in self.given.0 {
            if members.iter().all(|(known, _)| known != name) {
                let values: Vec<_> = self.given.all(name).map(Node::Str).collect();
                members.push((name, if values.len() > 1 { Node::Array(values) } else { Node::Str(first) }));
            }
        }
        Node::List(members)
    }
}
