//! The contract of every store. Each function here runs on each store.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use ombak::internals::domain::cell::{Cell, CellKey, Element, FieldKind, Path, Payload};
use ombak::internals::domain::content::Content;
use ombak::internals::domain::context::CausalContext;
use ombak::internals::domain::delta::Delta;
use ombak::internals::domain::dot::{ActorId, Dot, Time};
use ombak::internals::domain::floor::Floor;
use ombak::internals::domain::index::{IndexRange, Posting};
use ombak::internals::domain::key::{BucketName, ObjectName};
use ombak::internals::domain::selection::{LiveCells, Selection};
use ombak::internals::receipt::{Receipt, StoreError};
use ombak::internals::store::{Records, Snapshot, Store};

use super::suites::{MANY_WRITES, suite, suite_of_many_writers};
use super::support::*;

/// Passes the tests for every store to the macro of a suite, and then further tests.
macro_rules! every_store {
    ($suite:ident $($more:ident)*) => {
        $suite! {
            a_delta_is_read_when_it_is_committed
            selections_take_what_they_name
            a_later_put_replaces_an_earlier_one
            a_small_field_is_removed
            a_large_field_is_removed
            a_field_keeps_what_its_floor_does_not_cover
            floors_inside_floors
            a_floor_rises_while_its_field_is_swept
            two_floors_of_one_delta_may_cover_the_same
            a_content_ends_and_begins_in_one_delta
            a_content_of_two_actors_ends_actor_by_actor
            a_floor_of_a_strange_actor_ends_nothing
            a_floor_of_an_unknown_object_leaves_nothing
            elements_are_removed
            siblings_are_removed
            siblings_of_two_actors_may_share_a_time
            cells_of_many_actors_lie_side_by_side
            an_object_is_gone_when_its_last_cell_is
            keys_are_listed_in_pages
            tombstones_are_not_listed
            data_types_are_listed
            buckets_are_listed_in_pages
            names_may_be_any_bytes
            names_may_be_long
            buckets_may_share_a_long_beginning
            fields_and_members_may_be_long
            long_fields_are_swept_apart
            an_index_holds_the_entries_of_all_values
            entries_go_with_their_values
            entries_that_are_unchecked_are_in_no_index
            terms_are_in_order
            a_range_has_both_its_ends
            a_range_is_resumed_behind_any_posting
            indexes_do_not_mix
            keys_are_an_index
            terms_and_keys_may_be_long
            an_update_rests_on_what_it_reads
            content_is_opened_in_the_middle
            a_field_is_not_mixed_with_others_that_share_a_long_prefix
            a_skip_keeps_the_later_fields_and_their_floors
            what_others_have_written_is_merged
            what_was_seen_is_durable_when_its_receipt_says_so
            writers_get_permits
            a_store_that_works_has_not_failed
            records_are_kept
            a_change_of_records_gives_way_to_one_that_came_before
            record_names_may_be_any_bytes
            many_writes_may_wait_at_once
            a_closed_store_takes_no_writes
            $($more)*
        }
    };
}

// With only one writer, every read is a snapshot.
every_store! { suite content_is_shown_as_it_was_when_it_was_opened a_snapshot_shows_one_moment }
every_store! { suite_of_many_writers }

async fn a_delta_is_read_when_it_is_committed(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let map = field(&Path::root(), "m", FieldKind::Map);
    let at = |path: &Path, element| CellKey { path: path.clone(), element };
    let keys = vec![
        presence(&map),
        at(&field(&map, "c", FieldKind::Counter), Element::Counter),
        at(&field(&map, "r", FieldKind::Register), Element::Register),
        at(&field(&map, "f", FieldKind::Flag), Element::Flag),
        at(&Path::root(), Element::Hll),
        member(&field(&map, "s", FieldKind::Set), "x"),
    ];
    let name = object("k");
    let dot = writer.update(&name, vec![], keys.clone()).await;
    let sibling_dot = writer.put(&name, vec![], full_value()).await;

    let cells = read_all(store, &name).await;
    assert_eq!(cells.all().len(), keys.len() + 2);
    for key in keys.into_iter().chain([presence(&Path::root())]) {
        let [cell] = cells.at(&key) else { panic!("{key:?}") };
        assert_eq!((cell.dot, &cell.payload), (dot, &payload(&key.element, dot.time)));
    }
    let sibling = CellKey { path: Path::root(), element: Element::Sibling(sibling_dot.time) };
    assert_eq!(cells.at(&sibling)[0].payload, full_value());
    assert_eq!(cells.data_type_clock(), context(&[dot]));

    assert!(read_all(store, &object("other")).await.all().is_empty());
}

async fn selections_take_what_they_name(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    // `a` and `a\0b` begin alike. There are also two fields that have the same name and different kinds.
    let (a, longer) = (set("a"), set("a\0b"));
    let map = field(&Path::root(), "a", FieldKind::Map);
    let inner = field(&map, "s", FieldKind::Set);
    writer.update(&name, vec![], [&a, &longer, &map, &inner].map(|path| members(path, 0..2)).concat()).await;
    let dot = writer.put(&name, vec![], value("v")).await;
    let sibling = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };

    let taken = async |selections: &[Selection]| -> Vec<CellKey> {
        read(store, &name, selections).await.all().iter().map(|cell| cell.key.clone()).collect()
    };
    assert_eq!(taken(&[]).await, []);
    assert_eq!(taken(&[Selection::Subtree(a.clone())]).await, members(&a, 0..2));
    assert_eq!(taken(&[Selection::Subtree(map.clone())]).await, [members(&map, 0..2), members(&inner, 0..2)].concat());
    assert_eq!(taken(&[Selection::Key(member(&a, "000001"))]).await, [member(&a, "000001")]);
    assert_eq!(taken(&[Selection::Key(member(&a, "000002"))]).await, []);
    assert_eq!(taken(&[Selection::Siblings]).await, std::slice::from_ref(&sibling));
    assert_eq!(taken(&[Selection::Key(sibling.clone())]).await, std::slice::from_ref(&sibling));
    let other = CellKey { path: Path::root(), element: Element::Sibling(Time(99)) };
    assert_eq!(taken(&[Selection::Key(other)]).await, []);
    // Two selections may ask for the same cell. It comes once, and all cells come in the order of their keys.
    let both = [Selection::Subtree(inner.clone()), Selection::Subtree(map.clone()), Selection::Siblings];
    assert_eq!(taken(&both).await, [vec![sibling], members(&map, 0..2), members(&inner, 0..2)].concat());
    assert_eq!(taken(&[Selection::Subtree(set("absent"))]).await, []);
}

