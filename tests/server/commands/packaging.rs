//! What packages need of the program.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use crate::support::{Server, ombak, text};

#[test]
fn systemd_is_told_when_the_server_is_ready_and_when_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let next = || {
        let mut buffer = [0; 64];
        let length = socket.recv(&mut buffer).unwrap();
        text(&buffer[..length])
    };
    let mut server = Server::start_with(&[("NOTIFY_SOCKET", path.to_str().unwrap())]);
    assert_eq!(next(), "READY=1\n");
    assert!(server.printed(&["ringready"]).starts_with("TRUE"));
    server.signal("TERM");
    assert_eq!(next(), "STOPPING=1\n");
    assert!(server.wait().success());
}

#[cfg(target_os = "linux")]
#[test]
fn systemd_is_told_at_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt;

    let (name, mut told) = (format!("ombak-test-{}", fastrand::u64(..)), [0; 64]);
    let socket = UnixDatagram::bind_addr(&std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    socket.set_read_timeout(Some(crate::support::PATIENCE)).unwrap();
    let _server = Server::start_with(&[("NOTIFY_SOCKET", &format!("@{name}"))]);
    let length = socket.recv(&mut told).unwrap();
    assert_eq!(text(&told[..length]), "READY=1\n");
}

#[test]
fn the_server_serves_although_systemd_cannot_be_told() {
    let mut server = Server::start_with(&[("NOTIFY_SOCKET", "/none/notify")]);
    assert_eq!(server.printed(&["ping"]), "pong\n");
    server.signal("TERM");
    assert!(server.wait().success());
    let warnings = server.warnings();
    assert!(warnings.len() == 2 && warnings.iter().all(|line| line.contains("NOTIFY_SOCKET")), "{warnings:?}");
}

#[test]
fn each_visible_command_has_a_manual_page() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man1");
    assert!(ombak().arg("man-pages").arg(&pages).env("OMBAK_NO_KEY", "1").status().unwrap().success());
    let page = |name: &str| std::fs::read_to_string(pages.join(name)).unwrap();
    assert!(page("ombak.1").contains(r"ombak\-repair(1)"));
    assert!(page("ombak-bucket-type-list.1").contains(r"\-\-json"));
    assert!(!pages.join("ombak-man-pages.1").exists());
    assert!(!text(&ombak().arg("--help").output().unwrap().stdout).contains("man-pages"));
}
