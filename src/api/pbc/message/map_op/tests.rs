use super::error::MapOpDefect;
use super::*;
use crate::api::pbc::message::generated::map_update::FlagOp;
use crate::api::pbc::message::generated::{CounterOp, SetOp};
use crate::domain::cell::FieldName;
use crate::domain::datatype::{FieldUpdate, SetOperation};

const AUTO: MapOpOptions = MapOpOptions { layout: MapOpLayoutOption::Auto, remembered: None, depth_max: 8 };

/// Bytes written as hex digits, blanks allowed.
fn hex(text: &str) -> Bytes {
    let digits: Vec<u32> = text.chars().filter_map(|char| char.to_digit(16)).collect();
    digits.as_chunks().0.iter().map(|[high, low]| (high * 16 + low) as u8).collect()
}

fn map_op(text: &str) -> MapOp {
    MapOp::decode(hex(text)).expect("three repeated fields")
}

fn interpret(text: &str) -> Result<(MapOperation, Option<MapOpLayout>), MapOpError> {
    map_op(text).into_operation(AUTO)
}

fn field(name: &'static str, kind: MapFieldType) -> MapField {
    MapField { name: Some(name.into()), r#type: Some(kind.into()) }
}

fn name(name: &'static str, kind: MapFieldType) -> FieldName {
    FieldName { name: name.into(), kind: field_kind(kind) }
}

fn update(name: &'static str, operation: FieldOperation) -> FieldUpdate {
    FieldUpdate { name: name.into(), operation }
}

fn nested(depth: usize, innermost: MapOp) -> MapOp {
    (1..depth).fold(innermost, |inner, _| {
        let update =
            MapUpdate { field: Some(field("m", MapFieldType::Map)), map_op: Some(inner), ..MapUpdate::default() };
        MapOp::released(&[], &[update])
    })
}

/// Removes the set `f` and enables the flag `f`, in both layouts. The first is Riak's published example.
const RELEASED: &str = "0a05 0a0166 1002  1209 0a05 0a0166 1004 2801";
const PREVIEW: &str = "1205 0a0166 1002  1a09 0a05 0a0166 1004 2801";

#[test]
fn both_layouts_give_the_same_operation() {
    let operation = MapOperation {
        adds: vec![],
        removes: vec![name("f", MapFieldType::Set)],
        updates: vec![update("f", FieldOperation::Flag(true))],
    };
    for (text, layout) in [(RELEASED, MapOpLayout::Released), (PREVIEW, MapOpLayout::Preview)] {
        let expected = (operation.clone(), Some(layout));
        assert_eq!(interpret(text), Ok(expected));
    }
}

#[test]
fn the_constructor_writes_the_released_layout() {
    let enable = MapUpdate {
        field: Some(field("f", MapFieldType::Flag)),
        flag_op: Some(FlagOp::Enable.into()),
        ..MapUpdate::default()
    };
    let built = MapOp::released(&[field("f", MapFieldType::Set)], &[enable]);
    assert_eq!(built.encode_to_vec(), hex(RELEASED));
}

#[test]
fn every_kind_of_update() {
    let of = |name, kind| MapUpdate { field: Some(field(name, kind)), ..MapUpdate::default() };
    let updates = [
        MapUpdate { counter_op: Some(CounterOp { increment: Some(-3) }), ..of("c", MapFieldType::Counter) },
        MapUpdate { counter_op: Some(CounterOp { increment: None }), ..of("c", MapFieldType::Counter) },
        MapUpdate {
            set_op: Some(SetOp { adds: vec!["x".into()], removes: vec!["y".into()] }),
            ..of("s", MapFieldType::Set)
        },
        MapUpdate { register_op: Some(Bytes::new()), ..of("r", MapFieldType::Register) },
        MapUpdate {
            flag_op: Some(FlagOp::Disable.into()),
            // This does not fit the type, so it is ignored.
            register_op: Some("ignored".into()),
            ..of("f", MapFieldType::Flag)
        },
        MapUpdate {
            map_op: Some(MapOp::released(&[field("in", MapFieldType::Map)], &[])),
            ..of("m", MapFieldType::Map)
        },
    ];
    let (operation, _) = MapOp::released(&[], &updates).into_operation(AUTO).expect("well formed");
    assert_eq!(
        operation.updates,
        [
            update("c", FieldOperation::Counter(-3)),
            update("c", FieldOperation::Counter(1)),
            update("s", FieldOperation::Set(SetOperation { adds: vec!["x".into()], removes: vec!["y".into()] })),
            update("r", FieldOperation::Register(Some(Bytes::new()))),
            update("f", FieldOperation::Flag(false)),
            update(
                "m",
                FieldOperation::Map(MapOperation {
                    removes: vec![name("in", MapFieldType::Map)],
                    ..MapOperation::default()
                })
            ),
        ]
    );
}

#[test]
fn without_evidence_the_remembered_layout_counts() {
    let listed = vec![name("f", MapFieldType::Set)];
    let removes = MapOperation { removes: listed.clone(), ..MapOperation::default() };
    let adds = MapOperation { adds: listed, ..MapOperation::default() };
    for (layout, remembered, expected) in [
        (MapOpLayoutOption::Auto, None, &removes),
        (MapOpLayoutOption::Auto, Some(MapOpLayout::Released), &removes),
        (MapOpLayoutOption::Auto, Some(MapOpLayout::Preview), &adds),
        (MapOpLayoutOption::Released, Some(MapOpLayout::Preview), &removes),
        (MapOpLayoutOption::Preview, None, &adds),
    ] {
        let options = MapOpOptions { layout, remembered, ..AUTO };
        let (operation, detected) = map_op("0a05 0a0166 1002").into_operation(options).expect("well formed");
        assert_eq!(&operation, expected, "{options:?}");
        assert_eq!(detected, None, "{options:?}");
    }
}

#[test]
fn an_empty_operation_shows_nothing() {
    let (operation, detected) = interpret("").expect("well formed");
    assert_eq!(operation, MapOperation::default());
    assert_eq!(detected, None);
}

#[test]
fn evidence_overrides_what_was_remembered() {
    let options = MapOpOptions { remembered: Some(MapOpLayout::Preview), ..AUTO };
    let (operation, detected) = map_op(RELEASED).into_operation(options).expect("well formed");
    assert_eq!(detected, Some(MapOpLayout::Released));
    assert_eq!(operation.removes.len(), 1);
}

#[test]
fn evidence_counts_for_nested_operations() {
    // The inner operation could have either layout. The outer one has it in field 2 or in field 3, which decides.
    let inner = "0a05 0a016d 1005 3207 0a05 0a0166 1002";
    for (outer, layout) in [("1210", MapOpLayout::Released), ("1a10", MapOpLayout::Preview)] {
        let (operation, detected) = interpret(&format!("{outer} {inner}")).expect("well formed");
        assert_eq!(detected, Some(layout));
        let FieldOperation::Map(inner) = &operation.updates[0].operation else {
            panic!("an update of a map");
        };
        let listed = match layout {
            MapOpLayout::Released => &inner.removes,
            MapOpLayout::Preview => &inner.adds,
        };
        assert_eq!(listed[..], [name("f", MapFieldType::Set)]);
        assert_eq!(inner.adds.len() + inner.removes.len(), 1);
    }
}

#[test]
fn layouts_do_not_mix() {
    let mixed = Err(MapOpError::Malformed(MapOpDefect::MixedLayouts));
    // A MapUpdate and a MapField in field 2, and then a MapUpdate in field 2 and another in field 3.
    assert_eq!(interpret("1209 0a05 0a0166 1004 2801 1205 0a0166 1002"), mixed);
    assert_eq!(interpret("1209 0a05 0a0166 1004 2801 1a09 0a05 0a0166 1004 2801"), mixed);
    // A released update around a preview remove.
    assert_eq!(interpret("1210 0a05 0a016d 1005 3207 1205 0a0166 1002"), mixed);
}

#[test]
fn a_listener_refuses_the_other_layout() {
    for (layout, text, accepted, found) in [
        (MapOpLayoutOption::Released, PREVIEW, MapOpLayout::Released, MapOpLayout::Preview),
        (MapOpLayoutOption::Preview, RELEASED, MapOpLayout::Preview, MapOpLayout::Released),
    ] {
        let options = MapOpOptions { layout, ..AUTO };
        assert_eq!(map_op(text).into_operation(options), Err(MapOpError::LayoutRefused { accepted, found }));
        let options = MapOpOptions { remembered: Some(found), ..options };
        let own = if text == PREVIEW { RELEASED } else { PREVIEW };
        assert!(map_op(own).into_operation(options).is_ok());
    }
}

#[test]
fn malformed_elements() {
    for (text, defect) in [
        ("0a03 0a0166", MapOpDefect::TypeMissing),
        ("0a02 1002", MapOpDefect::NameMissing),
        ("0a05 0a0166 1000", MapOpDefect::TypeUnknown { number: 0 }),
        ("0a05 0a0166 1006", MapOpDefect::TypeUnknown { number: 6 }),
        ("1205 0a0166 1006", MapOpDefect::TypeUnknown { number: 6 }),
        ("1202 2801", MapOpDefect::FieldMissing),
        ("1200", MapOpDefect::FieldMissing),
        ("1209 0a05 0a0166 1004 2803", MapOpDefect::FlagOperationUnknown { number: 3 }),
    ] {
        assert_eq!(interpret(text), Err(defect.into()), "{text}");
    }
    assert!(matches!(interpret("1209 0a05 0a0166 1004 2a01"), Err(MapOpError::Malformed(MapOpDefect::Undecodable(_)))));
}

#[test]
fn every_kind_but_registers_needs_its_own_operation() {
    let bare = |kind| {
        let update = MapUpdate { field: Some(field("f", kind)), ..MapUpdate::default() };
        MapOp::released(&[], &[update]).into_operation(AUTO)
    };
    for kind in [MapFieldType::Counter, MapFieldType::Set, MapFieldType::Flag, MapFieldType::Map] {
        assert_eq!(bare(kind), Err(MapOpDefect::OperationMissing { kind }.into()));
    }
    let (operation, _) = bare(MapFieldType::Register).expect("well formed");
    assert_eq!(operation.updates[0].operation, FieldOperation::Register(None));
}

#[test]
fn depth_is_bounded() {
    let fitting = nested(AUTO.depth_max, MapOp::default());
    assert!(fitting.into_operation(AUTO).is_ok());
    let too_deep = nested(AUTO.depth_max + 1, MapOp::default());
    let error = MapOpError::TooDeep { depth_max: AUTO.depth_max };
    assert_eq!(too_deep.into_operation(AUTO), Err(error.clone()));
    // Far deeper than the stack would allow.
    assert_eq!(nested(10_000, MapOp::default()).into_operation(AUTO), Err(error));
}

#[test]
fn a_truncated_operation_is_an_error_unless_it_ends_between_elements() {
    let inner = MapOp::released(&[field("in", MapFieldType::Register)], &[]);
    let empty = (0, MapOperation::default());
    let remove = (7, MapOperation { removes: vec![name("f", MapFieldType::Set)], ..MapOperation::default() });
    for (whole, expected) in [
        (hex(RELEASED), vec![empty.clone(), remove.clone()]),
        (hex(PREVIEW), vec![empty.clone(), remove]),
        (nested(3, inner).encode_to_vec().into(), vec![empty]),
    ] {
        let decode = |length| Some((length, MapOp::decode(whole.slice(..length)).ok()?.into_operation(AUTO).ok()?.0));
        assert_eq!((0..whole.len()).filter_map(decode).collect::<Vec<_>>(), expected);
    }
}

proptest::proptest! {
    #[test]
    fn no_bytes_panic(bytes: Vec<u8>) {
        if let Ok(map_op) = MapOp::decode(Bytes::from(bytes)) {
            let _: Result<_, _> = map_op.into_operation(AUTO);
        }
    }
}

#[test]
fn an_element_that_does_not_decode_names_its_field() {
    let error = interpret("1204 0a02 0805").unwrap_err().to_string();
    assert!(error.contains("MapField.name: MapUpdate.field: invalid wire type"), "{error}");
}
