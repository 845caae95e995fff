//! The second half of a pass: readers get the objects, each on its own connection, and copy or compare them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::Message;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::job::{Job, Type, Types};
use super::names::object_text;
use super::plan::{Fate, Mode};
use super::source::{Answer, Gets, Link};
use super::stop::Stop;
use super::{object, verify};
use crate::api::pbc::client::RpbGetResp;
use crate::backup::spool::{Names, Sorted};
use crate::domain::datatype::DataType;
use crate::domain::imported::{Arrival, Verdict};
use crate::domain::key::ObjectName;
use crate::engine::{Engine, EngineError};
use crate::support::budget::{Allowance, ImportMemory};
use crate::support::join::join_all;
use crate::support::receipt::Receipt;
use crate::support::telemetry::task::{self, Panicked};

/// So many gets are sent together.
const GETS_MAX: usize = 64;
/// Their names fit into the buffers of a socket. Otherwise both sides might wait for the other to read.
const NAMES_BYTES_MAX: usize = 16 * 1024;
/// Objects of so many bytes are written side by side.
const OBJECTS_BYTES_MAX: usize = 1024 * 1024;
/// The limit on the names that one reader postpones to the end of a pass.
const POSTPONED_BYTES_MAX: usize = 1024 * 1024;
/// The memory that one byte of an answer takes until its object is written. Riak compresses sets and maps, and each of
/// their members becomes a cell.
const PLAIN_WEIGHT: usize = 4;
const COLLECTION_WEIGHT: usize = 128;

const WIDE_COUNTER: &str = "the object has a counter beyond 64 bits. The exact value is preserved, but reads fail \
    until an update brings the counter back into range";

/// Reads all keys. The receipt resolves when all that was written is on disk.
pub(super) async fn read_all(job: &Arc<Job>, link: &Link, types: Types, keys: &Sorted) -> Result<Receipt, Stop> {
    let (mut names, mut total) = (keys.names()?, 0);
    while let Some((name, listings)) = names.next_listed().await? {
        let bucket_type = &name.bucket.bucket_type;
        job.tally().unsteady_keys += u64::from((1..job.plan.listings().into()).contains(&listings));
        if types.contains_key(bucket_type) {
            total += 1;
        } else if !job.plan.types.is_empty() && !job.plan.types.contains(bucket_type) {
            total += 1;
            *job.tally().fates.entry(Fate::OtherType).or_default() += 1;
        }
    }
    job.total.store(total, Ordering::Relaxed);

    let shared = Arc::new(Shared { job: job.clone(), types, names: Mutex::new(keys.names()?) });
    let stop = CancellationToken::new();
    let _stops_readers = stop.clone().drop_guard();
    let readers = (0..job.plan.readers.get()).map(|_| {
        let mut reader = Reader {
            shared: shared.clone(),
            link: link.another(),
            receipt: Receipt::until_synced(),
            postponed: Vec::new(),
            postponed_bytes: 0,
        };
        let stop = stop.clone();
        task::spawn("an import reader", async move {
            reader.run(&stop).await.inspect_err(|_| stop.cancel()).map(|()| reader)
        })
    });
    let mut receipt = Receipt::until_synced();
    for ended in join_all(readers.collect::<Vec<_>>()).await {
        let mut reader = ended.map_err(|_| Panicked)??;
        reader.take_postponed().await?;
        receipt.absorb(reader.receipt);
    }
    Ok(receipt)
}

struct Shared {
    job: Arc<Job>,
    types: Types,
    names: Mutex<Names>,
}

struct Reader {
    shared: Arc<Shared>,
    link: Link,
    receipt: Receipt,
    /// Absent objects that seem to come from another source. Later objects of the pass may show otherwise.
    postponed: Vec<ObjectName>,
    postponed_bytes: usize,
}

/// What became of a key, and what is wrong with it.
type KeyOutcome = (Fate, Option<String>);

impl Reader {
    /// Only its waits for the source are cut off by `stop`. An object that has come is written whole, with its record.
    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Stop> {
        let shared = self.shared.clone();
        while let Some(names) = shared.next_names().await?.filter(|_| !stop.is_cancelled()) {
            let names = shared.without_resumed(names).await?;
            stop.run_until_cancelled(shared.job.pace.turn(names.len())).await;
            let (mut gets, mut answers, mut bytes) = (Gets::new(names), Vec::new(), 0);
            while let Some(answer) = stop.run_until_cancelled(gets.next(&mut self.link)).await.transpose()?.flatten() {
                bytes += answer.1.as_ref().map_or(0, Message::encoded_len);
                answers.push(answer);
                if bytes >= OBJECTS_BYTES_MAX {
                    self.take_all(std::mem::take(&mut answers)).await?;
                    bytes = 0;
                }
            }
            self.take_all(answers).await?;
        }
        Ok(())
    }

