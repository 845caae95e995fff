//! Schedules with fixed steps. In most of them, a reader gets a context that covers something that it was not shown. A
//! removal with this context would destroy an acknowledged write. Each schedule runs with the rule that prevents this, and
//! without it.
//!
//! The writer gives no tickets, like a server of 0.2.0. Otherwise the reader would wait for it, and need few of these rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::SetOperation;
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::key::ObjectName;
use crate::domain::selection::Selection;
use crate::store::Grant;
use crate::store::cassandra::database::{DatabaseError, Table};
use crate::store::cassandra::{Precaution, Precautions};
use crate::store::{Control, Objects};
use crate::support::receipt::Receipt;
use bytes::Bytes;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::cluster::{Call, Cluster, Message, Network, settle};
use super::world::{DEADLINE, DEMAND, LEASE, SKEW, Server, TIDYING, World, increment, name, set};
use super::{conditions, promises};

const WRITER: usize = 0;
const READER: usize = 1;
const THIRD: usize = 2;

const READ: Message = Message::Read(Table::Objects);
const READ_NAME: Message = Message::Read(Table::Names);
const WRITE: Message = Message::Write(Table::Objects);
const WRITE_NAME: Message = Message::Write(Table::Names);
const WRITE_ENTRY: Message = Message::Write(Table::Terms);

/// After this time, all cleaning is done, and no server relies on an old name.
const LONG: Duration = Duration::from_secs(100);

struct Stage {
    world: Arc<World>,
    cluster: Arc<Cluster>,
    writer: Arc<Server>,
    reader: Arc<Server>,
}

impl Stage {
    /// A world where a set has this many members.
    async fn set(precautions: Precautions, members: usize) -> Self {
        Self::with_reader(precautions, members, Duration::ZERO).await.unwrap()
    }

    /// The same with a reader whose clock is ahead. There is none if it cannot start.
    async fn with_reader(precautions: Precautions, members: usize, ahead: Duration) -> Option<Self> {
        let cluster = Cluster::new(Network::ByHand, 1);
        let world = World::new(cluster.clone(), precautions, true);
        let writer = world.start_server(WRITER, Duration::ZERO).await.unwrap();
        writer.link.is_of_earlier_release.store(true, Ordering::Relaxed);
        let reader = world.start_server(READER, ahead).await.ok()?;
        let adds = (0..members).map(|number| Bytes::from(format!("{number:04}"))).collect();
        world.update(&writer, set(SetOperation { adds, removes: Vec::new() }), None).await.unwrap();
        // The writes are old when the schedule begins.
        tokio::time::advance(DEADLINE * 2).await;
        world.fetch(&reader).await.unwrap();
        Some(Self { world, cluster, writer, reader })
    }

    /// Starts a server that takes the actor of an expired lease at once.
    async fn start_successor(&self, ahead: Duration) -> Arc<Server> {
        self.world.start_server_with(THIRD, ahead, |options| options.actor_rest = Duration::ZERO).await.unwrap()
    }

    /// The value of the counter.
    async fn counted(&self) -> i128 {
        self.world.fetch(&self.reader).await.unwrap();
        let book = self.world.book();
        let share = |cell: &Cell| if let Payload::Counter(share) = &cell.payload { share.value() } else { 0 };
        book.shown.last().unwrap().cells.iter().map(share).sum()
    }

    async fn increment(&self, server: &Server) -> bool {
        self.world.update(server, increment(1), None).await.is_ok()
    }

    /// Lets the writer read the counter, and stops it for some time. Something else happens before it writes.
    async fn increment_across<T>(&self, stopped: Duration, between: impl Future<Output = T>) -> (bool, T) {
        self.cluster.hold(|server, _, message| (server, message) == (WRITER, READ));
        let (world, writer) = (self.world.clone(), self.writer.clone());
        let incrementing = tokio::spawn(async move { world.update(&writer, increment(1), None).await.is_ok() });
        settle().await;
        self.writer.link.stop(stopped);
        self.cluster.release().await;
        let done = between.await;
        (incrementing.await.unwrap(), done)
    }