async fn a_later_put_replaces_an_earlier_one(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let key = CellKey { path: field(&Path::root(), "r", FieldKind::Register), element: Element::Register };
    writer.update(&name, vec![], vec![key.clone()]).await;
    let dot = writer.update(&name, vec![], vec![key.clone()]).await;
    let cells = read_all(store, &name).await;
    assert_eq!(cells.at(&key).len(), 1);
    assert_eq!(cells.at(&key)[0].payload, payload(&Element::Register, dot.time));
}

async fn a_small_field_is_removed(store: &dyn Store) {
    a_field_is_removed(store, 5).await;
}

async fn a_large_field_is_removed(store: &dyn Store) {
    a_field_is_removed(store, 1_500).await;
}

async fn a_field_is_removed(store: &dyn Store, size: u32) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let (kept, removed) = (set("a"), set("b"));
    let dot = writer.update(&name, vec![], [members(&kept, 0..3), members(&removed, 0..size)].concat()).await;
    writer.update(&name, vec![subtree(&removed, &context(&[dot]))], vec![presence(&Path::root())]).await;
    let rest = [vec![presence(&Path::root())], members(&kept, 0..3)].concat();
    assert_eq!(live(store, &name).await, rest);
    assert!(read(store, &name, &[Selection::Key(member(&removed, "000001"))]).await.all().is_empty());
    assert!(read(store, &name, &[Selection::Subtree(removed.clone())]).await.all().is_empty());
    // A floor ends what was before it, and nothing that comes after it.
    writer.update(&name, vec![], members(&removed, 1..3)).await;
    assert_eq!(live(store, &name).await, [rest, members(&removed, 1..3)].concat());
}

async fn a_field_keeps_what_its_floor_does_not_cover(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let path = set("s");
    let dot = writer.update(&name, vec![], members(&path, 0..700)).await;
    writer.update(&name, vec![], members(&path, 300..310)).await;
    writer.update(&name, vec![subtree(&path, &context(&[dot]))], vec![]).await;
    assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&path, 300..310)].concat());
}

async fn floors_inside_floors(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let outer = field(&Path::root(), "m", FieldKind::Map);
    let (inner, beside) = (field(&outer, "s", FieldKind::Set), field(&outer, "t", FieldKind::Set));
    let keys = [members(&outer, 0..1), members(&inner, 0..600), members(&beside, 0..600)].concat();
    let first = writer.update(&name, vec![], keys).await;
    let second = writer.update(&name, vec![subtree(&inner, &context(&[first]))], members(&inner, 5..7)).await;
    let whole = |inside: Vec<CellKey>| [vec![presence(&Path::root())], members(&outer, 0..1), inside].concat();
    assert_eq!(live(store, &name).await, whole([members(&inner, 5..7), members(&beside, 0..600)].concat()));
    // The floor of the field around is the older one. So what came after it stays.
    writer.update(&name, vec![subtree(&outer, &context(&[first]))], vec![]).await;
    assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&inner, 5..7)].concat());
    assert_eq!(read(store, &name, &[Selection::Key(member(&beside, "000003"))]).await.all(), []);
    assert_eq!(read(store, &name, &[Selection::Subtree(beside.clone())]).await.all(), []);
    let floors = vec![subtree(&inner, &context(&[second])), subtree(&outer, &context(&[second]))];
    writer.update(&name, floors, vec![]).await;
    assert_eq!(live(store, &name).await, [presence(&Path::root())]);
    writer.update(&name, vec![], members(&inner, 0..2)).await;
    assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&inner, 0..2)].concat());
}

async fn a_floor_rises_while_its_field_is_swept(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let path = set("s");
    let mut all_written = Vec::new();
    for _ in 0..6 {
        let (dot, add) = writer.send(&name, vec![], members(&path, 0..2_000)).await;
        let (_, remove) = writer.send(&name, vec![subtree(&path, &context(&[dot]))], members(&path, 7..9)).await;
        all_written.extend([add, remove]);
        while all_written.len() > 1 {
            durable(all_written.remove(0)).await.unwrap();
        }
    }
    for written in all_written {
        durable(written).await.unwrap();
    }
    assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&path, 7..9)].concat());
}

async fn two_floors_of_one_delta_may_cover_the_same(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let first = writer.put(&name, vec![], value("a")).await;
    let seen = context(&[first]);
    let kept = writer.put(&name, vec![], value("b")).await;
    let sibling = CellKey { path: Path::root(), element: Element::Sibling(first.time) };
    writer.update(&name, vec![element(sibling, &seen), siblings(&seen)], vec![]).await;
    let cells = read_all(store, &name).await;
    assert_eq!(cells.siblings().map(|(dot, _)| dot).collect::<Vec<_>>(), [kept]);
    assert_eq!(keys(store, &bucket("b"), 5).await, ["k"]);
    writer.update(&name, vec![siblings(&context(&[kept]))], vec![]).await;
    assert_eq!(keys(store, &bucket("b"), 5).await.len(), 0);
}

async fn a_content_ends_and_begins_in_one_delta(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    for size in [3, 900] {
        let dot = writer.update(&name, vec![], members(&set("old"), 0..size)).await;
        let inner = writer.update(&name, vec![subtree(&set("old"), &context(&[dot]))], members(&set("more"), 0..size));
        let seen = context(&[inner.await]);
        writer.update(&name, vec![subtree(&Path::root(), &seen)], members(&set("new"), 0..2)).await;
        assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&set("new"), 0..2)].concat());
        assert_eq!(keys(store, &bucket("b"), 5).await, ["k"]);
    }
}

async fn a_content_of_two_actors_ends_actor_by_actor(store: &dyn Store) {
    for size in [3, 400] {
        let name = object(format!("k{size}"));
        let mut writer = Writer::new(store);
        let first = writer.update(&name, vec![], members(&set("a"), 0..size)).await;
        writer.actor = ActorId(2);
        let second = writer.update(&name, vec![], members(&set("b"), 0..size)).await;
        writer.update(&name, vec![subtree(&Path::root(), &context(&[first]))], vec![]).await;
        assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&set("b"), 0..size)].concat());
        // What the first floor has ended does not matter for the second one, whether it was swept or not.
        writer.update(&name, vec![subtree(&Path::root(), &context(&[second]))], vec![]).await;
        assert_eq!(live(store, &name).await, []);
        assert_eq!(keys(store, &bucket("b"), 5).await.len(), 0);
    }
}

