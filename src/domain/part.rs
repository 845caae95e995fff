//! The context that comes with a part of a data type. A plain context covers the whole object, so its holder could
//! remove what it never saw. This one also names what was shown, and serves only for removes within that.

use bytes::{Buf, BufMut, Bytes};
use thiserror::Error;

use super::cell::{FieldKind, FieldName, Path};
use super::context::{CausalContext, ObjectIdentity};
use super::datatype::{FieldOperation, MapOperation, Operation, SetOperation};
use super::key::quoted;

/// The first byte. Neither a plain context nor one of Riak begins with it, so nothing takes it for one.
const MAGIC: u8 = 0x0c;
/// The position of a kind is its number in a context.
const KINDS: [FieldKind; 5] = FieldKind::ALL;

/// The members or fields from one on, and before another. Without `until` there is no end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span<T> {
    pub(crate) from: T,
    pub(crate) until: Option<T>,
}

impl<T: Ord> Span<T> {
    fn contains(&self, item: &T) -> bool {
        self.from <= *item && self.until.as_ref().is_none_or(|until| item < until)
    }
}

/// What a client was shown at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shown {
    /// The whole value.
    Value,
    Members(Span<Bytes>),
    /// The counters, registers and flags among these fields.
    Fields(Span<FieldName>),
}

/// The context of a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartContext {
    pub(crate) path: Path,
    pub(crate) shown: Shown,
    pub(crate) seen: CausalContext,
}

/// Why an update cannot have the context of a part.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum PartError {
    #[error("the context is damaged or belongs to another object")]
    Foreign,
    #[error("the context is from a partial read that did not include all of `{}`", quoted(.0))]
    NotShown(Bytes),
}

/// Whether the bytes are meant as the context of a part.
pub(crate) fn is_part_context(bytes: &[u8]) -> bool {
    bytes.first() == Some(&MAGIC)
}

/// The least member or name after this one.
pub(crate) fn name_after(name: &[u8]) -> Bytes {
    [name, &[0]].concat().into()
}

/// The least field after this one.
pub(crate) fn field_after(field: &FieldName) -> FieldName {
    match KINDS.into_iter().find(|kind| *kind > field.kind) {
        Some(kind) => FieldName { name: field.name.clone(), kind },
        None => FieldName { name: name_after(&field.name), kind: KINDS[0] },
    }
}

/// The least of all fields.
pub(crate) fn first_field() -> FieldName {
    FieldName { name: Bytes::new(), kind: KINDS[0] }
}

/// Whether a field holds members or fields, which a page of fields does not show.
pub(crate) fn is_collection(field: &FieldName) -> bool {
    matches!(field.kind, FieldKind::Set | FieldKind::Map)
}

impl PartContext {
    /// The plain context for an operation.
    ///
    /// # Errors
    /// When the operation removes something that was not shown.
    pub(crate) fn for_operation(self, operation: &Operation) -> Result<CausalContext, PartError> {
        match operation {
            Operation::Set(set) => self.check_set(&Path::root(), set)?,
            Operation::Map(map) => self.check_map(&Path::root(), map)?,
            Operation::Document(patch) => {
                // A read of a name has shown all its kinds.
                let mut removals = patch.removals();
                self.keep_shown_kind(&Path::root(), &mut removals);
                self.check_map(&Path::root(), &removals)?;
            }
            Operation::Counter(_) | Operation::GSet(_) | Operation::Hll(_) => {}
        }
        Ok(self.seen)
    }

    /// Gives the removals of the name that was shown the kind in this context's path.
    fn keep_shown_kind(&self, path: &Path, map: &mut MapOperation) {
        let Some(next) = self.path.fields().get(path.fields().len()) else { return };
        map.removes.iter_mut().filter(|field| field.name == next.name).for_each(|field| field.kind = next.kind);
        for update in map.updates.iter_mut().filter(|update| update.name == next.name) {
            if let FieldOperation::Map(inner) = &mut update.operation {
                self.keep_shown_kind(&path.child(next.clone()), inner);
            }
        }
    }

    fn check_set(&self, path: &Path, set: &SetOperation) -> Result<(), PartError> {
        let is_shown = |member: &Bytes| match &self.shown {
            Shown::Value => path.is_within(&self.path),
            Shown::Members(span) => *path == self.path && span.contains(member),
            Shown::Fields(_) => false,
        };
        set.removes.iter().find(|member| !is_shown(member)).map_or(Ok(()), |it| Err(PartError::NotShown(it.clone())))
    }

    fn check_field(&self, map: &Path, field: &FieldName) -> Result<(), PartError> {
        let is_shown = match &self.shown {
            Shown::Value => map.is_within(&self.path) || map.child(field.clone()) == self.path,
            Shown::Fields(span) => *map == self.path && span.contains(field) && !is_collection(field),
            Shown::Members(_) => false,
        };
        if is_shown { Ok(()) } else { Err(PartError::NotShown(field.name.clone())) }
    }