    fn add(&self, member: &'static str) -> JoinHandle<bool> {
        let (world, writer) = (self.world.clone(), self.writer.clone());
        tokio::spawn(async move { world.add(&writer, member).await.is_ok() })
    }

    /// Puts a value that replaces all others.
    fn put(&self, content: Content) -> JoinHandle<bool> {
        let (world, writer) = (self.world.clone(), self.writer.clone());
        tokio::spawn(async move { world.put(&writer, content, &CausalContext::new(), false).await.is_ok() })
    }

    /// Removes everything, and waits.
    async fn end_object(&self) {
        let seen = self.world.fetch(&self.reader).await.unwrap();
        self.world.remove_all(&self.writer, &seen).await.unwrap();
        sleep(LONG).await;
    }

    /// The plain values.
    async fn values(&self) -> Vec<Bytes> {
        self.world.fetch(&self.reader).await.unwrap();
        let book = self.world.book();
        let cells = &book.shown.last().unwrap().cells;
        let value = |cell: &Cell| {
            if let Payload::Content(content) = &cell.payload { Some(content.value.clone()) } else { None }
        };
        cells.iter().filter_map(value).collect()
    }

    /// Whether the object has a plain value.
    async fn is_shown(&self) -> bool {
        !self.values().await.is_empty()
    }

    /// Whether a query for the term of its value finds the object.
    async fn is_found(&self) -> bool {
        self.world.list(&self.reader, Some("x".into())).await.unwrap()
    }

    /// Whether a listing of the bucket has the object.
    async fn is_listed(&self) -> bool {
        self.world.list(&self.reader, None).await.unwrap()
    }

    fn fetch(&self) -> JoinHandle<CausalContext> {
        let (world, reader) = (self.world.clone(), self.reader.clone());
        tokio::spawn(async move { world.fetch(&reader).await.unwrap() })
    }

    fn members(&self) -> BTreeSet<Bytes> {
        let book = self.world.book();
        let cells = &book.shown.last().unwrap().cells;
        let member =
            |element: &Element| if let Element::Member(member) = element { Some(member.clone()) } else { None };
        cells.iter().filter_map(|cell| member(&cell.key.element)).collect()
    }

    /// Whether a member that was not shown survives the removal of everything that the context covers.
    async fn survives(&self, member: &'static str, seen: CausalContext) -> bool {
        assert!(!self.members().contains(member.as_bytes()), "{member} was shown");
        self.cluster.release().await;
        self.world.remove_set(&self.reader, &seen).await.unwrap();
        self.world.fetch(&self.reader).await.unwrap();
        let left = self.members();
        assert!(left.len() <= 3, "what was seen is gone");
        left.contains(member.as_bytes())
    }
}

/// Reads only the presence of the root. That repairs nothing else.
async fn look_at_head(server: &Server) {
    let root = Selection::Key(CellKey { path: Path::root(), element: Element::Presence });
    server.store.read(&name(), &[root], DEMAND, &mut Receipt::default()).await.unwrap();
}

/// One replica answers before a write arrives anywhere. The other one has missed this write, but shows the next one.
async fn a_write_between_two_answers(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let cluster = &stage.cluster;
    cluster.hold(|server, _, _| server == READER);
    cluster.ask([0, 2]);
    let fetching = stage.fetch();
    cluster.deliver(READER, 2, READ).await;
    cluster.hold(|server, replica, message| server == READER || (replica, message) == (0, WRITE));
    assert!(stage.add("missed").await.unwrap());
    cluster.hold(|server, replica, message| server == READER || (replica != 0 && message == WRITE));
    let adding = stage.add("next");
    settle().await;
    // The second read shows it.
    cluster.hold(|server, replica, message| (server, message) == (WRITER, WRITE) && replica != 0);
    cluster.deliver(READER, 0, READ).await;
    let seen = fetching.await.unwrap();
    cluster.release().await;
    assert!(adding.await.unwrap());
    if stage.members().contains(&b"missed"[..]) {
        return true;
    }
    stage.survives("missed", seen).await
}

