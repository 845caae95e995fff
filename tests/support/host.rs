//! What tests need from the machine: privileges, file descriptors and ports.

use std::io::Write;
use std::net::UdpSocket;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Reports that the calling test cannot run on this machine. Call it from the test's own thread.
///
/// The name of a test that needs a privilege starts with `privileged_`. CI also runs those tests as root.
pub fn skip(reason: &str) {
    // The test harness captures `eprintln!`, but not this write. It may have printed half a line before.
    let line = format!("\nskipped: {}: {reason}\n", std::thread::current().name().unwrap());
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}

/// Whether `strace -D` may attach to a process. Seccomp filters and Yama can forbid that.
pub fn can_trace() -> bool {
    let traced = Command::new("strace").args(["-D", "-e", "trace=exit_group", "true"]).output();
    String::from_utf8_lossy(&traced.expect("this test needs strace").stderr).contains("exit_group(0)")
}

/// Raises the limit on open files as far as possible, and returns it.
pub fn raise_open_files_limit() -> u64 {
    rlimit::increase_nofile_limit(u64::MAX).unwrap()
}

/// Lets one test at a time open hundreds of sockets. All tests share the limit on open files, which may be 1,024.
pub fn many_sockets() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    raise_open_files_limit();
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A loopback address that no other test can take, even while nothing listens on it.
pub fn reserved_address() -> String {
    // The system assigns only higher ports. The UDP port of the same number serves as a lock until the process exits.
    let reserve = |address: &String| {
        let lock = UdpSocket::bind(address).ok().filter(|_| is_free(address));
        lock.map(std::mem::forget).is_some()
    };
    (21500..21600).map(|port| format!("127.0.0.1:{port}")).find(reserve).expect("a free port")
}

/// The probe does not listen: a child that another test is spawning could inherit a listener, and keep the port busy.
fn is_free(address: &str) -> bool {
    let probe = tokio::net::TcpSocket::new_v4().unwrap();
    probe.set_reuseaddr(true).and_then(|()| probe.bind(address.parse().unwrap())).is_ok()
}
