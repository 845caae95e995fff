//! Lists, which are stored as JSON text in one register.

use std::collections::HashSet;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;

use super::leaf::Leaf;
use crate::support::raw_json::Raw;

/// The limit on lists and objects inside a list.
pub(crate) const DEPTH_MAX: usize = 32;
/// The largest list that can be changed item by item. Each such change rewrites the list.
pub(super) const EDITED_BYTES_MAX: usize = 1024 * 1024;

/// The items of a [`Leaf::List`], or the values of a [`Leaf::Object`] with their keys.
pub(crate) fn items(text: &Bytes) -> impl Iterator<Item = (Option<String>, Leaf)> {
    let json = str::from_utf8(text).ok().and_then(|text| Raw::new(text).ok());
    let of_list = json.and_then(Raw::items).into_iter().flatten().map(|item| (None, item));
    let of_object = json.and_then(Raw::members).into_iter().flatten().map(|(key, value)| (key.string(), value));
    of_list.chain(of_object).map(|(key, item)| (key, leaf(text, item)))
}

fn leaf(list: &Bytes, item: Raw<'_>) -> Leaf {
    let text = list.slice_ref(item.text().as_bytes());
    let tagged = |key: &str| item.text().starts_with(key).then(|| item.members()?.next()?.1.string()).flatten();
    match &text[..] {
        b"null" => Leaf::Null,
        [first @ (b't' | b'f'), ..] => Leaf::Boolean(*first == b't'),
        // Half a surrogate pair is valid JSON, but no string. Its JSON text stands for it.
        [b'"', ..] => Leaf::String(item.string().map_or(text, Bytes::from)),
        [b'[', ..] => Leaf::List(text),
        [b'{', ..] => {
            let bytes = || BASE64_STANDARD.decode(tagged(r#"{"$bytes":"#)?).ok().map(|bytes| Leaf::Bytes(bytes.into()));
            tagged(r#"{"$time":"#).map(|time| Leaf::Time(time.into())).or_else(bytes).unwrap_or(Leaf::Object(text))
        }
        _ => Leaf::Number(text),
    }
}

pub(super) fn contains(list: &Bytes, wanted: &Leaf) -> bool {
    let term = wanted.term();
    items(list).any(|(_, item)| item.type_name() == wanted.type_name() && item.term() == term)
}

/// Removes every item that equals one of `removed`, and then appends items.
pub(super) fn edited(list: &Bytes, removed: &[Leaf], appended: &[Leaf]) -> Bytes {
    let mut out = Vec::with_capacity(list.len());
    if removed.is_empty() {
        out.extend_from_slice(&list[..list.len() - 1]);
    } else {
        out.push(b'[');
        let removed: HashSet<_> = removed.iter().map(Leaf::term).collect();
        let json = str::from_utf8(list).ok().and_then(|text| Raw::new(text).ok()?.items());
        for item in json.into_iter().flatten().filter(|item| !removed.contains(&leaf(list, *item).term())) {
            out.extend((out.len() > 1).then_some(b','));
            out.extend_from_slice(item.text().as_bytes());
        }
    }
    for item in appended {
        out.extend((out.len() > 1).then_some(b','));
        item.write(&mut out);
    }
    out.push(b']');
    out.into()
}