/// A read of one row repairs this row of a write that still runs. Then somebody reads the whole object.
async fn read_a_part(stage: &Stage, server: &Arc<Server>, pause: Duration) -> bool {
    let cluster = &stage.cluster;
    cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
    let adding = stage.add("torn");
    settle().await;
    cluster.ask([0, 1]);
    look_at_head(&stage.reader).await;
    sleep(pause).await;
    cluster.ask([1, 2]);
    let seen = stage.world.fetch(server).await.unwrap();
    cluster.release().await;
    assert!(adding.await.unwrap());
    stage.survives("torn", seen).await
}

async fn a_part_of_a_write(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    read_a_part(&stage, &stage.reader, Duration::ZERO).await
}

/// The same, but the server that writes also reads.
async fn a_part_of_an_own_write(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    read_a_part(&stage, &stage.writer, Duration::ZERO).await
}

/// The same, but the write is older. It may still be acknowledged.
async fn a_part_of_an_older_write(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    read_a_part(&stage, &stage.reader, SKEW * 2).await
}

/// The same, but the clock of the reader is ahead, so all writes look old to it.
async fn a_reader_whose_clock_is_ahead(precautions: Precautions) -> bool {
    let Some(stage) = Stage::with_reader(precautions, 1, DEADLINE * 2).await else { return true };
    read_a_part(&stage, &stage.reader, Duration::ZERO).await
}

/// A read shows a part of a write. Meanwhile another server learns that the write is complete. It says so in its own write,
/// and the read shows that too.
async fn a_server_that_knows_more(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let cluster = &stage.cluster;
    let third = stage.world.start_server(THIRD, Duration::ZERO).await.unwrap();
    stage.world.add(&third, "base").await.unwrap();
    sleep(DEADLINE * 2).await;
    cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
    let adding = stage.add("torn");
    settle().await;
    cluster.ask([0, 1]);
    look_at_head(&stage.reader).await;
    cluster.ask([1, 2]);
    cluster.hold(|server, replica, message| server == READER || (server, message) == (WRITER, WRITE) && replica != 0);
    let fetching = stage.fetch();
    for replica in [1, 2] {
        cluster.deliver(READER, replica, READ).await;
    }
    cluster.deliver(READER, 2, Message::Repair).await;
    for replica in [1, 2, 1] {
        cluster.deliver(READER, replica, READ).await;
    }
    // The third read has the answer of one replica. Now this replica gets the rest.
    cluster.deliver(WRITER, 1, WRITE).await;
    assert!(adding.await.unwrap());
    cluster.ask([0, 1]);
    stage.world.fetch(&third).await.unwrap();
    stage.world.add(&third, "more").await.unwrap();
    cluster.deliver(READER, 2, READ).await;
    cluster.release().await;
    let seen = fetching.await.unwrap();
    stage.survives("torn", seen).await
}

/// A server reads the heads of a large object before its content.
async fn a_write_between_two_pages(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 300).await;
    let cluster = &stage.cluster;
    cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
    // This member is not on the first page.
    let adding = stage.add("zz");
    settle().await;
    cluster.hold(|server, replica, message| server == READER || (replica != 0 && message == WRITE));
    cluster.ask([0, 1]);
    let fetching = stage.fetch();
    settle().await;
    cluster.ask([1, 2]);
    cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
    for replica in [0, 1] {
        cluster.deliver(READER, replica, READ).await;
    }
    while cluster.held() > 2 {
        cluster.deliver(READER, 1, Message::Repair).await;
    }
    let seen = fetching.await.unwrap();
    cluster.release().await;
    assert!(adding.await.unwrap());
    stage.survives("zz", seen).await
}

