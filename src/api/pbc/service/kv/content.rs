//! Converts the values of objects between messages and the domain.

use bytes::Bytes;

use crate::api::pbc::message::generated::{RpbContent, RpbLink, RpbPair};
use crate::api::riak::ReplyValue;
use crate::domain::content::Content;
use crate::domain::context::ObjectIdentity;
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::engine::ObjectView;

/// The values and the vclock of an object. `typed_value` holds the encoded value of its data type content.
pub(in crate::api::pbc::service) fn to_messages(
    name: &ObjectName,
    view: ObjectView,
    typed_value: ReplyValue,
    head: bool,
) -> (Vec<RpbContent>, Option<Bytes>) {
    let vclock = view.context.encode(ObjectIdentity::of(name));
    (typed_value.siblings(view).map(|(dot, content)| to_message(dot, content, head)).collect(), Some(vclock))
}

fn to_message(dot: Dot, content: Content, head: bool) -> RpbContent {
    let pair = |(key, value)| RpbPair { key: Some(key), value: Some(value) };
    RpbContent {
        value: if head { Bytes::new() } else { content.value },
        content_type: content.content_type,
        charset: content.charset,
        content_encoding: content.content_encoding,
        vtag: Some(dot.vtag()),
        links: content
            .links
            .into_iter()
            .map(|link| RpbLink { bucket: link.bucket, key: link.key, tag: link.tag })
            .collect(),
        usermeta: content.user_metadata.into_iter().map(pair).collect(),
        indexes: content.indexes.into_iter().map(pair).collect(),
        deleted: content.deleted.then_some(true),
        // The field overflows in the year 2106.
        last_mod: Some(u32::try_from(content.modified.as_secs()).unwrap_or(u32::MAX)),
        last_mod_usecs: Some(content.modified.subsec_micros()),
    }
}
