//! How Riak spells the names of headers. Most have a capital at the start of each word.

use bytes::Bytes;
use hyper::HeaderMap;

use crate::api::http::response::Response;
use crate::api::http::spelling::Spellings;
use crate::domain::content::Content;

pub(super) const METADATA: &str = "x-riak-meta-";
pub(super) const INDEX: &str = "x-riak-index-";

/// The names of a value's metadata, which keep the spelling in which they were stored.
#[derive(Clone)]
pub(super) struct MetadataNames(Vec<Bytes>);

impl MetadataNames {
    /// `None` if the value has no metadata with the name of a header.
    pub(super) fn of(content: &Content) -> Option<Self> {
        let names = content.user_metadata.iter().map(|(name, _)| name);
        let names: Vec<_> = names.filter(|name| is_metadata(name)).cloned().collect();
        (!names.is_empty()).then_some(Self(names))
    }
}

pub(super) fn is_metadata(name: &[u8]) -> bool {
    name.get(..METADATA.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(METADATA.as_bytes()))
}

/// The exceptions in the head of an answer, which may have [`MetadataNames`] as an extension.
pub(super) fn of_response(response: &Response) -> Spellings {
    exceptions(&["ETag", "WWW-Authenticate"], response.headers(), response.extensions().get())
}

/// The exceptions in a part of a body. There Riak writes `Etag`.
pub(super) fn of_part(headers: &HeaderMap, content: &Content) -> Spellings {
    exceptions(&["X-Riak-Sibling-VTags"], headers, MetadataNames::of(content).as_ref())
}

fn exceptions(fixed: &[&'static str], headers: &HeaderMap, metadata: Option<&MetadataNames>) -> Spellings {
    let names = headers.keys().filter_map(|name| match name.as_str() {
        index if index.starts_with(INDEX) => Some(Bytes::copy_from_slice(index.as_bytes())),
        other => fixed.iter().copied().find(|name| name.eq_ignore_ascii_case(other)).map(Bytes::from),
    });
    names.chain(metadata.into_iter().flat_map(|names| names.0.iter().cloned())).collect()
}

/// The name of a header with capitals, as Riak writes it.
pub(super) fn title_case(name: &str) -> String {
    let mut is_first = true;
    let letter = |letter: char| {
        let written = if is_first { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() };
        is_first = letter == '-';
        written
    };
    name.chars().map(letter).collect()
}
