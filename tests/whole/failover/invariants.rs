//! What must be true after any episode, once its faults have ended.

use std::collections::BTreeSet;

use super::cluster::{Cluster, Episode, Period, trace};
use super::load::Acknowledged;
use super::node::Node;
use crate::clients::json;
use crate::conductor::End;
use crate::disk::FULL_MESSAGES;
use crate::support::{http_get, wait_until};

/// The other invariants check that these errors are justified.
const EXPECTED_ERRORS: [&str; 3] =
    ["a standby was promoted", "stranded in an earlier history", "the archive has a gap"];

/// Ends all faults, checks the invariants, and leaves a healthy cluster under load.
pub fn check(cluster: &mut Cluster) {
    trace("end all faults and check");
    cluster.heal();
    resolve_permitted_side_branch(cluster);
    only_the_primary_accepts_writes(cluster);
    cluster.load.pause();
    let writes = cluster.load.writes_in(cluster.primary().place());
    let stranded = losses_are_permitted_and_reported(cluster, &writes);
    cluster.wait_until_archived();
    let contents = export(cluster.primary());
    for index in cluster.others() {
        standby_converges(cluster, index, &writes, &contents);
    }
    expect_same(&export(&cluster.restore(&[])), &contents).expect("a restore equals the primary");
    let writes = stranded_writes_are_merged(cluster, writes, &stranded);
    archive_is_sound(cluster);
    for node in &cluster.nodes {
        let is_expected = |line: &str| EXPECTED_ERRORS.iter().chain(&FULL_MESSAGES).any(|text| line.contains(text));
        let is_fault = |line: &&str| line.contains("panicked") || (line.contains(" ERROR ") && !is_expected(line));
        assert_eq!(node.log().lines().find(is_fault), None);
    }
    (cluster.replicated, cluster.episode) = (writes, Episode::default());
    cluster.load.resume();
}

/// Runs `promote --force` if the restored primary is a side branch because it missed a delayed segment.
fn resolve_permitted_side_branch(cluster: &mut Cluster) {
    if !cluster.episode.may_be_side_branch {
        return;
    }
    cluster.wait_until_archived();
    // The archive records a side branch before its first upload, but the server's own report may come later.
    let (primary, heading) = (cluster.primary(), format!("history {}", cluster.primary_history()));
    let histories = primary.try_run(&["archive", "status", "--url", &cluster.archive.url]).stdout;
    let state = histories.lines().skip_while(|line| !line.starts_with(&heading)).nth(1).expect(&histories);
    if state.contains("side branch") {
        wait_until("the side branch is reported", || primary.status().has_side_branch());
        trace("force the promotion of the side branch");
        primary.run(&["promote", "--force"]);
        wait_until("the missed writes are reported as stranded", || !stranded_histories(primary).is_empty());
        cluster.failovers += 1;
    }
}

fn only_the_primary_accepts_writes(cluster: &Cluster) {
    wait_until("only the primary accepts writes", || {
        let writers: Vec<_> = (0..cluster.nodes.len()).filter(|&index| cluster.accepts_write(index)).collect();
        if writers == [cluster.primary] { Ok(()) } else { Err(format!("nodes {writers:?} accept writes")) }
    });
    for (index, node) in cluster.nodes.iter().enumerate() {
        let (status, body) = http_get(node.place().http, "/writez", &[]);
        assert_eq!(status, if index == cluster.primary { 200 } else { 503 }, "/writez of node {index}: {body}");
    }
}

/// Returns the acknowledged writes that are stranded.
fn losses_are_permitted_and_reported(cluster: &Cluster, writes: &BTreeSet<u64>) -> BTreeSet<u64> {
    assert_eq!(cluster.replicated.difference(writes).count(), 0, "writes that all servers had are lost");
    let is_in = |periods: &[Period], write: &Acknowledged| periods.iter().any(|period| period.contains(write));
    let mut lost = cluster.load.take_acknowledged();
    let total = lost.len();
    lost.retain(|write| !writes.contains(&write.number));
    trace(format!("the primary lacks {} of {total} acknowledged writes", lost.len()));
    lost.retain(|write| !is_in(&cluster.episode.may_be_destroyed, write));
    if let Some(write) = lost.iter().find(|write| !is_in(&cluster.episode.may_be_stranded, write)) {
        panic!("a write is lost that node {} acknowledged {:.1?} ago", write.node, write.received.elapsed());
    }
    if lost.is_empty() {
        return BTreeSet::new();
    }
    let stranded = lost.iter().map(|write| write.number).collect();
    wait_until("the lost writes are reported as stranded, and can be restored", || {
        for history in stranded_histories(cluster.primary()) {
            let mut copy = cluster.spare_node();
            // The former primary may still be uploading a base backup.
            if copy.try_run(&["restore", "--from-archive", &cluster.archive.url, "--history", &history]).is_success {
                copy.start(&[]);
                let restored = cluster.load.writes_in(copy.place());
                lost.retain(|write| !restored.contains(&write.number));
            }
        }
        if lost.is_empty() { Ok(()) } else { Err(format!("{} writes are missing", lost.len())) }
    });
    stranded
}

/// The histories that `status` tells the operator to merge or dismiss, if the metric reports stranded writes too.
fn stranded_histories(node: &Node) -> BTreeSet<String> {
    if node.metric("stranded_writes").is_none_or(|count| count == 0.0) {
        return BTreeSet::new();
    }
    let status = node.status().stdout;
    let lines = status.lines().filter(|line| line.contains("PROBLEM") && line.contains("stranded"));
    lines.flat_map(|line| line.split("--history ").skip(1)).map(|rest| rest[..16].to_owned()).collect()
}

