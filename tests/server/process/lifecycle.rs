//! Start and stop of the server: its output, its exit code, and its data after a signal.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use ombak::internals::message::Reply;

use crate::requests::{counter, fetch, in_counter, map, put, update};
use crate::support::{FEW_FILES, Server, frame, ombak, reserved_address, serve, text};

/// Runs a server that must not start. Returns its one line on standard error.
#[track_caller]
fn refused_start(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    assert!(output.stdout.is_empty(), "nothing is promised: {output:?}");
    let lines = text(&output.stderr);
    let lines: Vec<_> = lines.lines().filter(|line| !line.contains(FEW_FILES)).collect();
    let [line] = lines[..] else { panic!("not one line: {lines:#?}") };
    assert!(line.starts_with("ombak: "), "{line}");
    line.to_owned()
}

fn dir() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    (dir, data)
}

#[test]
fn a_busy_port() {
    let (_dir, data) = dir();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap().to_string();
    let line = refused_start(ombak().arg("--data-dir").arg(&data).args(["serve", "--pbc", &address]));
    assert!(line.contains(&address) && line.contains("in use"), "{line}");
}

#[test]
fn a_bad_key_in_the_configuration() {
    let (dir, data) = dir();
    let file = dir.path().join("ombak.toml");
    for (content, named) in
        [("ring_sizes = 64\n", "`ring_sizes`"), ("ring_size = 7\n", "`ring_size`"), ("=\n", "line 1")]
    {
        fs::write(&file, content).unwrap();
        let line = refused_start(serve(&data).arg("--config").arg(&file));
        assert!(line.contains(named) && line.contains(file.to_str().unwrap()), "{line}");
    }
    let line = refused_start(serve(&data).env("OMBAK_NO_SUCH_KEY", "1"));
    assert!(line.contains("`no_such_key`") && line.contains("OMBAK_NO_SUCH_KEY"), "{line}");
    let line = refused_start(serve(&data).arg("--config").arg(dir.path().join("absent.toml")));
    assert!(line.contains("absent.toml"), "{line}");
    assert!(!data.exists(), "nothing was begun");
}

#[test]
fn a_data_directory_that_cannot_be_used() {
    let (_dir, data) = dir();
    // Root ignores permissions, but even root cannot use a file as a directory.
    fs::write(&data, "").unwrap();
    let line = refused_start(&mut serve(&data));
    assert!(line.contains(data.to_str().unwrap()), "{line}");
    let line = refused_start(&mut serve(&data.join("below")));
    assert!(line.contains("below"), "{line}");
}

#[test]
fn a_data_directory_in_use() {
    let server = Server::start();
    let line = refused_start(&mut serve(&server.data_dir));
    assert!(line.contains("in use by another process") && line.contains(server.data_dir.to_str().unwrap()), "{line}");
    let on_its_port = refused_start(serve(&server.data_dir).args(["--pbc", &server.address.to_string()]));
    assert_eq!(on_its_port, line);
    server.printed(&["status"]);
    // The lock holds without the control socket too.
    fs::remove_file(server.data_dir.join("control.sock")).unwrap();
    assert_eq!(refused_start(&mut serve(&server.data_dir)), line);
    server.connect().expect_alive();
}