async fn a_floor_of_a_strange_actor_ends_nothing(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let keys = members(&set("s"), 0..300);
    let dot = writer.update(&name, vec![], keys.clone()).await;
    let mut seen: CausalContext = context(&[Dot { actor: ActorId(99), time: Time(99) }]);
    for target in [&set("s"), &Path::root()] {
        writer.update(&name, vec![subtree(target, &seen), siblings(&seen)], vec![]).await;
        assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], keys.clone()].concat());
    }
    seen.see(dot);
    writer.update(&name, vec![subtree(&set("s"), &seen)], vec![]).await;
    assert_eq!(live(store, &name).await, [presence(&Path::root())]);
}

async fn a_floor_of_an_unknown_object_leaves_nothing(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let seen = context(&[Dot { actor: ACTOR, time: Time(0) }]);
    let floors = vec![subtree(&Path::root(), &seen), siblings(&seen), element(member(&set("s"), "x"), &seen)];
    writer.update(&name, floors, vec![]).await;
    assert_eq!(live(store, &name).await, []);
    assert_eq!(keys(store, &bucket("b"), 5).await.len(), 0);
}

async fn elements_are_removed(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let path = set("s");
    let flag = CellKey { path: field(&Path::root(), "f", FieldKind::Flag), element: Element::Flag };
    let first = writer.update(&name, vec![], [members(&path, 0..3), vec![flag.clone()]].concat()).await;
    writer.update(&name, vec![], vec![member(&path, "000001")]).await;
    let seen = context(&[first]);
    let removed = [member(&path, "000000"), member(&path, "000001"), member(&path, "absent"), flag];
    writer.update(&name, removed.into_iter().map(|key| element(key, &seen)).collect(), vec![]).await;
    // The second member was added again, after what the floor covers.
    assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&path, 1..3)].concat());
}

async fn siblings_are_removed(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let mut dots = Vec::new();
    for text in ["a", "b", "c"] {
        dots.push(writer.put(&name, vec![], value(text)).await);
    }
    let values = async || -> Vec<String> {
        let cells = read_all(store, &name).await;
        cells.siblings().map(|(_, content)| String::from_utf8(content.value.to_vec()).unwrap()).collect()
    };
    assert_eq!(values().await, ["a", "b", "c"]);
    let middle = CellKey { path: Path::root(), element: Element::Sibling(dots[1].time) };
    writer.update(&name, vec![element(middle, &context(&dots[..1]))], vec![]).await;
    assert_eq!(values().await, ["a", "b", "c"]);
    let middle = CellKey { path: Path::root(), element: Element::Sibling(dots[1].time) };
    writer.update(&name, vec![element(middle, &context(&dots))], vec![]).await;
    assert_eq!(values().await, ["a", "c"]);
    writer.put(&name, vec![siblings(&context(&dots[..1]))], value("d")).await;
    assert_eq!(values().await, ["c", "d"]);
    // A floor of the siblings does not touch the data type, and the other way round.
    writer.update(&name, vec![siblings(&context(&dots))], vec![presence(&Path::root())]).await;
    assert_eq!(values().await, ["d"]);
    writer.update(&name, vec![subtree(&Path::root(), &context(&dots))], vec![]).await;
    assert_eq!(values().await, ["d"]);
}

async fn siblings_of_two_actors_may_share_a_time(store: &dyn Store) {
    let name = object("k");
    let mut writer = Writer::new(store);
    let a = writer.put(&name, vec![], value("a")).await;
    let b = Dot { actor: ActorId(2), ..a };
    let key = CellKey { path: Path::root(), element: Element::Sibling(b.time) };
    let delta = Delta::merging(writer.next(), vec![Cell { key, dot: b, payload: value("b") }], vec![]);
    durable(commit(store, name.clone(), delta).await).await.unwrap();
    assert_eq!(read_all(store, &name).await.siblings().count(), 2);
    writer.update(&name, vec![siblings(&context(&[b]))], vec![]).await;
    assert_eq!(read_all(store, &name).await.siblings().map(|(dot, _)| dot).collect::<Vec<_>>(), [a]);
}

async fn cells_of_many_actors_lie_side_by_side(store: &dyn Store) {
    let name = object("k");
    let mut writer = Writer::new(store);
    let key = CellKey { path: field(&Path::root(), "c", FieldKind::Counter), element: Element::Counter };
    let mut dots = Vec::new();
    for actor in [3, 1, 2] {
        writer.actor = ActorId(actor);
        dots.push(writer.update(&name, vec![], vec![key.clone()]).await);
    }
    let actors = async |selection| -> Vec<u64> {
        read(store, &name, &[selection]).await.at(&key).iter().map(|cell| cell.dot.actor.0).collect()
    };
    assert_eq!(actors(Selection::Key(key.clone())).await, [1, 2, 3]);
    assert_eq!(actors(Selection::Subtree(Path::root())).await, [1, 2, 3]);
    writer.update(&name, vec![element(key.clone(), &context(&dots[..1]))], vec![]).await;
    assert_eq!(actors(Selection::Key(key.clone())).await, [1, 2]);
    writer.update(&name, vec![subtree(&key.path, &context(&dots[1..2]))], vec![]).await;
    assert_eq!(actors(Selection::Subtree(Path::root())).await, [2]);
}

async fn an_object_is_gone_when_its_last_cell_is(store: &dyn Store) {
    let name = object("k");
    let mut writer = Writer::new(store);
    for _ in 0..2 {
        let value_dot = writer.put(&name, vec![], value("a")).await;
        let content_dot = writer.update(&name, vec![], members(&set("s"), 0..3)).await;
        let seen = context(&[value_dot, content_dot]);
        writer.update(&name, vec![subtree(&Path::root(), &seen)], vec![]).await;
        assert_eq!(keys(store, &bucket("b"), 5).await, ["k"]);
        writer.update(&name, vec![siblings(&seen)], vec![]).await;
        assert_eq!(keys(store, &bucket("b"), 5).await.len(), 0);
        assert_eq!(live(store, &name).await, []);
    }
}

