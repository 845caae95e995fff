//! The ledger of imports and merges: what they have copied, and how far they are. It also has the marks on buckets. Its
//! entries are objects of a bucket type that nobody can create. So no client sees them, and both stores and all backups
//! keep them.

use bytes::Bytes;

use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::content::Content;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry::floors_over;
use crate::domain::imported::{Generation, Last, Record, generation_of, put_bytes, take_bytes};
use crate::domain::key::{BucketName, LEDGER_TYPE, ObjectName};
use crate::domain::quorum::Level;
use crate::domain::selection::{LiveCells, Selection};
use crate::engine::{Engine, EngineError, Inner};
use crate::store::Demand;
use crate::store::used_keys::Attempt;
use crate::support::receipt::{Receipt, StoreError};

/// The subject of an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Topic<'a> {
    /// The [`Record`] of an object.
    Object(&'a ObjectName),
    /// The properties that were last copied.
    TypeProps(&'a Bytes),
    BucketProps(&'a BucketName),
    /// An import of a type has begun, and has not ended.
    Unfinished(&'a Bytes),
    /// An import follows a type. It writes this entry again and again.
    Following(&'a Bytes),
    /// The position up to which a history's stranded writes to a type have been merged or skipped.
    MergedUntil {
        history: u64,
        bucket_type: &'a Bytes,
    },
    /// Why a merge has skipped a write.
    Skipped {
        history: u64,
        position: u64,
    },
    /// The [offsets](crate::domain::stranded) of an object's counters.
    Offsets(&'a ObjectName),
    /// A [mark](crate::engine::marks) on a bucket. The mark is a capital letter.
    Mark {
        bucket: &'a BucketName,
        mark: u8,
    },
}

impl Topic<'_> {
    /// The object whose [`Record`] is stored in this ledger entry, if the entry is such a record.
    pub(crate) fn recorded_object(entry: &ObjectName) -> Option<ObjectName> {
        let group = &entry.bucket.bucket;
        let mut bucket =
            (entry.bucket.bucket_type == LEDGER_TYPE && group.starts_with(b"o")).then(|| group.slice(1..))?;
        let bucket_type = take_bytes(&mut bucket)?;
        Some(ObjectName { bucket: BucketName { bucket_type, bucket }, key: entry.key.clone() })
    }

    /// The bucket and its mark, if this ledger entry is a mark.
    pub(crate) fn marked_bucket(entry: &ObjectName) -> Option<(BucketName, u8)> {
        let mark = *entry.bucket.bucket.first().filter(|letter| letter.is_ascii_uppercase())?;
        let bucket_type = take_bytes(&mut entry.bucket.bucket.slice(1..))?;
        Some((BucketName { bucket_type, bucket: entry.key.clone() }, mark))
    }

    pub(in crate::engine) fn name(self) -> ObjectName {
        let none = &Bytes::new();
        let (letter, bucket_type, bucket, key) = match self {
            Self::Object(name) => (b'o', &name.bucket.bucket_type, &name.bucket.bucket, name.key.clone()),
            Self::BucketProps(name) => (b'b', &name.bucket_type, none, name.bucket.clone()),
            Self::TypeProps(name) => (b't', none, none, name.clone()),
            Self::Unfinished(name) => (b'u', none, none, name.clone()),
            Self::Following(name) => (b'f', none, none, name.clone()),
            Self::MergedUntil { history, bucket_type } => (b'm', bucket_type, none, format!("{history:016x}").into()),
            Self::Skipped { history, position } => (b'k', none, none, format!("{history:016x}-{position}").into()),
            Self::Offsets(name) => (b'c', &name.bucket.bucket_type, &name.bucket.bucket, name.key.clone()),
            Self::Mark { bucket, mark } => (mark, &bucket.bucket_type, none, bucket.bucket.clone()),
        };
        let mut group = vec![letter];
        put_bytes(bucket_type, &mut group);
        group.extend_from_slice(bucket);
        let bucket = BucketName { bucket_type: Bytes::from_static(LEDGER_TYPE), bucket: group.into() };
        ObjectName { bucket, key }
    }
}

impl Inner {
    pub(in crate::engine) fn ledger_demand(&self) -> Demand {
        self.demand(Level::majority(self.options.n_val_default), None)
    }

    /// An entry, and when it was written.
    pub(in crate::engine) async fn entry(
        &self,
        topic: Topic<'_>,
        receipt: &mut Receipt,
    ) -> Result<Option<(Time, Bytes)>, StoreError> {
        let seen = self.store.read(&topic.name(), &[Selection::Siblings], self.ledger_demand(), receipt).await?;
        Ok(seen.cells.siblings().map(|(dot, content)| (dot.time, content.value.clone())).max())
    }

    pub(in crate::engine) async fn record(
        &self,
        name: &ObjectName,
        receipt: &mut Receipt,
    ) -> Result<Option<Record>, EngineError> {
        let entry = self.entry(Topic::Object(name), receipt).await?;
        let unknown = EngineError::LaterRelease { what: "import records" };
        entry.map(|(_, bytes)| Record::decode(bytes).ok_or(unknown)).transpose()
    }

    /// Does the same as [`update`](Self::update) for a write that may replace a copy from Riak, and notes that it has.
    /// Otherwise a later import could take the removal for an expiry, or know nothing of it if a crash has come between the
    /// copy and its record. The selections must include [`Selection::values`].
    pub(in crate::engine) async fn overwrite(
        &self,
        name: &ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        attempt: Option<&mut (dyn Attempt + '_)>,
        receipt: &mut Receipt,
        resolve: impl FnOnce(LiveCells) -> Result<Option<Delta>, EngineError> + Send,
    ) -> Result<bool, EngineError> {
        let mut copy = None;
        let resolve = |seen: LiveCells| {
            copy = generation_of(&seen);
            resolve(seen)
        };
        let is_written = self.update_once(name, selections, demand, attempt, receipt, resolve).await?;
        if let Some(copy) = copy.filter(|_| is_written) {
            self.note_written(name, copy, receipt).await?;
        }
        Ok(is_written)
    }

    pub(in crate::engine) async fn note_written(
        &self,
        name: &ObjectName,
        copy: Generation,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let noted = async {
            let record = match self.record(name, receipt).await? {
                Some(record) if record.is_written_here || record.last == Last::Refused => return Ok(()),
                Some(mut record) if record.last != Last::Removed => {
                    record.is_written_here = true;
                    record
                }
                _ => Record::refused(copy),
            };
            self.write_entry(Topic::Object(name), Some(record.encode()), receipt).await
        };
        // The future is large, and few requests need it.
        Box::pin(noted).await.map_err(|error| {
            tracing::warn!(%error, "cannot access the import ledger");
            // The client's write was made, so the error must not deny that.
            EngineError::Timeout
        })
    }

    /// Writes or removes an entry. The caller holds a permit for it, or for its object.
    pub(in crate::engine) async fn write_entry(
        &self,
        topic: Topic<'_>,
        value: Option<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let resolve = |seen: LiveCells| {
            let dot = self.clock.draw()?;
            let cell = |value| Cell {
                key: CellKey { path: Path::root(), element: Element::Sibling(dot.time) },
                dot,
                payload: Payload::Content(Box::new(Content { value, ..Content::default() })),
            };
            let delta = Delta { dot, puts: value.map(cell).into_iter().collect(), floors: floors_over(&seen) };
            Ok(Some(delta).filter(|delta| !delta.is_empty()))
        };
        self.update(&topic.name(), Selection::values(), self.ledger_demand(), receipt, resolve).await.map(drop)
    }
}

impl Engine {
    /// Prepares the store for the ledger.
    pub(crate) async fn open_ledger(&self) -> Result<(), StoreError> {
        self.inner.store.mode().settle_type(&Bytes::from_static(LEDGER_TYPE), self.inner.options.n_val_default).await
    }

    /// An entry of the ledger, and when it was written.
    pub(crate) async fn ledger_entry(&self, topic: Topic<'_>) -> Result<Option<(Time, Bytes)>, StoreError> {
        self.inner.entry(topic, &mut Receipt::default()).await
    }

    /// When an import has last copied an object.
    pub(crate) async fn copied_at(&self, name: &ObjectName) -> Result<Option<Time>, StoreError> {
        let is_copy =
            |bytes: &Bytes| Record::decode(bytes.clone()).is_some_and(|it| matches!(it.last, Last::Copied(_)));
        Ok(self.ledger_entry(Topic::Object(name)).await?.filter(|(_, bytes)| is_copy(bytes)).map(|(time, _)| time))
    }

    /// Writes or removes an entry that belongs to no object.
    pub(crate) async fn write_ledger_entry(
        &self,
        topic: Topic<'_>,
        value: Option<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let (inner, bytes) = (&self.inner, value.as_ref().map_or(0, Bytes::len));
        let name = topic.name();
        let _permit = inner.bare_permit(&name, bytes, inner.majority_in(&name.bucket)).await?;
        inner.write_entry(topic, value, receipt).await
    }
}
