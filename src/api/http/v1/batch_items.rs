//! Parses the bodies of batches.

use bytes::Bytes;

use super::call::{Shared, require, text};
use super::endpoints::{Need, READ};
use super::headers;
use super::parameters::LIMIT_MAX;
use super::writes::Write;
use crate::api::http::guarantees::unquoted;
use crate::api::http::problem::{Code, Problem};
use crate::api::json::error::OperationError;
use crate::api::json::shape::{Mismatch, raw_bytes};
use crate::domain::idempotency::{Fingerprint, IdempotencyKey};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{Guarantees, decode_aside};
use crate::security::{Access, Permission};
use crate::support::raw_json::Raw;

/// Deeper JSON is hashed as text. This bounds the recursion, which scans the text once per level.
const DIGEST_DEPTH_MAX: usize = 32;
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The members of a write that are no part of the body of its single request.
const OWN: [&str; 7] = ["key", "bucket_type", "bucket", "delete", "if_match", "if_none_match", "idempotency_key"];

/// Reads a body that contains a list, and optionally the boolean `switches`.
pub(super) fn list<'a, T, const N: usize>(
    body: &'a Bytes,
    name: &str,
    switches: [&str; N],
    mut read: impl FnMut(Raw<'a>, &Bytes) -> Result<T, Mismatch>,
) -> Result<(Vec<T>, [bool; N]), Problem> {
    let over_limit = || {
        Problem::new(
            Code::OVER_LIMIT,
            format_args!("the batch is too large: a batch is limited to {LIMIT_MAX} {name} and {BODY_BYTES_MAX} bytes"),
        )
    };
    if body.len() > BODY_BYTES_MAX {
        return Err(over_limit());
    }
    decode_aside(body.len(), || {
        let wrong_shape = || {
            let optional = switches.join("` or `");
            Mismatch::from(format!(
                "must be an object that contains only the list `{name}`, and optionally the boolean `{optional}`"
            ))
        };
        let mut list = None;
        let mut values = [None; N];
        for (found, value) in Raw::new(text(body)?).map_err(OperationError::from)?.members().into_iter().flatten() {
            match switches.iter().position(|switch| found.is(switch)) {
                None if found.is(name) && list.is_none() => list = Some(value),
                Some(at) if values[at].is_none() => values[at] = Some(value.text().parse().map_err(|_| wrong_shape())?),
                _ => return Err(wrong_shape().into()),
            }
        }
        let items = list.and_then(Raw::items).ok_or_else(wrong_shape)?;
        let item =
            |(index, item): (usize, _)| match index {
                LIMIT_MAX => Err(over_limit()),
                _ => Ok(read(item, body)
                    .map_err(|error| error.within(index.to_string().as_bytes()).within(name.as_bytes()))?),
            };
        Ok((items.enumerate().map(item).collect::<Result<_, _>>()?, values.map(|value| value == Some(true))))
    })
}

/// The key of an item, and the parts of its bucket's name that it gives.
pub(super) struct Target {
    pub(super) key: Bytes,
    bucket_type: Option<Bytes>,
    bucket: Option<Bytes>,
}

impl Target {
    /// Reads an item of a batch read, which is a key or an object that names one.
    pub(super) fn read(item: Raw<'_>, batch: &Bytes) -> Result<Self, Mismatch> {
        if !item.members().is_some_and(|mut members| members.any(|(name, _)| name.is("key"))) {
            return Ok(Self { key: raw_bytes(item)?, bucket_type: None, bucket: None });
        }
        let Item { target, own, body, .. } = Item::read(item, batch)?;
        if body != "{}" || own[3..].iter().any(Option::is_some) {
            return Err("may contain only `key`, `bucket_type` and `bucket`".into());
        }
        Ok(target)
    }

    /// The object's name in a batch for `bucket`.
    pub(super) fn name(&self, bucket: &BucketName) -> ObjectName {
        let bucket = BucketName {
            bucket_type: self.bucket_type.as_ref().unwrap_or(&bucket.bucket_type).clone(),
            bucket: self.bucket.as_ref().unwrap_or(&bucket.bucket).clone(),
        };
        ObjectName { bucket, key: self.key.clone() }
    }

