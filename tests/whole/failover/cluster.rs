//! The servers of a round, the operations on them, and the record of which losses those operations permit.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use super::load::{Acknowledged, Load, PAUSE_AFTER_SUCCESS};
use super::node::{Archive, Node, Program, Report};
use crate::conductor::End;
use crate::support::{Env, wait_until};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Failover {
    /// A lossless promotion.
    Planned,
    /// `promote`
    Unplanned,
}

/// The writes that one server acknowledged during a period.
pub struct Period {
    pub node: usize,
    from: Instant,
    until: Option<Instant>,
}

impl Period {
    pub fn contains(&self, write: &Acknowledged) -> bool {
        write.node == self.node && write.received >= self.from && self.until.is_none_or(|until| write.sent <= until)
    }
}

/// What has happened since the invariants were last checked.
#[derive(Default)]
pub struct Episode {
    /// These writes may be missing on the primary, but it must then report them as stranded.
    pub may_be_stranded: Vec<Period>,
    /// The only copy of these writes may have been deleted.
    pub may_be_destroyed: Vec<Period>,
    pub may_have_gap: bool,
    pub has_new_history: bool,
    pub has_restored_dump: bool,
    /// The primary was restored to a new path, and the restore may have missed a segment that was still in flight.
    pub may_be_side_branch: bool,
    /// After a failed promotion, the operator repairs the cluster before doing anything else.
    pub has_failed_promotion: bool,
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    pub primary: usize,
    pub former_primary: Option<usize>,
    pub failovers: u64,
    pub load: Arc<Load>,
    pub episode: Episode,
    /// The writes that all servers had at the last check.
    pub replicated: BTreeSet<u64>,
    /// The permitted gaps of earlier episodes, as `archive verify` reports them.
    pub known_gaps: BTreeSet<String>,
    /// For each node, the time up to which it has reported its writes as archived while it was the primary.
    archived_until: Vec<Instant>,
    pub archive: Archive,
}

/// Prints a step with a timestamp that can be compared with the servers' logs.
pub fn trace(step: impl Display) {
    println!("    {} {step}", humantime::format_rfc3339_millis(SystemTime::now()));
}

impl Cluster {
    pub fn new(program: &Program, node_count: usize) -> Self {
        let archive = Archive::create();
        Self {
            nodes: (0..node_count).map(|_| Node::new(program, &archive)).collect(),
            primary: 0,
            former_primary: None,
            failovers: 0,
            load: Arc::default(),
            episode: Episode::default(),
            replicated: BTreeSet::new(),
            known_gaps: BTreeSet::new(),
            archived_until: vec![Instant::now(); node_count],
            archive,
        }
    }

    pub fn primary(&self) -> &Node {
        &self.nodes[self.primary]
    }

