//! Commands of `ombak security` that would do less than they seem to.

use super::Secured;
use crate::support::{Server, serve, text};

/// Whether the command succeeds, and what it prints to standard output and standard error.
fn run(server: &Server, command: &str) -> (bool, String, String) {
    let output = server.ombak(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    (output.status.success(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn an_empty_password_file_is_refused() {
    let (server, dir) = (Server::start(), tempfile::tempdir().unwrap());
    let [file, commands, data] = ["password", "commands", "data"].map(|name| dir.path().join(name));
    assert!(run(&server, "add-user a").0);
    for (content, command) in [("", "add-user b"), ("\n", "alter-user a")] {
        std::fs::write(&file, content).unwrap();
        let (succeeds, _, error) = run(&server, &format!("{command} --password-file {}", file.display()));
        assert!(!succeeds && error.contains("empty"), "{error}");
    }
    std::fs::write(&commands, format!("add-user b --password-file {}", file.display())).unwrap();
    let mut start = serve(&data);
    start.env("OMBAK_SECURITY_FILE", commands);
    assert!(
        Server::try_spawn(start, &data, &data.with_extension("log"))
            .is_err_and(|log| log.contains("password\" is empty"))
    );
}

#[test]
fn the_check_of_enable_knows_the_files_for_tls() {
    let server = Server::start();
    assert!(run(&server, "add-user a").0 && run(&server, "add-source all 0.0.0.0/0 trust").0);
    let (succeeds, reason, _) = run(&server, "enable --check");
    assert!(!succeeds && reason.contains("tls_certificate_file"), "{reason}");
    assert_eq!(run(&server, "status").1, "Disabled\n");
    assert!(run(&server, "enable").2.contains("tls_certificate_file"));

    let secured = Secured::start(&[("OMBAK_TLS_CA_FILE", "")]);
    secured.run("enable --check; del-source all 127.0.0.1/32; add-source all 0.0.0.0/0 certificate");
    let (succeeds, reason, _) = run(&secured.server, "enable --check");
    assert!(!succeeds && reason.contains("tls_ca_file"), "{reason}");
}

#[test]
fn commands_without_the_expected_effect_print_riaks_text_and_a_warning() {
    let server = Server::start_with(&[("OMBAK_PASSWORD_HASH", "argon2id")]);
    let (granted, revoked) = ("Successfully granted\n", "Successfully revoked\n");
    for (command, printed, warning) in [
        ("add-group g", "\n+-", ""),
        ("add-user a groups=g", "\n+-", ""),
        ("grant riak_kv.get on any to a,g", granted, ""),
        (
            "revoke riak_kv.get on default b from a",
            revoked,
            "a had no grant of riak_kv.get on \"default\" \"b\"; a still has",
        ),
        (
            "revoke riak_kv.get on any from A",
            revoked,
            "ombak: a still has riak_kv.get, because that permission is also granted on any to g",
        ),
        ("revoke riak_kv.get on any from g", revoked, ""),
        ("grant riak_kv.get on maps/users to a", granted, "`on TYPE BUCKET`"),
        ("grant riak_kv.get on any users to a", granted, "`on any` without a bucket"),
        ("grant riak_kv.get on maps * to a", granted, "`on TYPE`"),
        ("add-source all 10.0.0.0/8 trust", "Successfully added source\n", ""),
        (
            "del-source a 10.0.0.0/8",
            "Deleted source\n",
            "\"a\" had no authentication source for the network 10.0.0.0/8",
        ),
        ("del-source all 10.0.0.0/8", "Deleted source\n", ""),
        ("alter-user a password=", "\n+-", "the password is empty"),
        ("alter-user a passwd=x", "\n+-", "did you mean password="),
        ("alter-user a pasword=x", "\n+-", "did you mean password="),
        ("alter-user a gruops=g", "\n+-", "did you mean groups="),
        ("alter-user a email=x", "\n+-", ""),
        ("add-user b group=g", "\n+-", "did you mean groups="),
    ] {
        let (succeeds, output, error) = run(&server, command);
        assert!(succeeds && output.starts_with(printed), "{command}: {output}");
        assert!(error.contains(warning) && error.is_empty() == warning.is_empty(), "{command}: {error}");
    }
}
