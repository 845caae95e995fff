//! The workloads in Riak's protocol. The field numbers are those of `proto/riak_kv.proto` and `proto/riak_dt.proto`.

use crate::workload::{KEY, LARGE_VALUE, MEMBER, NAME, Workload, all_members, large_fields, object_value};

const ERROR: u8 = 0;
const PING: u8 = 1;
const GET: u8 = 9;
const PUT: u8 = 11;
const FETCH: u8 = 80;
const UPDATE: u8 = 82;

pub(crate) fn workload(name: &str) -> Option<Workload> {
    let object = [bytes(1, if name.ends_with("large") { "large" } else { "bench" }), bytes(2, KEY)].concat();
    let update = |bucket_type, op| (UPDATE, [object.clone(), bytes(3, bucket_type), bytes(5, op)].concat());
    let (code, message) = match name {
        "ping" => (PING, Vec::new()),
        "get" => (GET, object),
        "put" => (PUT, [object, bytes(4, bytes(1, object_value()))].concat()),
        "counter" => update("counters", bytes(1, increment())),
        "map" | "hset" => update("maps", bytes(3, map_op(&[MEMBER.to_owned()]))),
        "fill-map" => update("maps", bytes(3, map_op(&all_members()))),
        "large" => {
            let updates = large_fields().flat_map(|name| field_update(&name, 3, bytes(4, LARGE_VALUE)));
            update("maps", bytes(3, Vec::from_iter(updates)))
        }
        "fetch-map" | "fetch-large" => (FETCH, [object, bytes(3, "maps")].concat()),
        _ => return None,
    };
    let frame = [&(message.len() as u32 + 1).to_be_bytes()[..], &[code], &message].concat();
    Some(Workload::new(name, &[frame], |input, _| frame_length(input)))
}

/// A `CounterOp` that adds 1, which is 2 in zigzag encoding.
fn increment() -> Vec<u8> {
    small_number(1, 2)
}

fn map_op(members: &[String]) -> Vec<u8> {
    let adds: Vec<u8> = members.iter().flat_map(|member| bytes(1, member)).collect();
    let updates = [
        ("visits", 1, bytes(2, increment())),
        ("name", 3, bytes(4, NAME)),
        ("active", 4, small_number(5, 1)),
        ("tags", 2, bytes(3, adds)),
    ];
    updates.map(|(name, kind, op)| field_update(name, kind, op)).concat()
}

fn field_update(name: &str, kind: u8, op: Vec<u8>) -> Vec<u8> {
    bytes(2, [bytes(1, [bytes(1, name), small_number(2, kind)].concat()), op].concat())
}

fn small_number(field: u8, number: u8) -> Vec<u8> {
    vec![field << 3, number]
}

fn bytes(field: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let (mut encoded, mut length) = (vec![field << 3 | 2], content.as_ref().len());
    while length >= 0x80 {
        encoded.push(length as u8 | 0x80);
        length >>= 7;
    }
    encoded.push(length as u8);
    encoded.extend_from_slice(content.as_ref());
    encoded
}

fn frame_length(input: &[u8]) -> Result<Option<usize>, String> {
    match input.split_first_chunk().and_then(|(&length, rest)| rest.get(..u32::from_be_bytes(length) as usize)) {
        Some([ERROR, message @ ..]) => Err(String::from_utf8_lossy(message).into_owned()),
        frame => Ok(frame.map(|frame| size_of::<u32>() + frame.len())),
    }
}
