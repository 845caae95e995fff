//! The client's side of Backup: copies all maps to a standby, and then sends each change.
//!
//! Each partition has a stream. Changes are sent in order, once they are on disk here. The standby answers a request
//! when everything up to it is on disk there.
//!
//! The store remembers the position of each standby, so the next feed goes on from there. In some cases the standby is
//! first compared key by key: if it is new, was emptied, or has missed removals that this server has forgotten. A
//! backup that is not an Ombak server cannot be compared, so it gets all changes again.

mod compare;
mod connect;
mod error;
mod follow;
mod options;
mod progress;
mod stream;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::compare::Comparison;
pub(in crate::api::grpc) use self::connect::{Connector, Standby};
use self::error::Lost;
use self::follow::{Acknowledged, Follower};
use self::progress::Progress;
use self::stream::BackupStream;
use crate::api::grpc::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use crate::engine::atomix::{Maps, StandbyMark};
use crate::support::telemetry::task::Tasks;

pub(crate) use self::error::FeedError;
pub use self::options::{FeedLogin, FeedOptions};
pub use self::progress::{FeedPhase, FeedProgress, Tell};

/// The shortest and the longest pause between two attempts to reach a standby.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The shortest time between two writes of the standby's position.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the progress is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Copies maps to a standby until it is dropped. When the connection is lost, it starts again.
///
/// # Errors
/// When another attempt would not help.
pub async fn feed(maps: Maps, mut options: FeedOptions, tell: Tell<'_>) -> Result<Infallible, FeedError> {
    let connector = Connector::new(&options)?;
    let mut progress = Progress { now: FeedProgress::default(), tell };
    let mut pause = PAUSE_MIN;
    loop {
        let began = Instant::now();
        let Err(lost) = attempt(&maps, &mut options, &connector, &mut progress).await;
        let problem = match lost {
            Lost::ForGood(error) => return Err(error),
            Lost::ForNow(problem) => problem,
        };
        tracing::info!(to = %options.to, %problem, "lost the connection to a standby");
        progress.change(|progress| {
            progress.phase = FeedPhase::Connecting;
            progress.problem = Some(problem);
        });
        if began.elapsed() > PAUSE_MAX {
            pause = PAUSE_MIN;
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Copies maps over one connection, until that is lost.
async fn attempt(
    maps: &Maps,
    options: &mut FeedOptions,
    connector: &Connector,
    progress: &mut Progress<'_>,
) -> Result<Infallible, Lost> {
    // The standby must get all writes that clients have seen before the feed began.
    maps.settle().await?;
    let standby = connector.connect().await.map_err(Lost::ForNow)?;
    let mut streams = Vec::new();
    for partition in maps.partitions().all() {
        streams.push(BackupStream::open(standby.clone(), partition).await?);
    }
    // All streams lead to the same server.
    let node = streams.first().map_or(0, |stream| stream.node);
    if node == maps.node() {
        return Err(Lost::ForGood(FeedError::Itself));
    }
    compare::adopt(maps, &standby, node, options.replace).await?;
    // A later attempt may reach another server, or one that has taken over.
    options.replace = false;
    if maps.is_new_to(&options.to, node).await? {
        compare::refuse_if_ahead(maps, &standby).await?;
    }
    // These are read before the comparison, which finds the forgotten removals. Only a backup that is not an Ombak
    // server keeps such keys.
    let forgotten: Vec<u64> = maps.partitions().all().map(|partition| maps.forgotten_to(partition)).collect();
    let mark = maps.standby_mark(&options.to).await?.filter(|mark| mark.node == node && !options.compare_all);
    let entries = Arc::new(AtomicU64::new(progress.now.acknowledged));
    let positions = match mark {
        Some(mark) => mark.positions,
        None => compare(maps, &standby, &mut streams, &entries, progress).await?,
    };
    options.compare_all = false;

    let acknowledged =
        Arc::new(Acknowledged { positions: positions.iter().copied().map(AtomicU64::new).collect(), entries });
    let mut followers = Tasks::new();
    for ((stream, sent), forgotten_to) in streams.into_iter().zip(positions).zip(forgotten) {
        let (maps, acknowledged) = (maps.clone(), acknowledged.clone());
        let follower = Follower { maps, stream, sent, forgotten_to, acknowledged, in_flight: VecDeque::new() };
        followers.spawn("a follower of a partition", follower.run());
    }
    tokio::select! {
        never = keep_marks(maps, &options.to, node, &acknowledged, progress) => never,
        ended = followers.next() => Err(match ended {
            Some(Ok(Err(lost))) => lost,
            _ => Lost::stream_ended(),
        }),
    }
}

/// Compares all keys. Returns, for each partition, the position after which changes must still be sent.
async fn compare(
    maps: &Maps,
    standby: &Standby,
    streams: &mut [BackupStream],
    acknowledged: &AtomicU64,
    progress: &mut Progress<'_>,
) -> Result<Vec<u64>, Lost> {
    progress.change(|progress| {
        let acknowledged = progress.acknowledged;
        *progress = FeedProgress { phase: FeedPhase::Comparing, acknowledged, ..FeedProgress::default() };
    });
    let keys = maps.key_count().await?;
    progress.change(|progress| progress.keys = keys);
    let mut positions = Vec::new();
    for stream in streams {
        let standby = StandbyServiceClient::new(standby.clone());
        let comparison = Comparison { maps, standby, stream, acknowledged, progress };
        positions.push(comparison.run().await?);
    }
    Ok(positions)
}

/// Reports the progress, and stores the position of the standby.
async fn keep_marks(
    maps: &Maps,
    to: &str,
    node: u64,
    acknowledged: &Acknowledged,
    progress: &mut Progress<'_>,
) -> Result<Infallible, Lost> {
    let mut stored: Option<StandbyMark> = None;
    let mut store_at = Instant::now();
    loop {
        let positions: Vec<u64> =
            acknowledged.positions.iter().map(|position| position.load(Ordering::Acquire)).collect();
        let synced = maps.partitions().all().map(|partition| *maps.synced_position(partition).borrow());
        let behind: u64 = synced.zip(&positions).map(|(synced, &position)| synced.saturating_sub(position)).sum();
        let mark = StandbyMark { node, positions };
        // The caller may end the feed as soon as the progress says that the standby has everything. So the position is
        // stored before that is reported.
        let has_come = behind == 0 && stored.as_ref().is_none_or(|stored| stored.positions != mark.positions);
        if has_come || (store_at <= Instant::now() && stored.as_ref() != Some(&mark)) {
            maps.put_standby_mark(to, &mark).await?;
            stored = Some(mark);
            store_at = Instant::now() + MARK_INTERVAL;
        }
        progress.change(|progress| {
            progress.phase = FeedPhase::Following;
            progress.acknowledged = acknowledged.entries.load(Ordering::Acquire);
            progress.behind = behind;
            progress.problem = None;
        });
        sleep(PROGRESS_INTERVAL).await;
    }
}
