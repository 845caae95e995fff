//! Copies bucket types, properties, search indexes and objects from Riak, pass by pass (`docs/start/migrating.md`). It runs in the server.

mod job;
mod names;
mod object;
mod pace;
mod plan;
mod reader;
mod search;
mod settings;
mod source;
mod stop;
mod survey;
mod verify;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use indicatif::HumanBytes;
use tokio::sync::mpsc;
use tokio::time::sleep;

use self::job::Job;
use self::names::type_text;
use self::plan::{Fate, Sizes, Tally, counted};
use self::source::Link;
use self::stop::{Stop, TYPES_MAX};
use self::survey::Survey;
use crate::backup::spool::Sorted;
use crate::domain::key::DEFAULT_TYPE;
use crate::domain::printable;
use crate::engine::{EngineError, FOLLOWING_LEASE, Topic};
use crate::support::receipt::Receipt;
use crate::support::sorting::CollectTree;
use crate::support::telemetry::task;

pub(crate) use self::job::Target;
pub(crate) use self::names::{KEY_LINE_BYTES_MAX, object_text, parse_line};
pub(crate) use self::plan::{Access, Event, Mode, Plan, Tls};
use crate::backup::spool::Spool;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// So many events wait for a command that is slow. Then the import waits.
const EVENTS_MAX: usize = 64;

/// Starts an import, of these keys or of all. Its last event is [`Event::Ended`]. It stops if the receiver is dropped.
pub(crate) fn start(plan: Plan, keys: Option<Spool>, target: Target) -> mpsc::Receiver<Event> {
    let (events, receiver) = mpsc::channel(EVENTS_MAX);
    let job = Arc::new(Job::new(plan, target, events));
    task::spawn("an import", async move {
        let ended = run(&job, keys).await.map_err(|stop| printable::line(stop.to_string()));
        job.tell(Event::Ended(ended)).await;
    });
    receiver
}

async fn run(job: &Arc<Job>, keys: Option<Spool>) -> Result<bool, Stop> {
    let keys = keys.map(Spool::sorted).transpose()?;
    let types = types(job, keys.as_ref()).await?;
    if let Some(engine) = job.writes_to() {
        engine.open_ledger().await?;
    }
    note_following(job, &types, Some(Bytes::new())).await?;
    let ended = tokio::select! {
        ended = passes(job, &types, keys.as_ref()) => ended,
        () = job.events.closed() => Ok(false),
        never = show_progress(job) => match never {},
        never = keep_following(job, &types) => match never {},
    };
    let noted = note_following(job, &types, None).await;
    ended.and_then(|is_clean| Ok(noted.map(|()| is_clean)?))
}

/// The types that were named, or else those of the keys.
async fn types(job: &Job, keys: Option<&Sorted>) -> Result<Vec<Bytes>, Stop> {
    let mut types: BTreeSet<Bytes> = job.plan.types.iter().cloned().collect_tree();
    match keys {
        _ if !types.is_empty() => {}
        None => _ = types.insert(Bytes::from_static(DEFAULT_TYPE)),
        Some(keys) => {
            let mut names = keys.names()?;
            while let Some(name) = names.next().await? {
                types.insert(name.bucket.bucket_type);
                if types.len() > TYPES_MAX {
                    return Err(Stop::TooManyTypes);
                }
            }
        }
    }
    Ok(types.into_iter().collect())
}

/// Returns whether the last pass had no problems.
async fn passes(job: &Arc<Job>, types: &[Bytes], keys: Option<&Sorted>) -> Result<bool, Stop> {
    let object_bytes_max = job.target.limits.object_limits.object_size_bytes_max;
    let link = Link::new(job.plan.access.clone(), job.is_following(), object_bytes_max)?;
    if keys.is_none() {
        let text = format!(
            "Listing a bucket makes Riak scan all of its keys, which slows a busy cluster. Use --keys-from to avoid \
             this. Each listing reads only one replica of each key, and this import combines the results of {} \
             listing(s). A key can still be skipped if a replica lacks that key. To reduce the risk, make sure that \
             all nodes are up and that transfers and repairs have finished, or raise --listings",
            job.plan.listings()
        );
        job.tell(Event::Warning(text)).await;
    }
    let Mode::Follow { pause, passes } = job.plan.mode else {
        return Ok(report(job, "", pass(job, &link, types, keys, true).await?).await);
    };
    let mut number = 0_u64;
    loop {
        number += 1;
        let is_last = passes.is_some_and(|passes| number == u64::from(passes.get()));
        match pass(job, &link, types, keys, number == 1).await {
            Ok(tally) => {
                let is_clean = report(job, &format!("Pass {number}: "), tally).await;
                if is_last {
                    return Ok(is_clean);
                }
            }
            // The source may come back.
            Err(stop @ Stop::Source(_)) if number > 1 && !is_last => {
                job.remark(&format!("Pass {number}"), &stop.to_string()).await;
            }
            Err(stop) => return Err(stop),
        }
        sleep(pause).await;
    }
}

