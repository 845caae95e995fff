//! Replaces whole objects. All checks come before the first write, which also removes what the object held.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use std::{iter, mem};

use super::large::LARGE_BYTES_MIN;
use super::{Engine, EngineError, ReplaceCondition, Skipped, WriteOptions, check_hooks};
use crate::domain::cell::Payload;
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::Operation;
use crate::domain::datatype::update::{self, UpdateInput};
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::expiry::{self, Version};
use crate::domain::hll::{Registers, Sketch};
use crate::domain::key::ObjectName;
use crate::domain::metadata::MetadataSize;
use crate::domain::object::{self, Put, PutCondition};
use crate::domain::object_size;
use crate::domain::props::BucketProps;
use crate::domain::replacement::{self, Replacement};
use crate::domain::selection::{LiveCells, Selection};
use crate::store::Demand;
use crate::support::receipt::{Receipt, StoreError};

/// A replacement that its bucket and the limits allow.
pub(crate) struct CheckedReplacement {
    pub(crate) name: ObjectName,
    props: Arc<BucketProps>,
    writes: Vec<Write>,
    is_continued: bool,
    /// When the new value expires, if that does not depend on the time of the import.
    end: Option<Duration>,
    /// Whether its deadline field has a value that is no deadline, and is ignored.
    pub(crate) has_invalid_deadline: bool,
    pub(crate) condition: ReplaceCondition,
}

/// The outcome of a replacement.
#[derive(Clone, Debug)]
pub(crate) enum Replaced {
    /// Contains the condition for a replacement that continues this one.
    Written(ReplaceCondition),
    Skipped(Skipped),
}

enum Write {
    /// Its cells get the dot, if there is one, instead of the server's own.
    Update(Operation, Option<Registers>, Option<Dot>),
    Put(Box<Content>),
}

impl Engine {
    /// Checks a replacement as the puts and updates of clients are checked. A data type may have any size.
    ///
    /// # Errors
    /// When it is refused. [`EngineError::MustAllowMult`] also means that the bucket would drop siblings.
    pub(crate) fn check_replacement(&self, replacement: Replacement) -> Result<CheckedReplacement, EngineError> {
        let Replacement { name, mut siblings, operation, updated, registers, is_continued } = replacement;
        let (props, options) = (self.plain_props(&name.bucket)?, &self.inner.options);
        self.inner.check_name(&name)?;
        check_hooks(&props)?;
        let count = siblings.len() + usize::from(operation.is_some());
        if count > 1 && !props.keeps_siblings() {
            return Err(EngineError::MustAllowMult);
        }
        for content in &mut siblings {
            let indexes = mem::take(&mut content.indexes).into_iter().map(|(name, term)| (name, Some(term))).collect();
            self.check_put(&name, &props, content, indexes, WriteOptions::default())?;
        }
        let metadata = siblings.iter().map(|content| MetadataSize::of(&name, content, &content.indexes));
        metadata.reduce(|sum, size| sum + size).map_or(Ok(()), |sum| self.metadata_limits().check(sum))?;
        if !siblings.is_empty() {
            options.object_limits.check(
                count,
                object_size::object_bytes(siblings.iter(), props.dvv_enabled),
                &props,
            )?;
        }
        let expiry = self.inner.expiry(&props);
        // An export may contain such a value, because the bucket can get its deadline field after the write.
        let deadline = operation.as_ref().map_or(Ok(None), |operation| expiry.check_operation(operation));
        let has_invalid_deadline = deadline.is_err() || siblings.iter().any(|it| expiry.check_content(it).is_err());
        let deadline = deadline.unwrap_or_default();
        let mut writes = Vec::new();
        if let Some(operation) = operation {
            let bucket = self.data_type_bucket(&name.bucket)?;
            let (given, data_type) = (operation.data_type(), bucket.data_type()?);
            if given != data_type {
                return Err(EngineError::DataTypeMismatch { operation: given, bucket: data_type });
            }
            bucket.check_siblings()?;
            let mut pieces = replacement::pieces(operation, options.update_limits)?;
            if let Some(field) = expiry.register_field() {
                // Otherwise, the map would lack its deadline between the pieces.
                replacement::copy_to_first(&mut pieces, field);
            }
            let mut dots = self.dots_until(updated, pieces.len())?.into_iter();
            writes.extend(pieces.into_iter().map(|piece| Write::Update(piece, registers.clone(), dots.next())));
        }
        writes.extend(siblings.into_iter().map(|content| Write::Put(Box::new(content))));
        let version = |write: &Write| match write {
            Write::Update(..) => Version { written: updated.unwrap_or_default(), deadline, is_tombstone: false },
            Write::Put(content) => expiry.version(content),
        };
        // The version that lives longest comes first, so that the object does not expire between two writes.
        writes.sort_by_key(|write| Reverse(expiry.end_of_import(iter::once(version(write))).unwrap_or(Duration::MAX)));
        let end = expiry.end_of_import(writes.iter().map(version));
        Ok(CheckedReplacement {
            name,
            props,
            writes,
            is_continued,
            end,
            has_invalid_deadline,
            condition: ReplaceCondition::Always,
        })
    }

