//! The cost of the expiry queue, and its behaviour when servers and clocks fail.

use crate::domain::delta::Delta;
use crate::store::cassandra::database::{Database, DatabaseError, Slot};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
use crate::store::{Control, Objects};

use super::*;
use crate::tests::cassandra_sim::cluster::Call;
use crate::tests::sized;
use crate::tests::store::support::{ACTOR, open_with};

const EXPIRING: usize = 100;
pub(super) const MINUTE: Duration = Duration::from_secs(60);
pub(super) const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// An object is removed within this time after it has expired.
pub(super) const REMOVAL_TIME: Duration = Duration::from_secs(180);

pub(super) fn maps(prefix: &str, count: usize) -> Vec<ObjectName> {
    (0..count).map(|number| object("maps", format!("{prefix}-{number}"))).collect()
}

/// Servers over one simulated cluster. The world's engines are the first and the last one.
pub(super) struct Servers {
    pub(super) world: World,
    cluster: Arc<Cluster>,
    pub(super) links: Vec<Arc<ServerLink>>,
    pub(super) engines: Vec<Engine>,
}

impl Servers {
    pub(super) async fn start(count: usize) -> Self {
        let cluster = Cluster::new(Network::Calm, 0);
        let clock = TestClock::new(Instant::now(), 56 * YEAR);
        let mut expiry = expiry(NEVER, true);
        let read = clock.clone();
        expiry.wall_clock = Arc::new(move || Duration::from_micros(read.wall().0));
        let links: Vec<_> = (0..count).map(|server| ServerLink::new(&cluster, server, Duration::ZERO)).collect();
        let mut stores: Vec<Arc<dyn Store>> = Vec::new();
        let mut engines = Vec::new();
        for (number, link) in (1..).zip(&links) {
            let store = CassandraStore::open(link.clone(), clock.clone(), CassandraOptions::new(number << 32));
            let store: Arc<dyn Store> = Arc::new(store.await.unwrap());
            engines.push(World::engine(store.clone(), &expiry).await);
            stores.push(store);
        }
        let ends = [engines[0].clone(), engines[count - 1].clone()];
        let world = World { engines: ends, store: stores[0].clone(), expiry, embedded: None };
        Self { world, cluster, links, engines }
    }

    /// The requests and the rows of all servers since the last call.
    fn take_traffic(&self) -> [usize; 2] {
        let traffic = self.links.iter().map(|link| link.take_traffic());
        traffic.fold([0; 2], |[requests, rows], it| [requests + it.requests, rows + it.rows_read])
    }
}

impl World {
    pub(super) async fn create(&self, at: usize, names: &[ObjectName], lifetime: Duration) {
        for name in names {
            self.set_deadline(at, name, self.time_in(lifetime)).await;
        }
    }

    pub(super) async fn count_stored(&self, names: &[ObjectName]) -> usize {
        let mut count = 0;
        for name in names {
            count += usize::from(!self.stored(name).await.is_empty());
        }
        count
    }

    async fn pass_in_steps(&self, time: Duration) {
        for _ in 0..time.as_secs() {
            self.pass(SECOND).await;
        }
    }

    pub(super) async fn enable_deadlines(&self) {
        self.use_deadlines(&object("maps", ""), "until_register").await;
        self.pass_in_steps(MINUTE).await;
    }

    /// What the removal of some maps adds to the counts that `take` returns and resets.
    async fn cost_of_removals(&self, live: usize, mut take: impl FnMut() -> [usize; 2]) -> [usize; 2] {
        self.enable_deadlines().await;
        self.create(0, &maps("live", live), YEAR).await;
        let expiring = maps("expiring", EXPIRING);
        self.create(0, &expiring, MINUTE).await;
        take();
        self.pass_in_steps(MINUTE + REMOVAL_TIME).await;
        let busy = take();
        self.pass_in_steps(MINUTE + REMOVAL_TIME).await;
        let idle = take();
        assert_eq!(self.count_stored(&expiring).await, 0);
        assert_eq!(self.count_stored(&maps("live", live)).await, live);
        println!("beside {live} live maps: {busy:?}, and {idle:?} while idle");
        assert!(idle[1] < 5_000, "an idle server reads {idle:?}");
        [0, 1].map(|at| busy[at].saturating_sub(idle[at]))
    }
}

