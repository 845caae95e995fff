//! Turns live cells into the value that a client sees. The value is made part by part, while the cells are read, so
//! even a large one needs little memory.

use bytes::Bytes;

use super::{DataType, UpdateError};
use crate::domain::cell::{Cell, CounterShare, Element, FieldKind, FieldName, Path, Payload, RegisterValue};
use crate::domain::dot::Dot;
use crate::domain::hll::Sketch;
use crate::domain::selection::LiveCells;
use crate::domain::selection::Observation;
use crate::domain::tag::{Tag, TypedValue};

/// A part of a value. Members and fields come in order: by bytes, and then by kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// The value of a counter. If it does not fit, this is the nearest number that does.
    Counter(i64),
    /// A member of a set or grow-only set.
    Member(&'a Bytes),
    /// The value of a register. It is empty if there was no assignment, and `None` if the last assignment had no value.
    Register(Option<&'a Bytes>),
    /// Whether a flag is enabled.
    Flag(bool),
    /// The estimate of a HyperLogLog.
    Hll(u64),
    /// A field of a map begins. The parts up to its end are its value.
    FieldStart(&'a FieldName),
    /// The innermost field ends.
    FieldEnd,
}

impl Part<'_> {
    /// The length of its member, name or register, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Member(bytes) | Self::Register(Some(bytes)) => bytes.len(),
            Self::FieldStart(field) => field.name.len(),
            _ => 0,
        }
    }
}

/// A sink has no room for more parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// Receives the parts of a value.
pub trait ValueSink {
    /// Takes the next part.
    fn take(&mut self, part: Part<'_>) -> Result<(), Full>;

    /// Takes a [member](Part::Member) that is only borrowed. A sink that does not keep it can save the copy.
    fn take_member(&mut self, member: &[u8]) -> Result<(), Full> {
        self.take(Part::Member(&Bytes::copy_from_slice(member)))
    }

    /// Like [`take_member`](Self::take_member), for the [start of a field](Part::FieldStart).
    fn take_field_start(&mut self, name: &[u8], kind: FieldKind) -> Result<(), Full> {
        self.take(Part::FieldStart(&FieldName { name: Bytes::copy_from_slice(name), kind }))
    }

    /// Takes the tag of the [register](Part::Register) that follows, if it has one.
    fn take_tag(&mut self, _tag: Tag) {}

    /// Set if the reader must also keep some of the cells from which it makes the value.
    fn observation(&mut self) -> Option<&mut Observation> {
        None
    }

    /// How many more bytes it can take. `None` if it has no limit, or has taken a part that it cannot represent.
    fn room_bytes(&self) -> Option<usize> {
        None
    }

    /// Discards all parts, and sets a new limit. A sink that reports its room must implement this.
    fn restart(&mut self, _size_bytes_max: usize) {}
}

/// The type of a value: that of an object, or that of a field of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The data type of an object.
    Root(DataType),
    /// The kind of a field.
    Field(FieldKind),
}

impl Kind {
    /// Whether the value has members.
    pub fn is_set(self) -> bool {
        matches!(self, Self::Root(DataType::Set | DataType::GSet) | Self::Field(FieldKind::Set))
    }

    /// Whether the value has fields.
    pub fn is_map(self) -> bool {
        matches!(self, Self::Root(DataType::Map) | Self::Field(FieldKind::Map))
    }
}

/// Turns live cells into the parts of a value. The cells must come in the order of their keys.
pub struct Folder<'a, S: ?Sized> {
    sink: &'a mut S,
    /// The path of the last field that has begun.
    open: Path,
    /// The number of its fields that have not ended.
    open_count: usize,
    /// The last member of the innermost field, if it has one.
    last_member: Vec<u8>,
    /// The number of fields on the path to the requested value.
    depth: usize,
    /// The value of the innermost field, or of the root, as far as it is known.
    shown: Shown,
    /// The dot of the winning value, and its tag, if the innermost field is a register.
    winner_dot: Option<Dot>,
    tag: Option<Tag>,
    /// The last field that has cells and no presence. Such a field does not exist, so its cells are skipped.
    absent: Option<Vec<FieldName>>,
    /// The size of the cells that nobody has [asked for](Self::new_bytes) yet.
    new_bytes: usize,
    /// Whether a counter did not fit into its [part](Part::Counter).
    has_overflowed: bool,
}

/// What a part takes in an answer besides its name or value, in bytes.
const PART_BYTES: usize = 4;

/// The value of a field that is not complete. Sets and maps have already passed their parts on.
enum Shown {
    Counter(CounterShare),
    Register(Option<RegisterValue>),
    Flag(bool),
    Set { is_empty: bool },
    Hll(Option<Sketch>),
    Map,
}