async fn keys_are_listed_in_pages(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let mut names: Vec<_> = (0..7).map(|number| format!("key{number}")).collect();
    // There are names on both sides of the bucket.
    for (bucket_name, key) in [("a", "x"), ("b\0", "y"), ("ba", "z"), ("", "w")] {
        writer.put(&ObjectName { bucket: bucket(bucket_name), key: bytes(key) }, vec![], value("v")).await;
    }
    for key in &names {
        writer.put(&object(key), vec![], value("v")).await;
    }
    names.sort();
    for page in [1, 2, 3, 7, 100] {
        assert_eq!(keys(store, &bucket("b"), page).await, names);
    }
    assert_eq!(store.keys(&bucket("b"), None, 0, &mut Receipt::default()).await.unwrap().len(), 0);
    // Keys come in the store's own order. A page can start after a key that no longer exists.
    let behind = async |after: Option<&Bytes>, limit| {
        store.keys(&bucket("b"), after, limit, &mut Receipt::default()).await.unwrap()
    };
    let all = behind(None, 100).await;
    assert_eq!(behind(Some(&all[3]), 2).await, all[4..6]);
    let last = writer.next();
    let name = object(&all[3]);
    writer.update(&name, vec![siblings(&context(&[last]))], vec![]).await;
    assert_eq!(behind(Some(&all[3]), 2).await, all[4..6]);
    assert_eq!(behind(Some(&all[2]), 1).await, all[4..5]);
    assert_eq!(keys(store, &bucket(""), 5).await, ["w"]);
    let other_type = BucketName { bucket_type: bytes("other"), bucket: bytes("b") };
    assert_eq!(keys(store, &other_type, 5).await.len(), 0);
}

async fn tombstones_are_not_listed(store: &dyn Store) {
    let mut writer = Writer::new(store);
    for key in ["a", "b", "c"] {
        writer.put(&object(key), vec![], tombstone()).await;
    }
    let hidden = BucketName::new(None, bytes("hidden"));
    writer.put(&ObjectName { bucket: hidden.clone(), key: bytes("x") }, vec![], tombstone()).await;
    writer.put(&object("b"), vec![], value("v")).await;
    assert_eq!(keys(store, &bucket("b"), 1).await, ["b"]);
    assert_eq!(keys(store, &hidden, 1).await.len(), 0);
    assert_eq!(buckets(store, 1).await, ["b"]);
    assert_eq!(read_all(store, &object("a")).await.siblings().count(), 1);
}

async fn data_types_are_listed(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let dot = writer.update(&object("set"), vec![], members(&Path::root(), 0..2)).await;
    writer.update(&object("empty"), vec![], vec![presence(&Path::root())]).await;
    assert_eq!(keys(store, &bucket("b"), 5).await, ["empty", "set"]);
    let floors = vec![subtree(&Path::root(), &context(&[dot]))];
    writer.put(&object("set"), floors, tombstone()).await;
    assert_eq!(keys(store, &bucket("b"), 5).await, ["empty"]);
}

async fn buckets_are_listed_in_pages(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let mut names: Vec<&[u8]> = vec![b"", b"\0", b"\0\0", b"\xff", b"\xff\xff", b"a", b"a\0", b"ab", b"b"];
    for name in &names {
        for key in 0..3 {
            let name = ObjectName { bucket: bucket(name), key: bytes(key.to_string()) };
            writer.put(&name, vec![], value("v")).await;
        }
    }
    let elsewhere = BucketName { bucket_type: bytes("defaults"), bucket: bytes("x") };
    writer.put(&ObjectName { bucket: elsewhere, key: bytes("k") }, vec![], value("v")).await;
    names.sort();
    for page in [1, 2, 3, 100] {
        assert_eq!(buckets(store, page).await, names);
    }
    assert_eq!(store.buckets(&bytes("default"), None, 0, &mut Receipt::default()).await.unwrap().len(), 0);
    assert_eq!(store.buckets(&bytes("default"), Some(&bytes("aa")), 1, &mut Receipt::default()).await.unwrap(), ["ab"]);
    assert_eq!(store.buckets(&bytes("defaults"), None, 5, &mut Receipt::default()).await.unwrap(), ["x"]);
    assert_eq!(store.buckets(&bytes("defaul"), None, 5, &mut Receipt::default()).await.unwrap().len(), 0);
}

async fn names_may_be_any_bytes(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let mut names: Vec<&[u8]> = vec![b"", b"\0", b"\0\xff", b"\0\x01", b"\xff", b"\xff\0", b"a", b"a\0", b"a\0b"];
    for name in &names {
        writer.put(&object(name), vec![], value(&format!("{name:?}"))).await;
    }
    names.sort();
    for page in [1, 4, 100] {
        assert_eq!(keys(store, &bucket("b"), page).await, names);
    }
    for name in names {
        let cells = read_all(store, &object(name)).await;
        assert_eq!(cells.all()[0].payload, value(&format!("{name:?}")));
    }
}

/// Long names that differ only in their last byte, and some that differ in length.
fn long_names() -> Vec<Vec<u8>> {
    let mut names = Vec::new();
    for length in [8_000, 8_180, 8_192, 9_000, 65_535, 65_536] {
        for last in [b'a', b'b', 0, 0xff] {
            let mut name = vec![b'x'; length];
            name[length - 1] = last;
            names.push(name);
        }
    }
    // These bytes are escaped, so each takes two.
    names.push(vec![0; 65_536]);
    names.push(vec![0xff; 65_536]);
    names.sort();
    names
}

async fn names_may_be_long(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let names = long_names();
    for name in &names {
        writer.put(&object(name), vec![], value(&name.len().to_string())).await;
    }
    writer.put(&object("x"), vec![], value("short")).await;
    let expected = [vec![b"x".to_vec()], names.clone()].concat();
    let mut expected: Vec<_> = expected.iter().map(bytes).collect();
    expected.sort();
    for page in [1, 5, 100] {
        assert_eq!(keys(store, &bucket("b"), page).await, expected);
    }
    for name in &names {
        let cells = read_all(store, &object(name)).await;
        assert_eq!(cells.all()[0].payload, value(&name.len().to_string()));
    }
    let seen = context(&[Dot { actor: ACTOR, time: Time(1_000) }]);
    for name in &names {
        writer.update(&object(name), vec![siblings(&seen)], vec![]).await;
    }
    assert_eq!(keys(store, &bucket("b"), 100).await, ["x"]);
}

async fn buckets_may_share_a_long_beginning(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let names = long_names();
    for name in &names {
        for key in ["1", "2"] {
            writer.put(&ObjectName { bucket: bucket(name), key: bytes(key) }, vec![], value("v")).await;
        }
    }
    writer.put(&ObjectName { bucket: bucket("y"), key: bytes("1") }, vec![], value("v")).await;
    let mut expected: Vec<_> = names.iter().map(bytes).chain([bytes("y")]).collect();
    expected.sort();
    for page in [1, 2, 7, 100] {
        assert_eq!(buckets(store, page).await, expected);
    }
    for name in names {
        assert_eq!(keys(store, &bucket(name), 1).await, ["1", "2"]);
    }
}

