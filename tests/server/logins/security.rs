//! `ombak security` against a running server, and other commands against a server that requires logins.
//! `tests/suites/security` compares the results with those recorded from Riak.

use std::fs;
use std::path::Path;

use super::Secured;
use crate::documents::SET_UP;
use crate::examples::{Block, blocks, expect_output};
use crate::support::{Server, make_certificates, serve, text, unconfigured, wait_until};

/// The document sets up a server, and then uses it.
#[test]
fn the_document_works_from_its_first_line_to_its_last() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let program = Path::new(env!("CARGO_BIN_EXE_ombak")).parent().unwrap();
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap());
    let (mut server, mut count): (Option<Server>, _) = (None, 0);
    for block in blocks(Path::new(SET_UP)) {
        let Block { language, text, .. } = &block;
        if language == "toml" {
            fs::write(dir.path().join("ombak.toml"), text).unwrap();
            let mut command = serve(&data_dir);
            command.current_dir(dir.path());
            server = Some(Server::try_spawn(command, &data_dir, &data_dir.with_extension("log")).unwrap());
            continue;
        }
        let port = server.as_ref().map_or(0, |server| server.address.port()).to_string();
        let mut shell = match language.as_str() {
            "sh" => unconfigured("sh"),
            "python" => unconfigured("python3"),
            other => panic!("who runs {other}?"),
        };
        shell.arg(if language == "sh" { "-ec" } else { "-c" }).arg(text.replace("8087", &port));
        shell.env("OMBAK_DATA_DIR", &data_dir).env("PATH", &path).current_dir(dir.path());
        expect_output(Path::new(SET_UP), &block, &shell.output().unwrap());
        count += 1;
    }
    // Python 3.13 verifies certificates this strictly.
    let verify = ["verify", "-x509_strict", "-CAfile", "ca.pem", "server.pem"];
    assert!(unconfigured("openssl").args(verify).current_dir(dir.path()).status().unwrap().success());
    assert!(count > 6 && server.unwrap().printed(&["security", "status"]) == "Enabled\n");
}

/// Starts a server that accepts only TLS. The user `alice` logs in with her certificate, and `bob` with his password.
fn secured(dir: &Path) -> Server {
    let certificates = dir.join("certificates");
    make_certificates(&certificates);
    let commands = dir.join("commands");
    let said = "add-user alice\nadd-source alice 127.0.0.0/8 certificate\nadd-user bob password=secret\n\
                add-source all 127.0.0.0/8 password\nenable\n\
                grant riak_kv.get,riak_kv.put,atomix.put,atomix.get,atomix.backup,atomix.admin on any to all\n";
    fs::write(&commands, said).unwrap();
    fs::write(dir.join("password"), "secret\n").unwrap();
    let file = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
    let env = [
        ("OMBAK_TLS_CERTIFICATE_FILE", file("server.pem")),
        ("OMBAK_TLS_KEY_FILE", file("server-key.pem")),
        ("OMBAK_TLS_CA_FILE", file("ca.pem")),
        ("OMBAK_SECURITY_FILE", commands.to_str().unwrap().to_owned()),
        ("OMBAK_TLS_REQUIRED", "true".to_owned()),
        ("OMBAK_HTTP_LISTEN", "off".to_owned()),
        ("OMBAK_PASSWORD_HASH", "argon2id".to_owned()),
    ];
    Server::start_on(&dir.join("data"), &env.each_ref().map(|(name, value)| (*name, value.as_str())))
}

#[test]
fn our_own_commands_log_in() {
    let dir = tempfile::tempdir().unwrap();
    let server = secured(dir.path());
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (ca, password) = (path("certificates/ca.pem"), path("password"));
    let (certificate, key) = (path("certificates/alice.pem"), path("certificates/alice-key.pem"));
    let host = format!("localhost:{}", server.address.port());
    let by_password = ["--host", &host, "--tls-ca", &ca, "--user", "bob", "--password-file", &password];
    let by_certificate =
        ["--host", &host, "--tls-ca", &ca, "--user", "alice", "--tls-cert", &certificate, "--tls-key", &key];
    for entry in [&by_password[..], &by_certificate] {
        server.printed(&[&["put", "b", "k", "v"], entry].concat());
        assert!(server.printed(&[&["get", "b", "k"], entry].concat()).contains("\"v\""));
        server.printed(&[&["update", "counters/b", "k", "1"], entry].concat());
        server.printed(&[&["fetch", "counters/b", "k"], entry].concat());
        server.printed(&[&["bench", "put", "--seconds", "1", "--warm-up-ms", "0", "--json"], entry].concat());
        let denied = server.ombak(&[&["del", "b", "k"], entry].concat());
        assert!(text(&denied.stderr).contains("does not have 'riak_kv.delete' on default/b"), "{denied:?}");
    }
    // These commands use the socket in the data directory, which needs no login.
    server.printed(&["inspect", "counters/b", "k", "value"]);
    server.printed(&["map", "put", "m", "k", "v"]);
    for (entry, reason) in [
        (&["--host", &host][..], "this port requires TLS"),
        (&["--host", &host, "--tls-ca", &ca], "please authenticate first"),
        (&["--host", &host, "--tls-ca", &ca, "--user", "alice"], "Authentication failed"),
        (&["--host", &host, "--tls-ca", &certificate], "is not trusted"),
        (&["--host", &host, "--tls-ca", &ca, "--starttls"], "this port requires TLS"),
    ] {
        let refused = server.ombak(&[&["get", "b", "k"], entry].concat());
        assert!(!refused.status.success() && text(&refused.stderr).contains(reason), "{entry:?}: {refused:?}");
    }
}