/// Two writes of one server arrive in the wrong order.
async fn two_writes_at_once(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let cluster = &stage.cluster;
    cluster.hold(|_, _, message| message == WRITE);
    let first = stage.add("first");
    settle().await;
    let held = cluster.held();
    cluster.hold(|_, replica, message| replica == 2 && message == WRITE);
    let second = stage.add("second");
    settle().await;
    if cluster.held() == held {
        // It waits for its turn.
        cluster.release().await;
        return first.await.unwrap() && second.await.unwrap();
    }
    cluster.ask([0, 1]);
    let seen = stage.fetch().await.unwrap();
    cluster.release().await;
    assert!(first.await.unwrap() && second.await.unwrap());
    stage.survives("first", seen).await
}

/// A server stops after it has drawn a time, and before it writes. Because of its age, the write seems to be complete.
async fn a_write_that_is_late(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 300).await;
    let cluster = &stage.cluster;
    // The name has been written before, so only the object is late.
    assert!(stage.add("more").await.unwrap());
    stage.writer.link.stop(DEADLINE + SKEW * 2);
    let adding = stage.add("zz");
    settle().await;
    cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
    tokio::time::advance(DEADLINE + SKEW * 2).await;
    settle().await;
    cluster.ask([0, 1]);
    cluster.hold(|server, replica, message| server == READER || (replica != 0 && message == WRITE));
    let fetching = stage.fetch();
    settle().await;
    cluster.ask([1, 2]);
    cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
    for replica in [0, 1] {
        cluster.deliver(READER, replica, READ).await;
    }
    while cluster.held() > 2 {
        cluster.deliver(READER, 1, Message::Repair).await;
    }
    let seen = fetching.await.unwrap();
    cluster.release().await;
    if !adding.await.unwrap() {
        // The write was not acknowledged.
        return true;
    }
    stage.survives("zz", seen).await
}

/// A server reads a value, and sleeps until another server has taken its actor. Then it would write a result of the old
/// value.
async fn a_server_that_wakes_up(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    assert!(stage.increment(&stage.writer).await);
    let successor = async {
        sleep(LEASE * 3 / 2).await;
        let successor = stage.start_successor(Duration::ZERO).await;
        assert!(stage.increment(&successor).await && stage.increment(&successor).await);
    };
    let (is_counted, ()) = stage.increment_across(LEASE * 3, successor).await;
    stage.counted().await >= 3 + i128::from(is_counted)
}

/// A write begins before the lease of its server ends. Before the write is complete, another server begins. Its clock may be
/// ahead.
async fn a_write_across_the_end_of_a_lease(precautions: Precautions, begins: [Duration; 2], ahead: Duration) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let cluster = &stage.cluster;
    stage.writer.link.forget_decisions();
    let left = stage.writer.lease_left();
    let [before, after] = begins;
    sleep(left - before).await;
    cluster.hold(|server, _, message| (server, message) == (WRITER, WRITE));
    let first = stage.add("first");
    settle().await;
    sleep(after).await;
    let successor = stage.start_successor(ahead).await;
    stage.world.add(&successor, "second").await.unwrap();
    let seen = stage.fetch().await.unwrap();
    cluster.release().await;
    // A write that is not acknowledged may be lost.
    !first.await.unwrap() || stage.survives("first", seen).await
}

async fn a_write_that_outlives_its_lease(precautions: Precautions) -> bool {
    let begins = [LEASE / 10, LEASE / 10 + SKEW * 3 / 2];
    a_write_across_the_end_of_a_lease(precautions, begins, Duration::ZERO).await
}

/// The clocks of two servers differ. By the clock of the next server, the lease of the last one has ended. By the clock of
/// the last one, it has not.
async fn a_server_that_begins_too_early(precautions: Precautions) -> bool {
    let ahead = SKEW * 2 / 5;
    let begins = [LEASE / 10, LEASE / 10 - ahead / 2];
    a_write_across_the_end_of_a_lease(precautions, begins, ahead).await
}

