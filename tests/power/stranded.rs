//! The power fails during an archive outage, and a standby takes over. A merge must recover every acknowledged write.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use fastrand::Rng;

use crate::archives::{files, history_of, metric, stop, wait_until_shipped};
use crate::disk::Disk;
use crate::journal::{Journal, Record, build_library};
use crate::load::check;
use crate::points::keep_identity;
use crate::run::{CONNECTIONS, ENV, Expected, Plan, Run, data};
use crate::support::{Server, seed, setting, sized, text, wait_until};
use crate::{scratch, transactions};

/// The outage begins early in the first life, and lasts through several flushes, backlog files and a crash.
const PLAN: Plan = Plan { lives: &[(100, true), (10, false)], env: &[] };
const PROMOTED_INCREMENT: u64 = 1_000_000;

/// The archive and the promoted standby, which each failure finds in the same state.
struct Site {
    dir: PathBuf,
    url: String,
}

impl Site {
    fn env(&self) -> [(&str, &str); 2] {
        [("OMBAK_ARCHIVE_URL", &self.url), ("OMBAK_ARCHIVE_INTERVAL_MS", "50")]
    }

    fn standby(&self) -> Server {
        let env = [&self.env()[..], &[("OMBAK_STANDBY_OF_ARCHIVE", &self.url)]].concat();
        let mut standby = Server::start_on(&data(&self.dir), &env);
        standby.warnings();
        standby
    }

    fn begin_outage(&self, primary: &Server, away: &Path) {
        let count = |folder: &str| {
            files(&self.dir).iter().filter(|file| file.components().any(|it| it.as_os_str() == folder)).count()
        };
        wait_until("the archive has a base backup and some segments", || {
            primary.printed(&["update", "counters/other", "k", "1"]);
            count("bases") > 0 && count("log") > 2
        });
        fs::rename(self.dir.join("archive"), away).unwrap();
    }
}

fn copy(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    assert!(Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]).status().unwrap().success());
}

fn counter(server: &Server, connection: u64) -> u64 {
    let fetched = server.printed(&["fetch", "counters/b", &format!("mixed-{connection}")]);
    serde_json::from_str::<serde_json::Value>(&fetched).unwrap()["value"].as_u64().unwrap()
}

fn merge_after_failure(site: &Site, root: &Path, history: &str, expected: &Expected) {
    keep_identity(root);
    keep_identity(&site.dir);
    let mut former =
        Server::start_on(&data(root), &[ENV, &site.env(), &[("OMBAK_STANDBY_STALE_READS", "true")]].concat());
    former.warnings();
    let shown = check(&mut former.connect(), &expected.connections);
    wait_until_shipped(&former);
    assert_eq!(metric(&former, "gaps_total"), Some(0.0), "{:?}", former.warnings());

    let promoted = site.standby();
    let merged = promoted.ombak(&["archive", "merge", "--history", history]);
    assert!(!text(&merged.stderr).contains("are missing"), "{merged:?}");
    for (connection, shown) in (0..).zip(shown) {
        assert_eq!(counter(&promoted, connection), shown[1] + PROMOTED_INCREMENT, "{merged:?}");
    }
    let [before, after] = [&former, &promoted].map(|server| transactions::check(server, expected.transactions));
    assert_eq!(after, before);
}

#[test]
fn every_write_that_was_acknowledged_during_an_archive_outage_is_merged_once() {
    let dir = tempfile::tempdir().unwrap();
    let library = build_library(dir.path());
    let run = Run::new(dir.path());
    let work = scratch();
    let [site_dir, away, saved, root] = ["site", "away", "saved", "root"].map(|name| work.path().join(name));
    let site = Site { url: format!("file://{}/archive", site_dir.display()), dir: site_dir };
    fs::create_dir(&site.dir).unwrap();
    let mut history = String::new();
    run.record_with(&PLAN, &library, &site.env(), |primary, told| {
        history = history_of(primary);
        site.begin_outage(primary, &away);
        told.note("outage");
    });

    fs::rename(&away, site.dir.join("archive")).unwrap();
    let promoted = site.standby();
    promoted.printed(&["promote", "--accept-loss"]);
    for connection in 0..CONNECTIONS {
        promoted.printed(&["update", "counters/b", &format!("mixed-{connection}"), &PROMOTED_INCREMENT.to_string()]);
    }
    wait_until_shipped(&promoted);
    stop(promoted);
    copy(&site.dir, &saved);

    let journal = Journal::read(&run.journal);
    let records = journal.records();
    let outage = records.iter().position(|record| matches!(record, Record::Mark(text) if text == b"outage")).unwrap();
    let mut random = Rng::with_seed(seed());
    // A third of the failures come before any flush has synced the backlog.
    let last = |number: u64| if number.is_multiple_of(3) { outage + 300 } else { usize::MAX };
    let count = setting("OMBAK_POWER_MERGES", sized(4, 40));
    let mut points: Vec<_> = (0..count).map(|number| random.usize(outage..records.len().min(last(number)))).collect();
    points.sort_unstable();
    let mut disk = Disk::new(&run.root);
    let mut expected = Expected::default();
    let mut applied = 0;
    for point in points {
        for record in &records[applied..point] {
            disk.apply(record, &journal);
            if let Record::Mark(text) = record {
                expected.mark(text);
            }
        }
        applied = point;
        fs::create_dir(&root).unwrap();
        println!("record {point} of {}: {}", records.len(), disk.fail(&journal, &mut random, &root));
        copy(&saved, &site.dir);
        merge_after_failure(&site, &root, &history, &expected);
        fs::remove_dir_all(&root).unwrap();
    }
}
