//! A server with a low limit on open files.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;

use ombak::internals::message::Reply;

use crate::requests::put;
use crate::support::{
    FEW_FILES, Server, after_shell, http_get, many_sockets, raise_open_files_limit, serve, skip, wait_until,
};

fn start(data: &Path, files_max: usize) -> Result<Server, String> {
    let mut command = after_shell(&format!("ulimit -n {files_max}"), &serve(data));
    command.env("OMBAK_METRICS_LISTEN", "127.0.0.1:0").env("OMBAK_STORE_MEMORY_BYTES_MAX", "33554432");
    Server::try_spawn(command, data, &data.with_extension("log"))
}

#[test]
fn privileged_idle_connections_leave_the_store_its_files() {
    // This many fit into the system's queue of a listener.
    const WAITING: usize = 120;
    if raise_open_files_limit() < 2048 {
        return skip("it needs a hard limit of at least 2048 open files (`ulimit -Hn`)");
    }
    let _sockets = many_sockets();
    for files_max in [256, 1024] {
        let dir = tempfile::tempdir().unwrap();
        let mut server = start(&dir.path().join("data"), files_max).unwrap();
        let (_, metrics) = http_get(server.report.unwrap(), "/metrics", &[]);
        let line = metrics.lines().find(|line| line.contains("connections_max{") && line.contains("pbc")).unwrap();
        let admitted: usize = line.rsplit(' ').next().unwrap().parse().unwrap();
        assert!((files_max / 8..files_max).contains(&admitted), "{line}");
        let connect = |_| {
            let mut connection = server.connect();
            connection.expect_alive();
            connection
        };
        let mut served: Vec<_> = (0..admitted).map(connect).collect();
        let addresses = [server.address, server.http.unwrap(), server.grpc.unwrap(), server.report.unwrap()];
        let idle: Vec<_> = addresses.repeat(WAITING).iter().map(|to| TcpStream::connect(to).unwrap()).collect();
        let control = [(); WAITING].map(|()| UnixStream::connect(server.data_dir.join("control.sock")).unwrap());
        // This is more than the store keeps in memory.
        for key in 0..24 {
            let reply = served[0].ask(&put("default", "b", &key.to_string(), &"v".repeat(1_000_000)));
            assert!(matches!(reply, Reply::Put(_)), "{reply:?}");
        }
        drop((served, idle, control));
        // The listeners report a problem until they have worked off their queues.
        wait_until("the status is healthy", || server.ombak(&["status"]).status.success());
        server.warnings();
        let warnings = server.logged("open files");
        assert!(matches!(&warnings[..], [only] if only.contains(FEW_FILES)), "{warnings:?}");
    }
}

#[test]
fn a_limit_without_room_for_connections_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let log = start(&data, 40).err().expect("a refusal");
    assert!(log.contains("only 40 open files") && !data.exists(), "{log}");
}
