//! Compactions, and disks that fill and are freed.

use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use super::health::{self, CALM_RUNS_MAX, Metrics};
use crate::clients::Outcome;
use crate::disk::files_bytes;
use crate::model::MIB;
use crate::program::Place;
use crate::round::{Round, TICK};
use crate::settings::scaled;
use crate::support::PATIENCE;

/// A write that has met the full disk may fail a moment after there is room again.
const SETTLING: Duration = Duration::from_secs(2);

pub fn compact(round: &Round, place: &Place, _: &mut Rng) -> Outcome {
    let began = Instant::now();
    match place.run(&["compact"]) {
        Err(failure) if !round.tight_disk.any_since(began) => Err(failure),
        _ => Ok(()),
    }
}

/// Takes all room for a while. Afterwards the server must take writes again by itself.
pub fn fill_disk(round: &Round, _: &Place, random: &mut Rng) -> Outcome {
    let disk = round.disk.lock().unwrap();
    let _spell = round.full_disk.begin();
    let ballast = disk.as_ref().unwrap().fill(MIB as u64, random.u64(1..64) * MIB as u64);
    let (end, takes_all) =
        (Instant::now() + Duration::from_millis(random.u64(500..scaled(4000, 10_000))), random.bool());
    while Instant::now() < end && round.sleep(TICK) {
        if takes_all {
            ballast.take_the_rest();
        }
    }
    drop(ballast);

    let (mut freed, mut refused) = (Instant::now(), Instant::now());
    while refused.elapsed() < SETTLING && !round.has_failed() {
        match round.place().map(|place| (health::probe(&place), health::is_ready(&place))) {
            Some((Ok(()), Ok(true))) => {}
            Some(answers) => {
                assert!(freed.elapsed() < PATIENCE, "writes do not resume on a disk with room: {answers:?}");
                refused = Instant::now();
            }
            None => (freed, refused) = (Instant::now(), Instant::now()),
        }
        thread::sleep(5 * TICK);
    }
    Ok(())
}

/// Leaves room for the log and the flushes, and gives back all that these take. So only a merge can fill the disk, and
/// nothing excuses a refused write.
pub fn tighten_disk(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let disk = round.disk.lock().unwrap();
    let taken = |metrics: &Metrics| {
        metrics.get("ombak_store_flushed_bytes_total") as u64 + files_bytes(&place.data_dir.join("log"))
    };
    let first = Metrics::of(place)?;
    // Writes cannot do without a merge for ever. And after one, readers may keep the old tables beside the new ones.
    let may_go_on = |metrics: &Metrics| {
        let merged = "ombak_store_merged_bytes_total";
        metrics.get("ombak_store_new_runs") <= CALM_RUNS_MAX && metrics.get(merged) == first.get(merged)
    };
    if !may_go_on(&first) {
        return Ok(());
    }
    let _spell = round.tight_disk.begin();
    // Each write in flight can go to the log and to a table before its room is given back.
    let in_flight: u64 = round.ledgers.iter().map(|ledger| 2 * ledger.family.shape.write_bytes_max()).sum();
    let room = first.get("ombak_store_unflushed_max_bytes") as u64 + in_flight + random.u64(128..256) * MIB as u64;
    let ballast = disk.as_ref().unwrap().fill(scaled(256, 1024) * MIB as u64, room);
    let (mut most, end) = (taken(&first), Instant::now() + Duration::from_secs(scaled(5, 30)));
    // A start writes what the metrics do not count.
    while ballast.bytes() > 0 && Instant::now() < end && round.sleep(TICK) && round.place().as_ref() == Some(place) {
        let metrics = Metrics::of(place)?;
        if !may_go_on(&metrics) {
            break;
        }
        let now = taken(&metrics).max(most);
        ballast.give_back(now - most);
        most = now;
        // A flush may begin at any moment. A checkpoint makes one begin at the worst, and the writers tell the outcome.
        if disk.as_ref().unwrap().free_bytes() < metrics.get("ombak_store_unflushed_bytes") as u64 {
            let dir = tempfile::tempdir_in(place.data_dir.parent().unwrap())?;
            let _ = place.run(&["backup", "--checkpoint", dir.path().join("checkpoint").to_str().unwrap()]);
            break;
        }
    }
    Ok(())
}
