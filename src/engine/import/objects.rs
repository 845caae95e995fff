//! Stores the objects of Riak, and removes them again, unless they were written here.

use std::mem;
use std::time::Duration;

use super::ledger::Topic;
use crate::domain::cell::Cell;
use crate::domain::content::Content;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry::floors_over;
use crate::domain::imported::{self, Arrival, Here, Last, Record, Verdict};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::metadata::{MetadataLimits, MetadataSize};
use crate::domain::props::BucketProps;
use crate::domain::riak_object::RiakObject;
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::{index, object, object_size};
use crate::engine::large::LARGE_BYTES_MIN;
use crate::engine::{Engine, EngineError, EngineOptions, check_lengths};
use crate::support::receipt::Receipt;

impl EngineOptions {
    /// Checks an object against the limits, and puts its index entries in order. Hooks do not matter: Riak has run them.
    pub(crate) fn check_import(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        object: &mut RiakObject,
    ) -> Result<(), EngineError> {
        check_lengths(&name.bucket, name.key.len(), self.key_size_bytes_max)?;
        // A context also names the import and this server.
        let actors = object.clock.iter().filter(|(_, count)| *count > 0).count() + 2;
        if actors > self.context_actors_max {
            return Err(EngineError::TooManyActors(actors));
        }
        let size_bytes = object_size::object_bytes(&object.siblings, props.dvv_enabled);
        self.object_limits.check(object.siblings.len() + usize::from(!object.cells.is_empty()), size_bytes, props)?;
        let metadata = object.siblings.iter().map(|content| MetadataSize::of(name, content, &content.indexes));
        let limits = MetadataLimits::beside(self.update_limits);
        metadata.reduce(|sum, size| sum + size).map_or(Ok(()), |sum| limits.check(sum))?;
        for content in &mut object.siblings {
            content.indexes_unchecked = props.is_write_once();
            if !content.indexes_unchecked {
                let entries = mem::take(&mut content.indexes).into_iter().map(|(name, term)| (name, Some(term)));
                content.indexes = index::normalize(entries.collect())?;
            }
        }
        Ok(())
    }
}

impl Engine {
    pub(crate) fn options(&self) -> &EngineOptions {
        &self.inner.options
    }

    /// Whether an object of Riak would already have expired in this bucket.
    pub(crate) fn is_past_expiry(&self, bucket: &BucketName, object: &RiakObject) -> bool {
        let expiry = self.inner.expiry_in(bucket);
        expiry.is_on() && self.inner.has_passed(object.expires_at(&expiry))
    }

    /// Copies an object that has passed [`EngineOptions::check_import`], if the verdict says so or if it `overwrites`.
    ///
    /// # Errors
    /// When the store fails. The object may have a part of the copy then, which the next import replaces.
    pub(crate) async fn import_object(
        &self,
        name: &ObjectName,
        mut arrival: Arrival,
        source: &str,
        overwrites: bool,
        receipt: &mut Receipt,
    ) -> Result<Verdict, EngineError> {
        let (inner, props) = (&self.inner, self.plain_props(&name.bucket)?);
        let demand = inner.majority_of(&props);
        let RiakObject { cells, siblings, .. } = &arrival.object;
        let of_sibling =
            |it: &Content| object_size::content_bytes(it) + MetadataSize::of(name, it, &it.indexes).names_bytes;
        let size_bytes = cells.iter().map(Cell::size_bytes).chain(siblings.iter().map(of_sibling)).sum();
        let large = inner.large.permit(size_bytes > LARGE_BYTES_MIN, size_bytes, demand.timeout).await?;
        let _permit = inner.permit(name, &props, size_bytes, demand).await?;
        let expiry = inner.expiry(&props);
        if expiry.map_deadline(cells).is_some() {
            // With its old age, a large map could expire by the TTL before the piece with its deadline is written.
            arrival.object.modified = Duration::ZERO;
        }
        let mut record = inner.record(name, receipt).await?;
        if let Some(record) = &mut record
            && !record.is_written_here
            && matches!(record.last, Last::Copied(digest) if digest != arrival.digest)
            && (expiry.has_deadlines() || inner.has_passed(expiry.by_ttl(Duration::from_micros(record.written.0)).end))
        {
            // The last copy may have expired. So its absence does not show that a client has removed it.
            record.last = Last::Removed;
        }

        let (mut verdict, mut new_record, mut pieces) = (Verdict::Unchanged, None, Vec::new().into_iter());
        let resolve = |seen: LiveCells| {
            let (here, exists) = (Here::of(&seen), object::exists(&seen));
            verdict = match imported::verdict(here, exists, record.as_ref(), arrival.digest) {
                Verdict::Keep | Verdict::Conflict(_) if overwrites => Verdict::Replace,
                verdict => verdict,
            };
            if !matches!(verdict, Verdict::Copy | Verdict::Replace) {
                // Without a record, a later import would not know that the object was removed here.
                let generation = imported::last_generation(&seen, None);
                new_record = match &record {
                    None => Some(Record::refused(generation)),
                    // The same version at another address shows that the address belongs to the same cluster.
                    Some(record) if record.last == Last::Copied(arrival.digest) && !record.is_from(source) => {
                        Some(record.clone())
                    }
                    Some(_) => None,
                };
                return Ok(None);
            }
            let dot = inner.clock.draw()?;
            let generation = imported::last_generation(&seen, record.as_ref()).next(dot.time);
            let (cells, copied) = arrival.copy(generation, Time(inner.clock.wall().as_micros() as u64));
            (new_record, pieces) = (Some(copied), imported::pieces(cells).into_iter());
            Ok(pieces.next().map(|first| Delta::merging(dot, first, floors_over(&seen))))
        };
        large.run(inner.update(name, Selection::values(), demand, receipt, resolve)).await?;
        for piece in pieces {
            tokio::task::yield_now().await;
            let resolve = |_| Ok(Some(Delta::merging(inner.clock.draw()?, piece, Vec::new())));
            inner.update(name, Vec::new(), demand, receipt, resolve).await?;
        }
        if let Some(mut record) = new_record {
            record.source = Some(source.to_owned().into());
            inner.write_entry(Topic::Object(name), Some(record.encode()), receipt).await?;
        }
        Ok(verdict)
    }