/// A server takes the actor of a server whose clock was ahead.
async fn a_server_that_follows(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let last = stage.world.start_server(THIRD, SKEW * 2 / 5).await.unwrap();
    assert!(stage.increment(&last).await);
    last.store.leave().await.unwrap();
    let next = stage.world.start_server(THIRD + 1, Duration::ZERO).await.unwrap();
    assert!(stage.increment(&next).await);
    stage.counted().await == 2
}

/// An operator has changed the table of leases by hand, so two servers write as the same actor.
async fn two_servers_as_one_actor(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    // The writer has to renew its lease just now, and then not for some time.
    sleep(SKEW).await;
    let Grant { actor, .. } = stage.writer.store.grant(Time(0)).unwrap();
    stage.cluster.free_slot_of(actor);
    let other = stage.world.start_server(THIRD, Duration::ZERO).await.unwrap();
    assert!(stage.increment(&other).await);
    stage.world.fetch(&stage.writer).await.unwrap();
    // The writer wakes up before it must renew its lease.
    let increment = async { assert!(stage.increment(&other).await) };
    let (is_counted, ()) = stage.increment_across(LEASE / 100, increment).await;
    stage.counted().await >= 2 + i128::from(is_counted)
}

/// A client sends a context with a time in the future.
async fn a_context_from_the_future(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let Grant { actor, .. } = stage.writer.store.grant(Time(0)).unwrap();
    let seen = [Dot { actor, time: Time(1 << 60) }].into_iter().collect();
    stage.world.remove_set(&stage.reader, &seen).await.unwrap();
    sleep(SKEW * 2).await;
    assert!(stage.add("later").await.unwrap());
    stage.world.fetch(&stage.reader).await.unwrap();
    stage.members().contains(&b"later"[..])
}

/// A client disconnects while its put runs.
async fn a_client_that_leaves(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    stage.cluster.hold(|_, _, message| message == WRITE_ENTRY);
    let putting = stage.put(indexed("v"));
    settle().await;
    putting.abort();
    stage.cluster.release().await;
    sleep(LONG).await;
    stage.is_shown().await == stage.is_found().await
}

/// A client writes an object whose name has been deleted. Whoever sees the object must also find it in its bucket.
async fn an_object_that_begins(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    stage.end_object().await;
    stage.cluster.hold(|_, _, message| message == WRITE_NAME);
    let adding = stage.add("again");
    settle().await;
    stage.world.fetch(&stage.reader).await.unwrap();
    let is_shown = !stage.members().is_empty();
    let is_listed = stage.is_listed().await;
    stage.cluster.release().await;
    assert!(adding.await.unwrap());
    is_listed || !is_shown
}

/// A client writes an object again, long after its name was written and deleted.
async fn an_object_that_comes_again(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    stage.end_object().await;
    assert!(stage.add("again").await.unwrap());
    stage.is_listed().await
}

/// An object was deleted long ago.
async fn an_object_that_is_gone(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    stage.end_object().await;
    !stage.is_listed().await
}

/// A server lists a deleted object. Meanwhile another server writes the object again, and relies on the name that it has
/// written before.
async fn a_name_that_is_relied_on(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let seen = stage.world.fetch(&stage.reader).await.unwrap();
    stage.world.remove_all(&stage.writer, &seen).await.unwrap();
    stage.cluster.hold(|_, _, message| message == WRITE);
    let adding = stage.add("again");
    settle().await;
    assert!(!stage.is_listed().await);
    stage.cluster.release().await;
    assert!(adding.await.unwrap());
    stage.is_listed().await
}

