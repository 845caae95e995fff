//! Reads the value of an object from its message.

use bytes::Bytes;

use crate::api::pbc::message::generated::{RpbContent, RpbPair};
use crate::domain::content::{Content, Link};

/// The content and the index entries in a message, without its vtag and its modification time.
pub(crate) fn from_message(message: RpbContent) -> (Content, Vec<(Bytes, Option<Bytes>)>) {
    // Riak stores this word for a missing part, and clients expect it.
    let part = |part: Option<Bytes>| part.unwrap_or(Bytes::from_static(b"undefined"));
    let pair = |pair: RpbPair| (part(pair.key), part(pair.value));
    let indexes = message.indexes.into_iter().map(|pair| (pair.key.unwrap_or_default(), pair.value)).collect();
    let content = Content {
        value: message.value,
        content_type: message.content_type,
        charset: message.charset,
        content_encoding: message.content_encoding,
        links: message
            .links
            .into_iter()
            .map(|link| Link { bucket: link.bucket, key: link.key, tag: link.tag })
            .collect(),
        user_metadata: message.usermeta.into_iter().map(pair).collect(),
        deleted: message.deleted == Some(true),
        ..Content::default()
    };
    (content, indexes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_metadata_pair_lacks_reads_back_as_undefined() {
        let message = RpbContent {
            usermeta: vec![RpbPair { key: Some("k".into()), value: None }, RpbPair::default()],
            ..RpbContent::default()
        };
        assert_eq!(
            from_message(message).0.user_metadata,
            [("k".into(), "undefined".into()), ("undefined".into(), "undefined".into())]
        );
    }
}