impl Shown {
    fn of_field(kind: FieldKind) -> Self {
        match kind {
            FieldKind::Counter => Self::Counter(CounterShare::default()),
            FieldKind::Register => Self::Register(None),
            FieldKind::Flag => Self::Flag(false),
            FieldKind::Set => Self::Set { is_empty: true },
            FieldKind::Map => Self::Map,
        }
    }

    fn of_root(data_type: DataType) -> Self {
        match data_type {
            DataType::Counter => Self::Counter(CounterShare::default()),
            DataType::Set | DataType::GSet => Self::Set { is_empty: true },
            DataType::Hll => Self::Hll(None),
            DataType::Map => Self::Map,
        }
    }
}

impl<'a, S: ValueSink + ?Sized> Folder<'a, S> {
    /// A folder for the whole value of an object.
    pub fn new(data_type: DataType, sink: &'a mut S) -> Self {
        Self::at(&Path::root(), Kind::Root(data_type), sink)
    }

    /// A folder for the value at a path, which must exist. It must only get cells at this path or under it.
    pub fn at(path: &Path, kind: Kind, sink: &'a mut S) -> Self {
        let shown = match kind {
            Kind::Root(data_type) => Shown::of_root(data_type),
            Kind::Field(kind) => Shown::of_field(kind),
        };
        let depth = path.fields().len();
        let (open, last_member) = (path.clone(), Vec::new());
        Self {
            sink,
            open,
            open_count: depth,
            last_member,
            depth,
            shown,
            winner_dot: None,
            tag: None,
            absent: None,
            new_bytes: 0,
            has_overflowed: false,
        }
    }

    /// The size of the members, fields and registers that it has taken since the last call, in bytes.
    pub(crate) fn new_bytes(&mut self) -> usize {
        std::mem::take(&mut self.new_bytes)
    }

    /// The size of the register that it has taken, and not passed on yet, in bytes.
    pub(crate) fn held_bytes(&self) -> usize {
        match &self.shown {
            Shown::Register(Some(RegisterValue { value: Some(value), .. })) => value.len(),
            _ => 0,
        }
    }

    pub(crate) fn sink(&mut self) -> &mut S {
        self.sink
    }

    /// Takes the next cell.
    ///
    /// # Errors
    /// When the sink has no room for more.
    pub fn push(&mut self, cell: &Cell) -> Result<(), Full> {
        match &cell.key.element {
            Element::Member(member) if !self.is_in_register() => self.push_member(&cell.key.path, member),
            element => self.push_element(&cell.key.path, element, cell.dot, &cell.payload),
        }
    }

    /// Whether the next member cell would be a tag. The presence of a field comes before its members.
    #[inline(always)]
    pub(crate) fn is_in_register(&self) -> bool {
        matches!(self.shown, Shown::Register(_))
    }

    /// Takes the next cell, which is a member of a set.
    #[inline]
    pub(crate) fn push_member(&mut self, path: &Path, member: &[u8]) -> Result<(), Full> {
        if self.enter(path, false)?
            && let Shown::Set { is_empty } = &mut self.shown
            // Several actors may have added the same member.
            && (*is_empty || self.last_member != member)
        {
            *is_empty = false;
            self.last_member.clear();
            self.last_member.extend_from_slice(member);
            self.show_member(member)?;
        }
        Ok(())
    }

    /// Adds a member to the innermost field. It must differ from the previous member.
    #[inline(always)]
    pub(crate) fn show_member(&mut self, member: &[u8]) -> Result<(), Full> {
        let Shown::Set { .. } = self.shown else { return Ok(()) };
        self.new_bytes += PART_BYTES + member.len();
        self.sink.take_member(member)
    }

    /// Begins a field inside the innermost one, if it exists. A field exists exactly while it has a presence cell.
    ///
    /// A store that keeps cells as a tree calls this and [`end_field`](Self::end_field) instead of passing paths.
    #[inline(always)]
    pub(crate) fn begin_field(&mut self, name: &[u8], kind: FieldKind, has_presence: bool) -> Result<bool, Full> {
        if has_presence {
            self.new_bytes += 4 * PART_BYTES + name.len();
            self.sink.take_field_start(name, kind)?;
            self.shown = Shown::of_field(kind);
        }
        Ok(has_presence)
    }

    #[inline(always)]
    pub(crate) fn end_field(&mut self) -> Result<(), Full> {
        self.end()?;
        // Only maps have fields inside.
        self.shown = Shown::Map;
        self.sink.take(Part::FieldEnd)
    }

    /// Takes the next cell, which is no member of a set.
    pub(crate) fn push_element(
        &mut self,
        path: &Path,
        element: &Element,
        dot: Dot,
        payload: &Payload,
    ) -> Result<(), Full> {
        if self.enter(path, matches!(element, Element::Presence))? {
            self.show(element, dot, payload);
        }
        Ok(())
    }