    /// The dots with which the pieces of a data type keep the time of its last update. They are those of a new actor,
    /// since the times of the server's own only rise. There are none if that time is unknown or still to come.
    fn dots_until(&self, updated: Option<Duration>, pieces: usize) -> Result<Vec<Dot>, EngineError> {
        let Some(updated) = updated.filter(|time| *time < self.inner.clock.wall()) else { return Ok(Vec::new()) };
        let actor = ActorId(getrandom::u64().map_err(EngineError::Random)?);
        let pieces = pieces as u64;
        let before = u64::try_from(updated.as_micros()).unwrap_or(u64::MAX).saturating_sub(pieces);
        Ok((1..=pieces).map(|piece| Dot { actor, time: Time(before + piece) }).collect())
    }

    /// Replaces an object. Each sibling, and each piece of a large data type, is a write of its own.
    ///
    /// # Errors
    /// When the store fails. The object may have a part of its new value then.
    pub(crate) async fn replace(
        &self,
        checked: CheckedReplacement,
        receipt: &mut Receipt,
    ) -> Result<Replaced, EngineError> {
        let CheckedReplacement { name, props, writes, is_continued, end, mut condition, .. } = checked;
        let (inner, expiry) = (&self.inner, self.inner.expiry(&props));
        inner.check_clock(&expiry)?;
        inner.await_unique_indexes(&name.bucket, &props, inner.options.request_timeout_default).await?;
        let demand = Demand { is_conditional: condition != ReplaceCondition::Always, ..inner.majority_of(&props) };
        if let Some(datacenters) = self.datacenters().filter(|_| !is_continued && props.keeps_siblings()) {
            datacenters.fetch_replaced(&name, None, demand).await?;
        }
        for (index, write) in writes.into_iter().enumerate() {
            let is_first = index == 0 && !is_continued;
            let size_bytes = match &write {
                Write::Update(operation, ..) => operation.size_bytes(),
                Write::Put(content) => {
                    let names_bytes = MetadataSize::of(&name, content, &content.indexes).names_bytes;
                    object_size::content_bytes(content).saturating_add(names_bytes)
                }
            };
            let mut plan = match &write {
                Write::Update(operation, ..) if !is_first => Some(operation.plan(false)),
                _ => None,
            };
            if let Some(plan) = plan.as_mut().filter(|_| demand.is_conditional || expiry.has_deadlines()) {
                plan.extend(Selection::values());
                plan.sort();
                plan.dedup();
            }
            let large = inner.large.permit(size_bytes > LARGE_BYTES_MIN, size_bytes, demand.timeout).await?;
            // The first write removes the old object, whether it has expired or not.
            let permit = inner.bare_permit(&name, size_bytes, demand).await?;
            let mut skipped = None;
            let resolve = |seen: LiveCells| {
                // If the earlier pieces have expired, the rest would form a new object without a deadline.
                let has_expired =
                    if is_first { inner.has_passed(end) } else { expiry.has_deadlines() && seen.all().is_empty() };
                skipped = inner
                    .reason_to_skip(&condition, &expiry, &props, &seen)
                    .or(has_expired.then_some(Skipped::Expired));
                if skipped.is_some() {
                    return Ok(None);
                }
                let delta = self.resolve_write(write, is_first, &props, seen)?;
                condition.advance(&delta);
                Ok(Some(delta))
            };
            match plan {
                Some(plan) => large.run(inner.update(&name, plan, demand, receipt, resolve)).await?,
                None => large.run(inner.overwrite(&name, expiry.selections(), demand, None, receipt, resolve)).await?,
            };
            drop(permit);
            tokio::task::yield_now().await;
            if let Some(skipped) = skipped {
                return Ok(Replaced::Skipped(skipped));
            }
        }
        Ok(Replaced::Written(condition))
    }

    fn resolve_write(
        &self,
        write: Write,
        is_first: bool,
        props: &BucketProps,
        seen: LiveCells,
    ) -> Result<Delta, EngineError> {
        let dot = self.inner.clock.draw()?;
        let (operation, registers, dated) = match write {
            Write::Update(operation, registers, dated) => (operation, registers, dated.unwrap_or(dot)),
            Write::Put(mut content) => {
                if content.modified.is_zero() {
                    content.modified = self.inner.clock.wall();
                }
                let context = if is_first { object::context_of(&seen) } else { CausalContext::new() };
                let put = Put { content: *content, context, condition: PutCondition::default() };
                return Ok(put.resolve(&seen, dot, props, self.inner.options.object_limits, false)?.delta);
            }
        };
        let assigned = dated.time.max(seen.after_assignments());
        let request = UpdateInput { dot: dated, assigned, context: None, hll_precision: props.hll_precision() };
        let (floors, seen) =
            if is_first { (expiry::floors_over(&seen), LiveCells::default()) } else { (Vec::new(), seen) };
        let mut delta = Delta { dot, floors, ..update::resolve(operation, request, seen, false)? };
        for cell in &mut delta.puts {
            if let (Payload::Hll(empty), Some(registers)) = (&mut cell.payload, &registers) {
                let mut sketch = Sketch::new(request.hll_precision);
                sketch.take_in(registers);
                *empty = sketch.pack();
            }
        }
        self.mark_replacement(&mut delta);
        Ok(delta)
    }

    /// Waits for a receipt that [waits for the disk](Receipt::until_synced), and has the store sync at once.
    pub(crate) async fn sync(&self, receipt: Receipt) -> Result<(), StoreError> {
        self.inner.store.hasten_sync();
        receipt.await
    }
}
