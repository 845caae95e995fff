//! The stores on which the tests of the contract run.

use std::time::Duration;

use crate::store::cassandra::{CassandraOptions, CassandraStore};

use super::support::ACTOR;
use crate::tests::cassandra_sim::cluster::{Cluster, Network, ServerLink, TestClock};

/// How many writes may wait at the same time.
pub const MANY_WRITES: usize = 5_000;

/// Makes a test of each function for each store.
macro_rules! suite {
    ($($name:ident)*) => {
        // This store waits in each call.
        mod slow {
            $(#[tokio::test]
            async fn $name() {
                super::$name(&crate::tests::store::slow::SlowStore::new(super::ACTOR)).await;
            })*
        }

        mod embedded {
            $(#[tokio::test]
            async fn $name() {
                let dir = tempfile::tempdir().unwrap();
                super::$name(&super::open(dir.path())).await;
            })*
        }

        // With the usual limits, small objects are one row.
        mod embedded_packed {
            $(#[tokio::test]
            async fn $name() {
                let dir = tempfile::tempdir().unwrap();
                super::$name(&super::open_packed(dir.path())).await;
            })*
        }
    };
}
pub(crate) use suite;

/// The same for a store into which several servers write.
macro_rules! suite_of_many_writers {
    ($($name:ident)*) => {
        // The time of the test is that of its clock.
        mod cassandra {
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::$name(&crate::tests::store::suites::open_cassandra().await).await;
            })*
        }
    };
}
pub(crate) use suite_of_many_writers;

/// A store over a database that loses no time, whose server writes as [`ACTOR`].
pub async fn open_cassandra() -> CassandraStore {
    let cluster = Cluster::new(Network::Calm, 0);
    let clock = TestClock::new(tokio::time::Instant::now(), Duration::ZERO);
    // The actor of the first slot comes from the number of the process.
    let options = CassandraOptions { turns: 1 << 4, ..CassandraOptions::new(u128::from(ACTOR.0) << 32) };
    CassandraStore::open(ServerLink::new(&cluster, 0, Duration::ZERO), clock, options).await.unwrap()
}
