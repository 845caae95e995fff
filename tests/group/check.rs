//! Checks a history that ends with a read of every key.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::grpc_client::home;
use crate::load::{COUNTERS, Call, Outcome, Request};
use crate::support::text;

static PORCUPINE: LazyLock<PathBuf> = LazyLock::new(|| {
    let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join("porcupine");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/group/porcupine");
    let built = Command::new("go").current_dir(source).args(["build", "-buildvcs=false", "-o"]).arg(&program).output();
    let built = built.expect("this needs go");
    assert!(built.status.success(), "{}", text(&built.stderr));
    program
});

pub fn history(calls: &[Call], dir: &Path) -> Result<(), String> {
    values_have_one_version(calls)?;
    versions_rise(calls)?;
    counters_count(calls)?;
    each_term_has_one_primary(calls)?;
    linearizable(calls, dir)
}

fn done(calls: &[Call]) -> impl Iterator<Item = &Call> {
    calls.iter().filter(|call| call.outcome == Outcome::Done)
}

/// Only values appear that may have been written, each always with the same version, which no other one has.
fn values_have_one_version(calls: &[Call]) -> Result<(), String> {
    let is_made = |call: &&Call| matches!(call.outcome, Outcome::Done | Outcome::Unknown);
    let written: HashSet<_> =
        calls.iter().filter(is_made).filter_map(|call| Some((&call.key, call.written()?))).collect();
    let (mut versions, mut values) = (HashMap::new(), HashMap::new());
    for call in done(calls) {
        let Some(value) = call.written().or(call.found.as_ref()) else { continue };
        if !written.contains(&(&call.key, value)) {
            return Err(format!("a value that was refused or never written: {call:?}"));
        }
        if *versions.entry(value).or_insert(call.version) != call.version {
            return Err(format!("a value has two versions: {call:?}"));
        }
        if *values.entry((home(&call.key), call.version)).or_insert(value) != value {
            return Err(format!("a version is used twice: {call:?}"));
        }
    }
    Ok(())
}

/// In a partition, a put has a higher version than all that were answered before it began.
fn versions_rise(calls: &[Call]) -> Result<(), String> {
    let puts = done(calls).filter(|call| call.written().is_some());
    let mut events: Vec<_> = puts.flat_map(|call| [(call.began, false, call), (call.ended, true, call)]).collect();
    events.sort_by_key(|(at, has_ended, _)| (*at, *has_ended));
    let mut highest = HashMap::new();
    for (_, has_ended, call) in events {
        let highest: &mut u64 = highest.entry(home(&call.key)).or_default();
        if has_ended {
            *highest = call.version.max(*highest);
        } else if call.version <= *highest {
            return Err(format!("a version is used twice, or falls below {highest}: {call:?}"));
        }
    }
    Ok(())
}

fn counters_count(calls: &[Call]) -> Result<(), String> {
    for key in COUNTERS {
        let is_swap = |call: &&Call| call.key == key && matches!(call.request, Request::Swap { .. });
        let swaps = |outcome| calls.iter().filter(is_swap).filter(|call| call.outcome == outcome).count();
        let last = done(calls).filter(|call| call.key == key).last().and_then(|call| call.found.as_ref());
        let count = last.and_then(|value| value.split_once('/')?.0.parse().ok());
        let (least, most) = (swaps(Outcome::Done), swaps(Outcome::Done) + swaps(Outcome::Unknown));
        if count.is_none_or(|count| !(least..=most).contains(&count)) {
            return Err(format!("writes are lost or doubled: {key} is {count:?}, and not from {least} to {most}"));
        }
    }
    Ok(())
}

fn each_term_has_one_primary(calls: &[Call]) -> Result<(), String> {
    let mut primaries = HashMap::new();
    match calls
        .iter()
        .filter_map(|call| call.by.as_ref())
        .find(|(node, term)| *primaries.entry(term).or_insert(node) != node)
    {
        Some((_, term)) => Err(format!("term {term} has two primaries")),
        None => Ok(()),
    }
}

/// This also shows that no acknowledged write is lost, and no read is stale.
fn linearizable(calls: &[Call], dir: &Path) -> Result<(), String> {
    let seen: HashSet<_> = calls.iter().filter_map(|call| call.found.as_ref()).collect();
    // A put that nobody has seen may as well not have been made. Each would double the search.
    let may_count = |call: &&Call| match (call.outcome, &call.request) {
        (Outcome::Refused, _) | (Outcome::Unknown, Request::Get) => false,
        (Outcome::Unknown, _) => call.written().is_none_or(|value| seen.contains(value)),
        _ => true,
    };
    let file = dir.join("history.json");
    std::fs::write(&file, serde_json::to_vec(&calls.iter().filter(may_count).collect::<Vec<_>>()).unwrap()).unwrap();
    let output = Command::new(&*PORCUPINE).arg(file).output().unwrap();
    assert_eq!(text(&output.stderr), "");
    if output.status.success() { Ok(()) } else { Err(text(&output.stdout)) }
}

#[test]
fn porcupine_finds_a_stale_read_and_takes_a_late_write() {
    let call = |began, request, outcome, found: Option<&str>| {
        let (key, found) = ("k".to_owned(), found.map(str::to_owned));
        Call { key, request, outcome, began, ended: began + 1, found, version: 0, by: None }
    };
    let put =
        |began, value: &str, outcome| call(began, Request::Put { value: value.to_owned(), padding: 0 }, outcome, None);
    let get = |began, found| call(began, Request::Get, Outcome::Done, Some(found));
    let dir = tempfile::tempdir().unwrap();
    let check =
        |second| linearizable(&[put(0, "1", Outcome::Done), put(2, "2", second), get(4, "1"), get(6, "2")], dir.path());
    assert_eq!(check(Outcome::Unknown), Ok(()));
    assert_eq!(check(Outcome::Done), Err("writes are lost or reads are stale: k is not linearizable\n".to_owned()));
}