async fn fields_and_members_may_be_long(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let fields: Vec<_> = long_names().iter().map(set).collect();
    let long = |path: &Path| long_names().iter().map(|name| member(path, name)).collect::<Vec<_>>();
    for path in &fields {
        writer.update(&name, vec![], vec![presence(path), member(path, "m")]).await;
    }
    let dot = writer.update(&name, vec![], long(&fields[9])).await;
    let seen = context(&[dot]);
    for path in &fields {
        let expected = [vec![presence(path)], if path == &fields[9] { long(path) } else { vec![] }];
        let mut expected = [expected.concat(), vec![member(path, "m")]].concat();
        expected.sort();
        let cells = read(store, &name, &[Selection::Subtree(path.clone())]).await;
        assert_eq!(cells.all().iter().map(|cell| cell.key.clone()).collect::<Vec<_>>(), expected);
    }
    assert_eq!(read(store, &name, &[Selection::Key(long(&fields[9])[3].clone())]).await.all().len(), 1);
    writer.update(&name, vec![element(long(&fields[9])[3].clone(), &seen)], vec![]).await;
    assert_eq!(read(store, &name, &[Selection::Key(long(&fields[9])[3].clone())]).await.all().len(), 0);
    writer.update(&name, vec![subtree(&fields[9], &seen)], vec![]).await;
    let mut expected: Vec<_> = fields.iter().filter(|path| *path != &fields[9]).cloned().collect();
    expected.sort();
    let expected: Vec<_> = expected.iter().flat_map(|path| [presence(path), member(path, "m")]).collect();
    assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], expected].concat());
}

async fn long_fields_are_swept_apart(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    // The rows of both lie among each other, since their keys are cut to the same bytes.
    let [a, b] = ["a", "b"].map(|last| set(format!("{}{last}", "x".repeat(9_000))));
    let dot = writer.update(&name, vec![], [members(&a, 0..200), members(&b, 0..200)].concat()).await;
    writer.update(&name, vec![subtree(&a, &context(&[dot]))], members(&a, 7..9)).await;
    let rest = [vec![presence(&Path::root())], members(&a, 7..9), members(&b, 0..200)].concat();
    assert_eq!(live(store, &name).await, rest);
    let both = [Selection::Subtree(a), Selection::Subtree(b)];
    assert_eq!(read(store, &name, &both).await.all().len(), rest.len() - 1);
}

async fn an_index_holds_the_entries_of_all_values(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let all = between("t_bin", "", "z");
    let first = writer.put(&name, vec![], indexed("1", &[("t_bin", "a"), ("t_bin", "b")])).await;
    let second = writer.put(&name, vec![], indexed("2", &[("t_bin", "b"), ("t_bin", "c")])).await;
    assert_eq!(found(store, &all).await, ["a:k", "b:k", "c:k"]);
    // Both values have `b`. The entry stays while one of them is there.
    writer.put(&name, vec![siblings(&context(&[first]))], value("3")).await;
    assert_eq!(found(store, &all).await, ["b:k", "c:k"]);
    writer.put(&name, vec![siblings(&context(&[second]))], value("4")).await;
    assert_eq!(found(store, &all).await, Vec::<String>::new());
}

async fn entries_go_with_their_values(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let all = between("t_bin", "", "z");
    let mut dot = writer.put(&name, vec![], indexed("1", &[("t_bin", "old"), ("t_bin", "same")])).await;
    dot =
        writer.put(&name, vec![siblings(&context(&[dot]))], indexed("2", &[("t_bin", "new"), ("t_bin", "same")])).await;
    assert_eq!(found(store, &all).await, ["new:k", "same:k"]);
    dot = writer.put(&name, vec![siblings(&context(&[dot]))], tombstone()).await;
    assert_eq!(found(store, &all).await, Vec::<String>::new());
    dot = writer.put(&name, vec![siblings(&context(&[dot]))], indexed("3", &[("t_bin", "again")])).await;
    assert_eq!(found(store, &all).await, ["again:k"]);
    // The floor of its only value removes the object.
    let sibling = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };
    writer.update(&name, vec![element(sibling, &context(&[dot]))], vec![]).await;
    assert_eq!(found(store, &all).await, Vec::<String>::new());
    // The first value is too large for a packed row, and the next one fits again.
    let long = "x".repeat(10_000);
    dot = writer.put(&name, vec![], indexed(&long, &[("t_bin", "long")])).await;
    dot = writer.put(&name, vec![siblings(&context(&[dot]))], indexed("4", &[("t_bin", "short")])).await;
    assert_eq!(found(store, &all).await, ["short:k"]);
    writer.update(&name, vec![siblings(&context(&[dot]))], vec![]).await;
    assert_eq!(found(store, &all).await, Vec::<String>::new());
}

async fn entries_that_are_unchecked_are_in_no_index(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let content = Content {
        indexes: vec![(bytes("t_bin"), bytes("a")), (bytes("x_int"), bytes("none"))],
        indexes_unchecked: true,
        ..Content::default()
    };
    let dot = writer.put(&object("k"), vec![], Payload::Content(Box::new(content.clone()))).await;
    assert_eq!(found(store, &between("t_bin", "", "z")).await, Vec::<String>::new());
    assert_eq!(read_all(store, &object("k")).await.siblings().collect::<Vec<_>>(), [(dot, &content)]);
    // A tombstone has no entries either.
    let deleted = Content { indexes: vec![(bytes("t_bin"), bytes("a"))], deleted: true, ..Content::default() };
    writer.put(&object("gone"), vec![], Payload::Content(Box::new(deleted))).await;
    assert_eq!(found(store, &between("t_bin", "", "z")).await, Vec::<String>::new());
}

async fn terms_are_in_order(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let huge = "123456789012345678901234567890123456789012345678901234567890";
    let negative = format!("-{huge}");
    let numbers = [&negative, "-256", "-255", "-10", "-9", "-1", "0", "1", "9", "10", "255", "256", "1000", huge];
    let texts = ["", "\0", "\0\0", "\x01", "A", "a", "a\0", "a\0b", "a\x01", "aa", "b"];
    for (key, number) in numbers.iter().rev().enumerate() {
        writer.put(&object(format!("n{key}")), vec![], indexed("v", &[("n_int", number)])).await;
    }
    for (key, text) in texts.iter().rev().enumerate() {
        writer.put(&object(format!("t{key:02}")), vec![], indexed("v", &[("t_bin", text)])).await;
    }
    let terms = async |range: IndexRange| -> Vec<String> {
        found(store, &range).await.iter().map(|posting| posting.split(':').next().unwrap().to_owned()).collect()
    };
    let bound = format!("9{huge}");
    assert_eq!(terms(between("n_int", format!("-{bound}"), bound)).await, numbers);
    assert_eq!(terms(between("n_int", "-10", "10")).await, numbers[3..10]);
    assert_eq!(terms(between("t_bin", "", "z")).await, texts);
    // Postings with the same term are in the order of their keys.
    for key in ["k2", "k1", "K", "k", "k10", "\u{e9}"] {
        writer.put(&object(key), vec![], indexed("v", &[("s_bin", "x")])).await;
    }
    assert_eq!(found(store, &between("s_bin", "x", "x")).await, ["x:K", "x:k", "x:k1", "x:k10", "x:k2", "x:\u{e9}"]);
}