    async fn take_postponed(&mut self) -> Result<(), Stop> {
        self.postponed_bytes = POSTPONED_BYTES_MAX;
        for names in std::mem::take(&mut self.postponed).chunks(GETS_MAX) {
            self.take_all(names.iter().map(|name| (name.clone(), Ok(RpbGetResp::default()))).collect()).await?;
        }
        Ok(())
    }

    async fn take_all(&mut self, answers: Vec<(ObjectName, Answer<RpbGetResp>)>) -> Result<(), Stop> {
        let (shared, job) = (&*self.shared, &self.shared.job);
        let taken = answers.into_iter().map(|(name, answer)| async move {
            let _memory = shared.reserve(&name, &answer).await;
            let mut receipt = Receipt::until_synced();
            if let Some(engine) = &job.target.engine {
                receipt.memory = Allowance::new(&engine.budget().comparisons, Duration::MAX);
            }
            let outcome = shared.take(&name, answer, &mut receipt).await;
            receipt.memory.release();
            (outcome, name, receipt)
        });
        for (outcome, name, receipt) in join_all(taken).await {
            self.receipt.absorb(receipt);
            let (fate, problem) = outcome.unwrap_or_else(|error| (Fate::Failed, Some(error.with_setting())));
            if fate == Fate::OtherSource && self.postponed_bytes < POSTPONED_BYTES_MAX {
                self.postponed_bytes += size_of::<ObjectName>() + name.bucket.bucket.len() + name.key.len();
                self.postponed.push(name);
                continue;
            }
            *job.tally().fates.entry(fate).or_default() += 1;
            if let Some(problem) = problem {
                job.problem(&object_text(&name), &problem).await;
            }
        }
        // A store that takes no more writes would fail each of the other keys.
        job.writes_to().and_then(Engine::failure).map_or(Ok(()), |failure| Err(failure.into()))
    }
}

impl Shared {
    /// Some more keys of the types of this pass; `None` at the end.
    async fn next_names(&self) -> Result<Option<Vec<ObjectName>>, Stop> {
        let (mut all, mut names, mut bytes) = (self.names.lock().await, Vec::new(), 0);
        while names.len() < GETS_MAX.min(self.job.pace.gets_max()) && bytes < NAMES_BYTES_MAX {
            let Some(name) = all.next().await? else { break };
            if self.types.contains_key(&name.bucket.bucket_type) {
                bytes += name.bucket.bucket_type.len() + name.bucket.bucket.len() + name.key.len();
                names.push(name);
            }
        }
        Ok((!names.is_empty()).then_some(names))
    }

    fn type_of(&self, name: &ObjectName) -> &Type {
        &self.types[&name.bucket.bucket_type]
    }

    /// Leaves out what an import that was cut off has copied.
    async fn without_resumed(&self, names: Vec<ObjectName>) -> Result<Vec<ObjectName>, Stop> {
        let is_resumed = |name: &ObjectName| self.type_of(name).resumed_since.is_some();
        let Some(engine) = self.job.writes_to().filter(|_| names.iter().any(is_resumed)) else { return Ok(names) };
        let mut left = Vec::new();
        let copies = join_all(names.iter().map(|name| engine.copied_at(name))).await;
        for (name, copied) in names.into_iter().zip(copies) {
            match copied?.zip(self.type_of(&name).resumed_since) {
                Some((copied, since)) if copied > since => {
                    *self.job.tally().fates.entry(Fate::Resumed).or_default() += 1;
                }
                _ => left.push(name),
            }
        }
        Ok(left)
    }

