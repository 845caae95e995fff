//! The connection of one server to the cluster. It acts like the real driver, counts requests, and fails those that a test
//! chooses.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::store::cassandra::attempts::Attempts;
use crate::store::cassandra::database::{
    Answer, Bookmark, Change, ClockReading, Consistency, Database, DatabaseError, Mutation, Page, Part, Partition,
    Query, Slot, Table,
};
use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Cluster, Network, REPLICAS, bytes_of, is_progress, timed_out};

/// The driver sends a request to a second node after this time.
const SECOND_NODE_AFTER: Duration = Duration::from_millis(10);

/// A request that a test may fail.
#[derive(Clone, Copy, Debug)]
pub enum Call<'a> {
    Read(Consistency),
    Write(&'a Mutation, Consistency),
    /// A read of a whole table.
    Scan,
    PutRecord,
    Records,
    RecordsVersion,
    /// A write of a row that belongs to no object, such as the server's progress.
    Publish(&'a Mutation),
}

type Fault = Box<dyn FnMut(Call<'_>) -> Option<DatabaseError> + Send>;

/// The connection of one server to the cluster.
pub struct ServerLink {
    cluster: Arc<Cluster>,
    server: usize,
    /// How far the server's clock is ahead of the replicas' clocks.
    clock_ahead_us: AtomicI64,
    /// The server is stopped until then.
    stopped: Mutex<Option<Instant>>,
    /// Whether all transactions of the server are lost.
    is_undecided: AtomicBool,
    /// Whether its heads lose their tickets, and so are those of 0.2.0.
    pub is_of_earlier_release: AtomicBool,
    traffic: Mutex<Traffic>,
    /// Until then, all writes fail with this error before they are sent.
    outage: Mutex<Option<(Instant, DatabaseError)>>,
    fault: Mutex<Fault>,
    /// How long each read takes.
    latency: Mutex<Duration>,
    write_latency: Mutex<Duration>,
    reading: AtomicUsize,
    /// The number of replicas that the server is told its keyspace has.
    pub replicas: AtomicUsize,
    /// The next changes of slots time out after these times.
    pub slot_timeouts: Mutex<Vec<Duration>>,
    /// The time from a change of a slot to its answer.
    pub slot_latency: Mutex<Duration>,
}

/// The requests of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub requests: usize,
    pub rows_read: usize,
    pub bytes_read: usize,
    pub changes: usize,
    /// These are not among the requests.
    pub publications: usize,
    pub reads_failed: usize,
    pub page_bytes_max: usize,
    pub reads_at_once_max: usize,
}

impl ServerLink {
    pub fn new(cluster: &Arc<Cluster>, server: usize, clock_ahead: Duration) -> Arc<Self> {
        let clock_ahead_us = AtomicI64::new(clock_ahead.as_micros() as i64);
        Arc::new(Self {
            cluster: cluster.clone(),
            server,
            clock_ahead_us,
            stopped: Mutex::default(),
            is_undecided: AtomicBool::new(false),
            is_of_earlier_release: AtomicBool::new(false),
            traffic: Mutex::default(),
            outage: Mutex::default(),
            fault: Mutex::new(Box::new(|_| None)),
            latency: Mutex::default(),
            write_latency: Mutex::default(),
            reading: AtomicUsize::new(0),
            replicas: AtomicUsize::new(REPLICAS),
            slot_timeouts: Mutex::default(),
            slot_latency: Mutex::default(),
        })
    }

    /// Fails later requests for which `fault` returns an error. They do not reach the cluster.
    pub fn fail(&self, fault: impl FnMut(Call<'_>) -> Option<DatabaseError> + Send + 'static) {
        *self.fault.lock().unwrap() = Box::new(fault);
    }

    /// Makes each later read take this long.
    pub fn delay_reads(&self, latency: Duration) {
        *self.latency.lock().unwrap() = latency;
    }

    /// Makes each later write wait this long before it is sent.
    pub fn delay_writes(&self, latency: Duration) {
        *self.write_latency.lock().unwrap() = latency;
    }

    fn pass(&self, call: Call<'_>) -> Result<(), DatabaseError> {
        self.fault.lock().unwrap()(call).map_or(Ok(()), Err)
    }

    async fn page(&self, query: Query, consistency: Consistency, patience: Duration) -> Result<Page, DatabaseError> {
        self.pass(Call::Read(consistency))?;
        let latency = *self.latency.lock().unwrap();
        if !latency.is_zero() {
            sleep(latency.min(patience)).await;
            if latency > patience {
                return Err(timed_out(2, 0));
            }
        }
        self.cluster.read(self.server, query, consistency, patience - latency).await
    }

    /// Sends a write like the driver. If the connection breaks, it tries a second node, and returns that one's error.
    async fn send(&self, mutation: &Mutation, patience: Duration) -> Result<(), DatabaseError> {
        let cluster = &self.cluster;
        let Network::Rough(weather) = cluster.network() else {
            return cluster.write(self.server, mutation, patience).await;
        };
        if let Some((_, error)) = self.outage.lock().unwrap().clone().filter(|(end, _)| Instant::now() < *end) {
            return Err(error);
        }
        if !cluster.chance(weather.loss / 2.0) {
            return cluster.write(self.server, mutation, patience).await;
        }
        let mut attempts = Attempts::default();
        attempts.begin();
        // The first node has the request, and goes on with it.
        let _ = cluster.write(self.server, mutation, SECOND_NODE_AFTER).await;
        if cluster.chance(0.8) {
            attempts.fail(DatabaseError::Broken { reason: "no answer to a keepalive".into() });
        }
        // Either there is no connection, or the second node takes the others for dead.
        let last = if cluster.chance(0.5) {
            DatabaseError::Unavailable { wanted: 1, had: 0 }
        } else {
            attempts.begin();
            attempts.fail(DatabaseError::Unavailable { wanted: 2, had: 1 });
            DatabaseError::Unavailable { wanted: 2, had: 1 }
        };
        *self.outage.lock().unwrap() = Some((Instant::now() + Duration::from_millis(cluster.below(60)), last.clone()));
        Err(if weather.counts_all_attempts { attempts.error(last) } else { last })
    }

    /// Loses all transactions of the server from now on, so it cannot renew its lease.
    pub fn forget_decisions(&self) {
        self.is_undecided.store(true, Ordering::Relaxed);
    }

    /// Stops the server for some time. Its messages still arrive, but it gets the answers later.
    pub fn stop(&self, time: Duration) {
        *self.stopped.lock().unwrap() = Some(Instant::now() + time);
    }

    pub fn set_clock_ahead(&self, ahead: Duration) {
        self.clock_ahead_us.store(ahead.as_micros() as i64, Ordering::Relaxed);
    }

    /// The requests of the server since the last call.
    pub fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.traffic.lock().unwrap())
    }

    async fn awake(&self) {
        let stopped = *self.stopped.lock().unwrap();
        if let Some(until) = stopped.filter(|until| *until > Instant::now()) {
            sleep_until(until).await;
        }
    }

    async fn when_awake<T>(&self, answer: impl Future<Output = T>) -> T {
        self.awake().await;
        let answer = answer.await;
        self.awake().await;
        answer
    }
}