    pub fn others(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&index| index != self.primary).collect()
    }

    pub fn accepts_write(&self, index: usize) -> bool {
        self.load.write(index, self.nodes[index].place())
    }

    /// Sends writes at the pace of a client. If the clients are paused or the primary is down, only the pauses remain.
    pub fn write_to_primary(&self, count: u64) {
        for _ in 0..count {
            if self.load.is_active() && self.primary().is_running() {
                self.accepts_write(self.primary);
            }
            thread::sleep(PAUSE_AFTER_SUCCESS);
        }
    }

    /// Does nothing if the server is running.
    pub fn start(&mut self, index: usize) {
        self.start_with(index, &[]);
    }

    pub fn start_with(&mut self, index: usize, extra: Env) {
        let (node, is_primary) = (&mut self.nodes[index], index == self.primary);
        if node.is_running() {
            return;
        }
        trace(format!("start node {index}"));
        node.has_standby_key |= !is_primary;
        let mut env = [&[("OMBAK_ARCHIVE_URL", &self.archive.url[..])], extra].concat();
        if node.has_standby_key {
            env.push(("OMBAK_STANDBY_OF_ARCHIVE", &self.archive.url));
        } else {
            env.push(("OMBAK_ARCHIVE_RESTORE_IF_EMPTY", "true"));
        }
        let is_isolated = node.link.is_faulty();
        node.start(&env);
        if is_isolated && node.last_end == Some(End::Stop) && !node.is_standby() {
            // The archive still records a clean stop, so no standby can know about this server's new writes.
            self.episode.may_be_stranded.push(Period { node: index, from: node.started, until: None });
        }
        self.load.attach(index, Arc::downgrade(node.place()));
        if !is_primary && !is_isolated {
            assert!(!self.accepts_write(index), "node {index} can reach the archive, but started as a second writer");
        }
    }

    pub fn end(&mut self, index: usize, end: End) {
        if self.nodes[index].is_running() {
            trace(format!("{end:?} node {index}"));
            self.observe_archive_lag();
            self.nodes[index].end(end);
        }
    }

    /// Deletes the data directory of a server that is not running.
    pub fn delete_directory(&mut self, index: usize) {
        trace(format!("delete the directory of node {index}"));
        let node = &mut self.nodes[index];
        node.set_disk_full(false);
        fs::remove_dir_all(&node.data_dir).unwrap();
        node.has_standby_key = false;
        if node.last_end == Some(End::Kill) || node.link.was_faulty() || self.episode.may_have_gap {
            let period = Period { node: index, from: self.archived_until[index], until: Some(Instant::now()) };
            self.episode.may_be_destroyed.push(period);
        }
    }

    /// Replaces the data directory of the primary, which is not running, with a restore from the archive.
    pub fn restore_primary(&mut self, changes_path: bool) {
        self.delete_directory(self.primary);
        if changes_path {
            trace("change the primary's path");
            self.nodes[self.primary].change_path();
            self.episode.may_be_side_branch = self.primary().link.has_segment_in_flight();
        }
        trace("restore the primary");
        self.primary().run(&["restore", "--from-archive", &self.archive.url]);
    }

    /// Dumps the primary, lets it accept more writes, and then stops it and replaces its data directory with the dump.
    pub fn replace_primary_with_dump(&mut self) {
        let (dir, index) = (tempfile::tempdir().unwrap(), self.primary);
        let dump = dir.path().join("dump");
        self.episode.may_be_stranded.push(Period { node: index, from: Instant::now(), until: None });
        self.primary().run(&["backup", "--to", dump.to_str().unwrap()]);
        assert!(self.accepts_write(index));
        self.end(index, End::Stop);
        self.delete_directory(index);
        trace("restore the dump");
        self.episode.has_restored_dump = true;
        self.primary().run(&["restore", "--from", dump.to_str().unwrap()]);
    }

    /// Ends all faults, and starts the servers that are not running.
    pub fn heal(&mut self) {
        for node in &mut self.nodes {
            node.link.heal();
            node.set_disk_full(false);
        }
        (0..self.nodes.len()).for_each(|index| self.start(index));
    }

    fn observe_archive_lag(&mut self) {
        let now = Instant::now();
        let time = self.primary().metric("lag_seconds").and_then(|lag| now.checked_sub(Duration::from_secs_f64(lag)));
        // The lag does not include the time before the server started.
        if let Some(time) = time.filter(|time| *time > self.primary().started) {
            self.archived_until[self.primary] = time;
        }
    }

    pub fn wait_until_archived(&mut self) {
        let now = Instant::now();
        wait_until("the primary has archived its writes", || {
            self.observe_archive_lag();
            self.archived_until[self.primary] >= now
        });
    }

    pub fn primary_history(&self) -> String {
        let status = self.primary().status().stdout;
        let line = status.lines().find(|line| line.starts_with("archive: ")).expect(&status);
        line.split_once(", history ").expect(line).1[..16].to_owned()
    }

    /// A machine outside the cluster, whose link has no faults.
    pub fn spare_node(&self) -> Node {
        Node::new(&self.primary().program, &self.archive)
    }

    /// Restores the archive on a spare node.
    pub fn restore(&self, options: &[&str]) -> Node {
        let node = self.spare_node();
        node.run(&[&["restore", "--from-archive", &self.archive.url], options].concat());
        node
    }

    /// Promotes all candidates concurrently. If none succeeds, ends all faults and tries again, as an operator would.
    pub fn fail_over(&mut self, candidates: &[usize], kind: Failover) {
        let is_fit = |&index: &usize| !self.nodes[index].link.was_faulty() && !self.nodes[index].is_disk_full();
        let must_succeed = candidates.iter().all(is_fit)
            && !self.primary().link.was_faulty()
            && (kind == Failover::Unplanned || !self.has_crashed_primary())
            && !self.episode.may_have_gap
            && self.episode.may_be_stranded.is_empty();
        if self.promote(candidates, kind) {
            return;
        }
        let must_succeed = must_succeed && !self.is_new_history_blocked_by_full_disk();
        if must_succeed && self.episode.has_new_history {
            // A standby that does not follow the new primary yet cannot tell this from a concurrent promotion.
            return wait_until("a second failover succeeds", || self.promote(candidates, kind));
        }
        assert!(!must_succeed, "a failover failed although the archive was healthy");
        self.episode.has_failed_promotion = true;
        self.heal();
        wait_until("a server accepts writes after a failed promotion", || {
            candidates.iter().any(|&index| self.promote(&[index], kind)) || self.accepts_write(self.primary)
        });
    }

    /// A server that was promoted with a full disk cannot archive its writes, so standbys must refuse to replace it.
    fn is_new_history_blocked_by_full_disk(&self) -> bool {
        if !self.episode.has_new_history || !self.primary().is_disk_full() {
            return false;
        }
        let histories = self.spare_node().try_run(&["archive", "status", "--url", &self.archive.url]).stdout;
        histories.contains("\n  superseded;") && !histories.contains("\n  current;")
    }

    pub fn has_crashed_primary(&self) -> bool {
        !self.primary().is_running() && self.primary().last_end == Some(End::Kill)
    }

    fn promote(&mut self, candidates: &[usize], kind: Failover) -> bool {
        trace(format!("{kind:?} failover from node {} to {candidates:?}", self.primary));
        self.observe_archive_lag();
        let is_lossless = kind == Failover::Planned;
        let arguments = move |node: &Node| match (is_lossless, node.program.has_safe_defaults) {
            (true, false) => &["promote", "--lossless"][..],
            (false, true) => &["promote", "--accept-loss"],
            _ => &["promote"],
        };
        let (began, nodes) = (Instant::now(), &self.nodes);
        let mut results: Vec<(usize, Report, Instant)> = thread::scope(|scope| {
            let promote = move |node: &Node| node.try_run(arguments(node));
            let run = |&index: &usize| scope.spawn(move || (index, promote(&nodes[index]), Instant::now()));
            let threads: Vec<_> = candidates.iter().map(run).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        // A second success is valid if it took over from the first. The invariants check that.
        results.sort_by_key(|(.., finished)| *finished);
        for (index, report, _) in &results {
            trace(format!("node {index}: {report:?}"));
            if !report.is_success {
                continue;
            }
            let (old, periods) = (self.primary, &mut self.episode.may_be_stranded);
            for period in periods.iter_mut().filter(|period| period.node == *index) {
                period.until.get_or_insert(began);
            }
            if kind == Failover::Unplanned && !report.stderr.is_empty() {
                periods.push(Period { node: old, from: self.archived_until[old], until: None });
            }
            (self.primary, self.former_primary) = (*index, Some(old));
            self.episode.has_new_history = true;
            self.failovers += 1;
        }
        results.iter().any(|(_, report, _)| report.is_success)
    }

    /// Prints each server's status and the end of its log.
    pub fn print_diagnostics(&self) {
        for (index, node) in self.nodes.iter().enumerate() {
            println!("== node {index}\n{}", node.status().stdout);
            let log = node.log();
            let lines: Vec<_> =
                log.lines().filter(|line| !line.contains(" INFO ") || line.contains("archive")).collect();
            lines[lines.len().saturating_sub(20)..].iter().for_each(|line| println!("{line:.500}"));
        }
        println!(
            "== archive\n{}",
            self.spare_node().try_run(&["archive", "status", "--url", &self.archive.url]).stdout
        );
    }
}
