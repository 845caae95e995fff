//! A fetch allocates for each page of cells, and not for each member.

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::DtFetchResp;
use crate::api::pbc::message::value::ValueReply;
use crate::api::riak::ReplyValue;
use crate::domain::datatype::{DataType, FieldOperation, SetOperation};
use crate::engine::ReadOptions;
use crate::support::receipt::Receipt;
use bytes::Bytes;

use crate::tests::workbench::{Workbench, object, options, update_field};

/// The allocations of the first fetch of a map with one set, whose members were added so many at a time.
fn allocations(count: u32, per_update: usize) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let (bench, name) = (Workbench::open(options(dir.path())), object("maps", "k"));
    // Most of these have zero bytes, which keys escape.
    let members: Vec<Bytes> = (0..count).map(|number| number.to_be_bytes().to_vec().into()).collect();
    for adds in members.chunks(per_update) {
        let operation = FieldOperation::Set(SetOperation { adds: adds.to_vec(), removes: vec![] });
        bench.update(&name, update_field("tags", operation));
    }
    let bucket = bench.engine.data_type_bucket(&name.bucket).unwrap();
    let mut value = ReplyValue::new(DataType::Map, ValueReply::Fetch, usize::MAX);
    let counted = allocation_counter::measure(|| {
        let mut receipt = Receipt::default();
        let fetched = bench.engine.fetch(&name, &bucket, ReadOptions::default(), &mut value, &mut receipt);
        bench.runtime.block_on(fetched).unwrap();
    });
    let Ok(Reply::DtFetch(reply)) = Reply::decode(Code::DtFetchResp.number(), value.finish_opaque()) else { panic!() };
    let DtFetchResp { value: Some(value), .. } = *reply else { panic!() };
    assert_eq!(value.map_value[0].set_value, members);
    counted.count_total
}

#[test]
fn members_of_packed_rows_are_not_copied() {
    let (few, many) = (allocations(2, 1), allocations(100, 1));
    assert!(many <= few + 2, "{few} allocations for 2 members, {many} for 100");
}

#[test]
fn members_of_memtables_are_not_copied() {
    // The second size of updates makes bulks.
    for per_update in [100, 2000] {
        let (few, many) = (allocations(2000, per_update), allocations(10_000, per_update));
        assert!(many <= few + 8000 / 25, "{few} allocations for 2,000 members, {many} for 10,000");
    }
}
