//! Tests how many requests and rows an operation needs. This must not depend on the size of the object.

use std::sync::Arc;
use std::time::Duration;

use crate::domain::cell::Element;
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::datatype::SetOperation;
use crate::domain::selection::Selection;
use crate::store::Objects;
use crate::store::cassandra::Precautions;
use crate::support::join::try_join_all;
use crate::support::receipt::Receipt;
use crate::tests::store::support::bucket;
use bytes::Bytes;

use super::cluster::{Cluster, Network, Traffic};
use super::front::Front;
use super::world::{DEMAND, Server, World, increment, name, set};

/// How many members are written or removed at the same time.
const TOGETHER: usize = 10_000;

async fn start() -> (Arc<World>, Arc<Server>) {
    let world = World::new(Cluster::new(Network::Calm, 1), Precautions::default(), true);
    let server = world.start_server(0, Duration::ZERO).await.unwrap();
    (world, server)
}

fn members(from: usize, to: usize) -> Vec<Bytes> {
    (from..to).map(|number| format!("member-{number:07}").into()).collect()
}

async fn add(world: &World, server: &Server, from: usize, to: usize) {
    for from in (from..to).step_by(TOGETHER) {
        let adds = members(from, (from + TOGETHER).min(to));
        world.update(server, set(SetOperation { adds, removes: Vec::new() }), None).await.unwrap();
    }
}

/// The costs of adding a member, of removing one with a context and without, and of incrementing a counter.
async fn costs(world: &World, server: &Server, context: &CausalContext) -> [Traffic; 4] {
    let one = |adds: &[&'static str], removes: &[&'static str]| {
        let of = |members: &[&'static str]| members.iter().map(|member| Bytes::from(*member)).collect();
        set(SetOperation { adds: of(adds), removes: of(removes) })
    };
    server.link.take_traffic();
    world.update(server, one(&["new"], &[]), None).await.unwrap();
    let added = server.link.take_traffic();
    world.update(server, one(&[], &["member-0000001"]), Some(context)).await.unwrap();
    let removed = server.link.take_traffic();
    world.update(server, one(&[], &["member-0000002"]), None).await.unwrap();
    let removed_blindly = server.link.take_traffic();
    world.update(server, increment(1), None).await.unwrap();
    [added, removed, removed_blindly, server.link.take_traffic()]
}

#[tokio::test(start_paused = true)]
async fn an_update_of_a_set_costs_the_same_at_any_size() {
    let (world, server) = start().await;
    add(&world, &server, 0, 1_000).await;
    let context = world.fetch(&server).await.unwrap();
    let small = costs(&world, &server, &context).await;
    assert_eq!((small[0].requests, small[0].rows_read), (1, 0), "{small:?}");
    add(&world, &server, 1_000, crate::tests::sized(20_000, 1_000_000)).await;
    let large = costs(&world, &server, &context).await;
    for (small, large) in small.iter().zip(&large) {
        let counts = |traffic: &Traffic| [traffic.requests, traffic.rows_read, traffic.changes];
        assert!(
            counts(small).iter().zip(counts(large)).all(|(small, large)| large <= small * 2),
            "{small:?} {large:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_stops_scanning_an_object_from_which_many_different_members_were_removed() {
    for (step, is_scanned) in [(0, true), (100, false)] {
        let (world, server) = start().await;
        add(&world, &server, 9000, 9010).await;
        for from in (0..20).map(|round| round * step) {
            add(&world, &server, from, from + 100).await;
            let removes = members(from, from + 100);
            world.update(&server, set(SetOperation { adds: Vec::new(), removes }), None).await.unwrap();
        }
        server.link.take_traffic();
        world.update(&server, increment(1), None).await.unwrap();
        // The ten live members lie behind the tombstones.
        assert_eq!(server.link.take_traffic().rows_read > 10, is_scanned);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "stress test, run by `.ci/run nightly`"]
async fn a_set_is_read_from_which_very_many_members_were_removed() {
    const REMOVED: usize = 120_000;
    let (world, server) = start().await;
    add(&world, &server, 0, REMOVED).await;
    let seen = world.fetch(&server).await.unwrap();
    for from in (0..REMOVED).step_by(TOGETHER) {
        let removes = members(from, from + TOGETHER);
        world.update(&server, set(SetOperation { adds: Vec::new(), removes }), Some(&seen)).await.unwrap();
    }
    add(&world, &server, REMOVED, REMOVED + 10).await;
    world.fetch(&server).await.unwrap();
    let shown = {
        let book = world.book();
        let cells = &book.shown.last().unwrap().cells;
        let member =
            |element: &Element| if let Element::Member(member) = element { Some(member.clone()) } else { None };
        cells.iter().filter_map(|cell| member(&cell.key.element)).collect::<Vec<_>>()
    };
    assert_eq!(shown, members(REMOVED, REMOVED + 10));
    // Only the first read meets the limit of the database, and an update does not pass the deletions.
    assert_eq!(server.link.take_traffic().reads_failed, 1);
    world.fetch(&server).await.unwrap();
    assert_eq!(server.link.take_traffic().reads_failed, 0);
    world.update(&server, increment(1), None).await.unwrap();
    let traffic = server.link.take_traffic();
    assert!(traffic.reads_failed == 0 && traffic.rows_read < 5, "{traffic:?}");
}

#[tokio::test(start_paused = true)]
async fn a_put_reads_no_large_value_that_it_replaces() {
    let (world, server) = start().await;
    let large = || Content { value: vec![b'v'; 50 * 1024 * 1024].into(), ..Content::default() };
    world.put(&server, large(), &CausalContext::new(), false).await.unwrap();
    server.link.take_traffic();
    world
        .put(&server, Content { value: "v".into(), ..Content::default() }, &CausalContext::new(), false)
        .await
        .unwrap();
    let traffic = server.link.take_traffic();
    assert!(traffic.bytes_read < 1_000, "{traffic:?}");
    // The value itself is complete.
    world.put(&server, large(), &CausalContext::new(), false).await.unwrap();
    let seen = server.store.read(&name(), &Selection::values(), DEMAND, &mut Receipt::default()).await.unwrap();
    let values: Vec<_> = seen.cells.siblings().map(|(_, content)| content.value.clone()).collect();
    assert_eq!(values, [large().value]);
}

#[tokio::test(start_paused = true)]
async fn concurrent_first_updates_of_a_bucket_write_its_mark_once() {
    let Front { link, engine, .. } = &Front::start(Network::Calm).await;
    link.delay_writes(Duration::from_millis(1));
    let changes = async |name, clients| {
        let bucket = bucket(name);
        link.take_traffic();
        try_join_all((0..clients).map(|_| engine.mark(&bucket, b'R'))).await.unwrap();
        link.take_traffic().changes
    };
    let (alone, together) = (changes("a", 1).await, changes("b", 100).await);
    assert!((1..=alone).contains(&together), "{together} changes, but {alone} for one client");
}
