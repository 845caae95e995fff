//! Large sets that are read as a whole.

use std::cell::RefCell;

use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Value, ValueBuilder};
use crate::engine::{Update, WriteOptions};
use crate::support::receipt::Receipt;

use crate::tests::workbench::{self, Workbench, number, object};

#[test]
fn an_update_does_not_wait_while_another_is_shown_a_large_set() {
    const MEMBERS: u64 = 50_000;
    let dir = tempfile::tempdir().unwrap();
    let bench = Workbench::open(workbench::options(dir.path()));
    let name = object("sets", "k");
    bench.grow_set(&name, MEMBERS);
    let bucket = bench.engine.data_type_bucket(&name.bucket).unwrap();
    let adding = |member| {
        let operation = workbench::add([number(member)].into_iter());
        Update { operation, context: None, options: WriteOptions::default() }
    };
    let mut value = ValueBuilder::new(DataType::Set);
    let order = RefCell::new(Vec::new());
    let shown = async {
        bench
            .engine
            .plain_update(&name, &bucket, adding(MEMBERS), Some(&mut value), &mut Receipt::default())
            .await
            .unwrap();
        order.borrow_mut().push("shown");
    };
    let updated = async {
        bench.engine.plain_update(&name, &bucket, adding(MEMBERS + 1), None, &mut Receipt::default()).await.unwrap();
        order.borrow_mut().push("updated");
    };
    bench.runtime.block_on(async { tokio::join!(shown, updated) });
    assert_eq!(*order.borrow(), ["updated", "shown"]);
    // The set is shown as it was after its own update.
    let Value::Set(members) = value.finish() else { panic!("a set") };
    assert_eq!(members.len() as u64, MEMBERS + 1);
}