    /// Removes the copy of an object that the source no longer has, if the verdict says so. With a `source`, an object
    /// from any other source is kept.
    pub(crate) async fn import_absence(
        &self,
        name: &ObjectName,
        source: Option<&imported::Source>,
        receipt: &mut Receipt,
    ) -> Result<Verdict, EngineError> {
        let (inner, props) = (&self.inner, self.plain_props(&name.bucket)?);
        let demand = inner.majority_of(&props);
        let _permit = inner.permit(name, &props, 0, demand).await?;
        let record = inner.record(name, receipt).await?;
        // Unlike a read with a context, this never waits for another datacenter.
        let mut seen = LiveCells::default();
        let keep = |cells| {
            seen = cells;
            Ok(None)
        };
        inner.update(name, Selection::values(), demand, receipt, keep).await?;
        let verdict = imported::verdict_on_absence(Here::of(&seen), object::exists(&seen), record.as_ref());
        let is_from = |source: &imported::Source| {
            record.as_ref().is_some_and(|it| it.last == Last::Removed || source.is_origin_of(it))
        };
        if matches!(verdict, Verdict::Remove | Verdict::Conflict(_)) && !source.is_none_or(is_from) {
            return Ok(Verdict::OtherSource);
        }
        if verdict == Verdict::Remove {
            // The record comes first. After a crash in between, the removal would pass for that of a client.
            let removed = Record::removed(imported::last_generation(&seen, record.as_ref()));
            inner.write_entry(Topic::Object(name), Some(removed.encode()), receipt).await?;
            let resolve =
                |_| Ok(Some(Delta { dot: inner.clock.draw()?, puts: Vec::new(), floors: floors_over(&seen) }));
            inner.update(name, Selection::values(), demand, receipt, resolve).await?;
        }
        Ok(verdict)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::domain::dot::ActorId;
    use crate::domain::imported::Conflict;
    use crate::domain::object::PutCondition;
    use crate::domain::props::{Property, PropsChange};
    use crate::domain::replacement::Replacement;
    use crate::engine::{DeleteMode, DeleteRequest, PutRequest};
    use crate::tests::SlowStore;

    #[tokio::test]
    async fn an_expired_copy_is_replaced_if_riak_has_extended_its_deadline() {
        let engine = Engine::start(Arc::new(SlowStore::new(ActorId(1))), EngineOptions::default()).await.unwrap();
        let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
        let properties = vec![Property::ExpireAtField("until".into())];
        engine.buckets().set_props(name.bucket.clone(), PropsChange { properties }).await.unwrap();
        for (digest, deadline) in [(1, "1500000000"), (2, "9500000000")] {
            let content = Content { user_metadata: vec![("until".into(), deadline.into())], ..Content::default() };
            let object = RiakObject { siblings: vec![content], ..RiakObject::default() };
            let arrival = Arrival { object, vclock: Default::default(), digest };
            let verdict = engine.import_object(&name, arrival, "riak", false, &mut Receipt::default()).await;
            assert_eq!(verdict.unwrap(), Verdict::Copy);
        }
    }

    #[tokio::test]
    async fn a_copy_that_lost_its_record_in_a_crash_stays_removed() {
        let options = EngineOptions { delete_mode: DeleteMode::After(Duration::ZERO), ..EngineOptions::default() };
        let engine = Engine::start(Arc::new(SlowStore::new(ActorId(1))), options).await.unwrap();
        let receipt = &mut Receipt::default();
        for key in ["deleted", "put", "replaced"] {
            let name = ObjectName {
                bucket: BucketName { bucket_type: "default".into(), bucket: "b".into() },
                key: key.into(),
            };
            let arrival = || {
                let object = RiakObject { siblings: vec![Content::default()], ..RiakObject::default() };
                Arrival { object, vclock: Default::default(), digest: 1 }
            };
            assert_eq!(
                engine.import_object(&name, arrival(), "riak:8087", false, receipt).await.unwrap(),
                Verdict::Copy
            );
            engine.write_ledger_entry(Topic::Object(&name), None, receipt).await.unwrap();
            if key == "replaced" {
                let (operation, updated, registers, is_continued) = Default::default();
                let (name, siblings) = (name.clone(), vec![Content::default()]);
                let line = Replacement { name, siblings, operation, updated, registers, is_continued };
                engine.replace(engine.check_replacement(line).unwrap(), receipt).await.unwrap();
            } else if key == "put" {
                let (content, indexes, options) = Default::default();
                let condition = PutCondition::default();
                let put = PutRequest { content, indexes, context: None, condition, options, return_view: false };
                engine.plain_put(&name, put, None, receipt).await.unwrap();
            }
            let (read, write) = Default::default();
            engine.plain_delete(&name, DeleteRequest { context: None, rw: None, read, write }, receipt).await.unwrap();
            let demand = engine.inner.majority_in(&name.bucket);
            while !engine.inner.store.inspect(&name, demand, receipt).await.unwrap().values.cells.all().is_empty() {
                tokio::task::yield_now().await;
            }
            let verdict = engine.import_object(&name, arrival(), "riak:8087", false, receipt).await.unwrap();
            assert_eq!(verdict, Verdict::Conflict(Conflict::RemovedHere), "{key}");
        }
    }
}
