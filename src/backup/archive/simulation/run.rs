//! Runs one schedule on a new cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::cluster::Cluster;
use super::world::{RunOutcome, World};

const SCHEDULE_TIME_MAX: Duration = Duration::from_secs(600);

type Schedule<'a> = dyn Fn(Arc<Cluster>) -> LocalBoxFuture<'static, Result<(), String>> + 'a;

/// Without `has_exclusive_create`, the seed chooses the kind of storage.
pub(super) fn run(
    seed: u64,
    has_exclusive_create: Option<bool>,
    is_traced: bool,
    schedule: &Schedule<'_>,
) -> RunOutcome {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(async {
        let world = World::new(seed, has_exclusive_create, is_traced);
        let cluster = Cluster::start(&world).await;
        let verdict =
            timeout(SCHEDULE_TIME_MAX, schedule(cluster.clone())).await.unwrap_or(Err("a command hangs".to_owned()));
        cluster.ledger.lock().check_lossless_promotions(&world);
        verdict.unwrap_or_else(|violation| world.require(false, &violation));
        // A machine and its task refer to each other.
        cluster.hosts.iter().for_each(|host| host.kill());
        std::mem::take(&mut *world.outcome.lock())
    })
}
