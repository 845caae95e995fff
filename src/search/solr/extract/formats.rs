//! Riak's extractors: they flatten a plain value into names and values.

use thiserror::Error;

use crate::search::solr::error::BadDocument;
use crate::search::solr::xml::{self, Event};
use crate::support::erlang::Term;
use crate::support::erlang::json::{self, ParseError};

/// The memory of a parsed value of JSON, with its share of the lists around it.
const JSON_VALUE_BYTES: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extractor {
    Json,
    Xml,
    Text,
    Nothing,
}

#[derive(Debug, Error)]
pub(crate) enum ExtractError {
    #[error("{0}")]
    Malformed(String),
    #[error(transparent)]
    Rejected(#[from] BadDocument),
}

impl From<xml::Malformed> for ExtractError {
    fn from(error: xml::Malformed) -> Self {
        Self::Malformed(error.to_string())
    }
}

type Take<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), BadDocument>;

impl Extractor {
    /// Ignores case, and parameters such as `charset`.
    pub(crate) fn of_content_type(content_type: &[u8]) -> Option<Self> {
        let media_type = content_type.split(|byte| *byte == b';').next()?.trim_ascii().to_ascii_lowercase();
        match &media_type[..] {
            b"application/json" => Some(Self::Json),
            b"application/xml" | b"text/xml" => Some(Self::Xml),
            b"text/plain" => Some(Self::Text),
            other if other.ends_with(b"+json") => Some(Self::Json),
            other if other.ends_with(b"+xml") => Some(Self::Xml),
            _ => None,
        }
    }

    /// By the name of Riak's module.
    pub(crate) fn named(name: &[u8]) -> Option<Self> {
        match name {
            b"yz_json_extractor" => Some(Self::Json),
            b"yz_xml_extractor" => Some(Self::Xml),
            b"yz_text_extractor" => Some(Self::Text),
            b"yz_noop_extractor" => Some(Self::Nothing),
            _ => None,
        }
    }

    /// Calls `take` with each name and value.
    pub(crate) fn run(self, value: &[u8], memory_bytes_max: usize, take: Take<'_>) -> Result<(), ExtractError> {
        match self {
            Self::Json => match json::parse_keeping_floats(value, memory_bytes_max / JSON_VALUE_BYTES) {
                Ok(term) => Ok(flatten_json(&term, &mut Vec::new(), take)?),
                Err(ParseError::TooMany { .. }) => Err(BadDocument::too_large().into()),
                Err(error) => Err(ExtractError::Malformed(error.to_string())),
            },
            Self::Xml => flatten_xml(value, take),
            Self::Text => Ok(take(b"text", value)?),
            Self::Nothing => Ok(()),
        }
    }
}

/// Appends a name to a path, and returns the length that the path had.
pub(super) fn descend(path: &mut Vec<u8>, separator: u8, name: &[u8]) -> usize {
    let length = path.len();
    path.extend((length > 0).then_some(separator));
    path.extend_from_slice(name);
    length
}

fn flatten_json(term: &Term, path: &mut Vec<u8>, take: Take<'_>) -> Result<(), BadDocument> {
    if let Some(object) = json::Object::of(term) {
        for (name, value) in object.members() {
            let length = descend(path, b'.', name);
            flatten_json(value, path, take)?;
            path.truncate(length);
        }
        return Ok(());
    }
    match term {
        Term::List(items) => items.iter().try_for_each(|item| flatten_json(item, path, take)),
        Term::Binary(text) => take(path, text),
        Term::Integer(number) => take(path, number.to_string().as_bytes()),
        Term::Atom(word) if word != "null" => match str::from_utf8(word).map(str::parse::<f64>) {
            // Riak prints a fraction anew, so 2.50 is the string 2.5.
            Ok(Ok(fraction)) if word.contains(&b'.') => take(path, format!("{fraction:?}").as_bytes()),
            _ => take(path, word),
        },
        _ => Ok(()),
    }
}

fn flatten_xml(value: &[u8], take: Take<'_>) -> Result<(), ExtractError> {
    // A malformed value must give no fields, not even one that is rejected.
    xml::read(value, |_| Ok::<_, ExtractError>(()))?;
    let (mut path, mut lengths) = (Vec::new(), Vec::new());
    xml::read(value, |event| {
        match event {
            Event::Start(name) => lengths.push(descend(&mut path, b'.', name.as_bytes())),
            Event::Attribute(name, value) => {
                let length = descend(&mut path, b'@', name.as_bytes());
                take(&path, value.as_bytes())?;
                path.truncate(length);
            }
            Event::Text(text) => take(&path, text.as_bytes())?,
            Event::End => path.truncate(lengths.pop().unwrap_or_default()),
        }
        Ok(())
    })
}
