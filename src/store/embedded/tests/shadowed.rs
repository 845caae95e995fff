//! Scans skip the tables in which a data type is [shadowed](super::super::tree::shadowed), and return the same rows.

use fastrand::Rng;

use super::super::tree::changes::ChangedRows;
use super::super::tree::counts::VISITED_ROWS;
use super::super::tree::merge_control::Priority;
use super::aging::seeds;
use super::*;
use crate::domain::cell::RegisterValue;
use crate::support::test_sizes::sized;

const PREFIX: &[u8] = b"c0123456789abcdef";

type Rows = BTreeMap<Bytes, Bytes>;

fn check_scan(view: &TreeView, range: Range, expected: &Rows) {
    let (mut rows, mut found) = (view.iter(range.clone()), Vec::new());
    while let Some(row) = rows.next().unwrap() {
        found.push(row);
    }
    assert!(found.iter().map(|(key, value)| (key, value)).eq(expected.range::<[u8], _>(range.bounds())));
}

#[test]
fn scans_of_a_rewritten_data_type_agree_with_a_sorted_map() {
    let key = |number: u8| Bytes::from([PREFIX, &[number]].concat());
    for seed in seeds(sized(20, 500)) {
        println!("seed {seed}");
        // With many keys, scans also jump over tombstones.
        let (mut random, keys) = (Rng::with_seed(seed), if seed % 2 == 0 { 4 } else { 60 });
        let Bench { tree, dir: _dir, .. } = &Bench::new();
        let mut rows = Rows::new();
        let mut snapshot = (tree.view(), rows.clone());
        for step in 0..300 {
            let (from, to) = (random.u8(..keys), random.u8(1..=keys));
            match random.u8(..20) {
                choice @ ..8 => {
                    let value = (choice < 5).then(|| Bytes::from(step.to_string()));
                    let numbers = if choice == 0 { 0..keys } else { from..to };
                    let changed: ChangedRows = numbers.map(|number| (key(number), value.clone())).collect();
                    rows.retain(|key, _| !changed.contains_key(key));
                    rows.extend(changed.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
                    tree.write(&tree.active(), changed, LogPosition(step));
                }
                8..11 => tree.flush(&tree.freeze(&mut tree.active()), |_| BTreeMap::new(), || 0.0).unwrap(),
                11 => {
                    // A compaction may show the table of a flush before the flush drops its memtable.
                    tree.tables().flush(tree.freeze(&mut tree.active()).last_versions()).unwrap();
                    tree.show_tables();
                    check_scan(&tree.view(), Range::prefix(PREFIX), &rows);
                    tree.flush(&Arc::default(), |_| BTreeMap::new(), || 0.0).unwrap();
                }
                12 => snapshot = (tree.view(), rows.clone()),
                13 if tree.new_runs() > 8 => {
                    tree.tables().merge_all(Priority::Ordered).unwrap();
                    tree.show_tables();
                }
                13..15 => check_scan(&snapshot.0, Range::prefix(PREFIX), &snapshot.1),
                15 => check_scan(&tree.view(), Range::prefix(PREFIX).after(&key(from)), &rows),
                _ => check_scan(&tree.view(), Range::prefix(PREFIX), &rows),
            }
        }
    }
}

fn register(number: u64) -> CellKey {
    let name = FieldName { name: format!("{number:05}").into(), kind: FieldKind::Register };
    CellKey { path: Path::root().child(name), element: Element::Register }
}

fn assign(bench: &mut Bench, name: &ObjectName, keys: Vec<CellKey>, time: Time) {
    let (dot, payload) = (Dot { actor: ACTOR, time }, Payload::Register(RegisterValue { assigned: time, value: None }));
    let puts = keys.into_iter().map(|key| Cell { key, dot, payload: payload.clone() }).collect();
    bench.write(name, Delta { dot, puts, floors: Vec::new() }).unwrap();
    bench.flush();
}

#[test]
fn an_update_of_a_small_part_of_a_map_scans_few_rows() {
    const FIELDS: u64 = 10_000;
    let (mut bench, name) = (Bench::new(), object("k"));
    assign(&mut bench, &name, (0..FIELDS).map(register).collect(), Time(1));
    let visited = |bench: &Bench, count| {
        let selections: Vec<_> = (FIELDS - count..FIELDS).map(register).map(Selection::Key).collect();
        VISITED_ROWS.set(0);
        assert_eq!(read_cells(&bench.tree.view(), &name, &selections).unwrap().all().len() as u64, count);
        VISITED_ROWS.get()
    };
    assert_eq!(visited(&bench, 100), 0);
    assert!(visited(&bench, 1000) < 100);
    let names: Vec<_> = (FIELDS - 1000..FIELDS).map(|number| Selection::Name(register(number).path)).collect();
    VISITED_ROWS.set(0);
    read_cells(&bench.tree.view(), &name, &names).unwrap();
    assert!(VISITED_ROWS.get() < 100);

    let mut rows = bench.tree.view().iter(Range::prefix(&PREFIX[..1]));
    let deleted: ChangedRows = (0..9000).map(|_| (rows.next().unwrap().unwrap().0, None)).collect();
    bench.tree.write(&bench.tree.active(), deleted, bench.position);
    assert!(visited(&bench, 200) < 2000);
}

#[test]
fn the_first_fetch_after_many_rewrites_reads_few_versions() {
    const FIELDS: u64 = 200;
    let (mut bench, name) = (Bench::new(), object("k"));
    for time in (1..=10).map(Time) {
        // One field is never rewritten.
        let keys: Vec<_> = (u64::from(time.0 > 1)..FIELDS).map(register).collect();
        let selections: Vec<_> = keys.iter().cloned().map(Selection::Key).collect();
        let seen = read_cells(&bench.tree.view(), &name, &selections).unwrap();
        assert_eq!(seen.all().len(), if time.0 > 1 { keys.len() } else { 0 });
        assert!(seen.all().iter().all(|cell| cell.dot.time.0 == time.0 - 1));
        assign(&mut bench, &name, keys, time);
    }
    let visited = [(); 2].map(|()| {
        VISITED_ROWS.set(0);
        let cells = read_cells(&bench.tree.view(), &name, &[Selection::Subtree(Path::root())]).unwrap();
        assert_eq!(cells.all().len() as u64, FIELDS);
        VISITED_ROWS.get() / FIELDS
    });
    assert_eq!(visited, [3, 2]);
}
