//! One client for each family on each side. The clients do not adapt their requests to partitions.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::model::Operation::{self, *};
use super::model::{Content, Family, Model, Status};
use super::servers::Addresses;
use super::views::content_of;
use super::violations::Violations;
use super::wan::{SIDES, Side};
use crate::clients::http::{Http, JSON};
use crate::clients::{Failure, Outcome};
use crate::program::Place;

pub struct Load {
    pub violations: Violations,
    /// While this is set, a conditional write sent after this time may only fail with "nothing was written".
    pub partition_known_since: Mutex<Option<Instant>>,
    /// When each client last sent a write that succeeded or failed its condition.
    last_served: Mutex<BTreeMap<(Family, Side), Instant>>,
    model: Mutex<Model>,
    addresses: Arc<Addresses>,
    began: Instant,
}

/// Dropping this stops the clients, and waits for their last requests.
#[derive(Default)]
pub struct Clients {
    is_stopped: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.is_stopped.store(true, SeqCst);
        for client in self.threads.drain(..) {
            assert!(client.join().is_ok() || thread::panicking(), "a client panicked");
        }
    }
}

impl Load {
    pub fn new(addresses: Arc<Addresses>) -> Arc<Self> {
        Arc::new(Self {
            violations: Violations::default(),
            partition_known_since: Mutex::default(),
            last_served: Mutex::default(),
            model: Mutex::new(Model::new()),
            addresses,
            began: Instant::now(),
        })
    }

    pub fn model(&self) -> MutexGuard<'_, Model> {
        self.model.lock().unwrap()
    }

    pub fn is_served_since(&self, family: Family, side: Side, time: Instant) -> bool {
        self.last_served.lock().unwrap().get(&(family, side)).is_some_and(|served| *served > time)
    }

    pub fn start(self: &Arc<Self>, families: &[Family], random: &mut Rng) -> Clients {
        let mut clients = Clients::default();
        for (family, side) in families.iter().flat_map(|family| SIDES.map(|side| (*family, side))) {
            let (load, is_stopped, mut random) = (self.clone(), clients.is_stopped.clone(), random.fork());
            clients.threads.push(thread::spawn(move || {
                while !is_stopped.load(SeqCst) {
                    load.read_and_write(family, side, &mut random);
                    thread::sleep(Duration::from_millis(random.u64(..1200)));
                }
            }));
        }
        clients
    }

    /// Each side has one busy key of its own, and two are shared. Every other key is used for only a minute, so that
    /// later writes cannot hide what happened to it.
    fn choose_key(&self, side: Side, random: &mut Rng) -> u64 {
        match random.u8(..10) {
            0..2 => side as u64,
            2..6 => random.u64(2..4),
            _ => self.began.elapsed().as_secs() / 5 + random.u64(4..16),
        }
    }

    fn read_and_write(&self, family: Family, side: Side, random: &mut Rng) {
        let Some((server, place)) = random.choice(self.addresses.on(side)) else { return };
        let report = |what: &str, failure: &Failure| {
            if self.addresses.of(server).as_ref() == Some(&place) {
                self.violations.add(format!("{family:?}: {what}"), format!("server {server}: {}", failure.text));
            }
        };
        let object = (family, self.choose_key(side, random));
        let path = format!("{}/keys/{}", family.path(), object.1);

        let read = self.model().begin_read(side);
        let read = if family == Family::Consistent { read.consistent() } else { read };
        let found = Http::open(&place).and_then(|mut http| http.get(&path)?.json_or_null());
        let content = found.as_ref().ok().and_then(content_of).unwrap_or_default();
        match &found {
            Ok(_) => self.model().check(object, read, &content, &self.violations),
            Err(_) if family == Family::Consistent => {}
            Err(failure) => report("a read failed", failure),
        }

        let found = found.unwrap_or_default();
        let (operation, shown, context) = match *random.choice(family.operations()).unwrap() {
            Remove | Delete if content.marks.is_empty() => (Add, Content::default(), None),
            operation @ (Add | Create | Increment) => (operation, Content::default(), None),
            Swap => (Swap, content, None),
            operation => (operation, content, found["context"].as_str()),
        };
        let shown_marks = shown.marks.iter().map(usize::to_string).collect();
        let (mark, sent) = (self.model().begin_write(object, operation, read, shown), Instant::now());
        let request = Request { family, path: &path, operation, mark, shown_marks, context };
        let outcome = request.send(&place);
        let status = match &outcome {
            Ok(status) => *status,
            Err(failure) if failure.is_unwritten => Status::Rejected,
            Err(_) => Status::Unknown,
        };
        self.model().end_write(object, mark, status, &self.violations);
        let is_partition_known = self.partition_known_since.lock().unwrap().is_some_and(|since| since < sent);
        match outcome.and_then(|status| if operation == Increment { request.send(&place) } else { Ok(status) }) {
            Ok(_) => drop(self.last_served.lock().unwrap().insert((family, side), sent)),
            Err(failure) if !family.is_conditional() => report("a write failed", &failure),
            Err(failure) if is_partition_known && !failure.is_unwritten => report("an outcome is unknown", &failure),
            Err(_) => {}
        }
    }
}

struct Request<'a> {
    family: Family,
    path: &'a str,
    operation: Operation,
    mark: usize,
    shown_marks: Vec<String>,
    context: Option<&'a str>,
}

impl Request<'_> {
    fn send(&self, place: &Place) -> Outcome<Status> {
        let mark = self.mark.to_string();
        let (method, mut body) = match self.operation {
            Add if self.family.is_map() => ("POST", json!({ "update": { "marks_set": { "add": mark } } })),
            Replace if self.family.is_map() => ("PUT", json!({ "value": { "marks_set": [mark] } })),
            Swap => ("POST", json!({ "update": { "marks_set": { "remove": self.shown_marks, "add": mark } } })),
            Add | Create | Replace => ("PUT", json!({ "json": { "mark_s": mark }, "indexes": [["mark_int", mark]] })),
            Increment => ("POST", json!({ "update": { "n_counter": 1 } })),
            Remove => ("POST", json!({ "remove": "marks_set" })),
            Delete => ("DELETE", json!({})),
        };
        if let Some(context) = self.context {
            body["context"] = Json::from(context);
        } else if self.family == Family::ConditionalMaps {
            let contains = self.shown_marks.iter().map(|mark| json!({ "field": "marks_set", "contains": mark }));
            body["require"] = contains.chain([json!({ "exists": !self.shown_marks.is_empty() })]).collect();
        }
        let headers = match self.operation {
            Create => format!("{JSON}If-None-Match: *\r\n"),
            Increment => format!("{JSON}Idempotency-Key: {mark}\r\n"),
            _ => JSON.to_owned(),
        };
        let answer = Http::open(place)?.call(method, self.path, &headers, body.to_string().as_bytes())?;
        if self.family.is_conditional() && matches!(answer.status, 409 | 412) {
            return Ok(Status::Rejected);
        }
        answer.ok().map(|_| Status::Acknowledged)
    }
}
