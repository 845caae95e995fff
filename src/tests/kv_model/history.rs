//! Plays a random history against a server, and compares each answer with the model.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use super::rules::{self, Answer, Name, Props, Rules, Seen, Shown};
use super::workload::{self, Contexts, Random, Step};

/// The time at which tombstones are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaping {
    Never,
    /// They are removed as soon as an object has nothing else.
    AtOnce,
    /// They are removed when the history has such a step. Until then, the clock stands still.
    WhenTold,
}

/// A server under test.
pub trait Subject {
    /// Sends a request, and returns all replies.
    async fn ask(&mut self, request: &Request) -> Vec<Reply>;

    /// Restarts the server on the same data, if that is possible.
    async fn restart(&mut self);
}

/// The contexts that the server has returned, with the writes that each of them covers.
#[derive(Default)]
struct Told {
    meaning: HashMap<Bytes, (Name, Seen)>,
    /// The contexts, in the order in which they came.
    by_name: BTreeMap<Name, Vec<Bytes>>,
    all: Vec<Bytes>,
}

impl Told {
    /// Notes a context. Each state of an object must have a context of its own.
    fn note(&mut self, bytes: &Bytes, name: &Name, seen: &Seen) -> Result<(), String> {
        if let Some(known) = self.meaning.get(bytes) {
            return match known == &(name.clone(), seen.clone()) {
                true => Ok(()),
                false => Err(format!("the context {bytes:?} was told for {known:?}, now for {name:?} {seen:?}")),
            };
        }
        let own = self.by_name.entry(name.clone()).or_default();
        if let Some(other) = own.iter().find(|other| self.meaning[*other].1 == *seen) {
            return Err(format!("two contexts for one state: {other:?}, {bytes:?}"));
        }
        own.push(bytes.clone());
        self.all.push(bytes.clone());
        self.meaning.insert(bytes.clone(), (name.clone(), seen.clone()));
        Ok(())
    }
}

