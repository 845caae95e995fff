//! Compares scans with a plain sorted map, through writes, deletes, snapshots, flushes and compactions. The keys are
//! deleted in long runs, so that scans [jump](super::super::tree::empty_ranges).

use std::ops::Bound;

use fastrand::Rng;

use super::super::tree::bulk::BulkBuilder;
use super::super::tree::changes::{ChangedRows, Changes};
use super::super::tree::counts::VISITED_ROWS;
use super::super::tree::layers::TreeRows;
use super::super::tree::merge_control::Priority;
use super::aging::seeds;
use super::*;
use crate::support::test_sizes::sized;

const KEYS: usize = 600;

type Rows = BTreeMap<Bytes, Bytes>;

fn key(number: usize) -> Bytes {
    format!("k{number:06}").into()
}

/// Writes the rows with these numbers, and returns them.
fn write(tree: &Tree, numbers: impl Iterator<Item = usize>, value: Option<Bytes>, is_bulk: bool) -> ChangedRows {
    let rows: ChangedRows = numbers.map(|number| (key(number), value.clone())).collect();
    let mut changes = Changes::from(rows.clone());
    if is_bulk && !rows.is_empty() {
        let mut bulk = BulkBuilder::default();
        rows.iter().for_each(|(key, value)| bulk.push(key, value.as_deref()));
        changes = Changes { bulks: vec![bulk.finish()], ..Changes::default() };
        changes.replaced = tree.active().bulks_within(&changes.bulks);
    }
    tree.write(&tree.active(), changes, LogPosition(tree.last_sequence().0 + 1));
    rows
}

fn flush(tree: &Tree) {
    tree.flush(&tree.freeze(&mut tree.active()), |_| BTreeMap::new(), || 0.0).unwrap();
}

/// A scan that has begun, and the rows that it has yet to return.
struct Scan {
    rows: TreeRows,
    expected: std::vec::IntoIter<(Bytes, Bytes)>,
}

impl Scan {
    fn begin((view, rows): &(TreeView, Rows), random: &mut Rng) -> Self {
        let [from, to] =
            if random.bool() { [0, KEYS] } else { [random.usize(..KEYS / 2), random.usize(KEYS / 2..KEYS)] };
        let range = Range { start: Bound::Included(key(from).to_vec()), end: Bound::Excluded(key(to).to_vec()) };
        let expected: Vec<_> =
            rows.range(key(from)..key(to)).map(|(key, value)| (key.clone(), value.clone())).collect();
        Self { rows: view.iter(range), expected: expected.into_iter() }
    }

    /// Returns whether the scan has ended.
    fn check_next(&mut self, count: usize) -> bool {
        (0..count).any(|_| {
            let row = self.rows.next().unwrap();
            assert_eq!(row, self.expected.next());
            row.is_none()
        })
    }
}

#[test]
fn a_scan_does_not_step_over_bulks_that_were_rewritten() {
    let Bench { tree, dir: _dir, .. } = &Bench::new();
    let visits = [1, 14].map(|rewrites| {
        (0..rewrites).for_each(|_| drop(write(tree, 0..KEYS, Some(key(rewrites)), true)));
        VISITED_ROWS.take();
        tree.view().visit(Range::prefix(b"k"), |_, _| Ok(std::ops::ControlFlow::Continue(()))).unwrap();
        VISITED_ROWS.take()
    });
    assert_eq!(visits[0], visits[1]);
}

#[test]
fn scans_agree_with_a_sorted_map() {
    for seed in seeds(sized(12, 300)) {
        println!("seed {seed}");
        let mut random = Rng::with_seed(seed);
        let Bench { tree, dir: _dir, .. } = &Bench::new();
        let mut rows = Rows::new();
        let mut snapshots = vec![(tree.view(), rows.clone())];
        let mut paused: Vec<Scan> = Vec::new();
        for step in 0..600 {
            let from = random.usize(..KEYS);
            let is_bulk = seed % 2 == 1 && random.u8(..6) == 0;
            let value = Some(Bytes::from(step.to_string()));
            let run = from..KEYS.min(from + random.usize(..200));
            let changed = match random.u8(..100) {
                ..6 => write(tree, run, value, is_bulk),
                6..22 => write(tree, from..=from, value, is_bulk),
                22..42 => write(tree, run.filter(|number| rows.contains_key(&key(*number))), None, is_bulk),
                // This overflows the list of recent puts.
                42 => write(tree, KEYS + step * 2000..KEYS + step * 2000 + 1100, value, false),
                43..47 => {
                    flush(tree);
                    if tree.new_runs() > 5 {
                        tree.tables().merge_all(Priority::Ordered).unwrap();
                        tree.show_tables();
                    }
                    continue;
                }
                47..55 => {
                    snapshots.push((tree.view(), rows.clone()));
                    snapshots.drain(..snapshots.len().saturating_sub(4));
                    continue;
                }
                55..80 => {
                    Scan::begin(&(tree.view(), rows.clone()), &mut random).check_next(KEYS + 1);
                    continue;
                }
                _ => {
                    paused.push(Scan::begin(&snapshots[random.usize(..snapshots.len())], &mut random));
                    paused.retain_mut(|scan| !scan.check_next(random.usize(..100)));
                    continue;
                }
            };
            for (changed, value) in changed.into_iter().filter(|(changed, _)| *changed < key(KEYS)) {
                match value {
                    Some(value) => rows.insert(changed, value),
                    None => rows.remove(&changed),
                };
            }
        }
    }
}

fn visited_by_scan(view: &TreeView) -> u64 {
    VISITED_ROWS.set(0);
    view.scan(Range::prefix(b"k"), &mut |_, _| Ok(ControlFlow::Continue(()))).unwrap();
    VISITED_ROWS.get()
}

#[test]
fn a_scan_that_jumps_still_waits_for_the_deletes_to_be_durable() {
    let Bench { tree, dir: _dir, .. } = &Bench::new();
    write(tree, 0..512, Some("v".into()), false);
    write(tree, 0..100, None, false);
    write(tree, 100..512, None, false);
    for visited_max in [512, 20] {
        let view = tree.view();
        assert!(visited_by_scan(&view) <= visited_max);
        assert_eq!(view.seen(), LogPosition(3));
    }
}

#[test]
fn a_scan_that_began_a_moment_ago_can_still_jump() {
    let Bench { tree, dir: _dir, .. } = &Bench::new();
    write(tree, 0..10_000, Some("v".into()), false);
    let mut views = Vec::new();
    for first in (0..10_000).step_by(100) {
        write(tree, first..first + 100, None, false);
        views.push((tree.view(), 10_000 - 100 - first as u64));
        visited_by_scan(&tree.view());
        let (view, live) = &views[views.len().saturating_sub(4)];
        assert!(visited_by_scan(view) <= live + 300, "after {first} deletes");
    }
}

#[test]
fn empty_ranges_take_limited_memory() {
    let Bench { tree, dir: _dir, .. } = &Bench::new();
    write(tree, 0..20_000, Some("v".into()), false);
    write(tree, 0..20_000, None, false);
    visited_by_scan(&tree.view());
    for number in (0..20_000).step_by(17) {
        write(tree, number..=number, Some("v".into()), false);
    }
    assert!(tree.empty_ranges().is_within_limit());
    visited_by_scan(&tree.view());
    assert!(tree.empty_ranges().is_within_limit());
}
