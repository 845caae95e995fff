//! Decodes a payload as a message. A message that decodes must encode to bytes that decode to the same message. The
//! same is true for map operations in both layouts.
//! The first byte of the input is the message code, and the payload follows.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ombak::internals::domain::cell::FieldName;
use ombak::internals::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, SetOperation};
use ombak::internals::message::code::Code;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::map_update::FlagOp;
use ombak::internals::message::generated::{CounterOp, MapField, MapUpdate, SetOp};
use ombak::internals::message::map_op::{MapOp, MapOpError, MapOpLayout, MapOpLayoutOption, MapOpOptions, field_type};
use ombak::internals::message::{Reply, Request};
use ombak_fuzz::heap;
use ombak_fuzz::requests::{Layout, map_op};

const DEPTH_MAX: usize = 32;

fuzz_target!(|input: &[u8]| {
    if let [code, payload @ ..] = input {
        heap::bounded(input.len(), || run(*code, &Bytes::copy_from_slice(payload)));
    }
});

fn run(code: u8, payload: &Bytes) {
    if let Some(known) = Code::from_number(code)
        && let Ok(request) = Request::decode(known, payload)
    {
        assert_eq!(request.code().number(), code);
        let encoded = request.encode();
        // If a client sends only unknown fields, the message is empty. It does not decode again if it has required
        // fields.
        if !encoded.is_empty() {
            assert_eq!(Request::decode(known, &encoded).as_ref(), Ok(&request));
        }
        if let Request::DtUpdate(update) = &request
            && let Some(map_op) = update.op.as_ref().and_then(|op| op.map_op.as_ref())
        {
            read_map_op(map_op);
        }
    }
    if let Ok(reply) = Reply::decode(code, payload.clone()) {
        assert_eq!(reply.code().number(), code);
        let encoded = reply.encode();
        assert_eq!(reply.encode_parts().concat(), encoded);
        assert_eq!(Reply::decode(code, encoded).as_ref(), Ok(&reply));
    }
}

fn read_map_op(read: &MapOp) {
    for remembered in [None, Some(MapOpLayout::Released), Some(MapOpLayout::Preview)] {
        let options = MapOpOptions { layout: MapOpLayoutOption::Auto, remembered, depth_max: DEPTH_MAX };
        let operation = match read.clone().into_operation(options) {
            Ok((operation, _)) => operation,
            Err(MapOpError::LayoutRefused { .. }) => panic!("both layouts are accepted"),
            Err(_) => continue,
        };
        for layout in [Layout::Released, Layout::Preview] {
            // The released layout has no adds.
            if layout == Layout::Released && has_adds(&operation) {
                continue;
            }
            let remembered = Some(match layout {
                Layout::Released => MapOpLayout::Released,
                Layout::Preview => MapOpLayout::Preview,
            });
            let again = write_map_op(&operation, layout).into_operation(MapOpOptions { remembered, ..options });
            let (again, detected) = again.expect("what was written is well formed");
            assert_eq!((again, detected.or(remembered)), (operation.clone(), remembered));
        }
    }
}

fn has_adds(operation: &MapOperation) -> bool {
    let nested = |update: &FieldUpdate| match &update.operation {
        FieldOperation::Map(nested) => has_adds(nested),
        _ => false,
    };
    !operation.adds.is_empty() || operation.updates.iter().any(nested)
}

fn write_map_op(operation: &MapOperation, layout: Layout) -> MapOp {
    let fields = |names: &[FieldName]| -> Vec<MapField> {
        names.iter().map(|FieldName { name, kind }| field(name, field_type(*kind))).collect()
    };
    let updates: Vec<_> = operation.updates.iter().map(|update| write_update(update, layout)).collect();
    map_op(layout, &fields(&operation.adds), &fields(&operation.removes), &updates)
}

fn field(name: &Bytes, kind: MapFieldType) -> MapField {
    MapField { name: Some(name.clone()), r#type: Some(kind.into()) }
}

fn write_update(update: &FieldUpdate, layout: Layout) -> MapUpdate {
    let of = |kind| MapUpdate { field: Some(field(&update.name, kind)), ..MapUpdate::default() };
    match &update.operation {
        FieldOperation::Counter(increment) => {
            let counter_op = Some(CounterOp { increment: Some(*increment) });
            MapUpdate { counter_op, ..of(MapFieldType::Counter) }
        }
        FieldOperation::Set(SetOperation { adds, removes }) => {
            let set_op = Some(SetOp { adds: adds.clone(), removes: removes.clone() });
            MapUpdate { set_op, ..of(MapFieldType::Set) }
        }
        FieldOperation::Register(value) => MapUpdate { register_op: value.clone(), ..of(MapFieldType::Register) },
        FieldOperation::Flag(enable) => {
            let flag_op = if *enable { FlagOp::Enable } else { FlagOp::Disable };
            MapUpdate { flag_op: Some(flag_op.into()), ..of(MapFieldType::Flag) }
        }
        FieldOperation::Map(nested) => {
            MapUpdate { map_op: Some(write_map_op(nested, layout)), ..of(MapFieldType::Map) }
        }
        FieldOperation::Typed(_) | FieldOperation::Edited(_) => panic!("only documents have typed values"),
    }
}