fn assert_similar(costs: &[[usize; 2]]) {
    for kind in 0..2 {
        let counts = costs.iter().map(|cost| cost[kind]);
        let least = counts.clone().min().unwrap();
        assert!(least >= EXPIRING && counts.max().unwrap() <= least + least / 10, "{costs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rows_of_removals_do_not_depend_on_the_live_objects() {
    let mut costs = Vec::new();
    for live in sized([10, 3_000], [1_000, 100_000]) {
        let dir = tempfile::tempdir().unwrap();
        let store: Arc<EmbeddedStore> = Arc::new(open_packed(dir.path()));
        let world = World::over(store.clone(), dir, expiry(NEVER, true)).await;
        let mut before = [0; 2];
        let take = || {
            let counts = store.counts();
            let now = [counts.put + counts.deleted, counts.read + counts.scanned].map(|count| count as usize);
            let before = std::mem::replace(&mut before, now);
            [now[0] - before[0], now[1] - before[1]]
        };
        costs.push(world.cost_of_removals(live, take).await);
    }
    assert_similar(&costs);
}

#[tokio::test(start_paused = true)]
async fn the_statements_of_removals_depend_on_neither_the_live_objects_nor_the_servers() {
    let [few, many] = sized([10, 1_000], [1_000, 100_000]);
    let mut costs = Vec::new();
    for (live, count) in [(few, 1), (many, 1), (few, 3)] {
        let servers = Servers::start(count).await;
        costs.push(servers.world.cost_of_removals(live, || servers.take_traffic()).await);
    }
    assert_similar(&costs);
}

#[tokio::test(start_paused = true)]
async fn the_other_servers_take_over_from_one_that_has_stopped() {
    let Servers { world, links, .. } = &Servers::start(2).await;
    world.enable_deadlines().await;
    let names = maps("k", 20);
    world.create(1, &names, MINUTE).await;
    links[1].fail(|_| Some(DatabaseError::Overloaded));
    world.pass(MINUTE + REMOVAL_TIME).await;
    assert_eq!(world.count_stored(&names).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_writes_of_a_server_that_has_missed_a_rule_are_removed() {
    let Servers { world, links, .. } = &Servers::start(2).await;
    links[0].fail(|call| matches!(call, Call::RecordsVersion | Call::Records).then_some(DatabaseError::Overloaded));
    world.enable_deadlines().await;
    let names = maps("k", 20);
    world.create(0, &names, SECOND).await;
    links[0].fail(|_| None);
    world.pass(MINUTE + REMOVAL_TIME).await;
    assert_eq!(world.count_stored(&names).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_writes_of_an_earlier_release_are_removed_after_its_lease_has_ended() {
    let Servers { world, cluster, links, .. } = &Servers::start(1).await;
    let name = object("sets", "k");
    world.set_age_max(&name.bucket, 10 * MINUTE).await;
    world.pass(MINUTE).await;
    // A store without an engine writes no entries either.
    let clock = TestClock::new(Instant::now(), (world.expiry.wall_clock)());
    let link = ServerLink::new(cluster, 1, Duration::ZERO);
    let old = CassandraStore::open(link, clock.clone(), CassandraOptions::new(9 << 32)).await.unwrap();
    let dot = Dot { actor: old.grant(Time(0)).unwrap().actor, time: Time(clock.wall().0 + 1) };
    let cell = Cell { key: presence(&Path::root()), dot, payload: Payload::Mark };
    let delta = Delta { dot, puts: vec![cell], floors: Vec::new() };
    old.commit(name.clone(), delta, DEMAND, &mut Receipt::default()).await.unwrap();
    let slot = Slot { actor: ActorId(1), holder: None, version: 7, bound: clock.wall() };
    assert!(links[0].put_slot(2, None, &slot).await.unwrap());
    world.pass(9 * MINUTE).await;
    assert_eq!(world.stored(&name).await.len(), 1);
    world.pass(MINUTE + REMOVAL_TIME).await;
    assert_eq!(world.stored(&name).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_server_with_a_wrong_clock_does_not_judge_expiry() {
    let Servers { world, links, .. } = &Servers::start(1).await;
    let [expiring, lasting] = ["plain", "default"].map(|bucket_type| object(bucket_type, "k"));
    world.set_age_max(&expiring.bucket, AGE_MAX).await;
    world.put(0, &expiring, "v").await;
    world.put(0, &lasting, "v").await;
    let get = async |name| world.engines[0].get(name, ReadOptions::default(), None, &mut Receipt::default()).await;
    links[0].set_clock_ahead(60 * MINUTE);
    world.pass(10 * SECOND).await;
    assert!(get(&expiring).await.unwrap_err().to_string().contains("the server's clock"));
    assert_eq!(get(&lasting).await.unwrap().siblings.len(), 1);
    links[0].set_clock_ahead(Duration::ZERO);
    world.pass(10 * SECOND).await;
    assert_eq!(get(&expiring).await.unwrap().siblings.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn writes_have_right_ages_after_a_clock_that_was_ahead_is_corrected() {
    let world = World::embedded(expiry(AGE_MAX, true)).await;
    let (_, wall) = world.embedded.as_ref().unwrap();
    let [renewed, new] = ["renewed", "new"].map(|key| object("sets", key));
    let plain = object("default", "k");
    wall.fetch_add(YEAR.as_micros() as u64, Ordering::Relaxed);
    world.update(0, &renewed, adding(&["x"]), None).await;
    world.put(0, &plain, "old").await;
    wall.fetch_sub(YEAR.as_micros() as u64, Ordering::Relaxed);
    world.update(0, &renewed, adding(&["y"]), None).await;
    world.update(0, &new, adding(&["z"]), None).await;
    world.put(0, &plain, "new").await;
    assert_eq!(world.fetch(&renewed).await, set_of(&["x", "y"]));
    assert_eq!(world.get(&plain).await.0, ["new"]);
    world.pass_in_steps(AGE_MAX + REMOVAL_TIME).await;
    assert_eq!(world.count_stored(&[renewed, new, plain]).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_expired_objects_of_a_released_directory_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    crate::tests::store::fixtures::unpack("0.5.0/data.tar.gz", dir.path());
    let store: Arc<dyn Store> = Arc::new(open_with(EmbeddedOptions::new(dir.path().join("data"), ACTOR)));
    let mut names = Vec::new();
    for (bucket_type, key) in
        [("brief", "expired"), ("dated", "past"), ("dated_maps", "past"), ("dated_maps", "future")]
    {
        let bucket = store.buckets(&bucket_type.into(), None, 1, &mut Receipt::default()).await.unwrap().remove(0);
        names.push(ObjectName { bucket: BucketName::new(Some(bucket_type.into()), bucket), key: key.into() });
    }
    let world = World::over(store, dir, expiry(NEVER, true)).await;
    assert_eq!(world.count_stored(&names).await, 4);
    world.pass_in_steps(REMOVAL_TIME).await;
    assert_eq!([world.count_stored(&names[..3]).await, world.count_stored(&names[3..]).await], [0, 1]);
}
