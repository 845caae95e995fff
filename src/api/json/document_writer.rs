//! Writes a map as a JSON document while the map is read.

use bytes::Bytes;

use crate::domain::datatype::document::{Event, Leaf, name_text};

const SIBLINGS_START: &[u8] = br#"{"$siblings":["#;

/// The objects and the set that have begun.
#[derive(Debug, Default)]
pub(super) struct DocumentWriter(Vec<Level>);

#[derive(Debug, Default)]
struct Level {
    is_set: bool,
    has_items: bool,
    /// Where the value of the current name begins.
    start: usize,
    has_siblings: bool,
    /// Whether that value is an object. Only an object can be followed by a sibling after it has been written.
    may_get_sibling: bool,
}

impl Level {
    fn end_value(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.has_siblings) {
            out.extend_from_slice(b"]}");
        }
        self.may_get_sibling = false;
    }

    fn begin_item(&mut self, out: &mut Vec<u8>) {
        self.end_value(out);
        out.extend(std::mem::replace(&mut self.has_items, true).then_some(b','));
    }
}

impl DocumentWriter {
    pub(super) fn write(&mut self, event: Event<'_>, out: &mut Vec<u8>) {
        match (event, self.0.last_mut()) {
            (Event::Leaf(leaf), _) => leaf.write(out),
            (event @ (Event::Object | Event::Set), outer) => {
                let is_set = matches!(event, Event::Set);
                outer.into_iter().for_each(|outer| outer.may_get_sibling = !is_set);
                out.extend_from_slice(if is_set { br#"{"$set":["# } else { b"{" });
                self.0.push(Level { is_set, ..Level::default() });
            }
            (Event::Name(name), Some(level)) => {
                level.begin_item(out);
                // Writes to memory never fail.
                _ = serde_json::to_writer(&mut *out, &name_text(name));
                out.push(b':');
                level.start = out.len();
            }
            (Event::Member(member), Some(level)) => {
                level.begin_item(out);
                match str::from_utf8(member) {
                    Ok(text) => _ = serde_json::to_writer(out, text),
                    Err(_) => Leaf::Bytes(Bytes::copy_from_slice(member)).write(out),
                }
            }
            (Event::Sibling, Some(level)) => {
                if !std::mem::replace(&mut level.has_siblings, true) {
                    out.splice(level.start..level.start, SIBLINGS_START.iter().copied());
                }
                out.push(b',');
            }
            (Event::End, Some(level)) => {
                level.end_value(out);
                out.extend_from_slice(if level.is_set { b"]}" } else { b"}" });
                self.0.pop();
            }
            (_, None) => {}
        }
    }

    /// Lets the caller take all text so far, unless the text may still change.
    pub(super) fn release(&mut self) -> bool {
        let is_final = self.0.iter().all(|level| !level.may_get_sibling);
        if let Some(level) = self.0.last_mut().filter(|_| is_final) {
            level.start = 0;
        }
        is_final
    }
}
