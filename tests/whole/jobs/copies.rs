//! Copies of the running server. Each that is finished must agree with the model, and must be of use.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use fastrand::Rng;
use serde_json::Value as Json;
use tempfile::TempDir;

use super::health::Metrics;
use super::{removals, search, transactions};
use crate::clients::{self, Outcome, json};
use crate::ledger::{Ledger, Window};
use crate::model::Value;
use crate::pace::Paced;
use crate::program::{self, Place};
use crate::round::{OWN, Round, TICK};
use crate::settings::SETTINGS;

/// The ledgers in a copy, with the positions that it may show.
struct Copy<'a> {
    parts: Vec<(&'a Ledger, Window)>,
    dir: TempDir,
    /// The round, if the copy has all of its buckets.
    whole: Option<&'a Round>,
}

impl<'a> Copy<'a> {
    fn make(
        round: &'a Round,
        ledgers: impl IntoIterator<Item = &'a Ledger>,
        is_one_moment: bool,
        make: impl FnOnce(&Path) -> Outcome,
    ) -> Outcome<Self> {
        let mut parts: Vec<_> = ledgers.into_iter().map(|ledger| (ledger, ledger.open())).collect();
        let dir = tempfile::tempdir_in(&round.scratch).unwrap();
        make(dir.path())?;
        for (ledger, window) in &mut parts {
            ledger.close(window);
            window.is_one_moment = is_one_moment && !SETTINGS.is_shared;
        }
        Ok(Self { parts, dir, whole: is_one_moment.then_some(round) })
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    /// Starts a server on the directory `data`, lets `fill` use it, and compares it.
    fn compare_server(&mut self, fill: impl FnOnce(&Place)) {
        let (server, place) = program::start(self.path("data").as_ref(), self.path("log").as_ref()).unwrap();
        fill(&place);
        self.compare(&place);
        program::expect_peak_under_cap(&server);
    }

    fn compare(&mut self, place: &Place) {
        for (ledger, window) in &mut self.parts {
            window.is_ageing = true;
            clients::compare_all(place, ledger, window);
        }
        if let Some(round) = self.whole {
            removals::check_copy(round, place);
            transactions::check_copy(place);
            search::index_words(place).and_then(|()| search::check_words(place)).unwrap();
        }
    }

    fn compare_lines(&mut self) {
        let lines = BufReader::new(File::open(self.path("file")).unwrap()).lines();
        let mut lines = lines.map(|line| json::parse(line.unwrap().as_bytes())).peekable();
        let mut seen = HashSet::new();
        while let Some(mut line) = lines.next() {
            while let Some(mut rest) = lines.next_if(|next| next["continued"] == true) {
                join(&mut line["value"], rest["value"].take());
            }
            let [bucket_type, bucket, key] = ["bucket_type", "bucket", "key"].map(|name| line[name].as_str().unwrap());
            if bucket.starts_with(OWN) {
                continue;
            }
            let path = format!("{bucket_type}/{bucket}");
            let (ledger, window) = self.parts.iter_mut().find(|(ledger, _)| ledger.path() == path).expect(&path);
            let value = json::value_of(&ledger.family.shape, &line);
            assert!(seen.insert(ledger.id_of(key)), "{path}/{key} is exported twice");
            ledger.expect_value(window, ledger.id_of(key), &value);
        }
        for (ledger, window) in &mut self.parts {
            for id in ledger.ids().into_iter().filter(|id| !seen.contains(id)) {
                ledger.expect_value(window, id, &Value::Absent);
            }
        }
    }
}

/// Adds the value of a continued line.
fn join(value: &mut Json, rest: Json) {
    match (value, rest) {
        (Json::Array(members), Json::Array(more)) => members.extend(more),
        (Json::Object(fields), Json::Object(more)) => {
            more.into_iter().for_each(|(name, rest)| join(fields.entry(name).or_insert(Json::Null), rest));
        }
        (value, rest) => assert!(std::mem::replace(value, rest).is_null(), "a field is exported twice"),
    }
}

/// Runs a command that writes `file`: by itself, or into a pipe with a slow reader.
fn write_file(round: &Round, place: &Place, command: &[&str], dir: &Path, random: &mut Rng) -> Outcome {
    let file = dir.join("file");
    if random.u8(..4) == 0 {
        return place.run(&[command, &["--to", file.to_str().unwrap()]].concat()).map(drop);
    }
    let arguments = [command, &["--to", "-"]].concat();
    let mut child = place.command(&arguments).spawn().unwrap();
    let mut pipe = Paced::new(round, child.stdout.take().unwrap(), random);
    io::copy(&mut pipe, &mut File::create(file).unwrap()).unwrap();
    program::finish(child, &arguments).map(drop)
}

fn export(round: &Round, place: &Place, bucket: Option<&Ledger>, random: &mut Rng) -> Outcome {
    let path = bucket.map(Ledger::path);
    let command: Vec<_> = ["export"].into_iter().chain(path.as_deref()).collect();
    let ledgers =
        round.ledgers.iter().filter(|one| !one.is_atomix() && path.as_ref().is_none_or(|path| one.path() == *path));
    let mut copy = Copy::make(round, ledgers, bucket.is_none(), |dir| write_file(round, place, &command, dir, random))?;
    copy.compare_lines();
    let file = copy.path("file");
    copy.compare_server(|other| {
        other.create_types();
        other.run(&["import", "jsonl", &file]).expect("an export can be imported");
    });
    Ok(())
}

pub fn export_all(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    export(round, place, None, random)
}

pub fn export_bucket(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    export(round, place, round.any_ledger(random, |_| true), random)
}

pub fn backup(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let mut copy = Copy::make(round, &round.ledgers, true, |dir| write_file(round, place, &["backup"], dir, random))?;
    program::run_alone(copy.path("data").as_ref(), &["restore", "--from", &copy.path("file")]);
    copy.compare_server(|_| {});
    Ok(())
}

/// The lag of an archive or a standby, without `ombak_archive_` and `_seconds`.
fn lag(place: &Place, name: &str) -> Outcome<Duration> {
    Ok(Duration::from_secs_f64(Metrics::of(place)?.get(&format!("ombak_archive_{name}_seconds"))))
}

/// Waits until it has all writes so far. Returns whether the round still runs.
fn catch_up(round: &Round, place: &Place, name: &str) -> Outcome<bool> {
    let began = Instant::now();
    while began.elapsed() <= lag(place, name)? {
        if !round.sleep(10 * TICK) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The archive is always reachable and the backlog limit is never reached, so even a full disk must leave no gap.
fn expect_complete_archive(place: &Place, subcommand: &str) {
    let report = json::parse(&place.run(&["archive", subcommand, "--json"]).unwrap());
    let [history] = &report["histories"].as_array().unwrap()[..] else { panic!("expected one history: {report}") };
    assert!(["faults", "gaps_after"].iter().all(|name| history[name].as_array().unwrap().is_empty()), "{history}");
}

pub fn restore_archive(round: &Round, place: &Place, _: &mut Rng) -> Outcome {
    let mut moment = String::new();
    let mut copy = Copy::make(round, &round.ledgers, true, |_| {
        moment = humantime::format_rfc3339_micros(SystemTime::now()).to_string();
        Ok(())
    })?;
    if !catch_up(round, place, "lag")? {
        return Ok(());
    }
    let url = format!("file://{}/archive", round.scratch.display());
    let arguments = ["restore", "--from-archive", &url, "--at", &moment];
    let restored = program::finish(program::command(copy.path("data").as_ref(), &arguments).spawn()?, &arguments);
    match restored {
        // The moment may be before the first base.
        Err(failure) if failure.text.contains("reaches back only") => return Ok(()),
        // The restore needs neither the server nor its disk, so no restart or full disk excuses a failure.
        restored => drop(restored.unwrap()),
    }
    expect_complete_archive(place, "verify");
    copy.compare_server(|_| {});
    Ok(())
}

/// Starts a standby, kills it while it follows, and promotes it without its archive: the primary must go on.
pub fn follow_archive(round: &Round, place: &Place, _: &mut Rng) -> Outcome {
    if !catch_up(round, place, "lag")? {
        return Ok(());
    }
    let dir = tempfile::tempdir_in(&round.scratch)?;
    let start = |archive: &str| {
        let store =
            vec![("OMBAK_STANDBY_OF_ARCHIVE".to_owned(), format!("file://{}/{archive}", round.scratch.display()))];
        program::start_on(&store, &dir.path().join("data"), &dir.path().join("log")).unwrap()
    };
    drop(start("archive"));
    let (mut server, standby) = start("archive");
    let mut has_followed = false;
    let mut copy = Copy::make(round, &round.ledgers, true, |_| {
        if catch_up(round, place, "lag")? {
            let shipped = Instant::now();
            while !has_followed && round.sleep(10 * TICK) {
                has_followed = shipped.elapsed() > lag(&standby, "standby_lag")?;
                assert_eq!(Metrics::of(&standby)?.get("ombak_archive_failing"), 0.0, "{:?}", standby.run(&["status"]));
            }
            expect_complete_archive(place, "status");
        }
        program::expect_peak_under_cap(&server);
        server.signal("TERM");
        assert!(server.wait().success());
        Ok(())
    })?;
    if has_followed {
        let (_server, standby) = start("no-archive");
        assert!(standby.run(&["status"]).is_err(), "a standby without its archive reports no problem");
        standby.run(&["promote", "--force"])?;
        copy.compare(&standby);
    }
    Ok(())
}

/// Makes a checkpoint on the server's disk, and sends it elsewhere as rsync would: without the tables that are there.
pub fn checkpoint(round: &Round, place: &Place, _: &mut Rng) -> Outcome {
    let made = tempfile::tempdir_in(place.data_dir.parent().unwrap())?;
    let from = made.path().join("checkpoint");
    let make = |_: &Path| place.run(&["backup", "--checkpoint", from.to_str().unwrap()]).map(drop);
    let mut copy = Copy::make(round, &round.ledgers, true, make)?;
    let mirror = round.scratch.join("mirror");
    fs::create_dir_all(&mirror).unwrap();
    let entries = |dir: &Path| -> BTreeMap<_, _> {
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap()).map(|entry| (entry.file_name(), entry.path())).collect()
    };
    let (tables, mirrored) = (entries(&from.join("rows/tables")), entries(&mirror));
    mirrored.iter().filter(|(name, _)| !tables.contains_key(*name)).for_each(|(_, old)| fs::remove_file(old).unwrap());

    let mut pending = vec![(from, copy.dir.path().join("data"))];
    while let Some((from, to)) = pending.pop() {
        if from.is_dir() {
            fs::create_dir(&to).unwrap();
            pending.extend(entries(&from).into_iter().map(|(name, path)| (path, to.join(name))));
        } else if let Some(name) = from.file_name().filter(|name| tables.get(*name) == Some(&from)) {
            if !mirrored.contains_key(name) {
                fs::copy(&from, mirror.join(name)).unwrap();
            }
            fs::hard_link(mirror.join(name), to).unwrap();
        } else {
            fs::copy(from, to).unwrap();
        }
    }
    drop(made);
    copy.compare_server(|_| {});
    Ok(())
}

/// Lets a new server import a bucket type from this one, which stands for Riak.
pub fn migrate(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let bucket_type = round.any_ledger(random, |_| true).unwrap().family.bucket_type;
    let ledgers = round.ledgers.iter().filter(|one| !one.is_atomix() && one.family.bucket_type == bucket_type);
    let mut refused = Vec::new();
    let import = |dir: &Path| {
        let (server, other) = program::start(&dir.join("data"), &dir.join("log")).unwrap();
        other.create_types();
        let from = place.pbc.to_string();
        let imported = other.run(&[
            "import",
            "riak",
            "--from",
            &from,
            "--type",
            bucket_type,
            "--retries",
            "0",
            "--timeout",
            "120s",
        ]);
        program::expect_peak_under_cap(&server);
        imported.map(drop).or_else(|failure| {
            refused = refused_for_size(round, &failure.text).ok_or(failure)?;
            Ok(())
        })
    };
    let mut copy = Copy::make(round, ledgers, false, import)?;
    copy.parts.retain(|(ledger, _)| !refused.contains(&ledger.path()));
    copy.compare_server(|_| {});
    Ok(())
}

/// The buckets with objects that no Riak could hold or that need too much memory, if the import has named these and has had no other problem.
fn refused_for_size(round: &Round, complaint: &str) -> Option<Vec<String>> {
    let problems: Vec<_> = complaint.lines().skip(1).take_while(|line| !line.starts_with(char::is_numeric)).collect();
    let bucket_of = |problem: &&str| {
        let ledger = round.ledgers.iter().find(|ledger| problem.starts_with(&(ledger.path() + "/")))?;
        let shape = &ledger.family.shape;
        let is_too_large = shape.outgrows_riak() && problem.contains("object_size_bytes_max");
        let is_too_heavy =
            320 * shape.members_max() > SETTINGS.import_bytes_max() && problem.contains("server's memory");
        (is_too_large || is_too_heavy).then(|| ledger.path())
    };
    let is_all = complaint.contains(&format!(" {0} failed; {0} problem", problems.len()));
    problems.iter().map(bucket_of).collect::<Option<_>>().filter(|_| is_all)
}
