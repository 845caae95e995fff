//! A simulated database with several replicas in memory, and the network between it and the servers. There are three kinds
//! of network: a perfect one; one with delays, losses and duplicates from a seed; and one where the test delivers each
//! message.

mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::domain::dot::{ActorId, Time};
use crate::store::cassandra::Clock;
use crate::store::cassandra::database::{
    Answer, Bookmark, ClockReading, Consistency, Database, DatabaseError, Mutation, Page, Part, Partition, Query, Slot,
    Table,
};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

pub use self::link::{Call, ServerLink, Traffic};
use super::data::{Claims, Data, Place, Records, bytes_of, ends, ends_of, place};

pub const REPLICAS: usize = 3;
/// The greatest write, and so the greatest repair of a page.
pub const MUTATION_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How messages are delivered.
#[derive(Clone, Copy, Debug)]
pub enum Network {
    /// All messages arrive at once.
    Calm,
    /// Messages arrive late, twice or never.
    Rough(Weather),
    /// Messages arrive when the test delivers them.
    ByHand,
}

#[derive(Clone, Copy, Debug)]
pub struct Weather {
    /// The share of messages that are lost.
    pub loss: f64,
    /// The number of replicas that must answer a read or a write.
    pub read_quorum: usize,
    pub write_quorum: usize,
    /// Whether reads repair the replicas before they return.
    pub repairs: bool,
    /// How long a coordinator waits for the replicas.
    pub timeout: Duration,
    /// Whether the error of a request stands for all its attempts. The driver itself returns only the last one.
    pub counts_all_attempts: bool,
}

/// A message from a server to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    Read(Table),
    Write(Table),
    /// What the replica lacked in a read.
    Repair,
    /// A read or write of the row that says which writes of a server are complete.
    Progress,
}

impl Message {
    fn about(partition: &Partition, kind: fn(Table) -> Self) -> Self {
        if is_progress(partition) { Self::Progress } else { kind(partition.table) }
    }
}

pub fn is_progress(partition: &Partition) -> bool {
    partition.table == Table::Objects && partition.key[1] == Part::Blob(Bytes::from_static(&[0]))
}

type Waiting = (usize, usize, Message, oneshot::Sender<()>);

/// Whether the test holds a message from a server to a replica.
pub type Held = fn(usize, usize, Message) -> bool;

pub struct Cluster {
    network: Mutex<Network>,
    state: Mutex<State>,
}

struct State {
    replicas: [BTreeMap<Partition, Data>; REPLICAS],
    /// When each replica cannot be reached.
    outages: [Option<(Instant, Instant)>; REPLICAS],
    /// A replica that is ten times slower than the others.
    slow: Option<usize>,
    random: fastrand::Rng,
    bookmarks: Vec<Place>,
    slots: BTreeMap<u32, Slot>,
    records: Records,
    claims: Claims,
    /// The messages that the test holds, and which later ones it will hold.
    waiting: Vec<Waiting>,
    held: Held,
    /// The replicas that reads use, if the test has chosen them.
    asked: Vec<usize>,
}

