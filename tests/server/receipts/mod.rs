//! No reply shows a write before it is durable. In these tests, the disk stalls when it should sync. The tests then
//! send every request whose reply, or error, would show such a write. After a failed write, the server still answers
//! requests about durable data.

mod control;
mod failure;
mod grpc;
mod pbc;

use std::time::Duration;

use ombak::config::Config;
use ombak::domain::key::{BucketName, ObjectName};
use ombak::domain::props::{Property, PropsChange};
use ombak::engine::ReadOptions;
use ombak::receipt::Receipt;

use crate::in_process::InProcess;
use crate::support::wait_until;

/// An answer that waits for nothing usually arrives within this time. If it does not, the test checks less, but it does
/// not fail.
const A_MOMENT: Duration = Duration::from_millis(300);

/// Starts a server with bucket types for data types. Its disk works.
fn server() -> InProcess {
    let server = InProcess::start(&Config::default());
    server.runtime.as_ref().unwrap().block_on(async {
        for (name, data_type) in [("counters", "counter"), ("sets", "set"), ("maps", "map")] {
            let change = PropsChange { properties: vec![Property::Datatype(data_type.into())] };
            server.engine.buckets().create_type(name.into(), change).await.unwrap();
            server.engine.buckets().activate_type(name.into()).await.unwrap();
        }
    });
    server
}

/// Returns when readers can see an object, whether it is durable or not.
fn wait_until_visible(server: &InProcess, bucket: &'static str, key: &'static str) {
    let name = ObjectName { bucket: BucketName::new(None, bucket.into()), key: key.into() };
    // This function tells nobody of the object, so it does not wait for the receipt.
    let mut receipt = Receipt::default();
    wait_until("the object is visible", || {
        let read = server.engine.get(&name, ReadOptions::default(), None, &mut receipt);
        !server.runtime.as_ref().unwrap().block_on(read).unwrap().is_deleted()
    });
    assert!(!receipt.is_durable(), "the disk is not held back");
}
