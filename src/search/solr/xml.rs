//! Reads XML as a stream of events, for schemas and values. No entity of a DTD is ever expanded.

use std::borrow::Cow;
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
    /// A CDATA section, or the text between any two pieces of markup. Blank text is dropped.
    Text(&'a str),
    End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Strict,
    /// Like Riak's extractor: keeps undeclared entities as written, and ignores everything after the root element.
    Lenient,
}

/// Calls `take` for each event of an object's value.
pub(super) fn read<E: From<Malformed>>(xml: &[u8], take: impl FnMut(Event<'_>) -> Result<(), E>) -> Result<(), E> {
    read_in_mode(xml, Mode::Lenient, take)
}

fn read_in_mode<E: From<Malformed>>(
    xml: &[u8],
    mode: Mode,
    mut take: impl FnMut(Event<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let xml = to_utf8(xml);
    let valid = valid_prefix(&xml);
    let bad_character =
        || (valid.len() < xml.len()).then(|| malformed(format_args!("bad_character at byte {}", valid.len())));
    if let (Mode::Strict, Some(error)) = (mode, bad_character()) {
        return Err(error.into());
    }
    let mut reader = Reader::from_str(valid);
    reader.config_mut().expand_empty_elements = true;
    let (mut depth, mut has_root, mut keeps_entities) = (0, false, mode == Mode::Lenient);
    let (mut text, mut has_reference, mut follows_cdata) = (String::new(), false, false);
    loop {
        let event = reader.read_event().map_err(|error| bad_character().unwrap_or_else(|| malformed(error)))?;
        if follows_cdata || !matches!(event, Raw::Text(_) | Raw::GeneralRef(_)) {
            match text.trim_ascii() {
                "" if !has_reference => {}
                _ if depth == 0 => return Err(malformed("the document has text outside of the root element").into()),
                _ => take(Event::Text(&text))?,
            }
            text.clear();
            (has_reference, follows_cdata) = (false, matches!(event, Raw::CData(_)));
        }
        match event {
            Raw::Start(_) if depth == 0 && has_root => {
                return Err(malformed("the document has a second root element").into());
            }
            Raw::Start(_) if depth == DEPTH_MAX => return Err(malformed("elements are nested too deeply").into()),
            Raw::Start(tag) => {
                (depth, has_root) = (depth + 1, true);
                start(&tag, keeps_entities, &mut take)?;
            }
            Raw::End(_) if depth == 1 && mode == Mode::Lenient => return take(Event::End),
            Raw::End(_) => {
                depth -= 1;
                take(Event::End)?;
            }
            Raw::Text(part) => text += &part.xml10_content(),
            Raw::CData(part) => text += &part.xml10_content(),
            Raw::GeneralRef(name) => {
                has_reference = true;
                match (name.resolve_char_ref().map_err(malformed)?, resolve_xml_entity(&name)) {
                    (Some(character), _) => text.push(character),
                    (_, Some(entity)) => text += entity,
                    _ if keeps_entities && is_name(&name) => text.extend(["&", &*name, ";"]),
                    _ => return Err(malformed(format_args!("unknown entity {}", &*name)).into()),
                }
            }
            // Riak expands declared entities, so keeping one as written would index a wrong value.
            Raw::DocType(declarations) => keeps_entities &= !declarations.contains("<!ENTITY"),
            Raw::Eof if depth == 0 && has_root => return Ok(()),
            Raw::Eof => return Err(bad_character().unwrap_or_else(|| malformed("the document ends too early")).into()),
            _ => {}
        }
    }
}

/// Converts UTF-16 and Latin-1. Any other document is assumed to be UTF-8.
fn to_utf8(xml: &[u8]) -> Cow<'_, [u8]> {
    let utf16 = |unit: fn([u8; 2]) -> u16| -> String {
        // An unpaired surrogate becomes NUL, which is reported as a bad character.
        char::decode_utf16(xml.as_chunks().0.iter().copied().map(unit)).map(Result::unwrap_or_default).collect()
    };
    let text = match xml {
        [0xfe, 0xff, ..] | [0, b'<', 0, b'?', ..] => utf16(u16::from_be_bytes),
        [0xff, 0xfe, ..] | [b'<', 0, b'?', 0, ..] => utf16(u16::from_le_bytes),
        [b'<', b'?', ..] if declares_latin1(xml) => xml.iter().copied().map(char::from).collect(),
        _ => return xml.into(),
    };
    text.into_bytes().into()
}

fn declares_latin1(xml: &[u8]) -> bool {
    let first_tag = xml.split_inclusive(|byte| *byte == b'>').next().unwrap_or_default();
    let Ok(Raw::Decl(declaration)) = Reader::from_str(valid_prefix(first_tag)).read_event() else { return false };
    let encoding = declaration.encoding().and_then(Result::ok).unwrap_or_default();
    ["iso-8859-1", "latin1"].iter().any(|name| encoding.eq_ignore_ascii_case(name))
}

/// The text before the first invalid UTF-8 sequence or forbidden control character.
fn valid_prefix(xml: &[u8]) -> &str {
    let text = xml.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    text.bytes().position(|byte| byte < b' ' && !b"\t\n\r".contains(&byte)).map_or(text, |end| &text[..end])
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphabetic() || "_:".contains(first))
        && text.chars().all(|character| character.is_alphanumeric() || "_:.-".contains(character))
}

/// Escapes the ampersand of each unknown entity, so that unescaping the value restores the entity as written.
fn escape_unknown_entities(value: &str) -> String {
    let mut parts = value.split('&');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_unknown =
            part.split_once(';').is_some_and(|(name, _)| is_name(name) && resolve_xml_entity(name).is_none());
        out.extend([if is_unknown { "&amp;" } else { "&" }, part]);
    }
    out
}

fn start<E: From<Malformed>>(
    tag: &BytesStart<'_>,
    keeps_entities: bool,
    take: &mut impl FnMut(Event<'_>) -> Result<(), E>,
) -> Result<(), E> {
    take(Event::Start(tag.local_name().as_ref()))?;
    for (count, attribute) in tag.attributes().enumerate() {
        if count == ATTRIBUTES_MAX {
            return Err(malformed("an element has too many attributes").into());
        }
        let mut attribute = attribute.map_err(malformed)?;
        if keeps_entities && attribute.value.contains('&') {
            attribute.value = escape_unknown_entities(&attribute.value).into();
        }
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
        read_in_mode(xml, Mode::Strict, |event| {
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