    /// Goes to the field of the next cell. Returns whether that field exists.
    #[inline(always)]
    fn enter(&mut self, path: &Path, is_presence: bool) -> Result<bool, Full> {
        let is_open = self.open_count == path.fields().len() && path.is_clone_of(&self.open);
        if is_open { Ok(true) } else { self.enter_another(path, is_presence) }
    }

    #[inline(never)]
    fn enter_another(&mut self, path: &Path, is_presence: bool) -> Result<bool, Full> {
        let fields = path.fields();
        if self.absent.as_ref().is_some_and(|absent| fields.starts_with(absent)) {
            return Ok(false);
        }
        let common = fields.iter().zip(&self.open.fields()[..self.open_count]).take_while(|(a, b)| a == b).count();
        self.close_to(common)?;
        match &fields[common..] {
            [] => {}
            // The presence is the first cell of a field.
            [field] if self.begin_field(&field.name, field.kind, is_presence)? => {
                (self.open, self.open_count) = (path.clone(), fields.len());
            }
            _ => {
                self.absent = Some(fields[..=common].to_vec());
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Ends the value. All its cells must have been taken.
    ///
    /// # Errors
    /// When the sink has no room for more.
    pub fn finish(mut self) -> Result<(), Full> {
        self.close()
    }

    pub(crate) fn close(&mut self) -> Result<(), Full> {
        self.close_to(self.depth)?;
        self.end()
    }

    /// Checks that the sink has got the exact value so far. No client may get another.
    pub(crate) fn check_exact(&self) -> Result<(), UpdateError> {
        if self.has_overflowed { Err(UpdateError::CounterOverflow) } else { Ok(()) }
    }

    /// Adds a cell other than a member of a set to the innermost field.
    pub(crate) fn show(&mut self, element: &Element, dot: Dot, payload: &Payload) {
        match (&mut self.shown, element, payload) {
            (Shown::Counter(sum), _, Payload::Counter(share)) => *sum = sum.and(*share),
            (Shown::Register(winner), _, Payload::Register(value))
                if winner.as_ref().is_none_or(|winner| winner < value) =>
            {
                self.new_bytes += value.value.as_ref().map_or(0, Bytes::len);
                (*winner, self.winner_dot) = (Some(value.clone()), Some(dot));
            }
            (Shown::Register(Some(_)), Element::Member(member), _) if self.winner_dot == Some(dot) => {
                self.tag = Tag::of_member(member);
            }
            (Shown::Flag(enabled), Element::Flag, _) => *enabled = true,
            (Shown::Hll(union), _, Payload::Hll(registers)) => {
                union.get_or_insert_with(|| Sketch::new(registers.precision())).take_in(registers);
            }
            _ => {}
        }
    }

    fn close_to(&mut self, depth: usize) -> Result<(), Full> {
        while self.open_count > depth {
            self.end_field()?;
            self.open_count -= 1;
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), Full> {
        match &self.shown {
            Shown::Counter(sum) => {
                self.has_overflowed |= i64::try_from(sum.value()).is_err();
                let sum = sum.value().clamp(i64::MIN.into(), i64::MAX.into());
                self.sink.take(Part::Counter(sum as i64))
            }
            Shown::Register(winner) => {
                let never_assigned = Some(Bytes::new());
                let value = winner.as_ref().map_or(&never_assigned, |winner| &winner.value);
                if let Some(tag) = self.tag.take() {
                    self.sink.take_tag(tag);
                }
                self.sink.take(Part::Register(value.as_ref()))
            }
            Shown::Flag(enabled) => self.sink.take(Part::Flag(*enabled)),
            Shown::Hll(union) => self.sink.take(Part::Hll(union.as_ref().map_or(0, Sketch::estimate))),
            Shown::Set { .. } | Shown::Map => Ok(()),
        }
    }
}

/// The value of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// The value of a counter.
    Counter(i64),
    /// The members of a set.
    Set(Vec<Bytes>),
    /// The members of a grow-only set.
    GSet(Vec<Bytes>),
    /// The estimate of a HyperLogLog.
    Hll(u64),
    /// The fields of a map.
    Map(Vec<(FieldName, FieldValue)>),
}

/// The value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldValue {
    /// The value of a counter.
    Counter(i64),
    /// The members of a set.
    Set(Vec<Bytes>),
    /// The value of a register. It is empty if there was no assignment, and `None` if the last assignment had no value.
    Register(Option<Bytes>),
    /// The value of a register that a document may read as something other than a string.
    Typed(TypedValue),
    /// Whether a flag is enabled.
    Flag(bool),
    /// The fields of an inner map.
    Map(Vec<(FieldName, FieldValue)>),
}

impl Value {
    /// Hands the parts of the value to a sink.
    pub(crate) fn write(&self, sink: &mut impl ValueSink) -> Result<(), Full> {
        match self {
            Self::Counter(sum) => sink.take(Part::Counter(*sum)),
            Self::Set(members) | Self::GSet(members) => members.iter().try_for_each(|one| sink.take(Part::Member(one))),
            Self::Hll(estimate) => sink.take(Part::Hll(*estimate)),
            Self::Map(fields) => write_fields(fields, sink),
        }
    }
}

impl FieldValue {
    /// Hands the parts of the value to a sink.
    pub(crate) fn write(&self, sink: &mut impl ValueSink) -> Result<(), Full> {
        match self {
            Self::Counter(sum) => sink.take(Part::Counter(*sum)),
            Self::Set(members) => members.iter().try_for_each(|member| sink.take(Part::Member(member))),
            Self::Register(value) => {
                value.as_deref().and_then(Tag::of_string).into_iter().for_each(|tag| sink.take_tag(tag));
                sink.take(Part::Register(value.as_ref()))
            }
            Self::Typed(TypedValue { text, tag }) => {
                tag.iter().for_each(|tag| sink.take_tag(*tag));
                sink.take(Part::Register(Some(text)))
            }
            Self::Flag(enabled) => sink.take(Part::Flag(*enabled)),
            Self::Map(fields) => write_fields(fields, sink),
        }
    }
}

fn write_fields(fields: &[(FieldName, FieldValue)], sink: &mut impl ValueSink) -> Result<(), Full> {
    fields.iter().try_for_each(|(field, value)| {
        sink.take(Part::FieldStart(field))?;
        value.write(sink)?;
        sink.take(Part::FieldEnd)
    })
}

/// The value of an object's data type content.
pub(crate) fn fold(data_type: DataType, cells: &LiveCells) -> Value {
    let mut builder = ValueBuilder::new(data_type);
    let mut folder = Folder::new(data_type, &mut builder);
    // The builder always has room.
    let _ = cells.all().iter().try_for_each(|cell| folder.push(cell)).and_then(|()| folder.finish());
    builder.finish()
}

/// Builds a value from its parts.
#[derive(Debug)]
pub struct ValueBuilder {
    data_type: DataType,
    scalar: Option<FieldValue>,
    tag: Option<Tag>,
    members: Vec<Bytes>,
    fields: Vec<(FieldName, FieldValue)>,
    /// The fields that have begun. Each comes with the earlier fields of the map around it.
    open: Vec<(FieldName, Vec<(FieldName, FieldValue)>)>,
    estimate: u64,
}

impl ValueBuilder {
    /// A builder for the value of a data type.
    pub fn new(data_type: DataType) -> Self {
        let (members, fields, open) = (Vec::new(), Vec::new(), Vec::new());
        Self { data_type, scalar: None, tag: None, members, fields, open, estimate: 0 }
    }

    /// The value. All parts must have been taken.
    pub fn finish(self) -> Value {
        match self.data_type {
            DataType::Counter => match self.scalar {
                Some(FieldValue::Counter(sum)) => Value::Counter(sum),
                _ => Value::Counter(0),
            },
            DataType::Set => Value::Set(self.members),
            DataType::GSet => Value::GSet(self.members),
            DataType::Hll => Value::Hll(self.estimate),
            DataType::Map => Value::Map(self.fields),
        }
    }
}

impl ValueSink for ValueBuilder {
    fn take_tag(&mut self, tag: Tag) {
        self.tag = Some(tag);
    }

    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        match part {
            Part::Counter(sum) => self.scalar = Some(FieldValue::Counter(sum)),
            Part::Register(value) => {
                self.scalar = Some(match (value, self.tag.take()) {
                    (Some(text), tag) if tag != Tag::of_string(text) => {
                        FieldValue::Typed(TypedValue { text: text.clone(), tag })
                    }
                    _ => FieldValue::Register(value.cloned()),
                });
            }
            Part::Flag(enabled) => self.scalar = Some(FieldValue::Flag(enabled)),
            Part::Hll(estimate) => self.estimate = estimate,
            Part::Member(member) => self.members.push(member.clone()),
            Part::FieldStart(name) => self.open.push((name.clone(), std::mem::take(&mut self.fields))),
            Part::FieldEnd => {
                if let Some((name, around)) = self.open.pop() {
                    let inside = std::mem::replace(&mut self.fields, around);
                    let value = match name.kind {
                        FieldKind::Set => FieldValue::Set(std::mem::take(&mut self.members)),
                        FieldKind::Map => FieldValue::Map(inside),
                        FieldKind::Counter => self.scalar.take().unwrap_or(FieldValue::Counter(0)),
                        FieldKind::Register => self.scalar.take().unwrap_or(FieldValue::Register(Some(Bytes::new()))),
                        FieldKind::Flag => self.scalar.take().unwrap_or(FieldValue::Flag(false)),
                    };
                    self.fields.push((name, value));
                }
            }
        }
        Ok(())
    }
}
