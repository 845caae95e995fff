//! Plays a random history of requests, partitions and restarts, and then compares both datacenters.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use crate::security::{Algorithm, Audit, RoleChange, Security};
use futures_util::future::{join, join_all, join4};
use tokio::time::{sleep, timeout};

use super::buckets::{Bucket, Contents, Items, Mirror, SHARED_TERM};
use super::clients::{Clients, KEYS, Object};
use super::link::Timeouts;
use super::model::{CAUGHT_UP_AFTER, Checker, Outcome, Violation, Violations};
use super::network::{EAST, Hints, Network, Side, WEST};
use super::server::Server;

/// Consecutive seeds use these buckets in turn.
pub const WORKLOADS: [[Bucket; 2]; 4] = [
    [Bucket::Maps, Bucket::LastWriteWins],
    [Bucket::Siblings, Bucket::ExpiringMaps],
    [Bucket::Counters, Bucket::Consistent],
    [Bucket::ExpiringSiblings, Bucket::Conditional],
];
const CLIENTS: usize = 4;
const PARTITIONS: usize = 2;
/// The pauses between comparisons at the end. The cleanup after a crash can take several minutes.
const SETTLING_SECONDS: [u64; 5] = [0, 10, 30, 80, 300];

pub struct Report {
    pub violations: Violations,
    /// The number of acknowledged writes to each bucket.
    pub acknowledged: [usize; 2],
    /// All faults, requests and responses, if there is a violation.
    pub trace: String,
}

struct History {
    clients: Clients,
    buckets: [Bucket; 2],
    has_topology: bool,
    has_feeds: bool,
    /// Whether West runs no server before the first partition.
    has_standby: bool,
    /// The objects that are currently in use on each side.
    in_use: RefCell<Vec<(Object, Side)>>,
    is_over: Cell<bool>,
}

pub fn play(seed: u64, has_topology: bool) -> Report {
    fastrand::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(Box::pin(async {
        let network = Network::new(seed);
        network.state().has_jitter = true;
        let clients = Clients::new(network, if seed.is_multiple_of(5) { 0.15 } else { 0.0 });
        let (buckets, (in_use, is_over)) = (WORKLOADS[seed as usize % WORKLOADS.len()], Default::default());
        let (has_feeds, has_standby) = (seed % 7 != 6, has_topology && seed.is_multiple_of(3));
        let history = History { clients, buckets, has_topology, has_feeds, has_standby, in_use, is_over };
        if timeout(Duration::from_secs(900), history.run()).await.is_err() {
            history.clients.report(Violation::FailedRequest, "the history does not end".to_owned());
        }
        history.report()
    }))
}

impl History {
    async fn run(&self) {
        let network = &self.clients.network;
        for side in [EAST, if self.has_standby { EAST } else { WEST }] {
            for _ in 0..=network.below(2) {
                self.start_server(side).await;
            }
        }
        for bucket in self.buckets {
            bucket.create(&self.clients.server(EAST).unwrap(), self.has_feeds).await;
        }
        self.reverse_a_change().await;
        self.clients.faults.borrow_mut().standby = self.has_standby.then_some(Duration::ZERO..Duration::MAX);
        self.choose_objects();
        let clients = join_all((0..CLIENTS).map(|_| self.send_requests()));
        let mirrors = join_all(self.buckets.map(|bucket| join(self.follow(bucket, EAST), self.follow(bucket, WEST))));
        let (mirrors, ..) = join4(mirrors, clients, self.cause_partitions(), self.disturb_servers()).await;
        sleep(CAUGHT_UP_AFTER + Duration::from_secs(1)).await;
        for (object, side) in self.objects() {
            if object.0 == Bucket::Counters {
                self.clients.retry_remote_write(object, side).await;
            }
            self.clients.get(object, side).await;
        }
        // Without a topology, only a repair delivers lost hints.
        if !self.has_topology {
            network.repair();
        }
        join_all(self.buckets.into_iter().zip(mirrors).map(|(bucket, pair)| self.settle(bucket, pair.into()))).await;
    }