fn without_tickets(mut mutation: Mutation) -> Mutation {
    for change in mutation.changes.iter_mut().filter(|_| mutation.partition.table == Table::Objects) {
        if let Change::Put { row, columns: [Some(head), _], .. } = change
            && row[0] == Part::Number(0)
        {
            // The ticket follows the version, the number of rows and a context.
            let context = 2 + head[1..].iter().take_while(|byte| **byte >= 0x80).count();
            head.truncate(context + 1 + 16 * usize::from(head[context]));
        }
    }
    mutation
}

impl Database for ServerLink {
    fn read(&self, query: Query, consistency: Consistency, patience: Duration) -> Answer<'_, Page> {
        Box::pin(async move {
            let at_once = self.reading.fetch_add(1, Ordering::Relaxed) + 1;
            let page = self.when_awake(self.page(query, consistency, patience)).await;
            self.reading.fetch_sub(1, Ordering::Relaxed);
            let traffic = &mut self.traffic.lock().unwrap();
            traffic.reads_at_once_max = traffic.reads_at_once_max.max(at_once);
            let page =
                page.inspect_err(|error| traffic.reads_failed += usize::from(*error != DatabaseError::NO_NODE))?;
            traffic.requests += 1;
            traffic.rows_read += page.rows.len();
            traffic.bytes_read += bytes_of(&page.rows);
            traffic.page_bytes_max = traffic.page_bytes_max.max(bytes_of(&page.rows));
            Ok(page)
        })
    }

    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, patience: Duration) -> Answer<'a, ()> {
        let traffic = &mut self.traffic.lock().unwrap();
        let call = if is_progress(&mutation.partition) {
            traffic.publications += 1;
            Call::Publish(mutation)
        } else {
            traffic.requests += 1;
            traffic.changes += mutation.changes.len();
            Call::Write(mutation, consistency)
        };
        Box::pin(self.when_awake(async move {
            self.pass(call)?;
            let latency = *self.write_latency.lock().unwrap();
            if !latency.is_zero() {
                sleep(latency).await;
            }
            match self.is_of_earlier_release.load(Ordering::Relaxed) {
                true => self.send(&without_tickets(mutation.clone()), patience).await,
                false => self.send(mutation, patience).await,
            }
        }))
    }

    fn partitions(&self, table: Table, _: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        let partitions = self.cluster.partitions(table);
        Box::pin(async { self.pass(Call::Scan).map(|()| (partitions, None)) })
    }

    fn replicas<'a>(&'a self, _: &'a Partition) -> Answer<'a, Option<u32>> {
        Box::pin(async { Ok(Some(self.replicas.load(Ordering::Relaxed) as u32)) })
    }

    fn identity(&self) -> Answer<'_, u64> {
        Box::pin(async { Ok(7) })
    }

    fn settle_type<'a>(&'a self, _: &'a Bytes, _: u32) -> Answer<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        let bucket_types = self.cluster.bucket_types();
        Box::pin(async { self.pass(Call::Scan).map(|()| bucket_types) })
    }

    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool> {
        Box::pin(
            self.when_awake(self.cluster.decide(move |state| state.claims.claim(claimed, holder, lifetime, renews))),
        )
    }

    fn appears_claimed<'a>(&'a self, claimed: &'a Bytes) -> Answer<'a, bool> {
        Box::pin(self.when_awake(self.cluster.decide(move |state| state.claims.has(claimed))))
    }

    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()> {
        Box::pin(self.when_awake(self.cluster.decide(move |state| state.claims.give_up(claimed, holder))))
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        Box::pin(async {
            let ahead_us = -self.clock_ahead_us.load(Ordering::Relaxed);
            Ok(vec![ClockReading { ahead_us, round_trip: Duration::ZERO }; REPLICAS])
        })
    }

    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>> {
        Box::pin(self.when_awake(self.cluster.decide(move |state| state.slots.get(&number).cloned())))
    }

    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool> {
        if self.is_undecided.load(Ordering::Relaxed) {
            return Box::pin(async { Err(DatabaseError::Broken { reason: "lost".into() }) });
        }
        if let Some(time) = self.slot_timeouts.lock().unwrap().pop() {
            return Box::pin(async move {
                sleep(time).await;
                Err(timed_out(2, 1))
            });
        }
        let decision = self.when_awake(self.cluster.decide(move |state| {
            let is_as_seen = state.slots.get(&number).map(|slot| slot.version) == since;
            if is_as_seen {
                state.slots.insert(number, slot.clone());
            }
            is_as_seen
        }));
        Box::pin(async {
            let answer = decision.await;
            let latency = *self.slot_latency.lock().unwrap();
            if !latency.is_zero() {
                sleep(latency).await;
            }
            answer
        })
    }

    fn records_version(&self) -> Answer<'_, u64> {
        if let Err(error) = self.pass(Call::RecordsVersion) {
            return Box::pin(async { Err(error) });
        }
        Box::pin(self.when_awake(self.cluster.decide(|state| state.records.version)))
    }

    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        if let Err(error) = self.pass(Call::Records) {
            return Box::pin(async { Err(error) });
        }
        Box::pin(self.when_awake(self.cluster.decide(|state| state.records.read())))
    }

    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool> {
        if let Err(error) = self.pass(Call::PutRecord) {
            return Box::pin(async { Err(error) });
        }
        Box::pin(self.when_awake(self.cluster.decide(move |state| state.records.put(since, version, name, value))))
    }
}