impl Contexts for Told {
    fn of(&self, name: &Name) -> &[Bytes] {
        self.by_name.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    fn any(&self, random: &mut Random) -> Option<Bytes> {
        if self.all.is_empty() { None } else { Some(self.all[random.below(self.all.len())].clone()) }
    }
}

/// Runs one history. When it fails, this prints the last requests.
pub async fn run(seed: u64, steps: usize, reaping: Reaping, subject: &mut impl Subject) {
    let mut random = Random::new(seed);
    let (mut rules, mut told) = (Rules::new(), Told::default());
    let mut trail = Vec::new();
    for number in 0..steps {
        let step = workload::step(&mut random, number, &told);
        trail.push(step.clone());
        let checked = match step {
            Step::Ask(request) => ask(subject, &mut rules, &mut told, *request).await,
            Step::Restart => {
                subject.restart().await;
                Ok(())
            }
            Step::WaitForReaping if reaping == Reaping::WhenTold => {
                // While nothing else runs, the paused clock jumps from timer to timer. This is the last timer.
                tokio::time::sleep(std::time::Duration::from_secs(10)).await;
                rules.reap();
                Ok(())
            }
            Step::WaitForReaping => Ok(()),
        };
        if let Err(difference) = checked {
            // The requests for the same object matter most.
            let last = trail.len() - 1;
            let names =
                |step: &Step| matches!(step, Step::Ask(request) if name_of(request) == name_of_step(&trail[last]));
            let story: Vec<_> = trail.iter().filter(|step| names(step)).map(|step| format!("{step:?}")).collect();
            panic!("seed {seed}, step {number}: {difference}\nafter\n{}", story.join("\n"));
        }
        if reaping == Reaping::AtOnce {
            for name in rules.tombstones() {
                until_reaped(subject, &name).await;
            }
            rules.reap();
        }
    }
}

fn name_of_step(step: &Step) -> Option<Name> {
    match step {
        Step::Ask(request) => name_of(request),
        _ => None,
    }
}

fn name_of(request: &Request) -> Option<Name> {
    let (bucket_type, bucket, key) = match request {
        Request::Get(get) => (&get.r#type, &get.bucket, &get.key),
        Request::Put(put) => (&put.r#type, &put.bucket, &put.key),
        Request::Delete(delete) => (&delete.r#type, &delete.bucket, &delete.key),
        _ => return None,
    };
    Some((rules::type_of(bucket_type), bucket.clone().unwrap_or_default(), key.clone().unwrap_or_default()))
}

async fn ask(subject: &mut impl Subject, rules: &mut Rules, told: &mut Told, request: Request) -> Result<(), String> {
    let (given, key) = match &request {
        Request::Index(query) => (ask_index(subject, (**query).clone()).await?, None),
        request => answer_of(request, &subject.ask(request).await)?,
    };
    let asked = match request {
        // The model needs the key that the server has made. If the put was refused, there is none.
        Request::Put(put) if put.key.is_none() => {
            Request::Put(Box::new(RpbPutReq { key: Some(key.unwrap_or("none".into())), ..*put }))
        }
        request => request,
    };
    let name = name_of(&asked);
    let wanted = rules.answer(&asked, &|bytes| match told.meaning.get(bytes) {
        Some((of, seen)) if Some(of) == name.as_ref() => Some(seen.clone()),
        // The context of another object covers nothing here.
        Some(_) => Some(Seen::default()),
        None => None,
    });
    match (&given, &wanted) {
        (
            Answer::Object { contents, vclock, unchanged },
            Answer::Object { contents: wanted_contents, vclock: seen, unchanged: wanted_unchanged },
        ) if contents == wanted_contents && unchanged == wanted_unchanged => match (vclock, seen) {
            (None, None) => Ok(()),
            (Some(bytes), Some(seen)) => told.note(bytes, name.as_ref().expect("of an object"), seen),
            _ => Err(format!("context {vclock:?}, wanted {seen:?}")),
        },
        (Answer::Refused(given), Answer::Refused(wanted)) if given == wanted => Ok(()),
        (Answer::Done, Answer::Done) => Ok(()),
        (Answer::Names(given), Answer::Names(wanted)) if given == wanted => Ok(()),
        (Answer::Postings(given), Answer::Postings(wanted)) if given == wanted => Ok(()),
        (Answer::Props(given), Answer::Props(wanted)) if given == wanted => Ok(()),
        _ => Err(format!("{given:#?}\nwanted {wanted:#?}\nfor {asked:?}")),
    }
}

/// Reads all pages of an index query. All but the last must be full, and have a continuation.
async fn ask_index(subject: &mut impl Subject, mut query: RpbIndexReq) -> Result<Answer<Bytes>, String> {
    let mut all = Vec::new();
    loop {
        let replies = subject.ask(&Request::Index(Box::new(query.clone()))).await;
        let (mut page, mut continuation) = (Vec::new(), None);
        for (number, reply) in replies.iter().enumerate() {
            let part = match reply {
                Reply::Index(part) => part,
                Reply::Error(error) => return Ok(Answer::Refused(String::from_utf8(error.errmsg.to_vec()).unwrap())),
                other => return Err(format!("{other:?} for {query:?}")),
            };
            let ends = number + 1 == replies.len();
            let is_empty = part.keys.is_empty() && part.results.is_empty();
            let streams = query.stream == Some(true);
            if streams && (part.done == Some(true) && is_empty) != ends || !streams && part.done.is_some() {
                return Err(format!("{replies:?} for {query:?}"));
            }
            page.extend(part.keys.iter().map(|key| (None, key.clone())));
            page.extend(part.results.iter().map(|pair| (pair.key.clone(), pair.value.clone().unwrap())));
            continuation = part.continuation.clone();
        }
        let full = query.max_results.is_some_and(|max| page.len() == max as usize);
        let longer = query.max_results.is_some_and(|max| page.len() > max as usize);
        if longer || full != continuation.is_some() {
            return Err(format!("{} postings and {continuation:?} for {query:?}", page.len()));
        }
        all.extend(page);
        match continuation {
            Some(token) => query.continuation = Some(token),
            None => return Ok(Answer::Postings(all)),
        }
    }
}

/// Turns replies into an answer, with the key that the server has made. This also checks vtags and other parts that the
/// model does not know.
fn answer_of(request: &Request, replies: &[Reply]) -> Result<(Answer<Bytes>, Option<Bytes>), String> {
    let answer = match (request, replies) {
        (_, [Reply::Error(error)]) => Answer::Refused(String::from_utf8(error.errmsg.to_vec()).unwrap()),
        (Request::Get(_), [Reply::Get(reply)]) => Answer::Object {
            contents: shown(&reply.content)?,
            vclock: reply.vclock.clone(),
            unchanged: reply.unchanged == Some(true),
        },
        (Request::Put(put), [Reply::Put(reply)]) => {
            if put.key.is_some() == reply.key.is_some() {
                return Err(format!("the key {:?} in the reply", reply.key));
            }
            let (contents, vclock) = (shown(&reply.content)?, reply.vclock.clone());
            return Ok((Answer::Object { contents, vclock, unchanged: false }, reply.key.clone()));
        }
        (Request::Delete(_), [Reply::Delete]) => Answer::Done,
        (Request::SetBucket(_) | Request::SetBucketType(_), [Reply::SetBucket]) => Answer::Done,
        (Request::ResetBucket(_), [Reply::ResetBucket]) => Answer::Done,
        (Request::GetBucket(_) | Request::GetBucketType(_), [Reply::Bucket(reply)]) => {
            Answer::Props(Box::new(props(&reply.props)))
        }
        (Request::ListBuckets(list), [Reply::ListBuckets(reply)]) if list.stream != Some(true) => {
            names(&reply.buckets, &[])?
        }
        (Request::ListBuckets(_), [parts @ .., Reply::ListBuckets(last)]) => {
            let part = |reply: &Reply| match reply {
                Reply::ListBuckets(part) if part.done.is_none() && !part.buckets.is_empty() => Ok(part.buckets.clone()),
                other => Err(format!("{other:?} in a listing")),
            };
            ends(last.done, &last.buckets)?;
            names(&[], &parts.iter().map(part).collect::<Result<Vec<_>, _>>()?)?
        }
        (Request::ListKeys(_), [parts @ .., Reply::ListKeys(last)]) => {
            let part = |reply: &Reply| match reply {
                Reply::ListKeys(part) if part.done.is_none() && !part.keys.is_empty() => Ok(part.keys.clone()),
                other => Err(format!("{other:?} in a listing")),
            };
            ends(last.done, &last.keys)?;
            names(&[], &parts.iter().map(part).collect::<Result<Vec<_>, _>>()?)?
        }
        _ => return Err(format!("{replies:?} for {request:?}")),
    };
    Ok((answer, None))
}

fn ends(done: Option<bool>, names: &[Bytes]) -> Result<(), String> {
    if done == Some(true) && names.is_empty() { Ok(()) } else { Err(format!("a listing ends with {done:?} {names:?}")) }
}

fn names(whole: &[Bytes], parts: &[Vec<Bytes>]) -> Result<Answer<Bytes>, String> {
    let mut all = BTreeSet::new();
    for name in whole.iter().chain(parts.iter().flatten()) {
        if !all.insert(name.clone()) {
            return Err(format!("{name:?} is listed twice"));
        }
    }
    Ok(Answer::Names(all))
}

fn shown(contents: &[RpbContent]) -> Result<Vec<Shown>, String> {
    let pair = |pair: &RpbPair| (pair.key.clone().unwrap(), pair.value.clone().unwrap());
    let mut tags = BTreeSet::new();
    let mut shown = Vec::new();
    for content in contents {
        let tag = content.vtag.clone().unwrap_or_default();
        if content.last_mod.is_none() || content.last_mod_usecs.is_none() || !tags.insert(tag) {
            return Err(format!("no times, or a tag that is not its own: {contents:?}"));
        }
        shown.push(Shown {
            value: content.value.clone(),
            content_type: content.content_type.clone(),
            metadata: content.usermeta.iter().map(pair).collect(),
            indexes: content.indexes.iter().map(pair).collect(),
            deleted: content.deleted == Some(true),
        });
    }
    // The order does not matter.
    shown.sort();
    Ok(shown)
}

fn props(props: &RpbBucketProps) -> Props {
    Props {
        n_val: props.n_val.unwrap(),
        allow_mult: props.allow_mult.unwrap(),
        last_write_wins: props.last_write_wins.unwrap(),
        write_once: props.write_once.unwrap_or_default(),
        r: props.r.unwrap(),
        pr: props.pr.unwrap(),
        w: props.w.unwrap(),
        dw: props.dw.unwrap(),
        pw: props.pw.unwrap(),
        rw: props.rw.unwrap(),
    }
}

/// Waits until the server has removed the tombstones of an object.
async fn until_reaped(subject: &mut impl Subject, (bucket_type, bucket, key): &Name) {
    if bucket.is_empty() || key.is_empty() {
        // In such a bucket a delete succeeds, but nobody can read the object.
        return;
    }
    // The quorums of the bucket may be impossible. These are not.
    let request = Request::Get(RpbGetReq {
        bucket: Some(bucket.clone()),
        key: Some(key.clone()),
        r#type: Some(bucket_type.clone()),
        r: Some(1),
        pr: Some(0),
        deletedvclock: Some(true),
        ..RpbGetReq::default()
    });
    loop {
        match &subject.ask(&request).await[..] {
            [Reply::Get(reply)] if reply.vclock.is_none() => return,
            [Reply::Get(_)] => tokio::task::yield_now().await,
            other => panic!("{other:?}"),
        }
    }
}

/// The seeds of a test, or the one in `KV_MODEL_SEED`.
pub fn seeds(first: u64, count: u64) -> Vec<u64> {
    match std::env::var("KV_MODEL_SEED") {
        Ok(seed) => vec![seed.parse().expect("KV_MODEL_SEED is a number")],
        Err(_) => (first..first + count).collect(),
    }
}
