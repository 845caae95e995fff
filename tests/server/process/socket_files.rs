//! File systems that do not fully support Unix sockets. A preloaded library makes the system calls fail.

use std::process::Command;

use crate::dumps::succeeded;
use crate::support::{Server, ombak, serve, skip};

const LIBRARY: &str = r#"
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int chmod(const char *path, mode_t mode) {
    struct stat file;
    if (stat(path, &file) == 0 && S_ISSOCK(file.st_mode)) return errno = EINVAL, -1;
    return fchmodat(AT_FDCWD, path, mode, 0);
}

int bind(int socket, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family == AF_UNIX && getenv("NO_SOCKETS")) return errno = EIO, -1;
    return syscall(SYS_bind, socket, address, length);
}
"#;

#[test]
fn the_control_socket_needs_no_chmod_and_a_failure_to_create_it_has_advice() {
    if ombak().env("LD_TRACE_LOADED_OBJECTS", "1").arg("--version").output().unwrap().stdout.starts_with(b"ombak ") {
        return skip("a statically linked program ignores LD_PRELOAD");
    }
    let dir = tempfile::tempdir().unwrap();
    let [source, library, data, log] = ["fs.c", "fs.so", "data", "log"].map(|name| dir.path().join(name));
    std::fs::write(&source, LIBRARY).unwrap();
    let mut compiler = Command::new(std::env::var("CC").unwrap_or_else(|_| "cc".into()));
    succeeded(compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).output().unwrap());
    Server::start_with(&[("LD_PRELOAD", library.to_str().unwrap())]).printed(&["status"]);

    let mut command = serve(&data);
    command.env("LD_PRELOAD", &library).env("NO_SOCKETS", "1");
    let error = Server::try_spawn(command, &data, &log).err().unwrap();
    assert!(error.contains("named volume"), "{error}");
}