#[test]
fn a_change_is_a_line_in_the_log_without_its_password() {
    let server = Server::start();
    server.printed(&["security", "add-user", "bob", "password=a secret", "k=v"]);
    assert!(!server.ombak(&["security", "add-user", "bob", "password=a secret"]).status.success());
    server.printed(&["security", "print-user", "bob"]);
    let log = server.log();
    let lines: Vec<_> = log.lines().filter(|line| line.contains("bob")).collect();
    let [line] = lines[..] else { panic!("not one line: {lines:#?}") };
    assert!(line.contains("uid ") && line.contains("add-user") && line.contains("k=v"), "{line}");
    assert!(!log.contains("secret"), "{log}");
}

#[test]
fn what_leaves_a_server_open_is_warned_of_once() {
    let mut server = Server::start_with(&[("OMBAK_GRPC_LISTEN", "0.0.0.0:0")]);
    let warnings = server.warnings();
    let [line] = &warnings[..] else { panic!("not one line: {warnings:#?}") };
    assert!(line.contains("`ombak security add-user` and `ombak security enable`"), "{line}");
}

#[test]
fn a_certificate_is_renewed_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = secured(dir.path());
    let file = |name: &str| dir.path().join("certificates").join(name);
    let (ca, host) = (file("ca.pem"), format!("localhost:{}", server.address.port()));
    let is_trusted = |server: &Server| {
        let refused = server.ombak(&["get", "b", "k", "--host", &host, "--tls-ca", ca.to_str().unwrap()]);
        let reason = text(&refused.stderr);
        assert!(reason.contains("is not trusted") || reason.contains("please authenticate first"), "{reason}");
        reason.contains("please authenticate first")
    };
    assert!(is_trusted(&server));
    fs::copy(file("selfsigned-key.pem"), file("server-key.pem")).unwrap();
    fs::copy(file("selfsigned.pem"), file("server.pem")).unwrap();
    server.signal("HUP");
    wait_until("the server uses the new certificate", || !is_trusted(&server));

    // The server refuses a file without a certificate, and logs a warning.
    fs::write(file("server.pem"), "nothing").unwrap();
    server.signal("HUP");
    wait_until("the server warns about the file", || {
        server.warnings().iter().any(|line| line.contains("the previous ones remain in use"))
    });
    assert!(!is_trusted(&server));
}

#[test]
fn enabling_warns_where_nobody_could_log_in() {
    let server = Server::start();
    let refused = server.ombak(&["security", "enable", "--check"]);
    assert_eq!(refused.status.code(), Some(1));
    assert_eq!(server.printed(&["security", "status"]), "Disabled\n");
    let enabled = server.ombak(&["security", "enable"]);
    assert!(enabled.status.success() && enabled.stdout == b"Enabled\n", "{enabled:?}");
    assert!(text(&enabled.stderr).starts_with("ombak: No user would be able to log in"), "{enabled:?}");
}

#[test]
fn the_first_start_carries_out_a_file_and_no_other_does() {
    let dir = tempfile::tempdir().unwrap();
    let (data, file) = (dir.path().join("data"), dir.path().join("commands"));
    let env = [("OMBAK_SECURITY_FILE", file.to_str().unwrap())];
    fs::write(&file, "add-user bob 'password=a secret'\ngrant riak_kv.get on any to eve\n").unwrap();
    let output = serve(&data).envs(env).output().unwrap();
    let reason = text(&output.stderr);
    assert!(!output.status.success() && reason.contains("line 2: Name(s) not recognized: eve"), "{reason}");
    assert!(!reason.contains("secret"), "{reason}");

    fs::write(&file, "add-user bob 'password=a secret'\nadd-user eve\n").unwrap();
    let mut server = Server::start_on(&data, &env);
    server.printed(&["security", "del-user", "eve"]);
    server.expect_warning("the file has no `enable`");
    drop(server);
    let mut server = Server::start_on(&data, &env);
    // The log goes on, and has no second one.
    server.expect_warning("the file has no `enable`");
    server.printed(&["security", "print-user", "bob"]);
    assert!(!server.ombak(&["security", "print-user", "eve"]).status.success());
}

#[test]
fn commands_without_tls_say_that_a_port_requires_it() {
    let secured = Secured::start(&[("OMBAK_TLS_REQUIRED", "true"), ("OMBAK_HTTP_LISTEN", "off")]);
    let server = &secured.server;
    let error = |line: String| text(&server.ombak(&Vec::from_iter(line.split(' '))).stderr);
    for address in [server.address, server.https.unwrap(), server.grpc.unwrap()] {
        for command in ["get b k --host", "search list --host", "import riak --from", "map backup --once --to"] {
            let error = error(format!("{command} {address}"));
            assert!(error.contains("this port requires TLS"), "{command} {address}: {error}");
        }
    }
    // This address asks for TLS, but does not match the certificate.
    let error = error(format!("map backup --once --to https://{}", server.grpc.unwrap()));
    assert!(error.contains("cannot copy") && !error.contains("requires TLS"), "{error}");
}