    /// Checks an item of a batch that is not atomic.
    pub(super) fn check_own_bucket(&self) -> Result<(), Problem> {
        if self.bucket_type.is_some() || self.bucket.is_some() {
            return Err(Problem::new(Code::INVALID, r#"`bucket_type` and `bucket` require "atomic": true"#));
        }
        Ok(())
    }
}

/// A write of a batch.
pub(super) struct Item {
    pub(super) target: Target,
    /// The members with the names of [`OWN`].
    own: [Option<Bytes>; OWN.len()],
    /// The body of its single request.
    pub(super) body: String,
    has_value: bool,
    /// Whether it has a condition, and neither a value nor an operation.
    has_only_conditions: bool,
    json: Bytes,
}

/// Parses again what was parsed before.
fn raw(json: &Bytes) -> Option<Raw<'_>> {
    Raw::new(str::from_utf8(json).ok()?).ok()
}

impl Item {
    /// `item` is a part of `batch`.
    pub(super) fn read(item: Raw<'_>, batch: &Bytes) -> Result<Self, Mismatch> {
        let mut own = [None; OWN.len()];
        let mut twice = None;
        let mut has_value = false;
        let mut has_condition = false;
        let mut has_change = false;
        let body = item.without(|name, value| {
            let name = name.content().unwrap_or_default();
            has_value |= name == "value" || name == "json";
            has_condition |= matches!(&*name, "require" | "if_match" | "if_none_match") && !value.is_null();
            let Some(at) = OWN.iter().position(|own| name == *own) else {
                has_change |= name != "require";
                return false;
            };
            twice = own[at].replace(value).and(Some(OWN[at])).or(twice);
            true
        });
        if let Some(name) = twice {
            return Err(Mismatch::from("appears more than once").within(name.as_bytes()));
        }
        let [key, bucket_type, bucket, delete, ..] = own;
        let bytes = |raw: Raw<'_>, name: &str| raw_bytes(raw).map_err(|error| error.within(name.as_bytes()));
        let optional =
            |raw: Option<Raw<'_>>, name| raw.filter(|it| !it.is_null()).map(|it| bytes(it, name)).transpose();
        let target = Target {
            key: bytes(key.ok_or("must be an object with a `key`")?, "key")?,
            bucket_type: optional(bucket_type, "bucket_type")?,
            bucket: optional(bucket, "bucket")?,
        };
        let has_only_conditions = has_condition && !has_change && delete.is_none();
        let shared = |raw: Raw<'_>| batch.slice_ref(raw.text().as_bytes());
        Ok(Self { target, own: own.map(|it| it.map(shared)), body, has_value, has_only_conditions, json: shared(item) })
    }

    pub(super) fn digest(&self) -> u64 {
        decode_aside(self.json.len(), || raw(&self.json).map_or(0, |json| digest(json, DIGEST_DEPTH_MAX)))
    }

    pub(super) fn has_idempotency_key(&self) -> bool {
        let [.., key] = &self.own;
        key.as_ref().is_some_and(|key| key != "null")
    }

    /// The write's own idempotency key, if it is valid.
    pub(super) fn own_key(&self) -> Option<IdempotencyKey> {
        self.has_idempotency_key().then(|| self.guarantees(&Guarantees::default()).ok()?.idempotency_key)?
    }

    /// The kind of write, if the client may make it.
    pub(super) fn write(&self, shared: &Shared, access: &Access, name: &ObjectName) -> Result<Write, Problem> {
        if self.has_only_conditions {
            return require(access, READ, name).and_then(|()| Write::check(name));
        }
        let [_, _, _, delete, ..] = &self.own;
        require(access, Need::OnBucket(if delete.is_some() { Permission::DELETE } else { Permission::PUT }), name)?;
        match delete.as_deref() {
            Some(b"true") => Ok(Write::Delete(None)),
            Some(_) => Err(Mismatch::from("must be true").within(b"delete").into()),
            None if self.has_value => Write::put(shared, name),
            None => Write::update(shared, name),
        }
    }

    pub(super) fn guarantees(&self, of_batch: &Guarantees) -> Result<Guarantees, Problem> {
        let text = |at: usize| {
            let no_text = || Mismatch::from("must be a string").within(OWN[at].as_bytes());
            self.own[at]
                .as_ref()
                .and_then(raw)
                .filter(|member| !member.is_null())
                .map(|member| member.content().ok_or_else(no_text))
                .transpose()
        };
        let [if_match, if_none_match, idempotency_key] = [4, 5, 6].map(text);
        let mut guarantees = of_batch.clone();
        guarantees.preconditions.if_match = if_match?.map(|tags| headers::if_match(tags.as_bytes())).transpose()?;
        guarantees.preconditions.if_none_match =
            if_none_match?.map(|tags| headers::if_none_match(tags.as_bytes())).transpose()?;
        if let Some(text) = idempotency_key? {
            guarantees.idempotency_key = Some(IdempotencyKey::new(unquoted(text.as_bytes()))?);
        }
        Ok(guarantees)
    }
}

/// Hashes JSON, ignoring whitespace and the order of members and items. Digests are stored, so this must not change.
fn digest(json: Raw<'_>, depth_left: usize) -> u64 {
    let inner = |json| digest(json, depth_left - 1);
    let (kind, sum) = if let Some(members) = json.members().filter(|_| depth_left > 0) {
        let member = |(name, value)| Fingerprint::new().number(inner(name)).number(inner(value)).finish();
        ("{", members.map(member).fold(0, u64::wrapping_add))
    } else if let Some(items) = json.items().filter(|_| depth_left > 0) {
        ("[", items.map(inner).fold(0, u64::wrapping_add))
    } else {
        (json.text(), 0)
    };
    Fingerprint::new().bytes(kind.as_bytes()).number(sum).finish()
}
