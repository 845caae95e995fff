//! Compares trees with a plain map of cells.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::*;
use crate::domain::cell::{CounterShare, Element, FieldKind, Payload, RegisterValue};
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{self, Value, ValueBuilder};
use crate::domain::dot::{ActorId, Dot};
use crate::domain::selection::LiveCells;

/// Their order differs from the order of their ids.
const ACTORS: &Actors = &[(ActorId(5), None), (ActorId(9), None), (ActorId(2), None)];

fn name(random: &mut Rng) -> Bytes {
    random.choice([&b""[..], b"a", b"a", b"a\0", b"b", &[7; 130]]).unwrap().into()
}

fn time(random: &mut Rng) -> Time {
    Time(random.u64(..) >> random.u8(..64))
}

/// The cells of an update of one field. Some presence cells are missing.
fn update(random: &mut Rng, dot: Dot) -> Vec<Cell> {
    let [incremented, decremented] = [(); 2].map(|()| random.u128(..) >> random.u8(..128));
    let register = RegisterValue { assigned: time(random), value: random.bool().then(|| name(random)) };
    let (kind, element, payload) = match random.u8(..4) {
        0 => (FieldKind::Counter, Element::Counter, Payload::Counter(CounterShare { incremented, decremented })),
        1 => (FieldKind::Register, Element::Register, Payload::Register(register)),
        2 => (FieldKind::Flag, Element::Flag, Payload::Mark),
        _ => (FieldKind::Set, Element::Member(name(random)), Payload::Mark),
    };
    let kinds = vec![FieldKind::Map; random.usize(..5).saturating_sub(2)].into_iter().chain([kind]);
    let path = Path::from(kinds.map(|kind| FieldName { name: name(random), kind }).collect::<Vec<_>>());
    let presence = |path| Cell { key: CellKey { path, element: Element::Presence }, dot, payload: Payload::Mark };
    let value = Cell { key: CellKey { path: path.clone(), element }, dot, payload };
    path.prefixes().skip(1).filter(|_| random.u8(..10) > 0).map(presence).chain([value]).collect()
}

fn encoded(tree: &CellTree) -> Vec<u8> {
    let mut out = Vec::new();
    tree.put(&mut out, Time(7));
    out
}

fn decoded(bytes: Vec<u8>) -> Option<CellTree> {
    let bytes = Bytes::from(bytes);
    CellTree::take(&bytes, &mut &bytes[..], Time(7))
}

fn folded(tree: &CellTree, actors: &Actors) -> Result<Value, StoreError> {
    let mut builder = ValueBuilder::new(DataType::Map);
    let mut folder = Folder::<dyn ValueSink + Send>::new(DataType::Map, &mut builder);
    tree.fold(actors, &Path::root(), &mut folder)?.and_then(|()| folder.finish()).unwrap();
    Ok(builder.finish())
}

#[test]
fn a_tree_has_the_cells_that_were_put_and_not_deleted() {
    for seed in 0..60 {
        let (random, mut tree, mut model) =
            (&mut Rng::with_seed(seed), CellTree::default(), BTreeMap::<_, Cell>::new());
        let (actors, mut now) = (&ACTORS[..random.usize(1..=3)], 0);
        for _ in 0..40 {
            // The delta's own dot is the latest. The other dot belongs to a write that arrives late.
            now += 1 + time(random).0 / 64;
            let dots =
                [now, random.u64(..now)].map(|time| Dot { actor: random.choice(actors).unwrap().0, time: Time(time) });
            let mut cells: Vec<_> =
                [dots[0], dots[1], dots[0]].into_iter().flat_map(|dot| update(random, dot)).collect();
            let edit = if random.u8(..4) == 0 { Edit::Delete } else { Edit::Put(dots[0]) };
            cells.extend(model.values().filter(|_| matches!(edit, Edit::Delete) && random.u8(..3) == 0).cloned());
            for cell in &cells {
                let place = (cell.key.clone(), cell.dot.actor);
                let later = model.remove(&place).filter(|old| cell.dot != dots[0] && old.dot.time >= cell.dot.time);
                model.extend(matches!(edit, Edit::Put(_)).then(|| (place, later.unwrap_or(cell.clone()))));
            }
            assert_eq!(tree.edit(actors, edit, &mut cells.iter().collect(), TreeSize::MAX), Ok(true));
            if random.bool() {
                tree = decoded(encoded(&tree)).unwrap();
            }
            let (expected, mut all) = (LiveCells::new(model.values().cloned().collect()), Vec::new());
            tree.check(actors).and_then(|()| tree.cells_within(actors, &Path::root(), &mut all)).unwrap();
            assert_eq!(all, expected.all(), "seed {seed}");
            assert_eq!(folded(&tree, actors), Ok(value::fold(DataType::Map, &expected)), "seed {seed}");
            for Cell { key, .. } in &cells {
                let mut found = Vec::new();
                tree.cells_at(actors, key, &mut found).unwrap();
                assert_eq!(found, expected.at(key), "seed {seed}");
            }
        }
    }
}

#[test]
fn an_edit_that_does_not_fit_changes_nothing() {
    let dot = Dot { actor: ActorId(5), time: Time(1) };
    let [first, second] = [1, 2].map(|seed| update(&mut Rng::with_seed(seed), dot));
    let put = |tree: &mut CellTree, cells: &[Cell], size| {
        tree.edit(ACTORS, Edit::Put(dot), &mut cells.iter().collect(), size)
    };
    let mut tree = CellTree::default();
    put(&mut tree, &first, TreeSize::MAX).unwrap();
    let before = tree.clone();
    let path = Path::from(vec![FieldName { name: Bytes::new(), kind: FieldKind::Map }; DEPTH_MAX + 1]);
    let deep = [Cell { key: CellKey { path, element: Element::Presence }, dot, payload: Payload::Mark }];
    assert_eq!(put(&mut tree, &deep, TreeSize::MAX), Ok(false));
    assert_eq!(put(&mut tree, &second, TreeSize { bytes: usize::MAX, ..before.size() }), Ok(false));
    assert_eq!(put(&mut tree, &second, TreeSize { cells: usize::MAX, ..before.size() }), Ok(false));
    assert_eq!(tree, before);
}

#[test]
fn a_damaged_tree_causes_no_panic() {
    let (random, mut tree, dot) =
        (&mut Rng::with_seed(1), CellTree::default(), Dot { actor: ActorId(9), time: Time(1) });
    let cells: Vec<_> = (0..8).flat_map(|_| update(random, dot)).collect();
    tree.edit(ACTORS, Edit::Put(dot), &mut cells.iter().collect(), TreeSize::MAX).unwrap();
    let (sound, mut detected) = (encoded(&tree), 0);
    for bit in 0..8 * sound.len() {
        let mut bytes = sound.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let Some(mut tree) = decoded(bytes) else { continue };
        let is_sound = tree.check(ACTORS).is_ok();
        let is_read = folded(&tree, ACTORS).is_ok();
        let is_edited = tree.edit(ACTORS, Edit::Delete, &mut cells.iter().collect(), TreeSize::MAX).is_ok();
        assert!(!is_sound || (is_read && is_edited), "bit {bit}");
        detected += usize::from(!is_sound);
    }
    assert!(detected > 100, "{detected}");
}