    /// Waits for the memory to decode an answer.
    async fn reserve(&self, name: &ObjectName, answer: &Answer<RpbGetResp>) -> ImportMemory {
        let weight = match self.type_of(name).props.data_type() {
            Some(DataType::Set | DataType::GSet | DataType::Map) => COLLECTION_WEIGHT,
            _ => PLAIN_WEIGHT,
        };
        let bytes = answer.as_ref().map_or(0, Message::encoded_len).saturating_mul(weight);
        match self.job.target.engine.as_ref().map(Engine::budget) {
            Some(budget) if bytes > OBJECTS_BYTES_MAX => budget.admit_import(budget.imports.reservation(), bytes).await,
            _ => ImportMemory::default(),
        }
    }

    async fn take(
        &self,
        name: &ObjectName,
        answer: Answer<RpbGetResp>,
        receipt: &mut Receipt,
    ) -> Result<KeyOutcome, EngineError> {
        let (job, of_type) = (&*self.job, &self.type_of(name).props);
        let size_bytes = answer.as_ref().map_or(0, Message::encoded_len) + name.key.len();
        let engine = job.target.engine.as_ref();
        let memory_bytes_max = engine.map_or(usize::MAX, |engine| engine.budget().import_bytes_max);
        let mut arrival = match answer.and_then(|reply| object::arrival(reply, &name.bucket, of_type, memory_bytes_max))
        {
            Ok(arrival) => arrival,
            Err(reason) => return Ok((Fate::Failed, Some(reason))),
        };
        if let Some(Arrival { object, vclock, .. }) = &mut arrival {
            job.removable.iter().for_each(|source| source.note_writers(vclock));
            let here = engine.and_then(|engine| engine.buckets().props(&name.bucket));
            if job.plan.mode == Mode::DryRun {
                let mut tally = job.tally();
                let sizes = tally.sizes.entry(name.bucket.bucket_type.clone()).or_default();
                sizes.objects += 1;
                sizes.with_siblings += u64::from(object.siblings.len() + usize::from(!object.cells.is_empty()) > 1);
                sizes.bytes += size_bytes as u64;
                sizes.largest_bytes = sizes.largest_bytes.max(size_bytes as u64);
            }
            job.target.limits.check_import(name, here.as_deref().unwrap_or(of_type), object)?;
        }
        let has_expired =
            engine.zip(arrival.as_ref()).is_some_and(|(engine, it)| engine.is_past_expiry(&name.bucket, &it.object));
        let arrival = arrival.filter(|_| !has_expired);
        let damage = arrival.as_ref().and_then(|arrival| arrival.object.damage);
        let damage = damage.map(|damage| format!("a damaged CRDT value is imported as a plain value: {damage}"));
        let wide = arrival.as_ref().filter(|it| it.object.has_wide_counter()).map(|_| WIDE_COUNTER.to_owned());
        let damage = damage.or_else(|| wide.clone());

        let verdict = match (engine, arrival) {
            _ if job.plan.mode == Mode::Verify && wide.is_some() => return Ok((Fate::Failed, wide)),
            (Some(engine), arrival) if job.plan.mode == Mode::Verify => {
                let difference = verify::difference(engine, name, arrival.map(|it| it.object), receipt).await?;
                return Ok(difference.map_or((Fate::Equal, None), |text| (Fate::Different, Some(text.to_owned()))));
            }
            (Some(engine), Some(arrival)) => {
                engine
                    .import_object(name, arrival, &job.plan.access.address, job.plan.mode == Mode::Overwrite, receipt)
                    .await?
            }
            (None, Some(_)) => return Ok((Fate::Readable, damage)),
            _ if has_expired => return Ok((Fate::Expired, None)),
            (Some(engine), None) if job.is_following() => {
                match engine.import_absence(name, job.removable.as_ref(), receipt).await? {
                    Verdict::Unchanged => return Ok((Fate::Absent, None)),
                    verdict => verdict,
                }
            }
            // A name in a file of keys may be misspelled.
            (_, None) if job.plan.has_keys => {
                return Ok((Fate::Absent, Some("the object does not exist in the source".to_owned())));
            }
            (_, None) => return Ok((Fate::Absent, None)),
        };
        Ok(match verdict {
            Verdict::Copy => (Fate::Copied, damage),
            Verdict::Replace => (Fate::Replaced, damage),
            Verdict::Remove => (Fate::Removed, None),
            Verdict::Unchanged => (Fate::Unchanged, wide),
            Verdict::Keep => (Fate::Kept, None),
            Verdict::OtherSource => (Fate::OtherSource, None),
            Verdict::Conflict(conflict) => (Fate::Conflict, Some(format!("{conflict}, so the local state is kept"))),
        })
    }
}
