//! Two simulated Cassandra datacenters and the network between them.
//!
//! Each datacenter has one copy of the data, which stands for its local quorum. The simulator in `cluster` covers
//! differences between the replicas of one datacenter.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::store::cassandra::database::{Bookmark, DatabaseError, Mutation, Page, Part, Partition, Query, Slot};
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::tests::cassandra_sim::cluster::key_parts;
use crate::tests::cassandra_sim::data::{Claims, Data, Place, Records, ends_of};

pub type Side = usize;
pub const EAST: Side = 0;
pub const WEST: Side = 1;
pub const NAMES: [&str; 2] = ["east", "west"];

/// The one-way latency between the datacenters.
pub const LATENCY_MS: Range<u64> = 25..60;
/// After this time, the nodes notice a partition and report `Unavailable` instead of timing out.
const DETECTED_AFTER: Duration = Duration::from_secs(12);
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);
pub const TIMED_OUT: DatabaseError = DatabaseError::TimedOut { wanted: 2, had: 1 };

/// What happens to the writes that could not be sent during a partition.
#[derive(Clone, Copy, Debug)]
pub struct Hints {
    pub lost_share: f64,
    /// The other hints arrive in random order within this time.
    pub delay_ms_max: u64,
}

impl Hints {
    pub const LOST: Self = Self { lost_share: 1.0, delay_ms_max: 0 };
}

pub enum Update {
    Rows(Mutation),
    Slot(Side, u32, Slot),
}

#[derive(Default)]
pub struct Replica {
    pub partitions: BTreeMap<Partition, Data>,
    /// The lease slots of both datacenters.
    pub slots: [BTreeMap<u32, Slot>; 2],
}

impl Replica {
    fn apply(&mut self, update: &Update) {
        match update {
            Update::Rows(Mutation { partition, changes }) => {
                let data = self.partitions.entry(partition.clone()).or_default();
                changes.iter().for_each(|change| data.apply(change, key_parts(partition.table)));
            }
            Update::Slot(side, number, slot) => {
                if self.slots[*side].get(number).is_none_or(|stored| stored.version < slot.version) {
                    self.slots[*side].insert(*number, slot.clone());
                }
            }
        }
    }
}

#[derive(Default)]
pub struct State {
    pub replicas: [Replica; 2],
    /// Only transactions across both datacenters change records, bucket types and claims.
    pub records: Records,
    pub bucket_types: BTreeSet<Bytes>,
    pub claims: Claims,
    /// Whether West has been removed from the keyspace's replication settings.
    pub is_west_retired: bool,
    /// Whether local requests take time, and some writes reach the other datacenter late even without a partition.
    pub has_jitter: bool,
    /// How far the clocks of each datacenter are ahead. This applies to servers that start later.
    pub clocks_ahead: [Duration; 2],
    /// Added to the one-way latency of requests.
    pub extra_latency: Duration,
    /// Added to each read of an object from both datacenters.
    pub remote_read_time: Duration,
    /// A bucket type or a key that cannot be read from both datacenters together.
    pub unavailable: Option<Part>,
    /// The greatest number of concurrent reads of objects from both datacenters.
    pub remote_reads_peak: usize,
    remote_reads: Arc<()>,
    partitioned_since: Option<Instant>,
    hints: Vec<(Side, Update)>,
    bookmarks: Vec<Place>,
    random: fastrand::Rng,
}

impl State {
    /// Reads a page from some datacenters. Read repair copies only the rows and deletions within that page.
    pub fn read(&mut self, sides: &[Side], query: &Query) -> Page {
        let (mut from, to) = ends_of(query);
        if let Some(Bookmark(after)) = &query.after {
            from = self.bookmarks[usize::from_be_bytes(after[..].try_into().unwrap())].clone();
        }
        let view = |side: &Side| {
            let data = self.replicas[*side].partitions.get(&query.partition)?;
            Some(match query.among.is_empty() {
                true => data.view(&from, &to, query.page_rows_max).unwrap(),
                false => (data.view_among(query).unwrap(), to.clone()),
            })
        };
        let mut views: Vec<_> = sides.iter().map(view).collect();
        views.dedup();
        let Some(end) = views.iter().flatten().map(|(_, end)| end).min().cloned() else { return Page::default() };
        let rows = if let [Some((view, _))] = &views[..] {
            view.rows()
        } else {
            let mut merged = Data::default();
            views.into_iter().flatten().for_each(|(view, _)| merged.merge(&view.until(&from, &end)));
            for &side in sides {
                self.replicas[side].partitions.entry(query.partition.clone()).or_default().merge(&merged);
            }
            merged.rows()
        };
        let next = (end < to).then(|| {
            self.bookmarks.push(end);
            Bookmark(Bytes::copy_from_slice(&(self.bookmarks.len() - 1).to_be_bytes()))
        });
        Page { rows, next }
    }

