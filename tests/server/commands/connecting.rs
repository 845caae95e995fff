//! Which server a client command connects to, and how long it waits.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::{fails, json_of, printed};
use crate::support::{Server, ombak, text, with_sufficient_timeout};

/// A command on the data directory of `server`, with a configuration file that has the addresses of `configured`.
fn command(server: &Server, configured: &Server, line: &str) -> Command {
    let (file, pbc, http) = (server.data_dir.with_extension("toml"), configured.address, configured.http.unwrap());
    std::fs::write(&file, format!("pbc_listen = '{pbc}'\nhttp_listen = '{http}'")).unwrap();
    let mut command = ombak();
    command.arg("--config").arg(file).arg("--data-dir").arg(&server.data_dir).args(line.split(' '));
    command
}

#[track_caller]
fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    text(&output.stdout)
}

#[test]
fn commands_use_the_server_on_their_data_directory_unless_an_address_is_given() {
    let (first, mut second) = (Server::start(), Server::start_with(&[("OMBAK_PBC_PREVIEW_LISTEN", "127.0.0.1:0")]));
    let add =
        r#"pbc call --preview DtUpdateReq type:"maps",bucket:"b",key:"k",op{map_op{adds{name:"n",type:COUNTER}}}"#;
    for (line, expected) in [
        ("update counters/b k 700 --return-body", "700"),
        ("keys counters/b", "k\n"),
        ("watch counters/b k --events 1", "700"),
        (add, "DtUpdateResp"),
        ("fetch maps/b k", "n_counter"),
    ] {
        assert!(stdout(&mut command(&second, &first, line)).contains(expected), "{line}");
        fails(&first, "fetch counters/b k", "not found");
    }

    let (update, address) = ("update counters/b k 1", first.address.to_string());
    stdout(command(&second, &first, update).args(["--host", &address]));
    stdout(command(&second, &first, update).env("OMBAK_PBC_LISTEN", &address));
    stdout(command(&second, &first, update).env("OMBAK_PBC_LISTEN", "127.0.0.1:0"));
    assert_eq!(json_of(&second, "fetch counters/b k")["value"], 701);
    second.kill();
    let warning = text(&command(&second, &first, update).output().unwrap().stderr);
    assert!(warning.contains("no server was found on data directory") && warning.contains(&address), "{warning}");
    assert_eq!(json_of(&first, "fetch counters/b k")["value"], 3);
}

#[test]
fn an_address_in_the_configuration_file_overrides_the_default_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (default, configured) = (Server::start_on(&dir.path().join("ombak-data"), &[]), Server::start());
    std::fs::write(dir.path().join("c.toml"), format!("pbc_listen = '{}'", configured.address)).unwrap();
    stdout(ombak().current_dir(dir.path()).args(["--config", "c.toml", "update", "counters/b", "k", "1"]));
    fails(&default, "fetch counters/b k", "not found");
    assert_eq!(json_of(&configured, "fetch counters/b k")["value"], 1);
}

#[test]
fn a_missing_listener_does_not_redirect_a_command_to_another_server() {
    let (first, second) = (Server::start(), Server::start_with(&[("OMBAK_HTTP_LISTEN", "off")]));
    let output = command(&second, &first, "search list").output().unwrap();
    assert!(!output.status.success() && text(&output.stderr).contains("http_listen is off"), "{output:?}");
}

#[test]
fn commands_name_the_protocol_of_a_wrong_port() {
    let server = Server::start();
    let ports = [("Protocol Buffers", server.address), ("HTTP", server.http.unwrap()), ("gRPC", server.grpc.unwrap())];
    for (line, needed) in [
        ("get b k --host", "Protocol Buffers"),
        ("put b k v --starttls --host", "Protocol Buffers"),
        ("keys maps/b --host", "Protocol Buffers"),
        ("wait-for-service --host", "Protocol Buffers"),
        ("pbc call RpbPingReq --host", "Protocol Buffers"),
        ("bench ping --seconds 1 --host", "Protocol Buffers"),
        ("import riak --type maps --from", "Protocol Buffers"),
        ("search list --host", "HTTP"),
        ("watch b k --host", "HTTP"),
        ("changes b --follow --host", "HTTP"),
        ("map backup --to", "gRPC"),
    ] {
        for (found, address) in ports.into_iter().filter(|(found, _)| *found != needed) {
            let expected = format!("this is the port for {found}, but the command needs the port for {needed}");
            fails(&server, &format!("{line} {address}"), &expected);
        }
    }
}

/// Runs a command against a listener that never responds.
#[track_caller]
fn assert_times_out(line: &str, timeout: &str) {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = silent.local_addr().unwrap().to_string();
    let output = ombak().args(line.split(' ')).args(["--host", &host, "--timeout", timeout]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{line}: {output:?}");
    assert!(text(&output.stderr).contains(&format!("no response within {timeout}")), "{line}: {output:?}");
}

#[test]
fn commands_time_out_if_the_server_is_silent() {
    for line in [
        "fetch maps/b k",
        "put b k v",
        "get b k --starttls",
        "keys b",
        "pbc call RpbPingReq",
        "search list",
        "watch b k",
        "changes b",
    ] {
        assert_times_out(line, "50ms");
    }
}

#[test]
fn idle_streams_outlast_the_timeout() {
    let server = Server::start();
    printed(&server, r#"props set b {"props":{"changes_retention_ms":3600000}}"#);
    printed(&server, "put b k first");
    let mut longest_ms = 0;
    let streams = ["watch b k", "changes b --follow --values"].map(|line| {
        with_sufficient_timeout(|timeout_ms| {
            longest_ms = longest_ms.max(timeout_ms);
            let mut command = command(&server, &server, &format!("{line} --timeout {timeout_ms}ms"));
            let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
            let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
            let Some(first) = lines.next() else {
                let output = child.wait_with_output().unwrap();
                assert!(
                    text(&output.stderr).contains(&format!(" within {:?}", Duration::from_millis(timeout_ms))),
                    "{output:?}"
                );
                return None;
            };
            assert!(first.unwrap().contains("first"));
            Some((child, lines))
        })
    });
    // The streams stay idle until a longer timeout has expired.
    assert_times_out("get b k", &format!("{}.5s", longest_ms / 1000));
    printed(&server, "put b k second");
    let results = streams.map(|(mut child, mut lines)| {
        let has_change = lines.any(|line| line.unwrap().contains("second"));
        child.kill().unwrap();
        (has_change, text(&child.wait_with_output().unwrap().stderr))
    });
    assert_eq!(results, [(true, String::new()), (true, String::new())]);
}