    /// Adds a user and loses Cassandra's response. Meanwhile, another server may see the user and delete it.
    async fn reverse_a_change(&self) {
        let servers = self.clients.servers.borrow().clone();
        let load = async |server: &Server| {
            Security::load(
                server.store.clone(),
                Algorithm::Pbkdf2 { iterations: 1 },
                crate::security::TlsSupport::Mutual,
            )
            .await
            .unwrap()
        };
        let (first, second) = (load(&servers[0]).await, load(servers.last().unwrap()).await);
        let audit = || Audit { by: String::new(), command: String::new() };
        // The deletion can only restore the previous record if there was one.
        first.change(audit(), |directory| directory.add_user("bob", RoleChange::default())).await.unwrap();
        servers[0].link.controls().loses_record_response = true;
        let adding = first.change(audit(), |directory| directory.add_user("ann", RoleChange::default()));
        let deleting = async {
            self.pause(1..2_000).await;
            second.change(audit(), |directory| directory.delete_user("ann")).await
        };
        let (added, deleted) = join(adding, deleting).await;
        self.pause(1_500..1_501).await;
        if deleted.is_ok() && first.directory().user("ann").is_ok() {
            self.clients.report(Violation::ReappliedChange, format!("the addition returned {added:?}"));
        }
        if let Err(error) = added
            && !error.to_string().contains("may or may not have been applied")
        {
            self.clients.report(Violation::UnclearRefusal, error.to_string());
        }
    }

    fn objects(&self) -> impl Iterator<Item = (Object, Side)> {
        let objects = self.buckets.into_iter().flat_map(|bucket| KEYS.map(|key| (bucket, key)));
        objects.flat_map(|object| [(object, EAST), (object, WEST)])
    }

    fn choose_objects(&self) {
        let mut objects: Vec<_> = self.objects().collect();
        for _ in 0..objects.len() / 2 {
            objects.swap_remove(self.clients.network.below(objects.len()));
        }
        self.in_use.replace(objects);
    }

