//! `security_file`, and files with a password or a token.

use super::certificates::{config, pki};
use super::{FORMS, Folder, expect_cause, powershell, windows};
use crate::support::{frame, http_get, text};

const TOKEN: &str = "0123456789abcdef";

#[test]
fn every_form_of_commands_and_token_is_read() {
    let folder = Folder::new();
    let mut users = Vec::new();
    for (name, form) in FORMS {
        folder.write("commands", form("add-group staff\n# café\nadd-user bob 'name=B é' groups=staff\n"));
        folder.write("token", form(&format!("{TOKEN}\n")));
        let mut server = folder.serve("security_file = 'commands'\nmetrics_token_file = 'token'");
        server.expect_warning("the file has no `enable`");
        let status = |token| http_get(server.http.unwrap(), "/metrics", &[&format!("Authorization: Bearer {token}")]).0;
        assert_eq!([TOKEN, "wrong"].map(status), [200, 401], "{name}");
        users.push(server.printed(&["security", "print-users"]));
    }
    users.dedup();
    assert!(matches!(&users[..], [only] if only.contains("staff")), "{users:?}");
}

#[test]
fn commands_from_a_shell_set_the_password_in_the_first_line_of_a_file() {
    let folder = pki();
    folder.write("a", windows("p w\nurl: x\n"));
    let commands = "# a comment \\\nombak security add-user --password-file a \\\n  alice\nadd-user bob --password-file=a\n\
                    riak-admin security add-source all 127.0.0.1/32 password\n\
                    riak admin security grant riak_kv.put on any to all\nenable\n";
    folder.write("commands", windows(commands));
    let server = folder.serve(&(config("server.pem", "server.key", "issuing.pem") + "security_file = 'commands'"));
    let put = |user: &str, password: &[u8]| {
        folder.write("b", password);
        folder
            .run(&format!("put b k v --host {} --tls-ca root.pem --user {user} --password-file b", server.address), &[])
    };
    put("bob", b"p w").unwrap();
    for password in [&b"p w"[..], b"p w\n\n", b"p w\rurl: \xe9", &powershell("p w\n")] {
        put("alice", password).unwrap();
    }
    expect_cause(put("alice", b"\np w\n"), "line 1 is empty");
}

#[test]
fn mistakes_are_named() {
    let folder = Folder::new();
    folder.write("empty", "\n");
    for (commands, cause) in [
        ("\nadd-user a --password-file missing", "line 2: cannot read \"missing\""),
        ("add-user a --password-file", "needs a file"),
        ("add-user a --password-file empty", "is empty"),
        ("add-user a --password=x", "\"--password\" cannot be used here"),
        ("add-user a --ask-password", "cannot be used here"),
        ("add-user\u{a0}a", "add-user\\u{a0}a"),
    ] {
        folder.write("commands", commands);
        expect_cause(folder.check("security_file = 'commands'"), cause);
    }
    let mut server = folder.serve("security_file = 'empty'");
    assert!(matches!(&server.warnings()[..], [only] if only.contains("security_file: the file is empty")));
    folder.write("blank", "pw \n");
    let error = folder
        .run(&format!("get b k --host {} --starttls --user a --password-file blank", server.address), &[])
        .unwrap_err();
    assert!(error.contains("ends with whitespace"), "{error}");
    folder.write("token", format!("# The token for Prometheus\n{TOKEN}\n"));
    expect_cause(folder.check("metrics_token_file = 'token'"), "must be in the first line");
}

#[test]
fn commands_that_do_less_than_they_seem_are_named_by_the_start_and_the_check() {
    let folder = pki();
    let tls = config("server.pem", "server.key", "issuing.pem");
    let user = "add-user a password=x\nadd-source a 127.0.0.1/32 password";
    for (commands, tls, expected) in [
        (format!("enable\n{user}"), &tls[..], None),
        (format!("{user}\nadd-user b password=\nenable"), &tls, Some("line 3: the password is empty")),
        (format!("{user}\nadd-user b pasword=hunter2\nenable"), &tls, Some("line 3: the option pasword= is stored")),
        (user.to_owned(), &tls, Some("the file has no `enable`")),
        ("# todo".to_owned(), &tls, Some("the file is empty")),
        (format!("{user}\nenable"), "", Some("No user would be able to log in. The server needs a certificate")),
    ] {
        folder.write("commands", &commands);
        let config = format!("{tls}security_file = 'commands'\npassword_hash = 'argon2id'");
        let mut server = folder.serve(&config);
        for warnings in [server.warnings(), folder.warnings(&config)] {
            assert_eq!(warnings.len(), expected.iter().len(), "{commands}: {warnings:?}");
            assert!(warnings.iter().zip(expected).all(|(found, text)| found.contains(text)), "{warnings:?}");
        }
        assert!(!server.log().contains("hunter2"));
    }
}

#[test]
fn a_decoded_login_shows_its_password_only_on_request() {
    let folder = Folder::new();
    folder.write("frames", frame(253, b"\x0a\x03ann\x12\x07hunter2"));
    for flags in ["", "--json"] {
        let masked = folder.run(&format!("pbc decode frames {flags}"), &[]).unwrap();
        assert!(
            masked.contains("\"ann\"") && masked.contains("\"********\"") && !masked.contains("hunter2"),
            "{masked}"
        );
        let shown = folder.run(&format!("pbc decode frames {flags} --show-passwords"), &[]);
        assert_eq!(shown.unwrap(), masked.replace("********", "hunter2"));
    }
}

#[test]
fn a_misplaced_password_is_not_printed() {
    let folder = Folder::new();
    let server = folder.serve("");
    for (command, expected) in [
        ("add-user a pasword=hunter2", "********"),
        ("add-user b password= hunter2", "Invalid option"),
        ("add-user b password:hunter2", "Invalid option"),
        ("add-group g pw=hunter2", "********"),
        ("add-source all 127.0.0.1/32 ldap bind_password=hunter2", "added"),
        ("print-users", "********"),
        ("print-sources", "********"),
    ] {
        let output = server.ombak(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
        let printed = text(&output.stdout) + &text(&output.stderr);
        assert!(printed.contains(expected) && !printed.contains("hunter2"), "{command}: {printed}");
    }
    assert!(!server.log().contains("hunter2"));
    for (config, cause) in [
        ("otlp_endpoint = 'http://u:hunter2@127.0.0.1:1'", "user name or password"),
        ("archive_s3_endpoint = 'http://u:hunter2@127.0.0.1:1'", "user name or password"),
        ("group_etcd_endpoints = ['http://u:hunter2@127.0.0.1:1']", "user name or password"),
        ("cassandra_password = hunter2", "needs quotes"),
    ] {
        folder.write("ombak.toml", config);
        let error = folder.run("config show", &[]).unwrap_err();
        assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
    }
}
