//! No reply shows a write before it is durable. In these tests, the disk stalls when it should sync. The tests then
//! send every request whose reply, or error, would show such a write. After a failed write, the server still answers
//! requests about durable data.

mod control;
mod failure;
mod grpc;
mod pbc;

use ombak::internals::config::Config;
use ombak::internals::domain::key::{BucketName, ObjectName};
use ombak::internals::domain::props::{Property, PropsChange};
use ombak::internals::engine::ReadOptions;
use ombak::internals::receipt::Receipt;

use crate::in_process::InProcess;
use crate::support::wait_until;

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

/// Returns when readers can see an object, whether it is durable or not. The result is the reader's receipt.
fn wait_until_visible(server: &InProcess, bucket: &'static str, key: &'static str) -> Receipt {
    let name = ObjectName { bucket: BucketName::new(None, bucket.into()), key: key.into() };
    // This function tells nobody of the object, so it does not wait for the receipt.
    let mut receipt = Receipt::default();
    wait_until("the object is visible", || {
        let read = server.engine.get(&name, ReadOptions::default(), None, &mut receipt);
        !server.runtime.as_ref().unwrap().block_on(read).unwrap().is_deleted()
    });
    assert!(!receipt.is_durable(), "the disk is not held back");
    receipt
}

/// Waits until exactly `count` tasks wait for the disk. `unsynced` is the receipt of any write that the disk holds back.
/// `expect_no_response` runs after each count, so an early response fails the test immediately.
#[track_caller]
fn wait_for_disk_waiters(unsynced: &Receipt, count: usize, expect_no_response: impl Fn()) {
    wait_until(&format!("{count} tasks wait for the disk"), || {
        // A receipt's debug output lists the waiters of its log, each as a pair of a position and a channel.
        let waiters = format!("{unsynced:?}").matches("(LogPosition(").count();
        expect_no_response();
        if waiters == count { Ok(()) } else { Err(format!("{waiters} are waiting")) }
    });
}