async fn a_range_has_both_its_ends(store: &dyn Store) {
    let mut writer = Writer::new(store);
    for term in ["a", "b", "ba", "c"] {
        writer.put(&object(term), vec![], indexed("v", &[("t_bin", term)])).await;
    }
    for (min, max, expected) in [
        ("a", "b", vec!["a:a", "b:b"]),
        ("b", "b", vec!["b:b"]),
        ("aa", "bz", vec!["b:b", "ba:ba"]),
        ("c", "a", vec![]),
        ("d", "z", vec![]),
        ("", "", vec![]),
    ] {
        assert_eq!(found(store, &between("t_bin", min, max)).await, expected, "{min} to {max}");
    }
    assert_eq!(
        store
            .postings(&bucket("b"), &between("t_bin", "a", "z"), Default::default(), None, 0, &mut Receipt::default())
            .await
            .unwrap(),
        []
    );
}

async fn a_range_is_resumed_behind_any_posting(store: &dyn Store) {
    let mut writer = Writer::new(store);
    for number in ["-1", "1", "3"] {
        for key in ["k1", "k2"] {
            writer.put(&object(format!("{key}{number}")), vec![], indexed("v", &[("n_int", number)])).await;
        }
    }
    let range = between("n_int", "-1", "3");
    let behind = async |term: &str, key: &str| -> Vec<Bytes> {
        let IndexRange::Terms { from, .. } = between("n_int", term, term) else { panic!() };
        let after = Posting { term: Some(from), key: bytes(key) };
        let found = store
            .postings(&bucket("b"), &range, Default::default(), Some(&after), 100, &mut Receipt::default())
            .await
            .unwrap();
        found.into_iter().map(|(posting, _)| posting.key).collect()
    };
    assert_eq!(behind("1", "k11").await, ["k21", "k13", "k23"]);
    assert_eq!(behind("1", "k15").await, ["k21", "k13", "k23"]);
    assert_eq!(behind("2", "").await, ["k13", "k23"]);
    assert_eq!(behind("3", "k3").await.len(), 0);
    assert_eq!(behind("99", "").await.len(), 0);
    assert_eq!(behind("-99", "z").await.len(), 6);
}

async fn indexes_do_not_mix(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let other_type = BucketName { bucket_type: bytes("other"), bucket: bytes("b") };
    let buckets = [bucket("b"), bucket("a"), bucket("b\0"), bucket("ba"), other_type];
    for (number, bucket) in buckets.iter().enumerate() {
        let number = number.to_string();
        let name = ObjectName { bucket: bucket.clone(), key: bytes(&number) };
        let entries = [("t_bin", &number[..]), ("t\0_bin", "x"), ("tt_bin", "x"), ("t_int", "7")];
        writer.put(&name, vec![], indexed("v", &entries)).await;
    }
    for (number, bucket) in buckets.iter().enumerate() {
        let all = postings(store, bucket, &between("t_bin", "", "z"), 2).await;
        let keys: Vec<_> = all.into_iter().map(|posting| posting.key).collect();
        assert_eq!(keys, [number.to_string()]);
    }
}

async fn keys_are_an_index(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let long = |last: &str| "key4".to_owned() + &"x".repeat(9_000) + last;
    let mut names: Vec<String> = (0..7).map(|number| format!("key{number}")).collect();
    names.extend(["1", "2", "3", "4", "5"].map(long));
    names.sort();
    for key in names.iter().rev() {
        writer.put(&object(key), vec![], value("v")).await;
    }
    writer.put(&object("key2x"), vec![], tombstone()).await;
    writer.put(&ObjectName { bucket: bucket("c"), key: bytes("key3") }, vec![], value("v")).await;
    writer.update(&object("key9"), vec![], members(&Path::root(), 0..2)).await;
    names.push("key9".into());

    assert_eq!(found(store, &IndexRange::BUCKET).await, names);
    assert_eq!(found(store, &between("$key", "key1x", "key3")).await, ["key2", "key3"]);
    assert_eq!(found(store, &between("$key", "key9", "key1")).await, Vec::<String>::new());
    assert_eq!(found(store, &between("$key", long("2"), long("4"))).await, ["2", "3", "4"].map(long));
    let keys = |from, to| IndexRange::Keys { from, to };
    let excluded = |key: &str| Bound::Excluded(bytes(key));
    assert_eq!(found(store, &keys(excluded("key1"), excluded("key3"))).await, ["key2"]);
    assert_eq!(found(store, &keys(excluded(&long("2")), excluded(&long("4")))).await, [long("3")]);
    assert_eq!(found(store, &keys(excluded("key5"), Bound::Unbounded)).await, ["key6", "key9"]);
    assert_eq!(found(store, &keys(Bound::Unbounded, excluded("key1"))).await, ["key0"]);
}

async fn terms_and_keys_may_be_long(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let long = |last: &str| "x".repeat(9_000) + last;
    let terms = ["b".to_owned(), long(""), long("1"), long("2"), long("3"), "xy".to_owned(), "z".to_owned()];
    let keys = ["k".to_owned(), long("1"), long("2")];
    for term in terms.iter().rev() {
        for key in keys.iter().rev() {
            let name = object(format!("{key}{}", term.len()));
            writer.put(&name, vec![], indexed("v", &[("t_bin", term), ("n_int", "5")])).await;
        }
    }
    let expected = |term: &String| {
        let mut all: Vec<_> = keys.iter().map(|key| format!("{term}:{key}{}", term.len())).collect();
        all.sort();
        all
    };
    // Terms of the same length have the same objects. So each of these objects has several values.
    assert_eq!(found(store, &between("t_bin", "", "zz")).await, terms.iter().flat_map(expected).collect::<Vec<_>>());
    let piece = between("t_bin", long("1"), long("2"));
    assert_eq!(found(store, &piece).await, terms[2..4].iter().flat_map(expected).collect::<Vec<_>>());
    assert_eq!(found(store, &between("t_bin", long("4"), long("5"))).await, Vec::<String>::new());
    assert_eq!(found(store, &between("n_int", "5", "5")).await.len(), keys.len() * 4);
}