    /// The read counts as in flight until the result is dropped.
    pub fn begin_remote_read(&mut self) -> Arc<()> {
        self.remote_reads_peak = self.remote_reads_peak.max(Arc::strong_count(&self.remote_reads));
        self.remote_reads.clone()
    }

    pub fn repair_slots(&mut self, owner: Side) {
        self.replicas[1 - owner].slots[owner] = self.replicas[owner].slots[owner].clone();
    }
}

pub struct Network {
    pub start: Instant,
    state: Mutex<State>,
}

impl Network {
    pub fn new(seed: u64) -> Arc<Self> {
        let state = State { random: fastrand::Rng::with_seed(seed), ..State::default() };
        Arc::new(Self { start: Instant::now(), state: Mutex::new(state) })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub fn chance(&self, share: f64) -> bool {
        self.state().random.f64() < share
    }

    pub fn below(&self, end: usize) -> usize {
        self.state().random.usize(..end)
    }

    pub fn millis(&self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.state().random.u64(range))
    }

    pub fn partition(&self) {
        self.state().partitioned_since = Some(Instant::now());
    }

    pub fn heal(self: &Arc<Self>, hints: Hints) {
        self.state().partitioned_since = None;
        let stored = std::mem::take(&mut self.state().hints);
        for (to, update) in stored.into_iter().filter(|_| !self.chance(hints.lost_share)) {
            self.send(to, update, self.millis(0..hints.delay_ms_max));
        }
    }

    /// Does what `nodetool repair` does.
    pub fn repair(&self) {
        let mut state = self.state();
        let [east, west] = &mut state.replicas;
        for (partition, data) in &west.partitions {
            east.partitions.entry(partition.clone()).or_default().merge(data);
        }
        west.partitions = east.partitions.clone();
        state.repair_slots(EAST);
        state.repair_slots(WEST);
    }

    /// Applies an update in one datacenter, and replicates it in the background.
    pub fn write(self: &Arc<Self>, side: Side, update: Update) {
        let mut state = self.state();
        state.replicas[side].apply(&update);
        if state.partitioned_since.is_some() {
            return state.hints.push((1 - side, update));
        }
        let is_late = state.has_jitter && state.random.f64() < 0.05;
        drop(state);
        self.send(1 - side, update, self.millis(if is_late { 500..15_000 } else { LATENCY_MS }));
    }

    fn send(self: &Arc<Self>, to: Side, update: Update, delay: Duration) {
        let network = self.clone();
        tokio::spawn(async move {
            sleep(delay).await;
            let mut state = network.state();
            match state.partitioned_since {
                Some(_) => state.hints.push((to, update)),
                None => state.replicas[to].apply(&update),
            }
        });
    }

    /// Runs a request that needs every datacenter. A partition can lose the request or its response.
    pub async fn everywhere<T>(
        &self,
        timeout: Duration,
        request: impl FnOnce(&mut State, &[Side]) -> T,
    ) -> Result<T, DatabaseError> {
        if self.state().is_west_retired {
            return Ok(request(&mut self.state(), &[EAST]));
        }
        if self.state().partitioned_since.is_some_and(|since| since.elapsed() > DETECTED_AFTER) {
            return Err(DatabaseError::Unavailable { wanted: 2, had: 1 });
        }
        let round_trip = async {
            self.cross().await;
            let response = request(&mut self.state(), &[EAST, WEST]);
            self.cross().await;
            response
        };
        tokio::time::timeout(timeout.min(COORDINATOR_TIMEOUT), round_trip).await.map_err(|_| TIMED_OUT)
    }

    async fn cross(&self) {
        let extra = self.state().extra_latency;
        sleep(self.millis(LATENCY_MS) + extra).await;
        if self.state().partitioned_since.is_some() {
            std::future::pending().await
        }
    }
}
