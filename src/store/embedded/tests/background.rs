//! The sweep gives way to clients, and a store whose compactions have no room says so.

use super::super::throttle::RUNS_MAX;
use super::model::{Item, MIB, Model, wait_until};
use super::*;
use crate::support::receipt::FailureKind;

#[test]
fn a_large_sweep_makes_few_runs_and_leaves_half_of_the_budget_to_clients() {
    let mut model = Model::new(1);
    model.options.unflushed_size_bytes_max = 32 * MIB;
    model.start().unwrap();
    model.put(Item::Set(0), 60_000);
    model.compact().unwrap();
    let (runs_before, deleted_before) = (model.tree().new_runs(), model.tree().counts().deleted);
    let members = model.expected[&Item::Set(0)].len() as u64;
    model.delete(Item::Set(0));
    let (commits, tree) = (&model.store().commits, model.tree());
    let peak = std::cell::Cell::new((0, 0));
    wait_until(|| {
        let (runs, bytes) = peak.get();
        peak.set((tree.new_runs().max(runs), commits.budget.held().max(bytes)));
        tree.counts().deleted - deleted_before >= members
    });
    let (runs, bytes) = peak.get();
    assert!(runs <= runs_before + 3 && bytes <= 16 * MIB, "{runs} runs, {bytes} bytes");
    model.compare();
}

#[test]
fn a_sweep_advances_although_a_flush_is_always_due() {
    let mut bench = Bench::new();
    let limits = RowLimits { rows_swept_per_step_max: 128, ..LIMITS };
    bench.commits = Commits::new(bench.tree.clone(), limits, MIB, u64::MAX, LogPosition(0)).unwrap();
    bench.commits.watermarks.durable.reach(LogPosition(u64::MAX));
    let (name, path) = (object("k"), set("s"));
    let dot = bench.update(&name, None, &path, &(0..=255).collect::<Vec<u8>>()).unwrap();
    bench.update(&name, floor(&path, dot), &path, &[]).unwrap();
    let mut flusher = Flusher::new(&bench.commits);
    for _ in 0..3 {
        bench.commits.write(LogEntry::Record("large".into(), Some(vec![1; MIB / 2].into()))).unwrap();
        let frozen = flusher.next_memtable().unwrap();
        flusher.flush(&frozen).unwrap();
    }
    assert_eq!(bench.floors(&name), 0);
}

/// Flushes until there are so many runs.
fn pile_up(bench: &mut Bench, runs: usize) {
    while bench.tree.new_runs() < runs {
        bench.update(&object("k"), None, &Path::root(), &[1]).unwrap();
        bench.flush();
    }
    bench.commits.tables_changed();
}

#[test]
fn background_work_holds_back_until_compactions_have_caught_up() {
    let mut bench = Bench::new();
    let may_work = |commits: &Commits| (!commits.budget.is_pressed(), commits.has_room_to_sweep(&commits.queue()));
    for (runs, expected) in [(15, (true, true)), (16, (false, true)), (24, (false, false))] {
        pile_up(&mut bench, runs);
        assert_eq!(may_work(&bench.commits), expected, "{runs} runs");
    }
    Merger::new(&bench.commits).merge().unwrap();
    assert_eq!(may_work(&bench.commits), (true, true));
}

#[test]
fn writes_are_refused_while_the_compaction_that_they_need_has_no_room() {
    let mut bench = Bench::new();
    pile_up(&mut bench, RUNS_MAX);
    let commits = &bench.commits;
    let mut merger = Merger::new(commits);
    // During the second attempt of other work, a compaction gets no room.
    let full = StoreError::Failed { kind: FailureKind::DiskFull, reason: String::new() };
    commits.space().claim(|| if commits.space().is_claimed() { merger.merge() } else { Err(full.clone()) }).unwrap();
    let write = || commits.write(LogEntry::ClockBound(Time(1)));
    assert!(matches!(write(), Err(StoreError::ReadOnly { kind: FailureKind::DiskFull, .. })));
    assert_eq!(std::fs::read_dir(bench.dir.path().join("rows/tables")).unwrap().count(), RUNS_MAX);
    while commits.failure().is_some() {
        merger.merge().unwrap();
    }
    assert!(write().is_ok() && bench.tree.new_runs() == 0);
}

#[tokio::test]
async fn a_flush_for_a_copy_does_not_follow_right_after_another() {
    let mut bench = Bench::new();
    pile_up(&mut bench, RUNS_MAX - 1);
    bench.update(&object("k"), None, &Path::root(), &[1]).unwrap();
    for is_wanted in [true, false] {
        assert!(futures_util::poll!(Box::pin(bench.commits.flush_for_copy())).is_pending());
        assert_eq!(std::mem::take(&mut bench.commits.queue().flusher.flush_wanted), is_wanted);
    }
}