/// A standby needs the operator only if it has writes that the primary lacks, and it must then report a problem.
fn standby_converges(cluster: &mut Cluster, index: usize, writes: &BTreeSet<u64>, contents: &BTreeSet<String>) {
    if !cluster.nodes[index].has_standby_key {
        cluster.end(index, End::Stop);
        cluster.start(index);
    }
    let (node, episode) = (&cluster.nodes[index], &cluster.episode);
    let needs_rebuild = wait_until(&format!("node {index} converges to the primary"), || {
        let (own, status) = (cluster.load.writes_in(node.place()), node.status());
        let (missing, extra) = (writes.difference(&own).count(), own.difference(writes).count());
        // Some events make writes that the load does not track.
        let is_stranded = !episode.may_be_stranded.is_empty() && status.stdout.contains("stranded");
        // The first of a replacement's two PUTs leaves no number, but it creates a key.
        let has_extra_key = || !keys(&export(node)).is_subset(&keys(contents));
        match status.has_problem() {
            true if extra > 0 || is_stranded || has_extra_key() => Ok(true),
            false if own == *writes => expect_same(&export(node), contents).map(|()| false),
            has_problem => Err(format!("{missing} missing writes, {extra} extra; reports a problem: {has_problem}")),
        }
    });
    if needs_rebuild {
        cluster.end(index, End::Stop);
        cluster.delete_directory(index);
        cluster.start(index);
        expect_same(&export(&cluster.nodes[index]), contents).expect("a new standby equals the primary");
    } else {
        wait_until("the standby may join a read pool", || http_get(node.place().http, "/readyz?fresh", &[]).0 == 200);
    }
}

/// Merges or dismisses stranded writes until no problem remains. Returns the writes that all servers then have.
fn stranded_writes_are_merged(cluster: &Cluster, writes: BTreeSet<u64>, stranded: &BTreeSet<u64>) -> BTreeSet<u64> {
    let Episode { may_be_stranded, may_be_destroyed, may_have_gap, has_restored_dump, .. } = &cluster.episode;
    let (primary, mut has_merged, mut has_dismissed) = (cluster.primary(), false, false);
    wait_until("no server reports a problem", || {
        for history in stranded_histories(primary) {
            assert!(may_be_stranded.len() + may_be_destroyed.len() > 0, "{history} is wrongly reported as stranded");
            let report = primary.try_run(&["archive", "merge", "--history", &history]);
            trace(format!("merge {history}: {report:?}"));
            has_merged = true;
            if !report.is_success && !report.stderr.contains("that history first") {
                let has_gap = report.stdout.contains(" 0 skipped") && (*may_have_gap || !may_be_destroyed.is_empty());
                assert!(has_gap || *has_restored_dump, "a merge failed: {report:?}");
                primary.run(&["archive", "dismiss", "--history", &history, "--url", &cluster.archive.url]);
                has_dismissed = true;
            }
        }
        cluster.nodes.iter().all(|node| !node.status().has_problem())
    });
    if !has_merged && stranded.is_empty() {
        return writes;
    }
    let merged = cluster.load.writes_in(primary.place());
    assert!(merged.is_superset(&writes), "a merge removed writes");
    assert!(has_dismissed || merged.is_superset(stranded), "a merge missed stranded writes");
    for index in cluster.others() {
        wait_until("a standby has the merged writes", || expect_same(&export(&cluster.nodes[index]), &export(primary)));
    }
    merged
}

/// The archive has no damage, no unexplained gap, and at most one promotion from each history.
fn archive_is_sound(cluster: &mut Cluster) {
    let report = cluster.primary().try_run(&["archive", "verify", "--json", "--url", &cluster.archive.url]);
    assert!(!report.stdout.is_empty(), "{report:?}");
    let (verified, mut parents) = (json::parse(report.stdout.as_bytes()), BTreeSet::new());
    for history in verified["histories"].as_array().unwrap() {
        let [faults, gaps] = ["faults", "gaps_after"].map(|name| history[name].as_array().unwrap());
        assert!(faults.iter().all(|fault| fault.as_str().unwrap().contains("has a gap")), "damage in {history}");
        for gap in faults.iter().chain(gaps) {
            let is_new = cluster.known_gaps.insert(gap.to_string());
            assert!(!is_new || cluster.episode.may_have_gap, "unexplained gap in {history}");
        }
        if history["reason"] == "promotion" {
            assert!(parents.insert(history["parent"].as_str().unwrap()), "two promotions from one primary: {verified}");
        }
    }
}

fn export(node: &Node) -> BTreeSet<String> {
    node.run(&["export", "--to", "-"]).lines().map(str::to_owned).collect()
}

fn keys(export: &BTreeSet<String>) -> BTreeSet<String> {
    export.iter().map(|line| json::parse(line.as_bytes())["key"].to_string()).collect()
}

fn expect_same(found: &BTreeSet<String>, expected: &BTreeSet<String>) -> Result<(), String> {
    match (expected.difference(found).next(), found.difference(expected).next()) {
        (None, None) => Ok(()),
        (missing, extra) => Err(format!("first missing object: {missing:?}, first extra object: {extra:?}")),
    }
}
