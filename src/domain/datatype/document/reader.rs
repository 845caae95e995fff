//! Turns the parts of a map into a document while the map is read.

use super::leaf::Leaf;
use super::stored::Scalars;
use crate::domain::cell::FieldKind;
use crate::domain::datatype::value::Part;
use crate::domain::tag::Tag;

#[derive(Debug)]
pub(crate) enum Event<'a> {
    /// The next name of the innermost object. Its value follows.
    Name(&'a [u8]),
    /// The same name has another value, which follows.
    Sibling,
    Leaf(Leaf),
    Object,
    Set,
    Member(&'a [u8]),
    /// The innermost object or set ends.
    End,
}

/// Holds back a counter, register or flag until the next field shows whether the name has more fields.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// The current name in the innermost object, and in each object around it.
    name: Name,
    outer: Vec<Name>,
    /// The field that has begun, unless it is a map.
    open: Option<FieldKind>,
    scalars: Scalars,
}

#[derive(Debug, Default)]
struct Name {
    text: Vec<u8>,
    has_begun: bool,
    has_value: bool,
}

impl Name {
    fn begin_value(&mut self, value: Event<'_>, emit: &mut impl FnMut(Event<'_>)) {
        if std::mem::replace(&mut self.has_value, true) {
            emit(Event::Sibling);
        }
        emit(value);
    }
}

impl Reader {
    pub(crate) fn take(&mut self, part: Part<'_>, emit: &mut impl FnMut(Event<'_>)) {
        match part {
            Part::Counter(sum) => self.scalars.counter = Some(sum.into()),
            Part::Register(text) => self.scalars.register = Some(text.cloned()),
            Part::Flag(is_enabled) => self.scalars.flag = Some(is_enabled),
            Part::Member(member) => emit(Event::Member(member)),
            Part::Hll(_) => {}
            Part::FieldStart(field) => self.take_field_start(&field.name, field.kind, emit),
            Part::FieldEnd => match self.open.take() {
                Some(FieldKind::Set) => emit(Event::End),
                Some(_) => {}
                None => {
                    self.flush(emit);
                    self.name = self.outer.pop().unwrap_or_default();
                    emit(Event::End);
                }
            },
        }
    }

    pub(crate) fn take_tag(&mut self, tag: Tag) {
        self.scalars.tag = Some(tag);
    }

    pub(crate) fn take_field_start(&mut self, name: &[u8], kind: FieldKind, emit: &mut impl FnMut(Event<'_>)) {
        if !self.is_at(name) {
            self.flush(emit);
            name.clone_into(&mut self.name.text);
            (self.name.has_begun, self.name.has_value) = (true, false);
            emit(Event::Name(name));
        }
        self.open = Some(kind).filter(|kind| *kind != FieldKind::Map);
        if matches!(kind, FieldKind::Map | FieldKind::Set) {
            self.flush(emit);
            self.name.begin_value(if kind == FieldKind::Map { Event::Object } else { Event::Set }, emit);
        }
        if kind == FieldKind::Map {
            self.outer.push(std::mem::take(&mut self.name));
        }
    }

    /// Whether a field with this name would belong to the current value.
    pub(crate) fn is_at(&self, name: &[u8]) -> bool {
        self.name.has_begun && self.name.text == name
    }

    /// Passes on the values that were held back. Call this after the last part.
    pub(crate) fn flush(&mut self, emit: &mut impl FnMut(Event<'_>)) {
        for leaf in std::mem::take(&mut self.scalars).leaves() {
            self.name.begin_value(Event::Leaf(leaf), emit);
        }
    }
}