    fn check_map(&self, path: &Path, map: &MapOperation) -> Result<(), PartError> {
        map.removes.iter().try_for_each(|field| self.check_field(path, field))?;
        map.updates.iter().try_for_each(|update| match &update.operation {
            FieldOperation::Set(set) => self.check_set(&path.child(update.field()), set),
            FieldOperation::Map(inner) => self.check_map(&path.child(update.field()), inner),
            FieldOperation::Flag(false) => self.check_field(path, &update.field()),
            _ => Ok(()),
        })
    }

    /// The magic, the plain context, the path, what was shown, and the CRC-32 of all that.
    pub(crate) fn encode(&self, object: ObjectIdentity) -> Bytes {
        let mut out = vec![MAGIC];
        put_name(&mut out, &self.seen.encode(object));
        out.put_u32(self.path.fields().len() as u32);
        self.path.fields().iter().for_each(|field| put_field(&mut out, field));
        match &self.shown {
            Shown::Value => out.push(0),
            Shown::Members(Span { from, until }) => {
                out.push(1);
                [from].into_iter().chain(until).for_each(|member| put_name(&mut out, member));
            }
            Shown::Fields(Span { from, until }) => {
                out.push(2);
                [from].into_iter().chain(until).for_each(|field| put_field(&mut out, field));
            }
        }
        out.put_u32(crc32fast::hash(&out));
        out.into()
    }

    /// # Errors
    /// When [`encode`](Self::encode) has not written the bytes for this object.
    pub(crate) fn decode(bytes: &Bytes, object: ObjectIdentity) -> Result<Self, PartError> {
        // This also compares the object and the checksum.
        Self::read(bytes, object).filter(|read| read.encode(object) == *bytes).ok_or(PartError::Foreign)
    }

    fn read(bytes: &Bytes, object: ObjectIdentity) -> Option<Self> {
        let rest = &mut bytes.slice_ref(bytes.get(1..bytes.len().checked_sub(4)?)?);
        let seen = CausalContext::decode(&take_name(rest)?, || object).ok()?;
        let depth = rest.try_get_u32().ok().filter(|depth| *depth as usize <= DEPTH_MAX)?;
        let path = (0..depth).map(|_| take_field(rest)).collect::<Option<Vec<_>>>()?.into();
        let shown = match rest.try_get_u8().ok()? {
            0 => Shown::Value,
            1 => Shown::Members(Span { from: take_name(rest)?, until: take_name(rest) }),
            _ => Shown::Fields(Span { from: take_field(rest)?, until: take_field(rest) }),
        };
        Some(Self { path, shown, seen })
    }
}

/// The most fields on the path to a part. No map can be nested so deep.
pub(crate) const DEPTH_MAX: usize = 64;

fn put_name(out: &mut Vec<u8>, name: &[u8]) {
    out.put_u32(name.len() as u32);
    out.put_slice(name);
}

fn put_field(out: &mut Vec<u8>, field: &FieldName) {
    put_name(out, &field.name);
    out.push(KINDS.iter().take_while(|kind| **kind != field.kind).count() as u8);
}

fn take_name(rest: &mut Bytes) -> Option<Bytes> {
    let length = rest.try_get_u32().ok()? as usize;
    (length <= rest.len()).then(|| rest.split_to(length))
}

fn take_field(rest: &mut Bytes) -> Option<FieldName> {
    Some(FieldName { name: take_name(rest)?, kind: *KINDS.get(usize::from(rest.try_get_u8().ok()?))? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dot::{ActorId, Dot, Time};
    use crate::domain::key::{BucketName, ObjectName};

    fn identity(key: &'static str) -> ObjectIdentity {
        ObjectIdentity::of(&ObjectName { bucket: BucketName::new(None, "b".into()), key: key.into() })
    }

    #[test]
    fn only_the_bytes_that_were_written_for_an_object_are_read() {
        assert!(KINDS.is_sorted());
        let field = |kind| FieldName { name: "f".into(), kind };
        for shown in [
            Shown::Value,
            Shown::Members(Span { from: "".into(), until: None }),
            Shown::Members(Span { from: "a".into(), until: Some("".into()) }),
            Shown::Fields(Span { from: first_field(), until: Some(field(FieldKind::Flag)) }),
        ] {
            let seen = [Dot { actor: ActorId(1), time: Time(2) }].into_iter().collect();
            let context = PartContext { path: KINDS.map(field).to_vec().into(), shown, seen };
            let bytes = context.encode(identity("k"));
            assert_eq!(PartContext::decode(&bytes, identity("k")), Ok(context));
            assert_eq!(PartContext::decode(&bytes, identity("other")), Err(PartError::Foreign));
            assert!(CausalContext::decode(&bytes, || identity("k")).is_err());
            for at in 0..bytes.len() {
                let mut damaged = bytes.to_vec();
                damaged[at] ^= 1;
                assert!(PartContext::decode(&damaged.into(), identity("k")).is_err(), "byte {at}");
                assert!(PartContext::decode(&bytes.slice(..at), identity("k")).is_err(), "cut at {at}");
            }
        }
    }
}
