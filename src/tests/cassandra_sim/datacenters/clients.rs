//! Clients that send random requests to both datacenters, and log the responses for the model.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::buckets::{Bucket, Items, items_of};
use super::model::{
    Faults, NOTICED_AFTER, ObjectLog, Outcome, Read, Removal, Source, Span, Violation, Violations, Write, overlaps,
};
use super::network::{Network, Side};
use super::server::{Response, Server};

pub const KEYS: [&str; 3] = ["a", "b", "c"];
const ATTEMPTS_MAX: usize = 3;
/// The longest time that a refusal may take once servers have noticed a partition.
const PROMPT: Duration = Duration::from_secs(1);

pub type Object = (Bucket, &'static str);

pub struct Clients {
    pub network: Arc<Network>,
    pub servers: RefCell<Vec<Arc<Server>>>,
    pub faults: RefCell<Faults>,
    pub logs: RefCell<BTreeMap<Object, ObjectLog>>,
    pub violations: RefCell<Violations>,
    /// The share of the first key's additions that are large.
    large_share: f64,
    last_item: Cell<usize>,
}

struct Request {
    method: &'static str,
    header: Option<String>,
    body: Value,
    adds: Option<usize>,
    removes: Removal,
}

impl Clients {
    pub fn new(network: Arc<Network>, large_share: f64) -> Self {
        let (servers, faults, logs, violations, last_item) = Default::default();
        Self { network, servers, faults, logs, violations, large_share, last_item }
    }

    pub fn report(&self, violation: Violation, example: String) {
        self.violations.borrow_mut().entry(violation).or_insert(example);
    }

    /// Reports a failed request, unless a fault within a datacenter explains it. A partition is no excuse.
    pub fn report_failure(&self, violation: Violation, start: Duration, error: &str) {
        let span = self.since(start);
        if !overlaps(&self.faults.borrow().disturbances, &span) {
            self.report(violation, format!("{span:?}: {error}"));
        }
    }

    /// Whether a partition explains a failed read. Strongly consistent reads need every datacenter, and so does a large
    /// value whose chunks have not all arrived.
    pub fn may_be_unreadable(&self, (bucket, key): Object, start: Duration) -> bool {
        let has_chunks = !bucket.has_maps() && key == KEYS[0] && self.large_share > 0.0;
        (bucket == Bucket::Consistent || has_chunks) && !self.faults.borrow().is_connected(&self.since(start))
    }

    fn since(&self, start: Duration) -> Span {
        start..self.network.now()
    }

    /// A random running server.
    pub fn server(&self, side: Side) -> Option<Arc<Server>> {
        let mut servers = self.servers.borrow().clone();
        servers.retain(|server| server.link.side == side && !server.link.ended.is_cancelled());
        (!servers.is_empty()).then(|| servers.swap_remove(self.network.below(servers.len())))
    }

    fn log_read(&self, object: Object, read: Read) {
        self.logs.borrow_mut().entry(object).or_default().reads.push(read);
    }

    pub async fn get(&self, object @ (bucket, key): Object, side: Side) -> Option<(Read, Response)> {
        let start = self.network.now();
        let response = self.server(side)?.get(&bucket.key(key)).await;
        let span = self.since(start);
        if !matches!(response.status, 200 | 404) {
            if response.body["code"] != "unavailable" || !self.may_be_unreadable(object, start) {
                self.report_failure(Violation::FailedRequest, start, &format!("get {object:?}: {response:?}"));
            }
            return None;
        }
        let source = if bucket == Bucket::Consistent { Source::Linearizable } else { Source::Get };
        let count = response.body["value"]["writes_counter"].as_u64();
        let read = Read { side, span, source, items: items_of(&response.body), count };
        self.log_read(object, read.clone());
        Some((read, response))
    }

    /// Makes one random request to a side, possibly after a read from either side.
    pub async fn act(&self, object @ (bucket, _): Object, side: Side) -> Option<()> {
        let request = match self.network.below(100) {
            0..10 => return self.read_bucket(bucket, side).await,
            10..25 => return self.get(object, side).await.map(drop),
            25..40 if bucket == Bucket::Counters => return self.retry_remote_write(object, side).await,
            _ if bucket.is_conditional() => self.read_and_modify(object, side).await?,
            // Without removals, only expiry can explain a lost item.
            _ if matches!(bucket, Bucket::Counters | Bucket::ExpiringMaps) => self.addition(object),
            25..65 => self.addition(object),
            65..70 => deletion(Removal::Everything),
            _ => self.read_and_modify(object, side).await?,
        };
        self.write(object, side, request).await
    }

    /// Repeats an increment of the other side that this side must have caught up with. The retry is not logged, so the
    /// model finds a wrong count if it is applied.
    pub async fn retry_remote_write(&self, object @ (bucket, key): Object, side: Side) -> Option<()> {
        let has_arrived = |write: &&Write| {
            write.side != side
                && write.outcome == Outcome::Acknowledged
                && self.faults.borrow().allows_catch_up(&self.since(write.span.end))
        };
        let items: Vec<_> =
            self.logs.borrow().get(&object)?.writes.iter().filter(has_arrived).filter_map(|write| write.adds).collect();
        let item = *items.get(self.network.below(items.len().max(1)))?;
        let ((method, body), header) = (bucket.addition(item, false), format!("Idempotency-Key: {item}"));
        self.server(side)?.request(method, &bucket.key(key), Some(&header), &body).await;
        Some(())
    }

    fn addition(&self, (bucket, key): Object) -> Request {
        let item = self.last_item.get() + 1;
        self.last_item.set(item);
        let (method, body) = bucket.addition(item, key == KEYS[0] && self.network.chance(self.large_share));
        let header = (bucket == Bucket::Counters).then(|| format!("Idempotency-Key: {item}"));
        Request { method, header, body, adds: Some(item), removes: Removal::Nothing }
    }

    async fn read_and_modify(&self, object @ (bucket, _): Object, side: Side) -> Option<Request> {
        let network = &self.network;
        let (read, response) = self.get(object, if network.chance(0.2) { 1 - side } else { side }).await?;
        sleep(network.millis(if network.chance(0.1) { 500..5_000 } else { 1..50 })).await;
        let update = |body, read| Request { method: "POST", body, ..deletion(Removal::Shown(read)) };
        let mut request = match (read.items.last(), bucket.has_maps(), network.below(4)) {
            (None, true, _) => return None,
            (Some(_), true, 0) => deletion(Removal::ShownIfUnchanged(read)),
            (Some(&item), true, 1) => update(
                json!({"update": {"items_set": {"remove": [item.to_string()]}}}),
                Read { items: Items::from([item]), ..read },
            ),
            (Some(_), true, _) => update(json!({"remove": "items_set"}), read),
            (Some(_), false, 0) => deletion(Removal::Shown(read)),
            (_, false, _) => Request { removes: Removal::Shown(read), ..self.addition(object) },
        };
        if bucket == Bucket::Conditional {
            let tag = response.etag.filter(|_| response.status == 200);
            request.header = Some(tag.map_or("If-None-Match: *".to_owned(), |tag| format!("If-Match: {tag}")));
        } else if let Some(context) = response.body.get("context") {
            request.body["context"] = context.clone();
        }
        Some(request)
    }

    async fn write(&self, object @ (bucket, key): Object, side: Side, request: Request) -> Option<()> {
        let Request { method, header, body, adds, removes } = request;
        let (start, mut outcome) = (self.network.now(), Outcome::Refused);
        for _ in 0..if bucket == Bucket::Counters { ATTEMPTS_MAX } else { 1 } {
            let Some(server) = self.server(side) else { break };
            let response = server.request(method, &bucket.key(key), header.as_deref(), &body).await;
            let is_refused = matches!(response.status, 409 | 412) || response.body["code"] == "unavailable";
            if response.status == 204 {
                outcome = Outcome::Acknowledged;
                // Sometimes the client retries anyway, as if it had missed the response.
                if self.network.chance(0.8) {
                    break;
                }
                continue;
            }
            if !is_refused && outcome == Outcome::Refused {
                outcome = Outcome::Unknown;
            }
            if let Some(violation) = self.judge_failure(bucket, &self.since(start), is_refused) {
                self.report_failure(violation, start, &format!("{method} {object:?} at {side}: {response:?}"));
            }
        }
        let span = self.since(start);
        if let (Removal::Shown(read), Outcome::Acknowledged, true) = (&removes, outcome, bucket.is_conditional()) {
            self.log_read(object, Read { side, span: span.clone(), source: Source::Linearizable, ..read.clone() });
        }
        self.logs.borrow_mut().entry(object).or_default().writes.push(Write { side, span, outcome, adds, removes });
        Some(())
    }

    fn judge_failure(&self, bucket: Bucket, span: &Span, is_refused: bool) -> Option<Violation> {
        let faults = self.faults.borrow();
        let is_noticed = faults.is_partitioned_throughout(&(span.start.saturating_sub(NOTICED_AFTER)..span.end));
        if !bucket.is_conditional() {
            // After a write with an unknown outcome, an increment waits for all replicas until the partition is noticed.
            // That takes longer than the short write deadline of these servers.
            let may_wait = bucket == Bucket::Counters && !faults.disturbances.is_empty();
            let is_excused = may_wait && overlaps(&faults.partitions, span) && !is_noticed;
            return (!is_excused).then_some(Violation::FailedRequest);
        }
        let is_slow = span.end - span.start > if is_noticed { PROMPT } else { NOTICED_AFTER };
        (faults.is_partitioned_throughout(span) && (is_slow || !is_refused)).then_some(Violation::UnclearRefusal)
    }

    async fn read_bucket(&self, bucket: Bucket, side: Side) -> Option<()> {
        let (server, start) = (self.server(side)?, self.network.now());
        let (source, failure, contents) = match self.network.below(5) {
            0 => (Source::Backup, Violation::FailedBackup, bucket.snapshot(&server).await),
            1 | 2 if bucket.has_index() => (Source::Index, Violation::FailedRequest, bucket.index(&server).await),
            _ => (Source::Listing, Violation::FailedRequest, bucket.listing(&server).await),
        };
        let contents = contents.inspect_err(|error| self.report_failure(failure, start, error)).ok()?;
        for key in KEYS.into_iter().filter(|key| source != Source::Listing || !contents.contains_key(*key)) {
            let items = contents.get(key).cloned().unwrap_or_default();
            self.log_read((bucket, key), Read { side, span: self.since(start), source, items, count: None });
        }
        Some(())
    }
}

fn deletion(removes: Removal) -> Request {
    Request { method: "DELETE", header: None, body: Value::Null, adds: None, removes }
}
