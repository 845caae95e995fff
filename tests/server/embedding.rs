//! The server that runs inside the tests of another program.

use std::net::TcpStream;

use ombak::server::TestServer;

use crate::support::{Connection, http_get, ombak, text, wait_until};

fn command(server: &TestServer, line: &str) -> Result<String, String> {
    let mut command = ombak();
    command.env("OMBAK_PBC_LISTEN", server.pbc_address().to_string()).arg("--data-dir").arg(server.data_dir());
    let output = command.args(line.split(' ')).output().unwrap();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn counter(server: &TestServer) -> (u16, String) {
    http_get(server.http_address().unwrap(), "/types/tallies/buckets/b/datatypes/k", &[])
}

#[tokio::test]
async fn two_servers_run_side_by_side_in_an_async_test_and_leave_nothing_behind() {
    let [one, other] = [(); 2].map(|()| TestServer::start("[bucket_types]\ntallies = 'counter'").unwrap());
    command(&one, "update tallies/b k 5").unwrap();
    assert_eq!(counter(&one), (200, r#"{"type":"counter","value":5}"#.to_owned()));
    assert_eq!(counter(&other).0, 404);
    TcpStream::connect(one.grpc_address().unwrap()).unwrap();

    let (mut client, data_dir) = (Connection::open(one.pbc_address()), one.data_dir().to_owned());
    client.expect_alive();
    drop(one);
    client.expect_end();
    assert!(!data_dir.exists());
    assert_eq!(counter(&other).0, 404);
}

#[test]
fn a_server_reports_only_its_own_connections() {
    let [full, idle] = [(); 2].map(|()| TestServer::start("connections_max = 1").unwrap());
    let mut client = Connection::open(full.pbc_address());
    client.expect_alive();
    let _waiting = TcpStream::connect(full.pbc_address()).unwrap();
    let is_at_limit = |server: &TestServer| {
        let status = ombak().arg("--data-dir").arg(server.data_dir()).arg("status").output().unwrap();
        text(&status.stdout).contains("1 from 127.0.0.1")
    };
    wait_until("the limit is reported", || is_at_limit(&full));
    assert!(!is_at_limit(&idle));
    let connections = |server| {
        let sample: serde_json::Value = serde_json::from_str(&command(server, "top --json --once").unwrap()).unwrap();
        sample["connections"].as_u64()
    };
    assert_eq!([connections(&full), connections(&idle)], [Some(1), Some(0)]);
}

#[test]
fn a_directory_of_the_caller_is_kept_and_opens_again() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("data_dir = {:?}\nbucket_types = 'tallies=counter'\ngrpc_listen = 'off'", dir.path());
    let server = TestServer::start(&config).unwrap();
    assert_eq!(server.grpc_address(), None);
    command(&server, "update tallies/b k 5").unwrap();
    let refusal = TestServer::start(&config).unwrap_err().to_string();
    assert!(refusal.contains("in use"), "{refusal}");
    server.stop().unwrap();
    assert_eq!(counter(&TestServer::start(&config).unwrap()).1, r#"{"type":"counter","value":5}"#);
}

#[test]
fn its_backup_is_restored_for_another_one() {
    let (dir, server) = (tempfile::tempdir().unwrap(), TestServer::start("bucket_types = 'tallies=counter'").unwrap());
    let (dump, data_dir) = (dir.path().join("dump"), dir.path().join("data"));
    command(&server, "update tallies/b k 5").unwrap();
    command(&server, &format!("backup --to {}", dump.display())).unwrap();
    let restored = ombak().arg("--data-dir").arg(&data_dir).args(["restore", "--from"]).arg(dump).output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    assert_eq!(counter(&TestServer::start(&format!("data_dir = {data_dir:?}")).unwrap()), counter(&server));
}

/// The server of `ombak serve` stops by a signal to its own process.
#[test]
fn the_command_to_stop_does_not_end_the_program_around_it() {
    let server = TestServer::start("").unwrap();
    let refusal = command(&server, "stop").unwrap_err();
    assert!(refusal.contains("is embedded in another program"), "{refusal}");
    assert!(command(&server, "ringready").unwrap().starts_with("TRUE"));
}

#[test]
fn a_bad_configuration_is_an_error_that_names_its_key() {
    for (config, key) in
        [("n_vall = 3", "n_vall"), ("ring_size = 'many'", "ring_size"), ("bucket_types = 'a=b'", "bucket_types")]
    {
        let refusal = TestServer::start(config).unwrap_err().to_string();
        assert!(refusal.contains(key), "{refusal}");
    }
}