/// The same, but the name is old. So the server writes it again between two steps of the listing. The server that has
/// deleted the object could not remove its name.
async fn a_name_that_is_written_anew(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let (world, cluster) = (&stage.world, &stage.cluster);
    cluster.hold(|_, _, message| message == READ_NAME);
    stage.end_object().await;
    cluster.lose_held().await;
    cluster.hold(|server, _, message| (server, message) == (READER, READ) || (server, message) == (WRITER, WRITE));
    let (listing_world, reader) = (world.clone(), stage.reader.clone());
    let listing = tokio::spawn(async move { listing_world.list(&reader, None).await.unwrap() });
    settle().await;
    let adding = stage.add("again");
    settle().await;
    tokio::time::advance(Duration::from_millis(1)).await;
    for replica in [0, 1] {
        cluster.deliver(READER, replica, READ).await;
    }
    assert!(!listing.await.unwrap());
    cluster.release().await;
    assert!(adding.await.unwrap());
    stage.is_listed().await
}

fn indexed(value: &'static str) -> Content {
    Content { value: value.into(), indexes: vec![("t_bin".into(), "x".into())], ..Content::default() }
}

/// Whoever sees a new value must find it by its term.
async fn a_value_that_begins(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    stage.cluster.hold(|_, _, message| message == WRITE_ENTRY);
    let putting = stage.put(indexed("v"));
    settle().await;
    let is_right = !stage.is_shown().await || stage.is_found().await;
    stage.cluster.release().await;
    assert!(putting.await.unwrap());
    is_right
}

/// Whoever still sees an old value must find it by its term too.
async fn a_value_that_ends(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    assert!(stage.put(indexed("old")).await.unwrap());
    stage.cluster.hold(|_, _, message| message == WRITE);
    let replacing = stage.put(Content { value: "new".into(), ..Content::default() });
    settle().await;
    let is_found = stage.is_found().await;
    stage.cluster.release().await;
    assert!(replacing.await.unwrap());
    is_found && !stage.is_found().await
}

/// A put times out, and its server cannot finish it. It succeeds after a later put has failed.
async fn a_put_that_comes_to_light(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    stage.cluster.hold(|_, _, message| message == WRITE);
    assert!(!stage.put(indexed("late")).await.unwrap());
    let rejection = DatabaseError::Refused { reason: "no".to_owned() };
    stage.writer.link.fail(move |call| matches!(call, Call::Write(..)).then(|| rejection.clone()));
    sleep(TIDYING * 2).await;
    stage.writer.link.fail(|_| None);
    stage.cluster.hold(|_, replica, message| replica != 0 && message == WRITE_ENTRY);
    assert!(!stage.put(indexed("fails")).await.unwrap());
    stage.cluster.hold(|_, _, _| false);
    sleep(DEADLINE).await;
    stage.cluster.release().await;
    assert!(stage.is_shown().await);
    sleep(LONG).await;
    stage.is_found().await
}

/// The put of a later value with the same term fails.
async fn a_put_that_fails(precautions: Precautions) -> bool {
    let stage = Stage::set(precautions, 1).await;
    assert!(stage.put(indexed("stays")).await.unwrap());
    stage.cluster.hold(|_, replica, message| replica != 0 && message == WRITE_ENTRY);
    let (world, none) = (&stage.world, CausalContext::new());
    assert!(world.put(&stage.writer, indexed("fails"), &none, true).await.is_err());
    stage.cluster.release().await;
    sleep(LONG).await;
    stage.is_found().await
}

/// An update adds a member and increments the counter, but reaches only one replica. Then its server increments again,
/// or crashes and is replaced by another. The member must not appear without the first increment.
async fn an_update_on_one_replica(precautions: Precautions, crashes: bool) -> bool {
    let stage = Stage::set(precautions, 1).await;
    let mut update = set(SetOperation { adds: vec!["half".into()], removes: Vec::new() });
    update.updates.extend(increment(1).updates);
    stage.cluster.hold(|_, replica, message| replica < 2 && message == WRITE);
    assert!(stage.world.update(&stage.writer, update, None).await.is_err());
    stage.writer.link.stop(if crashes { LONG } else { Duration::ZERO });
    stage.cluster.lose_held().await;
    stage.cluster.release().await;
    sleep(LEASE * 2).await;
    let next = match crashes {
        true => stage.world.start_server(THIRD, Duration::ZERO).await.unwrap(),
        false => stage.writer.clone(),
    };
    assert!(stage.increment(&next).await);
    stage.cluster.repair();
    stage.counted().await == 2
}