async fn pass(
    job: &Arc<Job>,
    link: &Link,
    types: &[Bytes],
    keys: Option<&Sorted>,
    is_first: bool,
) -> Result<Tally, Stop> {
    *job.tally() = Tally::default();
    job.listed.store(0, Ordering::Relaxed);
    job.total.store(0, Ordering::Relaxed);
    let mut own = link.another();
    let indexes = search::visit(job, &mut own, is_first).await?;
    let (mut survey, listed) = (Survey { job, link: own, is_first, indexes }, &mut None);
    let (found, keys) = match keys {
        Some(keys) => (survey.visit(types, keys).await?, keys),
        None => survey.list(types).await.map(|(found, keys)| (found, &*listed.insert(keys)))?,
    };
    drop(survey);
    let begun: Vec<Bytes> = found.keys().cloned().collect();
    let mut receipt = reader::read_all(job, link, found, keys).await?;
    if let Some(engine) = job.writes_to() {
        for name in &begun {
            engine.write_ledger_entry(Topic::Unfinished(name), None, &mut receipt).await?;
        }
    }
    if let Some(engine) = &job.target.engine {
        engine.sync(receipt).await?;
    }
    if job.tally().fates.contains_key(&Fate::OtherSource) {
        let text = "this source lacks objects that were imported from another or an unrecorded address. They are kept. \
                    If all imports came from this cluster, add --same-source to remove them";
        job.problem(&job.plan.access.address, text).await;
    }
    Ok(mem::take(&mut job.tally()))
}

/// Prints the result of a pass, and returns whether it had no problems.
async fn report(job: &Job, title: &str, tally: Tally) -> bool {
    for (name, &Sizes { objects, with_siblings, bytes, largest_bytes }) in &tally.sizes {
        let (objects, bytes, largest) = (counted(objects, "object"), HumanBytes(bytes), HumanBytes(largest_bytes));
        let text = format!("{objects} of {bytes}, {with_siblings} with siblings; the largest has {largest}");
        job.remark(&type_text(name), &text).await;
    }
    if tally.unsteady_keys > 0 {
        let (keys, listings) = (counted(tally.unsteady_keys, "key"), job.plan.listings());
        let text = format!(
            "{title}{keys} missing from some of the {listings} listings. Unless clients are writing, this means that \
             Riak's replicas differ, and other keys may have been missed entirely. Let Riak repair the replicas, \
             then run the import again with a higher --listings"
        );
        job.tell(Event::Line(text)).await;
    }
    job.tell(Event::Line(format!("{title}{}", tally.text()))).await;
    tally.problems == 0
}

async fn show_progress(job: &Job) -> Infallible {
    loop {
        sleep(PROGRESS_INTERVAL).await;
        let (listed, keys) = (job.listed.load(Ordering::Relaxed), job.tally().keys());
        let event = match job.total.load(Ordering::Relaxed) {
            0 => Event::Listing { keys: listed },
            of => Event::Reading { keys, of },
        };
        job.tell(event).await;
    }
}

/// Says that the import follows, or with `None` that it no longer does. This is in the ledger, since all servers of a
/// Cassandra cluster must know it.
async fn note_following(job: &Job, types: &[Bytes], entry: Option<Bytes>) -> Result<(), EngineError> {
    let Some(engine) = job.writes_to().filter(|_| job.is_following()) else { return Ok(()) };
    for name in types {
        engine.write_ledger_entry(Topic::Following(name), entry.clone(), &mut Receipt::default()).await?;
    }
    Ok(())
}

async fn keep_following(job: &Job, types: &[Bytes]) -> Infallible {
    loop {
        sleep(FOLLOWING_LEASE / 3).await;
        // If this fails until the lease ends, contexts count as they do after the import.
        if let Err(error) = note_following(job, types, Some(Bytes::new())).await {
            let text = format!("cannot record that this import is still following Riak: {error}");
            job.tell(Event::Warning(text)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dot::ActorId;
    use crate::engine::{Engine, EngineOptions};
    use crate::store::Control;
    use crate::tests::SlowStore;

    #[tokio::test(start_paused = true)]
    async fn the_command_learns_of_a_renewal_that_fails() {
        let store = Arc::new(SlowStore::new(ActorId(1)));
        let engine = Engine::start(store.clone(), EngineOptions::default()).await.unwrap();
        let request = include_str!("../../../../tests/vectors/control_requests.jsonl").lines().last().unwrap();
        let request: serde_json::Value = serde_json::from_str(request).unwrap();
        let plan = serde_json::from_value(request["body"]["plan"].clone()).unwrap();
        let ((events, mut told), types) = (mpsc::channel(1), ["t".into()]);
        let job = Job::new(plan, Target::of(&engine, "".into()), events);
        store.close();
        tokio::select! {
            never = keep_following(&job, &types) => match never {},
            () = sleep(FOLLOWING_LEASE) => panic!("it was told nothing"),
            event = told.recv() => assert!(matches!(event, Some(Event::Warning(text)) if text.contains("still following"))),
        }
    }
}