async fn an_update_rests_on_what_it_reads(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let (path, key) = (set("s"), member(&set("s"), "x"));
    let ask = || vec![Selection::Key(key.clone())];
    let mut calls = 0;
    let nothing = |seen: LiveCells| {
        calls += 1;
        assert_eq!(seen.all(), []);
        None
    };
    durable(update(store, &name, ask(), nothing).await).await.unwrap();
    assert_eq!((calls, live(store, &name).await), (1, vec![]));

    let first = writer.update(&name, vec![], vec![presence(&path), key.clone(), member(&path, "y")]).await;
    let dot = writer.next();
    let remove = |seen: LiveCells| {
        let [cell] = seen.all() else { panic!("{seen:?}") };
        assert_eq!((&cell.key, cell.dot), (&key, first));
        let root = Cell { key: presence(&Path::root()), dot, payload: Payload::Mark };
        Some(Delta { dot, puts: vec![root], floors: vec![element(key.clone(), &context(&[cell.dot]))] })
    };
    durable(update(store, &name, ask(), remove).await).await.unwrap();
    assert_eq!(live(store, &name).await, [presence(&Path::root()), presence(&path), member(&path, "y")]);
}

async fn content_is_shown_as_it_was_when_it_was_opened(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let path = set("s");
    for size in [3, 1_500] {
        let dot = writer.update(&name, vec![], members(&path, 0..size)).await;
        let mut content = open_object(store, &name, &Path::root(), None).await;
        assert_eq!(content.values.data_type_clock(), context(&[dot]));
        // The data type is removed, and another one begins.
        writer.update(&name, vec![subtree(&Path::root(), &context(&[dot]))], members(&path, 7..9)).await;
        assert_eq!(keys_on(&mut *content.pages).await, members(&path, 0..size));
        assert_eq!(content.pages.seen(), context(&[dot]));
        assert_eq!(live(store, &name).await, [vec![presence(&Path::root())], members(&path, 7..9)].concat());
        let now = read_all(store, &name).await.data_type_clock();
        writer.update(&name, vec![subtree(&Path::root(), &now)], vec![]).await;
    }
}

async fn content_is_opened_in_the_middle(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let path = set("s");
    for size in [5, 1_000] {
        writer.update(&name, vec![], [members(&path, 0..size), members(&set("t"), 0..2)].concat()).await;
        let mut content = open_object(store, &name, &path, Some(member(&path, "000003"))).await;
        assert_eq!(keys_on(&mut *content.pages).await, members(&path, 3..size)[1..]);
    }
    let mut content = open_object(store, &object("other"), &Path::root(), None).await;
    assert_eq!((content.values.all().len(), keys_on(&mut *content.pages).await.len()), (0, 0));
}

async fn a_field_is_not_mixed_with_others_that_share_a_long_prefix(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let paths = ["a", "b", "c", "d"].map(|suffix| set("x".repeat(300) + suffix));
    writer.update(&name, vec![], paths.iter().flat_map(|path| members(path, 0..100)).collect()).await;
    for path in &paths {
        let mut content = open_object(store, &name, path, Some(member(path, "000098"))).await;
        assert!(keys_on(&mut *content.pages).await == members(path, 98..100)[1..]);
    }
}

async fn a_skip_keeps_the_later_fields_and_their_floors(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let long = |suffix| "a".repeat(9_000) + suffix;
    let cases = [["a".into(), "b".into()], [long("a"), long("b")], [long("a"), "b".into()], ["a".into(), long("b")]];
    for (number, fields) in cases.into_iter().enumerate() {
        let (name, [skipped, target], last) = (object(number.to_string()), fields.map(set), set("c"));
        let dot = writer.update(&name, vec![], members(&target, 0..300)).await;
        writer.update(&name, vec![], members(&skipped, 0..300)).await;
        let expected = [members(&target, 7..9), members(&last, 0..2)].concat();
        writer.update(&name, vec![subtree(&target, &context(&[dot]))], expected.clone()).await;

        let mut pages = open_object(store, &name, &Path::root(), None).await.pages;
        let mut keys: Vec<_> = pages.next().await.unwrap().into_iter().map(|cell| cell.key).collect();
        if keys.last().unwrap().path == skipped {
            pages.skip_to(&target).unwrap();
        }
        keys.retain(|key| key.path != skipped);
        keys.extend(keys_on(&mut *pages).await);
        assert!(keys == expected, "case {number}");
    }
}

async fn a_snapshot_shows_one_moment(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let path = set("s");
    let (small, large, plain) = (object("small"), object("large"), object("plain"));
    let shown = async |mut snapshot: Box<dyn Snapshot>| -> BTreeMap<ObjectName, (LiveCells, Vec<CellKey>)> {
        let mut shown = BTreeMap::new();
        while let Some((name, mut content)) = snapshot.next_object().await.unwrap() {
            let keys = keys_on(&mut *content.pages).await;
            shown.insert(name, (content.values, keys));
        }
        shown
    };
    assert_eq!(shown(store.snapshot().await.unwrap()).await, BTreeMap::new());
    let dot = writer.update(&small, vec![], members(&path, 0..3)).await;
    writer.update(&large, vec![], members(&path, 0..700)).await;
    writer.put(&plain, vec![], tombstone()).await;
    let values = async |name: &ObjectName| read(store, name, &Selection::values()).await;
    let expected = BTreeMap::from([
        (small.clone(), (values(&small).await, members(&path, 0..3))),
        (large.clone(), (values(&large).await, members(&path, 0..700))),
        (plain.clone(), (values(&plain).await, vec![])),
    ]);
    let snapshot = store.snapshot().await.unwrap();
    writer.update(&small, vec![subtree(&Path::root(), &context(&[dot]))], vec![]).await;
    writer.update(&large, vec![], members(&path, 600..900)).await;
    writer.put(&plain, vec![], value("new")).await;
    writer.put(&object("more"), vec![], value("new")).await;
    assert_eq!(shown(snapshot).await, expected);
    assert_eq!(shown(store.snapshot().await.unwrap()).await.len(), 3);
}