/// Plays a schedule that fails without a precaution. Returns whether it succeeds.
async fn goes_well(without: Precaution, precautions: Precautions) -> bool {
    match without {
        Precaution::Turns => two_writes_at_once(precautions).await,
        Precaution::TurnsAreKept => a_client_that_leaves(precautions).await,
        Precaution::Deadline => a_write_that_is_late(precautions).await,
        Precaution::SecondLook => a_write_between_two_answers(precautions).await,
        Precaution::Completeness => a_part_of_a_write(precautions).await,
        Precaution::OwnWritesEnd => a_part_of_an_own_write(precautions).await,
        Precaution::Age => a_part_of_an_older_write(precautions).await,
        Precaution::ToldBefore => a_server_that_knows_more(precautions).await,
        Precaution::LeaseToWrite => a_server_that_wakes_up(precautions).await,
        Precaution::LeaseToAcknowledge => a_write_that_outlives_its_lease(precautions).await,
        Precaution::LeaseIsOver => a_server_that_begins_too_early(precautions).await,
        Precaution::LeaseGoesOn => a_server_that_follows(precautions).await,
        Precaution::NothingOfTheFuture => a_context_from_the_future(precautions).await,
        Precaution::RightTime => a_reader_whose_clock_is_ahead(precautions).await,
        Precaution::OneServerAnActor => two_servers_as_one_actor(precautions).await,
        Precaution::NamesFirst => an_object_that_begins(precautions).await,
        Precaution::NamesAreRenewed => an_object_that_comes_again(precautions).await,
        Precaution::NamesAreMarked => an_object_that_is_gone(precautions).await,
        Precaution::LateCleaning => a_name_that_is_relied_on(precautions).await,
        Precaution::ExactCleaning => a_name_that_is_written_anew(precautions).await,
        Precaution::EntriesFirst => a_value_that_begins(precautions).await,
        Precaution::OldEntriesLast => a_value_that_ends(precautions).await,
        Precaution::LateUndoing => a_put_that_comes_to_light(precautions).await,
        Precaution::UndoingSparesLiving => a_put_that_fails(precautions).await,
        Precaution::DoubtsEnd => an_update_on_one_replica(precautions, false).await,
        Precaution::ActorsRest => an_update_on_one_replica(precautions, true).await,
        Precaution::MarkersReplace => conditions::stock_after_late_write(precautions, true).await == 0,
        Precaution::IntentsFirst => conditions::stock_after_late_write(precautions, false).await == 0,
        Precaution::PagesAgree => promises::reads_between_updates_are_atomic(precautions).await,
    }
}

