//! Tests that a check finds differences between objects, their names and their index entries, and repairs them.

use std::sync::Arc;
use std::time::Duration;

use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::dot::Time;
use crate::store::cassandra::database::{Change, Consistency, Database, Mutation, Part, Partition, Slice, Table};
use crate::store::cassandra::{Checked, Precautions};
use bytes::Bytes;

use super::cluster::{Cluster, Network};
use super::world::{Server, World, name};

const MINUTE: Duration = Duration::from_secs(60);

async fn put(world: &World, server: &Server, term: &'static str) {
    let content = Content { value: "v".into(), indexes: vec![("t_bin".into(), term.into())], ..Content::default() };
    world.put(server, content, &CausalContext::new(), false).await.unwrap();
}

/// Changes a partition like a failure that has lost or left rows.
async fn change(server: &Server, table: Table, more: Vec<Part>, changes: Vec<Change>) {
    let bucket = name().bucket;
    let key = [bucket.bucket_type, bucket.bucket].map(Part::Blob).into_iter().chain(more).collect();
    let mutation = Mutation { partition: Partition { table, key }, changes };
    server.link.write(&mutation, Consistency::Quorum, MINUTE).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_check_repairs_names_and_index_entries() {
    let world = World::new(Cluster::new(Network::Calm, 1), Precautions::default(), true);
    let server: Arc<Server> = world.start_server(0, Duration::ZERO).await.unwrap();
    put(&world, &server, "x").await;
    let whole = Checked { objects: 1, entries: 1, ..Checked::default() };
    assert_eq!(server.store.check().await.unwrap(), whole);

    let shard = Part::Number(0);
    let index = || vec![Part::Blob("t_bin".into()), shard.clone()];
    let now = Time(u64::try_from(MINUTE.as_micros()).unwrap());
    let delete = |row: &'static str| Change::Delete { rows: Slice::of(vec![Part::Blob(row.into())]), time: now };
    // Another value had this entry.
    let left_over = Change::Put {
        row: vec![Part::Blob("y".into()), Part::Blob("k".into()), Part::Number(5)],
        columns: [Some(Bytes::new()), None],
        time: Time(1),
    };
    change(&server, Table::Names, vec![shard.clone()], vec![delete("k")]).await;
    change(&server, Table::Terms, index(), vec![left_over]).await;
    assert!(!world.list(&server, None).await.unwrap());
    assert!(world.list(&server, Some("y".into())).await.unwrap());

    // The name was deleted at a later time than now, so it can be written again only after that.
    tokio::time::sleep(MINUTE * 2).await;
    let found = server.store.check().await.unwrap();
    assert_eq!(found, Checked { objects: 1, names_missing: 1, entries: 2, entries_left_over: 1, ..whole });
    assert!(world.list(&server, None).await.unwrap());
    assert!(!world.list(&server, Some("y".into())).await.unwrap());
    assert_eq!(server.store.check().await.unwrap(), whole);

    // An entry that was lost is written again with the time of its value.
    world.cluster.lose(Table::Terms);
    assert!(!world.list(&server, Some("x".into())).await.unwrap());
    assert_eq!(server.store.check().await.unwrap(), Checked { entries_missing: 1, ..whole });
    assert!(world.list(&server, Some("x".into())).await.unwrap());
}