impl Cluster {
    pub fn new(network: Network, seed: u64) -> Arc<Self> {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut outages, mut slow) = ([None; REPLICAS], None);
        if let Network::Rough(_) = network {
            slow = (random.f64() < 0.1).then(|| random.usize(..REPLICAS));
            for outage in &mut outages {
                if random.f64() < 0.4 {
                    let start = Instant::now() + Duration::from_millis(random.u64(..600));
                    *outage = Some((start, start + Duration::from_millis(random.u64(20..250))));
                }
            }
        }
        let state = State {
            replicas: Default::default(),
            outages,
            slow,
            random,
            bookmarks: Vec::new(),
            slots: BTreeMap::new(),
            records: Records::default(),
            claims: Claims::default(),
            waiting: Vec::new(),
            held: |_, _, _| false,
            asked: vec![0, 1],
        };
        Arc::new(Self { network: Mutex::new(network), state: Mutex::new(state) })
    }

    fn network(&self) -> Network {
        *self.network.lock().unwrap()
    }

    /// Repairs all replicas, and then changes the network.
    pub fn switch_to(&self, network: Network) {
        self.repair();
        *self.network.lock().unwrap() = network;
    }

    /// Makes a replica unreachable for some time.
    pub fn take_away(&self, replica: usize, time: Duration) {
        self.state().outages[replica] = Some((Instant::now(), Instant::now() + time));
    }

    pub fn is_by_hand(&self) -> bool {
        matches!(self.network(), Network::ByHand)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// A random number below a limit.
    pub fn below(&self, end: u64) -> u64 {
        self.state().random.u64(..end)
    }

    pub fn chance(&self, share: f64) -> bool {
        self.state().random.f64() < share
    }

    /// Repairs all replicas. Then they have the same data.
    pub fn repair(&self) {
        let mut state = self.state();
        let mut all: BTreeMap<Partition, Data> = BTreeMap::new();
        for (partition, data) in state.replicas.iter().flatten() {
            all.entry(partition.clone()).or_default().merge(data);
        }
        state.replicas = [(); REPLICAS].map(|()| all.clone());
    }

    /// The partitions of a table on any replica.
    fn partitions(&self, table: Table) -> Vec<Partition> {
        let state = self.state();
        let partitions = state.replicas.iter().flat_map(BTreeMap::keys).filter(|partition| partition.table == table);
        partitions.collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    fn bucket_types(&self) -> Vec<Bytes> {
        let bucket_type = |partition: &Partition| match &partition.key[0] {
            Part::Blob(bucket_type) => bucket_type.clone(),
            Part::Number(_) => unreachable!("a bucket type has a name"),
        };
        self.partitions(Table::Buckets).iter().map(bucket_type).collect()
    }

    /// The partitions with the store's own rows, such as those of idempotency keys.
    pub fn own_partitions(&self) -> Vec<Partition> {
        self.partitions(Table::Objects).into_iter().filter(is_progress).collect()
    }

    /// What the first replica has of the only object.
    pub fn object(&self) -> Data {
        let is_object = |found: &Partition| !is_progress(found) && found.key[0] != Part::Blob("any".into());
        let partition = self.partitions(Table::Objects).into_iter().find(is_object).unwrap();
        self.state().replicas[0][&partition].clone()
    }

    /// Changes the version of the records, as another server does.
    pub fn change_records(&self) {
        self.state().records.version += 1;
    }

    /// The same with a value for one of them, as the table has it.
    pub fn change_record(&self, name: &'static str, stored: &'static str) {
        self.state().records.values.insert(name.into(), stored.into());
        self.change_records();
    }

    /// Loses a table on all replicas.
    pub fn lose(&self, table: Table) {
        self.state().replicas.iter_mut().for_each(|replica| replica.retain(|partition, _| partition.table != table));
    }

    /// Purges the tombstones of all replicas, and what they delete, as if they were old enough.
    pub fn forget_deletions(&self) {
        self.state().replicas.iter_mut().flat_map(BTreeMap::values_mut).for_each(Data::forget_deletions);
    }

    /// Loses everything on one replica, as if it had been away.
    pub fn lose_replica(&self, replica: usize) {
        self.state().replicas[replica].clear();
    }

    /// Removes the spacers of large cells, as if a release without them had written the cells.
    pub fn lose_spacers(&self) {
        self.state().replicas.iter_mut().flat_map(BTreeMap::values_mut).for_each(Data::lose_spacers);
    }

    /// Frees the slot of an actor, like an operator who changes the table by hand.
    pub fn free_slot_of(&self, actor: ActorId) {
        self.state().slots.values_mut().find(|slot| slot.actor == actor).unwrap().holder = None;
    }

    /// Chooses the replicas of later reads.
    pub fn ask(&self, replicas: [usize; 2]) {
        self.state().asked = replicas.to_vec();
    }

    /// Holds later messages, or some of them.
    pub fn hold(&self, held: Held) {
        self.state().held = held;
    }

    /// Delivers a held message. Waits until it has been sent.
    pub async fn deliver(&self, server: usize, replica: usize, message: Message) {
        for _ in 0..10_000 {
            let found = {
                let waiting = &mut self.state().waiting;
                let found = waiting.iter().position(|held| (held.0, held.1, held.2) == (server, replica, message));
                found.map(|found| waiting.remove(found))
            };
            if let Some((.., deliver)) = found {
                // The sender may have given up.
                let _ = deliver.send(());
                settle().await;
                return;
            }
            yield_now().await;
        }
        panic!("server {server} sends replica {replica} no {message:?}");
    }

    /// Delivers all held messages, and holds no later ones.
    pub async fn release(&self) {
        self.hold(|_, _, _| false);
        let waiting = std::mem::take(&mut self.state().waiting);
        for (.., deliver) in waiting {
            let _ = deliver.send(());
        }
        settle().await;
    }

    /// Loses all held messages.
    pub async fn lose_held(&self) {
        self.state().waiting.clear();
        settle().await;
    }

    /// The number of held messages.
    pub fn held(&self) -> usize {
        self.state().waiting.len()
    }

    fn delay(&self) -> Duration {
        let random = &mut self.state().random;
        Duration::from_millis(match random.f64() {
            x if x < 0.75 => random.u64(1..4),
            x if x < 0.97 => random.u64(4..25),
            _ => random.u64(25..200),
        })
    }

    fn delay_of(&self, replica: usize) -> Duration {
        let slowness = if self.state().slow == Some(replica) { 10 } else { 1 };
        self.delay() * slowness
    }

    fn is_away(&self, replica: usize) -> bool {
        self.state().outages[replica].is_some_and(|(from, to)| from <= Instant::now() && Instant::now() < to)
    }

    /// Waits until a message arrives. Returns whether it does.
    async fn travel(&self, server: usize, replica: usize, message: Message) -> bool {
        match self.network() {
            Network::Calm => true,
            Network::Rough(weather) => {
                if self.chance(weather.loss) {
                    return false;
                }
                sleep(self.delay_of(replica)).await;
                !self.is_away(replica)
            }
            Network::ByHand => {
                let delivered = {
                    let mut state = self.state();
                    if !(state.held)(server, replica, message) {
                        return true;
                    }
                    let (deliver, delivered) = oneshot::channel();
                    state.waiting.push((server, replica, message, deliver));
                    delivered
                };
                delivered.await.is_ok()
            }
        }
    }

    /// Brings an answer back to the server.
    async fn return_answer(&self) -> bool {
        if let Network::Rough(_) = self.network() {
            if self.chance(0.02) {
                return false;
            }
            sleep(self.delay()).await;
        }
        true
    }

    /// Sends a mutation to a replica. It may arrive now, later as a hint, or never. Returns whether the coordinator gets an
    /// acknowledgement.
    async fn take_in(&self, server: usize, replica: usize, message: Message, take: impl Fn(&mut State)) -> bool {
        let is_there = self.travel(server, replica, message).await;
        if !is_there {
            let has_hint =
                matches!((self.network(), message), (Network::Rough(_), Message::Write(_))) && self.chance(0.5);
            if has_hint {
                sleep(Duration::from_millis(200 + self.below(2_800))).await;
                take(&mut self.state());
            }
            return false;
        }
        take(&mut self.state());
        self.return_answer().await
    }

    async fn write(
        self: &Arc<Self>,
        server: usize,
        mutation: &Mutation,
        patience: Duration,
    ) -> Result<(), DatabaseError> {
        let message = Message::about(&mutation.partition, Message::Write);
        let parts = key_parts(mutation.partition.table);
        let take = move |state: &mut State, replica: usize, mutation: &Mutation| {
            let data = state.replicas[replica].entry(mutation.partition.clone()).or_default();
            mutation.changes.iter().for_each(|change| data.apply(change, parts));
        };
        let (wanted, patience) = match self.network() {
            Network::Calm => {
                // Reads use the first one.
                take(&mut self.state(), 0, mutation);
                return Ok(());
            }
            Network::Rough(weather) => (weather.write_quorum, patience.min(weather.timeout)),
            Network::ByHand => (2, patience),
        };
        let (told, mut acknowledged) = mpsc::channel(REPLICAS);
        for replica in 0..REPLICAS {
            let (cluster, mutation, told) = (self.clone(), mutation.clone(), told.clone());
            tokio::spawn(async move {
                let take = |state: &mut State| take(state, replica, &mutation);
                if cluster.take_in(server, replica, message, take).await {
                    let _ = told.send(()).await;
                }
                if matches!(cluster.network(), Network::Rough(_)) && cluster.chance(0.02) {
                    // This is a duplicate that arrives late.
                    sleep(Duration::from_millis(cluster.below(1_000))).await;
                    take(&mut cluster.state());
                }
            });
        }
        drop(told);
        let mut had = 0;
        let counting = async {
            while had < wanted && acknowledged.recv().await.is_some() {
                had += 1;
            }
            if had < wanted {
                std::future::pending::<()>().await;
            }
        };
        let is_done = timeout(patience, counting).await.is_ok();
        if is_done { Ok(()) } else { Err(timed_out(wanted, had)) }
    }

    async fn read(
        self: &Arc<Self>,
        server: usize,
        query: Query,
        level: Consistency,
        patience: Duration,
    ) -> Result<Page, DatabaseError> {
        if !query.is_reversed {
            return self.read_forward(server, query, level, patience).await;
        }
        // The bookmark of a reversed page has the place of its last row.
        let number = query.after.as_ref().map(|Bookmark(after)| u64::from_be_bytes(after[..].try_into().unwrap()));
        let end = number.map(|number| self.state().bookmarks[number as usize].clone());
        let (mut rows, mut forward) = (Vec::new(), Query { after: None, page_rows_max: 1000, ..query.clone() });
        loop {
            let page = self.read_forward(server, forward.clone(), level, patience).await?;
            rows.extend(page.rows.into_iter().filter(|row| end.as_ref().is_none_or(|end| place(&row.key) < *end)));
            forward.after = page.next;
            if forward.after.is_none() {
                break;
            }
        }
        let has_more = rows.len() > query.page_rows_max;
        let rows: Vec<_> = rows.into_iter().rev().take(query.page_rows_max).collect();
        let next = rows.last().filter(|_| has_more).map(|last| self.bookmark(place(&last.key)));
        Ok(Page { rows, next })
    }

    fn bookmark(&self, place: Place) -> Bookmark {
        let mut state = self.state();
        state.bookmarks.push(place);
        Bookmark(Bytes::copy_from_slice(&(state.bookmarks.len() as u64 - 1).to_be_bytes()))
    }

    async fn read_forward(
        self: &Arc<Self>,
        server: usize,
        query: Query,
        level: Consistency,
        patience: Duration,
    ) -> Result<Page, DatabaseError> {
        let (mut from, to) = ends_of(&query);
        let has_outage =
            || matches!(self.network(), Network::ByHand) || (0..REPLICAS).any(|replica| self.is_away(replica));
        if level == Consistency::AllIfHealthy && has_outage() {
            return Err(DatabaseError::NO_NODE);
        }
        if let Some(Bookmark(after)) = &query.after {
            let number = u64::from_be_bytes(after[..].try_into().unwrap());
            from = self.state().bookmarks[usize::try_from(number).unwrap()].clone();
        }
        let (asked, repairs, patience) = match self.network() {
            Network::Calm => (vec![0], false, patience),
            Network::Rough(weather) => {
                let mut all: Vec<usize> = (0..REPLICAS).collect();
                self.state().random.shuffle(&mut all);
                all.truncate(if level >= Consistency::All { REPLICAS } else { weather.read_quorum });
                (all, weather.repairs, patience.min(weather.timeout))
            }
            Network::ByHand if level == Consistency::All => ((0..REPLICAS).collect(), true, patience),
            Network::ByHand => (self.state().asked.clone(), true, patience),
        };
        let wanted = asked.len();
        // A page may have fewer rows than allowed.
        let is_short = matches!(self.network(), Network::Rough(_)) && self.chance(0.1);
        let page_rows_max = if is_short { 1 + self.below(3) as usize } else { query.page_rows_max };
        let reading = async {
            let answers = asked.iter().map(async |&replica| {
                if !self.travel(server, replica, Message::about(&query.partition, Message::Read)).await {
                    return std::future::pending().await;
                }
                let answer = match self.state().replicas[replica].get(&query.partition) {
                    Some(data) if query.among.is_empty() => data.view(&from, &to, page_rows_max),
                    Some(data) => data.view_among(&query).map(|view| (view, to.clone())),
                    None => Some((Data::default(), to.clone())),
                };
                if self.return_answer().await { answer } else { std::future::pending().await }
            });
            let answers: Option<Vec<(Data, Place)>> = join_all(answers).await.into_iter().collect();
            let answers = answers.ok_or(DatabaseError::TooManyDeletions)?;
            // After the first end, a replica may have rows that it has not returned.
            let end = answers.iter().map(|(_, end)| end).min().unwrap().clone();
            let views: Vec<Data> = answers.into_iter().map(|(view, _)| view.until(&from, &end)).collect();
            let mut merged = Data::default();
            views.iter().for_each(|view| merged.merge(view));
            if repairs {
                self.repair_read(server, &query.partition, &asked, &views, &merged).await;
            }
            Ok((merged, end))
        };
        let (merged, end) = timeout(patience, reading).await.unwrap_or(Err(timed_out(wanted, 0)))?;
        let next = (end < to).then(|| self.bookmark(end));
        Ok(Page { rows: merged.rows(), next })
    }

    /// Writes to the replicas what they lacked in a read, and waits until enough of them have it. A third replica may replace
    /// one of them.
    async fn repair_read(
        self: &Arc<Self>,
        server: usize,
        partition: &Partition,
        asked: &[usize],
        views: &[Data],
        merged: &Data,
    ) {
        let missing = asked.iter().zip(views).map(|(&replica, view)| (replica, merged.missing_from(view)));
        let mut repairs: Vec<(usize, Data)> = missing.filter(|(_, missing)| !missing.is_empty()).collect();
        let wanted = repairs.len();
        if wanted > 0 && matches!(self.network(), Network::Rough(_)) && self.chance(0.3) {
            let mut all = Data::default();
            repairs.iter().for_each(|(_, missing)| all.merge(missing));
            repairs.extend((0..REPLICAS).find(|replica| !asked.contains(replica)).map(|replica| (replica, all)));
        }
        let repairs = repairs.iter().map(async |(replica, missing)| {
            let take = |state: &mut State| {
                state.replicas[*replica].entry(partition.clone()).or_default().merge(missing);
            };
            let fits = bytes_of(&missing.rows()) <= MUTATION_BYTES_MAX;
            if !fits || !self.take_in(server, *replica, Message::Repair, take).await {
                std::future::pending().await
            }
        });
        repairs.collect::<FuturesUnordered<_>>().take(wanted).collect::<()>().await;
    }

    /// Runs a lightweight transaction. If the answer is lost, the server does not know the outcome.
    async fn decide<T>(&self, decide: impl FnOnce(&mut State) -> T) -> Result<T, DatabaseError> {
        let Network::Rough(weather) = self.network() else { return Ok(decide(&mut self.state())) };
        let lost = || DatabaseError::Broken { reason: "lost".into() };
        sleep(self.delay()).await;
        if self.chance(weather.loss / 2.0) {
            return Err(lost());
        }
        let decided = decide(&mut self.state());
        sleep(self.delay()).await;
        if self.chance(weather.loss / 2.0) { Err(lost()) } else { Ok(decided) }
    }
}

/// Lets all other tasks run until they wait.
pub async fn settle() {
    for _ in 0..50 {
        yield_now().await;
    }
}

fn timed_out(wanted: usize, had: usize) -> DatabaseError {
    DatabaseError::TimedOut { wanted: wanted as u32, had: had as u32 }
}

pub fn key_parts(table: Table) -> usize {
    match table {
        Table::Objects | Table::Terms => 3,
        Table::Names | Table::Buckets => 2,
    }
}

/// Reads two replicas at the same moment, and changes nothing.
pub struct Peek {
    pub cluster: Arc<Cluster>,
    pub replicas: Mutex<[usize; 2]>,
}

impl Database for Peek {
    fn read(&self, query: Query, _: Consistency, _: Duration) -> Answer<'_, Page> {
        let (from, to) = ends(&query.rows);
        let state = self.cluster.state();
        let mut merged = Data::default();
        for &replica in &*self.replicas.lock().unwrap() {
            if let Some(data) = state.replicas[replica].get(&query.partition) {
                merged.merge(&match query.among.is_empty() {
                    true => data.view(&from, &to, usize::MAX).unwrap().0,
                    false => data.view_among(&query).unwrap(),
                });
            }
        }
        Box::pin(async move { Ok(Page { rows: merged.rows(), next: None }) })
    }

    fn write<'a>(&'a self, _: &'a Mutation, _: Consistency, _: Duration) -> Answer<'a, ()> {
        unreachable!("it changes nothing")
    }

    fn partitions(&self, table: Table, _: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        let partitions = self.cluster.partitions(table);
        Box::pin(async { Ok((partitions, None)) })
    }

    fn identity(&self) -> Answer<'_, u64> {
        Box::pin(async { Ok(7) })
    }

    fn settle_type<'a>(&'a self, _: &'a Bytes, _: u32) -> Answer<'a, ()> {
        unreachable!("it changes nothing")
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        unreachable!("it reads one object and its entries")
    }

    fn claim<'a>(&'a self, _: &'a Bytes, _: u128, _: Duration, _: bool) -> Answer<'a, bool> {
        unreachable!("it changes nothing")
    }

    fn give_up<'a>(&'a self, _: &'a Bytes, _: u128) -> Answer<'a, ()> {
        unreachable!("it changes nothing")
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn slot(&self, _: u32) -> Answer<'_, Option<Slot>> {
        Box::pin(async { Ok(None) })
    }

    fn put_slot<'a>(&'a self, _: u32, _: Option<u64>, _: &'a Slot) -> Answer<'a, bool> {
        Box::pin(async { Ok(true) })
    }

    fn records_version(&self) -> Answer<'_, u64> {
        Box::pin(async { Ok(0) })
    }

    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        Box::pin(async { Ok((0, Vec::new())) })
    }

    fn put_record<'a>(&'a self, _: u64, _: u64, _: &'a Bytes, _: Option<&'a Bytes>) -> Answer<'a, bool> {
        Box::pin(async { Ok(false) })
    }
}

/// The clock of a server. It begins at zero in the paused time of the test, and may be wrong.
pub struct TestClock {
    start: Instant,
    ahead: Duration,
}

impl TestClock {
    pub fn new(start: Instant, ahead: Duration) -> Arc<Self> {
        Arc::new(Self { start, ahead })
    }
}

impl Clock for TestClock {
    fn wall(&self) -> Time {
        Time(u64::try_from((self.passed() + self.ahead).as_micros()).unwrap())
    }

    fn passed(&self) -> Duration {
        self.start.elapsed()
    }
}