#[tokio::test(start_paused = true)]
async fn each_precaution_is_needed() {
    let mut wrong = Vec::new();
    for precaution in Precaution::ALL {
        if !goes_well(precaution, Precautions::default()).await {
            wrong.push((precaution, "with it the schedule goes wrong too"));
        }
        if goes_well(precaution, Precautions::without(precaution)).await {
            wrong.push((precaution, "without it the schedule goes well too"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_write_between_two_pages_is_not_taken_for_seen() {
    assert!(a_write_between_two_pages(Precautions::default()).await);
    assert!(!a_write_between_two_pages(Precautions::without(Precaution::Completeness)).await);
}

#[tokio::test(start_paused = true)]
async fn a_reader_waits_for_the_rest_of_a_write_whatever_later_writes_have_ended() {
    for members in [1, 300] {
        let stage = Stage::set(Precautions::default(), members).await;
        let writer = stage.world.start_server_with(THIRD, Duration::ZERO, |options| options.turns = 1 << 16);
        let (cluster, world, writer) = (&stage.cluster, &stage.world, writer.await.unwrap());
        cluster.hold(|_, replica, message| replica != 0 && message == WRITE);
        let reading = async {
            settle().await;
            cluster.hold(|_, _, _| false);
            cluster.ask([0, 1]);
            look_at_head(&stage.reader).await;
            cluster.ask([1, 2]);
            let presence = |dot| Cell {
                key: CellKey { path: Path::root(), element: Element::Presence },
                dot,
                payload: Payload::Mark,
            };
            let later = |_, dot| Some(Delta { dot, puts: vec![presence(dot)], floors: Vec::new() });
            world.write(&writer, &ObjectName { key: "other".into(), ..name() }, Vec::new(), later).await.unwrap();
            let fetching = stage.fetch();
            sleep(DEADLINE / 2).await;
            assert!(!fetching.is_finished());
            cluster.release().await;
            fetching.await.unwrap()
        };
        let (added, seen) = tokio::join!(world.add(&writer, "zz"), reading);
        added.unwrap();
        assert!(stage.members().contains(&b"zz"[..]));
        world.remove_set(&stage.reader, &seen).await.unwrap();
        world.fetch(&stage.reader).await.unwrap();
        assert_eq!(stage.members(), BTreeSet::new());
    }
}

/// One replica misses the removal of a member. It is not repaired before the others have purged the tombstone.
#[tokio::test(start_paused = true)]
async fn a_removed_member_returns_where_nothing_is_repaired_in_time() {
    for is_repaired in [true, false] {
        let stage = Stage::set(Precautions::default(), 1).await;
        let seen = stage.world.fetch(&stage.reader).await.unwrap();
        stage.cluster.hold(|_, replica, message| replica == 2 && message == WRITE);
        stage.world.remove_set(&stage.writer, &seen).await.unwrap();
        stage.cluster.lose_held().await;
        if is_repaired {
            stage.cluster.repair();
        }
        stage.cluster.forget_deletions();
        stage.cluster.ask([1, 2]);
        stage.world.fetch(&stage.reader).await.unwrap();
        assert_eq!(stage.members().is_empty(), is_repaired);
    }
}

/// The next value lists the values that it has replaced.
#[tokio::test(start_paused = true)]
async fn a_replaced_value_does_not_return_where_nothing_is_repaired() {
    let stage = Stage::set(Precautions::default(), 1).await;
    let put = async |server, value: &'static str| {
        let content = Content { value: value.into(), ..Content::default() };
        stage.world.put(server, content, &CausalContext::new(), false).await.unwrap();
    };
    put(&stage.writer, "old").await;
    stage.cluster.hold(|_, replica, message| replica == 2 && message == WRITE);
    put(&stage.reader, "new").await;
    stage.cluster.lose_held().await;
    stage.cluster.forget_deletions();
    stage.cluster.ask([1, 2]);
    assert_eq!(stage.values().await, ["new"]);
}

#[tokio::test(start_paused = true)]
async fn of_two_conditional_puts_at_two_servers_one_succeeds_if_they_claim_the_object() {
    for claims in [true, false] {
        let world = World::new(Cluster::new(Network::ByHand, 1), Precautions::default(), true);
        let mut servers = Vec::new();
        for number in 0..2 {
            servers.push(world.start_server_with(number, Duration::ZERO, |o| o.claims = claims).await.unwrap());
        }
        // Both servers read before one of them writes.
        world.cluster.hold(|_, _, message| message == WRITE);
        let putting: Vec<_> = servers
            .iter()
            .map(|server| {
                let (world, server) = (world.clone(), server.clone());
                tokio::spawn(async move { world.put_first(&server, "v").await.unwrap() })
            })
            .collect();
        settle().await;
        world.cluster.release().await;
        let mut put = 0;
        for putting in putting {
            put += usize::from(putting.await.unwrap());
        }
        assert_eq!(put, if claims { 1 } else { 2 });
    }
}