#[test]
fn a_refused_start_does_not_convert_the_directory() {
    let (dir, data) = dir();
    let shell = |script: &str| {
        let output =
            Command::new("sh").args(["-ec", script, env!("CARGO_MANIFEST_DIR")]).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stdout)
    };
    shell(
        r#"mkdir data; tar -xzSf "$0/tests/fixtures/v2.tar.gz" -C data; rm -f data/control.sock; echo wrong >wrong
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key -out certificate"#,
    );
    let expect_refusal = |settings: &[&str], named: &str| {
        let files = || shell("ls -lR data; cat data/FORMAT");
        let before = files();
        let mut command = serve(&data);
        command.current_dir(&dir).envs([("OMBAK_TLS_CERTIFICATE_FILE", "certificate"), ("OMBAK_TLS_KEY_FILE", "key")]);
        for setting in settings {
            match setting.split_once('=') {
                Some((key, value)) => command.env(format!("OMBAK_{key}"), value),
                None => command.arg(setting),
            };
        }
        let line = refused_start(&mut command);
        assert_eq!(files(), before, "{settings:?}");
        assert!(line.contains(named), "{settings:?}: {line}");
    };
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let busy = &other.local_addr().unwrap().to_string();
    for flag in ["--pbc", "--http", "--grpc"] {
        expect_refusal(&[flag, busy], flag);
    }
    for key in ["http_listen", "https_listen", "metrics_listen", "grpc_listen"] {
        expect_refusal(&[&format!("{}={busy}", key.to_uppercase())], key);
    }
    let twice = &reserved_address();
    expect_refusal(&["--pbc", twice, "--http", twice], "--http");
    for file in ["absent", "wrong"] {
        for key in ["TLS_CERTIFICATE_FILE", "TLS_KEY_FILE", "TLS_CA_FILE", "SECURITY_FILE", "METRICS_TOKEN_FILE"] {
            expect_refusal(&[&format!("{key}={file}")], file);
        }
        expect_refusal(&["TLS_CA_FILE=certificate", &format!("TLS_CRL_FILES={file}")], file);
    }
    expect_refusal(&["BUCKET_DEFAULTS_R=4294967291"], "not_valid_quorum");
    shell("touch data/control.sock");
    expect_refusal(&[], "control.sock");
}

#[test]
fn the_security_file_may_be_gone_after_the_first_start() {
    let (dir, data) = dir();
    let file = dir.path().join("commands");
    fs::write(&file, "add-user alice\n").unwrap();
    let env = [("OMBAK_SECURITY_FILE", file.to_str().unwrap())];
    Server::start_on(&data, &env).expect_warning("the file has no `enable`");
    fs::remove_file(&file).unwrap();
    let mut server = Server::start_on(&data, &env);
    assert!(server.printed(&["security", "print-users"]).contains("alice"));
    server.expect_warning("the file has no `enable`");
}

#[test]
fn a_data_directory_of_another_format() {
    let (_dir, data) = dir();
    drop(Server::start_on(&data, &[]));
    fs::write(data.join("FORMAT"), "ombak 999\n").unwrap();
    let line = refused_start(&mut serve(&data));
    assert!(line.contains("ombak 999") && line.contains(data.to_str().unwrap()), "{line}");
    assert_eq!(fs::read(data.join("FORMAT")).unwrap(), b"ombak 999\n", "it is left as it is");
    fs::remove_file(data.join("FORMAT")).unwrap();
    let line = refused_start(&mut serve(&data));
    assert!(line.contains("FORMAT"), "{line}");
}

#[test]
fn sigterm_answers_what_was_begun_and_exits_0() {
    const BURST: u64 = 2_000;
    let (_dir, data) = dir();
    for signal in ["TERM", "INT"] {
        let mut server = Server::start_on(&data, &[]);
        let request = update("maps", signal, map(&[], &[in_counter("c", 1)]));
        let one = frame(request.code().number(), &request.encode());
        let mut connection = server.connect();
        let mut idle = server.connect();
        idle.expect_alive();
        let mut sender = connection.stream.try_clone().unwrap();
        let sending = std::thread::spawn(move || {
            // The server may stop reading at any point.
            let _ = std::io::Write::write_all(&mut sender, &one.repeat(BURST as usize));
        });
        let mut acknowledged = 0;
        while let Some(reply) = connection.receive_or_end() {
            assert_eq!(reply, (83, vec![]));
            acknowledged += 1;
            if acknowledged == 10 {
                server.signal(signal);
            }
        }
        sending.join().unwrap();
        drop(connection);
        idle.expect_end();
        assert_eq!(server.wait().code(), Some(0));
        assert!(acknowledged < BURST, "the signal came too late to show anything");

        let server = Server::start_on(&data, &[]);
        let Reply::DtFetch(reply) = server.connect().ask(&fetch("maps", signal)) else { panic!("a fetch") };
        let value = reply.value.unwrap().map_value[0].counter_value.unwrap();
        // The server has answered every request that it began.
        assert_eq!(value, acknowledged as i64);
    }
}

