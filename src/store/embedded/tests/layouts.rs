//! Packed trees, the packed rows of format 4 and spread rows must show the same objects.

use bytes::BufMut;
use fastrand::Rng;

use super::super::objects::header::Body;
use super::*;
use crate::domain::content::Content;
use crate::domain::datatype::update::{UpdateInput, resolve};
use crate::domain::datatype::value::{Folder, ValueBuilder, ValueSink};
use crate::domain::datatype::{DataType, FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation, Value};
use crate::store::encoding::varint::put_string;
use crate::support::test_sizes::sized;

fn bench_with(limits: RowLimits) -> Bench {
    let mut bench = Bench::new();
    bench.commits.limits = limits;
    bench
}

fn header(bench: &Bench) -> Option<Header> {
    StoredObject::find(&bench.tree.view(), &object("k")).unwrap().header
}

/// The row in which format 4 would pack a spread object.
fn packed_v4(spread: &Bench) -> Option<Bytes> {
    let (header, mut rows) = (header(spread)?, Vec::new());
    for table in [row_key::CELLS, row_key::SIBLINGS] {
        let mut stored = spread.tree.view().iter(Range::prefix(&[table]));
        while let Some((key, value)) = stored.next().unwrap() {
            rows.push(table);
            put_string(&mut rows, &key[row_key::PREFIX_BYTES..]);
            put_string(&mut rows, &value);
        }
    }
    let mut out = [&[1], &header.id.0[..], &[header.data_type.is_some().into()]].concat();
    header.data_type.iter().for_each(|id| out.put_slice(&id.0));
    out.put_u32(header.floors);
    out.put_u32(header.actors.len() as u32);
    for (actor, presence) in header.actors {
        out.put_u64(actor.0);
        out.put_u8(presence.is_some().into());
        out.put_u64(presence.unwrap_or_default().0);
    }
    out.put_u32(header.siblings.len() as u32);
    for sibling in header.siblings {
        out.put_slice(&row_key::RowId::of(sibling.dot).0);
        out.put_u32(sibling.slot);
        out.put_u8(0);
    }
    out.put_u8(1);
    out.put_u32(rows.len() as u32);
    Some([out, rows].concat().into())
}

fn name(random: &mut Rng) -> Bytes {
    random.choice(["", "a", "a\0"]).unwrap().into()
}

fn field_update(random: &mut Rng, depth: u8) -> FieldUpdate {
    let operation = match random.u8(..4 + depth) {
        0 => FieldOperation::Counter(random.i64(..) >> random.u8(16..64)),
        1 => FieldOperation::Register(random.bool().then(|| name(random))),
        2 => FieldOperation::Flag(random.bool()),
        3 => FieldOperation::Set(SetOperation { adds: vec![name(random)], removes: vec![name(random)] }),
        _ => FieldOperation::Map(map_operation(random, depth - 1)),
    };
    FieldUpdate { name: name(random), operation }
}

fn map_operation(random: &mut Rng, depth: u8) -> MapOperation {
    let removes = (0..random.u8(..3)).map(|_| field_update(random, 1).field()).collect();
    let updates = (0..random.u8(..4)).map(|_| field_update(random, depth)).collect();
    MapOperation { removes, updates, adds: vec![] }
}

async fn fetch(bench: &Bench) -> (Value, CausalContext) {
    let opened = read::open(&bench.tree.view(), &object("k"), (Path::root(), None), None, usize::MAX);
    let (mut pages, mut builder) = (opened.unwrap().unwrap().pages, ValueBuilder::new(DataType::Map));
    let mut folder = Folder::<dyn ValueSink + Send>::new(DataType::Map, &mut builder);
    while pages.fold(&mut folder).await.unwrap().unwrap() {}
    folder.finish().unwrap();
    (builder.finish(), pages.seen())
}