async fn what_others_have_written_is_merged(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let (small, large) = (object("small"), object("large"));
    writer.update(&large, vec![], members(&set("more"), 0..500)).await;
    let key = CellKey { path: field(&Path::root(), "r", FieldKind::Register), element: Element::Register };
    let other = |time| Dot { actor: ActorId(99), time: Time(time) };
    let cell = |key: &CellKey, dot: Dot| Cell { key: key.clone(), dot, payload: payload(&key.element, dot.time) };
    let sibling = |time| CellKey { path: Path::root(), element: Element::Sibling(Time(time)) };
    for name in [&small, &large] {
        let own = writer.update(name, vec![], vec![key.clone()]).await;
        let mut merge = async |cells: Vec<Cell>, floors: Vec<Floor>| {
            let delta = Delta::merging(writer.next(), cells, floors);
            durable(commit(store, name.clone(), delta).await).await.unwrap();
        };
        let at = async || -> Vec<Dot> {
            let found = read(store, name, &[Selection::Key(key.clone())]).await;
            found.at(&key).iter().map(|cell| cell.dot).collect()
        };
        let root = presence(&Path::root());
        // The cells come in the wrong order, and then once more.
        for time in [5, 3, 5] {
            merge(vec![cell(&root, other(time)), cell(&key, other(time)), cell(&sibling(time), other(time))], vec![])
                .await;
            assert_eq!(at().await, [own, other(5)]);
        }
        let clock = read_all(store, name).await.data_type_clock();
        assert_eq!(clock.time_of(ActorId(99)), Some(Time(5)));
        assert_eq!(
            read_all(store, name).await.siblings().map(|(dot, _)| dot).collect::<Vec<_>>(),
            [other(3), other(5)]
        );
        // The floors of a delta count before its cells do.
        let seen = context(&[other(6)]);
        merge(vec![cell(&key, other(6))], vec![subtree(&key.path, &seen), siblings(&seen)]).await;
        assert_eq!(at().await, [own]);
        assert_eq!(read_all(store, name).await.siblings().count(), 0);
        merge(vec![cell(&root, other(8)), cell(&key, other(8)), cell(&key, other(7))], vec![]).await;
        assert_eq!(at().await, [own, other(8)]);
    }
    assert_eq!(keys(store, &bucket("b"), 5).await, ["large", "small"]);
}

async fn what_was_seen_is_durable_when_its_receipt_says_so(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let written = writer.send(&name, vec![], members(&set("s"), 0..2)).await.1.unwrap();
    let mut seen = Receipt::default();
    store.read(&name, &Selection::whole_object(), DEMAND, &mut seen).await.unwrap();
    seen.clone().await.unwrap();
    // Whoever has seen the write depends on it just as its writer does.
    assert!(seen.is_durable() && written.is_durable());
    let mut nothing = Receipt::default();
    store.read(&object("other"), &Selection::whole_object(), DEMAND, &mut nothing).await.unwrap();
    assert!(nothing.is_durable());
}

async fn writers_get_permits(store: &dyn Store) {
    let mut writer = Writer::new(store);
    for number in 0..100 {
        let permit = match store.write_budget() {
            Some(budget) => Some(budget.acquire(100_000).await),
            None => None,
        };
        writer.put(&object(number.to_string()), vec![], value(&"x".repeat(10_000))).await;
        drop(permit);
    }
    assert_eq!(keys(store, &bucket("b"), 100).await.len(), 100);
}

async fn a_store_that_works_has_not_failed(store: &dyn Store) {
    let mut writer = Writer::new(store);
    writer.put(&object("k"), vec![], value("v")).await;
    assert_eq!(store.failure(), None);
    store.close();
    // A closed store has not failed.
    assert_eq!(store.failure(), None);
    assert_eq!(read_all(store, &object("k")).await.siblings().count(), 1);
}

async fn a_change_of_records_gives_way_to_one_that_came_before(store: &dyn Store) {
    let put = async |value: &str, since| {
        let receipt = &mut Receipt::default();
        store.put_record(bytes("r"), Some(bytes(value)), since, receipt).await
    };
    let Records { version, records } = store.records().await.unwrap();
    assert_eq!(records, []);
    let next = put("a", Some(version)).await.unwrap();
    assert!(next > version);
    assert_eq!(put("b", Some(version)).await, Err(StoreError::Overtaken));
    // A write without a version is for records that only one server uses. It does not change the version.
    assert_eq!(put("c", None).await, Ok(next));
    assert_eq!(store.records().await.unwrap(), Records { version: next, records: vec![(bytes("r"), bytes("c"))] });
    assert!(put("d", Some(next)).await.unwrap() > next);
}

async fn records_are_kept(store: &dyn Store) {
    let put = async |key: &str, value: Option<&str>| {
        durable(put_record(store, bytes(key), value.map(bytes)).await).await.unwrap();
    };
    put("b", Some("1")).await;
    put("a", Some("")).await;
    put("b", Some("2")).await;
    put("c", Some("3")).await;
    put("c", None).await;
    put("d", None).await;
    let mut records = store.records().await.unwrap().records;
    records.sort();
    assert_eq!(records, [("a", ""), ("b", "2")].map(|(key, value)| (bytes(key), bytes(value))));
}

async fn record_names_may_be_any_bytes(store: &dyn Store) {
    let mut expected: Vec<_> = [&b""[..], b"\0", b"\xff", b"store/actor", b"actor"].map(bytes).to_vec();
    expected.extend(long_names().iter().map(bytes));
    for name in &expected {
        durable(put_record(store, name.clone(), Some(name.clone())).await).await.unwrap();
    }
    expected.sort();
    let mut records = store.records().await.unwrap().records;
    records.sort();
    assert_eq!(records, expected.iter().map(|name| (name.clone(), name.clone())).collect::<Vec<_>>());
}

async fn many_writes_may_wait_at_once(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let mut all_written = Vec::new();
    for number in 0..MANY_WRITES {
        all_written.push(writer.send(&object(format!("{number:05}")), vec![], members(&Path::root(), 0..2)).await.1);
    }
    all_written.push(put_record(store, bytes("r"), Some(bytes("v"))).await);
    for written in all_written {
        durable(written).await.unwrap();
    }
    assert_eq!(keys(store, &bucket("b"), 1_000).await.len(), MANY_WRITES);
}

async fn a_closed_store_takes_no_writes(store: &dyn Store) {
    let mut writer = Writer::new(store);
    let name = object("k");
    let (_, queued) = writer.send(&name, vec![], members(&Path::root(), 0..2)).await;
    store.close();
    assert_eq!(durable(queued).await, Ok(()));
    let all_written =
        [writer.send(&name, vec![], members(&Path::root(), 2..3)).await.1, put_record(store, bytes("r"), None).await];
    for written in all_written {
        assert_eq!(durable(written).await, Err(StoreError::Closed));
    }
    assert_eq!(live(store, &name).await, members(&Path::root(), 0..2));
    store.close();
}