#[test]
fn what_was_stored_is_there_after_a_restart() {
    let (_dir, data) = dir();
    let mut server = Server::start_on(&data, &[]);
    server.create_type("plain", "{}");
    let mut connection = server.connect();
    assert!(matches!(connection.ask(&put("plain", "b", "k", "v")), Reply::Put(_)));
    assert!(matches!(connection.ask(&update("counters", "k", counter(7))), Reply::DtUpdate(_)));
    server.signal("TERM");
    assert_eq!(server.wait().code(), Some(0));

    let server = Server::start_on(&data, &[]);
    assert!(server.printed(&["bucket-type", "list"]).contains("plain (active)\n"));
    let mut connection = server.connect();
    assert_eq!(connection.call_hex("50 0a0162 12016b 1a08636f756e74657273"), "5110011a02080e");
    assert!(matches!(connection.ask(&put("plain", "b", "k", "v")), Reply::Put(_)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn a_data_directory_with_a_long_path() {
    let (dir, _) = dir();
    // The path of a unix socket can have at most 107 bytes.
    let data = dir.path().join("d".repeat(120)).join("e".repeat(120));
    fs::create_dir_all(data.parent().unwrap()).unwrap();
    let server = Server::start_on(&data, &[]);
    assert!(data.as_os_str().len() > 107);
    server.create_type("carts", r#"{"datatype":"set"}"#);
    assert!(server.printed(&["bucket-type", "status", "carts"]).starts_with("carts is active\n"));
    assert!(server.printed(&["status"]).contains(data.to_str().unwrap()));
}

#[test]
fn commands_without_a_server_say_so() {
    let (_dir, data) = dir();
    for arguments in [&["status"][..], &["bucket-type", "list"], &["get", "b", "k", "--host", "127.0.0.1:1"]] {
        let line = refused_start(ombak().arg("--data-dir").arg(&data).args(arguments));
        assert!(line.contains("server"), "{line}");
    }
    assert!(!Path::new(&data).exists(), "asking creates nothing");
}

#[test]
fn several_addresses() {
    let (_dir, data) = dir();
    let server = Server::start_on(&data, &[]);
    drop(server);
    let mut command = serve(&data);
    command.args(["--pbc", &reserved_address()]).stdout(std::process::Stdio::piped());
    let mut child = command.stderr(std::process::Stdio::null()).spawn().unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().unwrap()));
    for _ in 0..2 {
        let line = lines.next().unwrap().unwrap();
        let (_, address) = line.split_once(" serves Riak clients on ").unwrap();
        crate::support::Connection::open(address.parse().unwrap()).expect_alive();
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn a_listener_to_which_nobody_comes_keeps_no_connection_from_another() {
    let (_dir, data) = dir();
    let mut command = serve(&data);
    command.args(["--pbc", &reserved_address()]).env("OMBAK_CONNECTIONS_MAX", "1").stdout(std::process::Stdio::piped());
    let mut child = command.stderr(std::process::Stdio::null()).spawn().unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().unwrap()));
    let addresses = [(); 2].map(|()| {
        let line = lines.next().unwrap().unwrap();
        let (_, address) = line.split_once(" serves Riak clients on ").unwrap();
        address.parse().unwrap()
    });
    for address in addresses {
        crate::support::Connection::open(address).expect_alive();
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn only_an_unoptimized_server_says_that_it_is_slow() {
    let notices =
        Server::start().logged("it is slow. For production and benchmarks, use `cargo run --release -- serve`");
    assert_eq!(notices.len(), usize::from(cfg!(debug_assertions)));
}