#[tokio::test]
async fn all_layouts_give_the_same_values_and_contexts() {
    for seed in 0..sized(12, 500) {
        let unlimited = RowLimits { packed_cells_max: usize::MAX, packed_size_bytes_max: usize::MAX, ..LIMITS };
        let limits = [RowLimits { rows_ended_at_once_max: usize::MAX, ..LIMITS }, unlimited, unlimited];
        let (mut benches, random) = (limits.map(bench_with), &mut Rng::with_seed(seed));
        let (mut contexts, mut deltas, mut time) = (vec![CausalContext::new()], Vec::<Delta>::new(), 0);
        for _ in 0..50 {
            time += 1 << random.u8(..45);
            let dot = Dot { actor: ActorId(random.u64(..3)), time: Time(time) };
            let (operation, context) = (Operation::Map(map_operation(random, 2)), random.choice(&contexts).unwrap());
            let read = |selections: &[Selection]| {
                let [spread, tree, old] =
                    benches.each_ref().map(|it| read_cells(&it.tree.view(), &object("k"), selections).unwrap());
                assert_eq!([&tree, &old], [&spread; 2], "seed {seed}");
                spread
            };
            read(&Selection::whole_object());
            let floors = |target| vec![Floor { target, context: context.clone() }];
            let delta = match random.u8(..12) {
                0 => Delta { dot, puts: vec![], floors: floors(FloorTarget::Subtree(Path::root())) },
                1 => {
                    let key = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };
                    let payload = Payload::Content(Box::new(Content { value: name(random), ..Content::default() }));
                    Delta { dot, puts: vec![Cell { key, dot, payload }], floors: floors(FloorTarget::Siblings) }
                }
                2 if let Some(late) = random.choice(&deltas) => Delta::merging(dot, late.puts.clone(), vec![]),
                _ => {
                    let request = UpdateInput {
                        dot,
                        assigned: dot.time,
                        context: random.bool().then_some(context),
                        hll_precision: 14,
                    };
                    resolve(&operation, request, read(&operation.plan(request.context.is_some())), true).unwrap()
                }
            };
            benches.iter_mut().for_each(|bench| bench.write(&object("k"), delta.clone()).unwrap());
            deltas.push(delta);
            let [spread, tree, old] = &benches;
            let expected = fetch(spread).await;
            assert_eq!([&fetch(tree).await, &fetch(old).await], [&expected; 2], "seed {seed}");
            assert!(header(old).is_none_or(|header| matches!(header.body, Body::Packed(_))));
            let row = BTreeMap::from([(row_key::name(&object("k")).row, packed_v4(spread))]);
            old.tree.write(&old.tree.active(), row, old.position);
            assert_eq!(fetch(old).await, expected, "seed {seed}");
            contexts.push(expected.1);
        }
    }
}

/// Each map has 90 bytes of names and values, and an hour between its updates.
#[test]
fn a_map_of_four_fields_and_ten_members_takes_at_most_250_bytes_in_a_table() {
    const MAPS: u64 = 500;
    let mut bench = bench_with(RowLimits::default());
    for (key, member) in (0..MAPS).flat_map(|key| (0..10).map(move |member| (key, member))) {
        let tags = SetOperation { adds: vec![format!("tag-{member}").into()], removes: vec![] };
        let updates = [
            ("visits", FieldOperation::Counter(1000)),
            ("name", FieldOperation::Register(Some(vec![b'v'; 20].into()))),
            ("active", FieldOperation::Flag(true)),
            ("tags", FieldOperation::Set(tags)),
        ];
        let updates = updates.map(|(name, operation)| FieldUpdate { name: name.into(), operation }).into();
        let dot = Dot { actor: ACTOR, time: Time((1 << 50) + key + member * 3_600_000_000) };
        let request = UpdateInput { dot, assigned: dot.time, context: None, hll_precision: 14 };
        let operation = Operation::Map(MapOperation { updates, ..MapOperation::default() });
        let delta = resolve(operation, request, LiveCells::default(), false).unwrap();
        bench.write(&ObjectName { key: format!("key{key}").into(), ..object("") }, delta).unwrap();
    }
    bench.flush();
    let bytes = bench.tree.stored().size_bytes() / MAPS;
    println!("{bytes} bytes for each map");
    assert!(bytes <= 250);
}