    async fn start_server(&self, side: Side) {
        loop {
            match Box::pin(Server::start(&self.clients.network, side, self.has_topology)).await {
                Ok(server) => return self.clients.servers.borrow_mut().push(server),
                Err(error) => self.clients.report(Violation::FailedStart, error),
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Waits for a random time. Returns whether the history continues.
    async fn pause(&self, millis: std::ops::Range<u64>) -> bool {
        sleep(self.clients.network.millis(millis)).await;
        !self.is_over.get()
    }

    async fn send_requests(&self) {
        while self.pause(1..2_500).await {
            let choice = self.clients.network.below(self.in_use.borrow().len());
            let (object, side) = self.in_use.borrow()[choice];
            self.clients.act(object, side).await;
        }
    }

    async fn follow(&self, bucket: Bucket, side: Side) -> Mirror {
        let mut mirror = Mirror::default();
        while self.has_feeds && self.pause(1_000..10_000).await {
            let start = self.clients.network.now();
            if let Some(server) = self.clients.server(side)
                && let Err(error) = mirror.catch_up(bucket, &server).await
                && !KEYS.iter().any(|key| self.clients.may_be_unreadable((bucket, key), start))
            {
                self.clients.report_failure(Violation::FailedRequest, start, &error);
            }
        }
        mirror
    }

    async fn cause_partitions(&self) {
        let Clients { network, faults, .. } = &self.clients;
        self.pause(5_000..28_000).await;
        for number in 0..PARTITIONS {
            self.choose_objects();
            let length = network.millis(if network.chance(0.3) { 200..8_000 } else { 15_000..35_000 });
            faults.borrow_mut().partitions.push(network.now()..network.now() + length);
            network.partition();
            let healing = async {
                sleep(length).await;
                let lost_share = [0.0, 0.0, 0.5, 1.0][network.below(4)];
                network.heal(Hints { lost_share, delay_ms_max: [2_000, 20_000][network.below(2)] });
            };
            let failover = async {
                if self.has_standby && number == 0 {
                    self.start_server(WEST).await;
                    faults.borrow_mut().standby = Some(Duration::ZERO..network.now());
                }
            };
            join(healing, failover).await;
            if network.chance(0.5) {
                self.choose_objects();
            }
            self.pause(if network.chance(0.3) { 200..3_000 } else { 8_000..25_000 }).await;
            if network.chance(0.2) {
                network.repair();
            }
        }
        self.is_over.set(true);
    }

    async fn disturb_servers(&self) {
        let Clients { network, faults, servers, .. } = &self.clients;
        while self.pause(1_000..5_000).await {
            if !network.chance(0.1) {
                continue;
            }
            let Some(server) = self.clients.server(network.below(2)) else { continue };
            let link = server.link.clone();
            faults.borrow_mut().disturbances.push(network.now()..Duration::MAX);
            match network.below(3) {
                0 => server.stop().await,
                1 => {
                    link.controls().writes_until_crash = Some(1 + network.below(4));
                    timeout(Duration::from_secs(3), link.ended.cancelled()).await.ok();
                    link.ended.cancel();
                }
                _ => link.controls().timeouts = Timeouts::Random,
            }
            drop(server);
            servers.borrow_mut().retain(|server| !server.link.ended.is_cancelled());
            self.pause(1..7_000).await;
            link.controls().timeouts = Timeouts::None;
            if link.ended.is_cancelled() {
                self.start_server(link.side).await;
            }
            faults.borrow_mut().disturbances.last_mut().unwrap().end = network.now();
        }
    }

    /// Waits until both datacenters agree on a bucket, and reports the differences if they never do.
    async fn settle(&self, bucket: Bucket, mut mirrors: [Mirror; 2]) {
        let mut differences = Violations::new();
        for seconds in SETTLING_SECONDS {
            sleep(Duration::from_secs(seconds)).await;
            differences.clear();
            let east = self.compare(bucket, EAST, &mut mirrors[EAST], &mut differences).await;
            let west = self.compare(bucket, WEST, &mut mirrors[WEST], &mut differences).await;
            if east != west {
                differences.insert(Violation::Diverged, format!("{bucket:?}: {east:?} and {west:?}"));
            }
            // Without a topology, waiting longer would only confirm the expected violations.
            if differences.is_empty() || (!self.has_topology && seconds >= 30) {
                break;
            }
        }
        differences.into_iter().for_each(|(violation, example)| self.clients.report(violation, example));
    }

    /// Compares the derived data of one datacenter with its objects, and returns the objects.
    async fn compare(&self, bucket: Bucket, side: Side, mirror: &mut Mirror, differences: &mut Violations) -> Contents {
        let (server, mut objects) = (self.clients.server(side).unwrap(), Contents::new());
        for key in KEYS {
            let found = self.clients.get((bucket, key), side).await.filter(|(_, response)| response.status == 200);
            objects.extend(found.map(|(read, _)| (key.to_owned(), read.items)));
        }
        let mut expect = |violation, found: Result<Contents, String>, expected: &Contents| {
            if found.as_ref() != Ok(expected) {
                differences.insert(violation, format!("{bucket:?} at {side}: {found:?} instead of {expected:?}"));
            }
        };
        let keys = objects.keys().map(|key| (key.clone(), Items::new())).collect();
        expect(Violation::WrongListing, bucket.listing(&server).await, &keys);
        expect(Violation::WrongBackup, bucket.snapshot(&server).await, &objects);
        if self.has_feeds {
            let mirrored = mirror.catch_up(bucket, &server).await.map(|()| mirror.contents.clone());
            expect(Violation::WrongMirror, mirrored, &objects);
        }
        if bucket.has_index() {
            let (mut index, mut terms) = (bucket.index(&server).await, objects.clone());
            terms.values_mut().for_each(|terms| _ = terms.insert(SHARED_TERM));
            // If a failed write renews an existing index entry, the entry can outlast its value by a day.
            let is_excused = |key: &str, terms: &Items| terms.iter().eq([&SHARED_TERM]) && self.has_failed(bucket, key);
            index.iter_mut().for_each(|index| index.retain(|key, terms| !is_excused(key, terms)));
            expect(Violation::WrongIndex, index, &terms);
        }
        objects
    }

    fn has_failed(&self, bucket: Bucket, key: &str) -> bool {
        self.clients.logs.borrow().iter().any(|(object, log)| {
            *object == (bucket, key) && log.writes.iter().any(|write| write.outcome != Outcome::Acknowledged)
        })
    }

    fn report(&self) -> Report {
        let (logs, faults) = (self.clients.logs.take(), &self.clients.faults.take());
        for (&(bucket, key), log) in &logs {
            let report = |violation, example| self.clients.report(violation, format!("{bucket:?}/{key}: {example}"));
            Checker { bucket, log, faults }.check(report);
        }
        let acknowledged = self.buckets.map(|bucket| {
            let writes = KEYS.iter().filter_map(|key| logs.get(&(bucket, *key))).flat_map(|log| &log.writes);
            writes.filter(|write| write.outcome == Outcome::Acknowledged).count()
        });
        let (violations, mut events) = (self.clients.violations.take(), Vec::new());
        for (object, log) in logs.iter().filter(|_| !violations.is_empty()) {
            events.extend(log.writes.iter().map(|write| (object, write.span.start, format!("{write:?}"))));
            events.extend(log.reads.iter().map(|read| (object, read.span.start, format!("{read:?}"))));
        }
        events.sort();
        let lines: Vec<_> =
            events.iter().map(|((bucket, key), _, event)| format!("{bucket:?}/{key} {event}")).collect();
        Report { violations, acknowledged, trace: format!("{}\n{faults:?}", lines.join("\n")) }
    }
}
