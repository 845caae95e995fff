//! The memory of a connection that waits for its next request.

use crate::requests::{get, put};
use crate::support::{Connection, Server, many_sockets};

const CONNECTIONS_WANTED: usize = 1_000;
const BYTES_EACH_MAX: u64 = 32 * 1024;

/// Sends a request of 4 KiB and receives a reply of 4 KiB. The store keeps nothing of it.
fn use_it(connection: &mut Connection) {
    let large_key = "k".repeat(4096);
    connection.ask(&get("default", "b", &large_key));
    connection.ask(&get("default", "b", "k"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn idle_connections_are_cheap() {
    let _sockets = many_sockets();
    let server = Server::start();
    // A low limit on open files lowers the server's limit too.
    let count = CONNECTIONS_WANTED.min(server.metric(r#"ombak_connections_max{door="pbc"}"#) as usize / 2);
    let mut first = server.connect();
    first.ask(&put("default", "b", "k", &"v".repeat(4096)));
    // This warms up what the server needs only once: caches, stacks and the arenas of the allocator.
    (0..1_000).for_each(|_| use_it(&mut first));

    let before = server.memory("VmRSS").expect("it has a /proc");
    let mut connections: Vec<_> = (0..count).map(|_| server.connect()).collect();
    connections.iter_mut().for_each(use_it);
    let each = server.memory("VmRSS").unwrap().saturating_sub(before) / count as u64;
    println!("{count} idle connections cost {each} bytes of RSS each");
    assert!(each < BYTES_EACH_MAX, "{each} bytes each");
    connections.iter_mut().for_each(|connection| connection.expect_alive());
}
