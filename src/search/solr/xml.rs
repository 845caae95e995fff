//! Reads XML as a stream of events, for schemas and values. No entity of a DTD is ever expanded.

use std::fmt::Display;

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesStart, Event as Raw};
use quick_xml::{Reader, XmlVersion};
use thiserror::Error;

use super::error::excerpt;

const DEPTH_MAX: usize = 128;
const ATTRIBUTES_MAX: usize = 1024;

/// A text is not well-formed.
#[derive(Debug, Error)]
#[error("{0}")]
pub(super) struct Malformed(String);

fn malformed(reason: impl Display) -> Malformed {
    Malformed(excerpt(reason.to_string()))
}

/// Names come without their namespaces.
pub(super) enum Event<'a> {
    Start(&'a str),
    Attribute(&'a str, &'a str),
    /// All text between two tags, unless it is blank.
    Text(&'a str),
    End,
}

/// Calls `take` for each event of a document in UTF-8.
pub(super) fn read<E: From<Malformed>>(xml: &[u8], mut take: impl FnMut(Event<'_>) -> Result<(), E>) -> Result<(), E> {
    let bad_character = |at| malformed(format_args!("bad_character at byte {at}"));
    let xml = str::from_utf8(xml).map_err(|error| bad_character(error.valid_up_to()))?;
    if let Some(at) = xml.bytes().position(|byte| byte < b' ' && !b"\t\n\r".contains(&byte)) {
        return Err(bad_character(at).into());
    }
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let (mut depth, mut has_root, mut text) = (0, false, String::new());
    loop {
        let event = reader.read_event().map_err(malformed)?;
        if matches!(event, Raw::Start(_) | Raw::End(_) | Raw::Eof) {
            match text.trim_ascii() {
                "" => {}
                _ if depth == 0 => return Err(malformed("the document has text outside of the root element").into()),
                _ => take(Event::Text(&text))?,
            }
            text.clear();
        }
        match event {
            Raw::Start(_) if depth == 0 && has_root => {
                return Err(malformed("the document has a second root element").into());
            }
            Raw::Start(_) if depth == DEPTH_MAX => return Err(malformed("elements are nested too deeply").into()),
            Raw::Start(tag) => {
                (depth, has_root) = (depth + 1, true);
                start(&tag, &mut take)?;
            }
            Raw::End(_) => {
                depth -= 1;
                take(Event::End)?;
            }
            Raw::Text(part) => text += &part.xml10_content(),
            Raw::CData(part) => text += &part.xml10_content(),
            Raw::GeneralRef(name) => match (name.resolve_char_ref().map_err(malformed)?, resolve_xml_entity(&name)) {
                (Some(character), _) => text.push(character),
                (_, Some(entity)) => text += entity,
                _ => return Err(malformed(format_args!("unknown entity {}", &*name)).into()),
            },
            Raw::Eof if depth == 0 && has_root => return Ok(()),
            Raw::Eof => return Err(malformed("the document ends too early").into()),
            _ => {}
        }
    }
}

fn start<E: From<Malformed>>(tag: &BytesStart<'_>, take: &mut impl FnMut(Event<'_>) -> Result<(), E>) -> Result<(), E> {
    take(Event::Start(tag.local_name().as_ref()))?;
    for (count, attribute) in tag.attributes().enumerate() {
        if count == ATTRIBUTES_MAX {
            return Err(malformed("an element has too many attributes").into());
        }
        let attribute = attribute.map_err(malformed)?;
        if attribute.key.as_namespace_binding().is_none() {
            let value = attribute.normalized_value(XmlVersion::Implicit1_0).map_err(malformed)?;
            take(Event::Attribute(attribute.key.local_name().as_ref(), &value))?;
        }
    }
    Ok(())
}

/// An element with all that is in it.
#[derive(Default)]
pub(super) struct Element {
    pub(super) name: String,
    attributes: Vec<(String, String)>,
    pub(super) text: String,
    pub(super) children: Vec<Element>,
}

impl Element {
    /// The root of a small document.
    pub(super) fn parse(xml: &[u8]) -> Result<Self, Malformed> {
        const EVENTS_MAX: usize = 100_000;
        let (mut open, mut current, mut events) = (Vec::new(), Self::default(), 0);
        read(xml, |event| {
            match event {
                Event::Start(name) => {
                    open.push(std::mem::replace(&mut current, Self { name: name.into(), ..Self::default() }))
                }
                Event::Attribute(name, value) => current.attributes.push((name.into(), value.into())),
                Event::Text(text) => current.text += text.trim(),
                Event::End => {
                    let child = std::mem::replace(&mut current, open.pop().unwrap_or_default());
                    current.children.push(child);
                }
            }
            events += 1;
            if events > EVENTS_MAX { Err(malformed("too many elements and attributes")) } else { Ok(()) }
        })?;
        Ok(current.children.pop().unwrap_or_default())
    }

    pub(super) fn get(&self, attribute: &str) -> Option<&str> {
        self.attributes.iter().find(|(name, _)| name == attribute).map(|(_, value)| value.as_str())
    }

    pub(super) fn flag(&self, attribute: &str) -> Option<bool> {
        self.get(attribute).map(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }
}
