//! Converts one value of an object to headers and a body, and back.

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};

use super::link;
use crate::api::http::request::Head;
use crate::api::http::response::{HEADERS_MAX, set};
use crate::api::http::riak::condition::http_date;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::route::Form;
use crate::api::http::riak::spelling::{INDEX, METADATA, is_metadata, title_case};
use crate::api::riak::ReplyValue;
use crate::domain::content::Content;
use crate::engine::ObjectView;

/// The media type of a value if its writer gave none.
const TYPE_DEFAULT: &str = "application/octet-stream";

/// One of the values of an object.
#[derive(Clone, Debug)]
pub(super) struct Sibling {
    pub(super) vtag: Bytes,
    pub(super) content: Content,
}

/// The values of an object. If it has a data type, `typed` has the value of that.
pub(super) fn siblings(view: ObjectView, typed: ReplyValue) -> Vec<Sibling> {
    typed.siblings(view).map(|(dot, content)| Sibling { vtag: dot.vtag(), content }).collect()
}

impl Sibling {
    pub(super) fn media_type(&self) -> String {
        let media_type = self.content.content_type.as_deref().filter(|media_type| !media_type.is_empty());
        media_type.map_or(TYPE_DEFAULT.into(), |media_type| String::from_utf8_lossy(media_type).into_owned())
    }

    /// The headers for the value, without its entity tag.
    pub(super) fn describe(&self, bucket: &[u8], form: Form) -> Result<HeaderMap, HttpRefusal> {
        let Content { charset, content_encoding, links, user_metadata, indexes, modified, deleted, .. } = &self.content;
        let mut headers = HeaderMap::with_capacity(8);
        let charset = charset.as_ref().map(|charset| format!("; charset={}", String::from_utf8_lossy(charset)));
        let media_type = HeaderValue::from_bytes((self.media_type() + &charset.unwrap_or_default()).as_bytes());
        headers.insert("content-type", media_type.unwrap_or(HeaderValue::from_static(TYPE_DEFAULT)));
        if let Some(encoding) = content_encoding {
            set(&mut headers, "content-encoding", encoding.clone());
        }
        set(&mut headers, "last-modified", http_date(*modified));
        set(&mut headers, "link", link::header(bucket, links, form));
        if *deleted {
            headers.insert("x-riak-deleted", HeaderValue::from_static("true"));
        }
        let mut joined = HeaderMap::default();
        for (name, value) in user_metadata {
            append(&mut joined, if is_metadata(name) { "" } else { METADATA }, name, value)?;
        }
        for (name, value) in indexes {
            append(&mut joined, INDEX, name, value)?;
        }
        for (name, value) in joined {
            if let (Some(name), Ok(value)) = (name, HeaderValue::from_maybe_shared(Bytes::from(value))) {
                headers.try_insert(name, value).map_err(|_| HttpRefusal::TooManyHeaders)?;
            }
        }
        Ok(headers)
    }
}

/// Appends a header with `prefix` before its name. Names that are not allowed in headers are left out.
/// If several names become the same one, their values are joined.
fn append(headers: &mut HeaderMap<Vec<u8>>, prefix: &str, name: &[u8], value: &Bytes) -> Result<(), HttpRefusal> {
    let name = [prefix.as_bytes(), name].concat();
    let (Ok(name), Ok(_)) = (HeaderName::from_bytes(&name), HeaderValue::from_maybe_shared(value.clone())) else {
        return Ok(());
    };
    if let Some(others) = headers.get_mut(&name) {
        others.extend_from_slice(b", ");
        others.extend_from_slice(value);
    } else if headers.len() == HEADERS_MAX || headers.try_insert(name, value.to_vec()).is_err() {
        return Err(HttpRefusal::TooManyHeaders);
    }
    Ok(())
}

/// The metadata in a request. It is stored under Riak's names, so that clients of the other protocol find it.
pub(super) fn metadata(head: &Head) -> Vec<(Bytes, Bytes)> {
    let names = head.headers.keys().filter(|name| name.as_str().starts_with(METADATA));
    let pair = |name: &HeaderName| (title_case(name.as_str()).into(), joined(head, name));
    names.map(pair).collect()
}

/// The index entries in a request. A header can have several of them, separated by a comma and a blank.
pub(super) fn index_entries(head: &Head) -> Vec<(Bytes, Option<Bytes>)> {
    let names = head.headers.keys().filter(|name| name.as_str().starts_with(INDEX));
    let of_name = |name: &HeaderName| {
        let index = Bytes::copy_from_slice(&name.as_str().as_bytes()[INDEX.len()..]);
        let values = joined(head, name);
        let mut entries = Vec::new();
        let mut begin = 0;
        while let Some(length) = values[begin..].windows(2).position(|pair| pair == b", " || pair == b",\t") {
            entries.push((index.clone(), Some(values.slice(begin..begin + length))));
            begin += length + 2;
        }
        entries.push((index, Some(values.slice(begin..))));
        entries
    };
    names.flat_map(of_name).collect()
}

fn joined(head: &Head, name: &HeaderName) -> Bytes {
    head.header(name.as_str()).unwrap_or_default().into_owned().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(headers: &[(&'static str, &'static str)]) -> Head {
        Head::of("PUT", "/buckets/b/keys/k", headers)
    }

    #[test]
    fn metadata_and_index_entries_come_back() {
        let head = head(&[
            ("X-Riak-Meta-foo", "a, b"),
            ("X-Riak-Index-n_int", "1, 2,3"),
            ("x-riak-index-n_int", "4"),
            ("x-other", "z"),
        ]);
        assert_eq!(metadata(&head), [("X-Riak-Meta-Foo".into(), "a, b".into())]);
        let entries = index_entries(&head);
        let values: Vec<_> = entries.iter().map(|(_, value)| value.clone().unwrap()).collect();
        assert_eq!(values, ["1", "2,3", "4"]);
        let indexes = entries.into_iter().map(|(name, value)| (name, value.unwrap())).collect();
        let content = Content { user_metadata: metadata(&head), indexes, ..Content::default() };
        let headers = Sibling { vtag: "t".into(), content }.describe(b"b", Form::New).unwrap();
        assert_eq!(headers["x-riak-meta-foo"], "a, b");
        assert_eq!(headers["x-riak-index-n_int"], "1, 2,3, 4");
        assert_eq!(headers["content-type"], "application/octet-stream");
    }

    #[test]
    fn what_clients_of_the_protocol_store_becomes_no_header_of_its_own() {
        let user_metadata = vec![
            ("set-cookie".into(), "a=b".into()),
            ("Foo".into(), "1".into()),
            ("a b".into(), "2".into()),
            ("line".into(), "x\r\nevil: 1".into()),
        ];
        let content = Content { user_metadata, content_type: Some("a\r\nb".into()), ..Content::default() };
        let headers = Sibling { vtag: "t".into(), content }.describe(b"b", Form::New).unwrap();
        let mut names: Vec<_> = headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        assert_eq!(headers["content-type"], TYPE_DEFAULT);
        assert_eq!(names, ["content-type", "last-modified", "link", "x-riak-meta-foo", "x-riak-meta-set-cookie"]);
    }
}
