//! Tests a plain value that servers overwrite again and again.

use std::sync::Arc;
use std::time::Duration;

use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::dot::Time;
use crate::domain::selection::Selection;
use crate::store::Objects;
use crate::store::cassandra::Precautions;
use crate::store::cassandra::database::{Change, Consistency, Database, DatabaseError, Mutation, Part, Slice, Table};
use crate::support::receipt::{Receipt, StoreError};
use bytes::Bytes;
use tokio::time::sleep;

use super::cluster::{Cluster, Network};
use super::data::bytes_of;
use super::world::{DEMAND, Server, World, name};

const LARGE: usize = 100_000;
const MINUTE: Duration = Duration::from_secs(60);

async fn start() -> (Arc<World>, [Arc<Server>; 2]) {
    let world = World::new(Cluster::new(Network::Calm, 1), Precautions::default(), true);
    let start = async |number| world.start_server(number, Duration::ZERO).await.unwrap();
    let servers = [start(0).await, start(1).await];
    (world, servers)
}

async fn put(world: &World, server: &Server, byte: u8, size: usize) {
    sleep(Duration::from_millis(10)).await;
    let content = Content { value: vec![byte; size].into(), ..Content::default() };
    world.put(server, content, &CausalContext::new(), false).await.unwrap();
}

async fn get(server: &Server) -> Result<Vec<Bytes>, StoreError> {
    let seen = server.store.read(&name(), &Selection::values(), DEMAND, &mut Receipt::default()).await?;
    Ok(seen.cells.siblings().map(|(_, content)| content.value.clone()).collect())
}

fn large_values_stored(world: &World) -> usize {
    bytes_of(&world.cluster.object().rows()) / LARGE
}

#[tokio::test(start_paused = true)]
async fn servers_that_take_turns_leave_no_dead_rows() {
    let (world, servers) = start().await;
    for round in 0..100 {
        put(&world, &servers[usize::from(round % 2)], round, 1).await;
        assert_eq!(get(&servers[0]).await.unwrap(), [vec![round]]);
    }
    assert_eq!(world.cluster.object().stored_rows(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_slower_than_the_writer_gets_a_whole_large_value() {
    let (world, [writer, reader]) = start().await;
    put(&world, &writer, 0, LARGE).await;
    reader.link.delay_reads(Duration::from_millis(50));
    let writing = async {
        for round in 1..200 {
            put(&world, &writer, round, LARGE).await;
        }
    };
    let values = tokio::select! {
        () = writing => panic!("the reader starves"),
        values = get(&reader) => values.unwrap(),
    };
    assert!(values == [vec![values[0][0]; LARGE]]);
    sleep(MINUTE).await;
    assert_eq!(large_values_stored(&world), 1);
}

#[tokio::test(start_paused = true)]
async fn a_value_is_damaged_only_if_it_stays_without_its_chunks() {
    let (world, [writer, reader]) = start().await;
    put(&world, &writer, 0, LARGE).await;
    reader.link.delay_reads(Duration::from_millis(50));
    // A check deletes replaced chunks at once, as a server of 0.2.0 does.
    let writing = async {
        for round in 1..=200 {
            put(&world, &writer, round, LARGE).await;
            writer.store.check().await.unwrap();
        }
    };
    assert!(tokio::join!(writing, get(&reader)).1.unwrap() == [vec![200; LARGE]]);

    let partition = writer.link.partitions(Table::Objects, None).await.unwrap().0.remove(0);
    let changes = vec![Change::Delete { rows: Slice::of(vec![Part::Number(3)]), time: Time(u64::MAX) }];
    writer.link.write(&Mutation { partition, changes }, Consistency::Quorum, MINUTE).await.unwrap();
    assert_eq!(get(&reader).await, Err(StoreError::Damaged { what: "large value" }));
}

#[tokio::test(start_paused = true)]
async fn replaced_chunks_go_with_a_stop_and_after_a_crash_with_a_check_or_the_next_write() {
    for (then, left) in [("stop", 1), ("check", 1), ("write", 0)] {
        let (world, [one, other]) = start().await;
        put(&world, &one, 0, LARGE).await;
        put(&world, &other, 1, LARGE).await;
        if then != "stop" {
            other.link.fail(|_| Some(DatabaseError::Unavailable { wanted: 1, had: 0 }));
            sleep(MINUTE).await;
        }
        assert_eq!(large_values_stored(&world), 2);
        match then {
            "stop" => other.store.leave().await.unwrap(),
            "check" => assert_eq!(one.store.check().await.unwrap().objects, 1),
            _ => put(&world, &one, 2, 1).await,
        }
        assert_eq!(large_values_stored(&world), left, "{then}");
    }
}
