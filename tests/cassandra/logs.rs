//! What a server over Cassandra logs.

use crate::requests::{fetch, set, update};
use crate::support::{Server, wait_until};

#[test]
fn a_slow_request_is_logged_with_its_rows() {
    const MEMBERS: u64 = 5_000;
    let server = Server::start_with(&[("OMBAK_SLOW_REQUEST_MS", "1")]);
    let members = Vec::from_iter((0..MEMBERS).map(|member| member.to_string()));
    let mut connection = server.connect();
    connection.ask(&update("sets", "slow", set(&Vec::from_iter(members.iter().map(String::as_str)), &[])));
    connection.ask(&fetch("sets", "slow"));
    for (request, field) in [("DtUpdateReq", "rows_written="), ("DtFetchReq", "rows_read=")] {
        wait_until("it is logged", || !server.logged(request).is_empty());
        let line = &server.logged(request)[0];
        let rows: u64 = line.split(' ').find_map(|word| word.strip_prefix(field)).unwrap().parse().unwrap();
        assert!(rows >= MEMBERS, "{line}");
    }
}
