//! What start scripts, health checks and shells call.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use super::{fails, printed, run};
use crate::support::{Server, http_get, ombak, text, wait_until};

#[test]
fn a_script_for_riak_waits_for_the_server_sets_it_up_and_stops_it() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    for name in ["riak", "riak-admin"] {
        std::os::unix::fs::symlink(ombak().get_program(), dir.path().join(name)).unwrap();
    }
    let script = r#"
        riak-admin wait_for_service riak_kv riak@127.0.0.1
        riak ping
        riak admin bucket-type create maps '{"props":{"datatype":"map"}}'
        riak --data-dir "$OMBAK_DATA_DIR" admin bucket-type activate maps
        riak-admin security add_user a_b >&2
        riak-admin security del-user a_b >&2
        riak-admin security enable
        riak-admin test
        riak admin ringready
        riak-admin cluster join a@b 2>&1 || echo $?
        riak stop
        riak ping || echo $?"#;
    let mut shell = Command::new("/bin/sh");
    shell.args(["-ec", script]).env_clear().env("PATH", dir.path()).env("OMBAK_DATA_DIR", &data).current_dir("/");
    let mut shell = shell.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let waiting = BufReader::new(shell.stderr.as_mut().unwrap()).lines().next().unwrap().unwrap();
    assert!(waiting.contains("waiting for riak_kv"), "{waiting}");

    let mut server = Server::start_on(&data, &[("OMBAK_SHUTDOWN_DELAY_MS", "300")]);
    let output = shell.wait_with_output().unwrap();
    let expected = "riak_kv is up\npong\nmaps created\nmaps has been activated\nEnabled\n\
        Successfully completed 1 read/write cycle to 'riak@127.0.0.1'\n\
        TRUE All nodes agree on the ring ['riak@127.0.0.1']\n\
        ombak: cluster: Ombak has no ring of nodes; see `ombak status`, or `ombak cassandra --help` to run multiple servers\n\
        2\nok\n1\n";
    assert_eq!(text(&output.stdout), expected, "{output:?}");
    assert!(server.wait().success());
}

#[test]
fn probes_fail_when_the_server_does() {
    let mut server = Server::start_with(&[("OMBAK_SHUTDOWN_DELAY_MS", "60000")]);
    let host = format!("--host {}", server.address);
    assert_eq!(printed(&server, &format!("ping {host} --data-dir /none")), "pong\n");
    assert_eq!(printed(&server, &format!("wait-for-service {host} --data-dir /none")), "riak_kv is up\n");
    fails(&server, &format!("ping {host} --tls"), "does not accept TLS");
    assert_eq!(printed(&server, "wait-for-service yokozuna"), "yokozuna is up\n");
    assert_eq!(run(&server, "wait-for-service riak_repl", b"").status.code(), Some(2));
    printed(&server, "test");
    printed(&server, "test");
    assert_eq!(printed(&server, "buckets"), "");
    printed(&server, r#"props set __ombak_test__ {"props":{"precommit":[{"name":"refuse"}]}}"#);
    fails(&server, "test", "hook");
    printed(&server, "security enable");
    fails(&server, &format!("wait-for-service {host}"), "--user");

    server.signal("STOP");
    fails(&server, "ping --timeout 100ms", "did not respond");
    fails(&server, "status --timeout 100ms", "did not respond");
    server.signal("CONT");
    server.signal("TERM");
    wait_until("the server is no longer ready", || !run(&server, "ringready", b"").status.success());
    fails(&server, "ringready", "FALSE 'riak@127.0.0.1' is not ready");
    fails(&server, "wait-for-service --timeout 200ms", "riak_kv is not up");
    server.kill();
    for command in ["ping", "test", "ringready", "stop"] {
        fails(&server, command, "No Ombak server is running");
    }
}

#[test]
fn bash_completes_commands_and_options_whatever_the_configuration_is() {
    let script = r#"source <("$0" completions bash)
        COMP_WORDS=(ombak wait) COMP_CWORD=1; _ombak ombak wait ombak; echo "${COMPREPLY[*]}"
        COMP_WORDS=(ombak ma) COMP_CWORD=1; _ombak ombak ma ombak; echo "${COMPREPLY[*]}"
        COMP_WORDS=(ombak bucket-type list --j) COMP_CWORD=3; _ombak ombak --j list; echo "${COMPREPLY[*]}""#;
    let mut bash = Command::new("bash");
    let output = bash.args(["-c", script]).arg(ombak().get_program()).env("OMBAK_NO_KEY", "1").output().unwrap();
    assert_eq!(text(&output.stdout), "wait-for-service\nmap\n--json\n", "{output:?}");
}

#[test]
fn the_help_groups_commands_by_task() {
    let help = text(&ombak().arg("--help").output().unwrap().stdout);
    for (heading, entry) in [("Run a server:", "ping"), ("Copy and maintain data:", "repair"), ("Options:", "--config")]
    {
        let is_there = |group: &str| group.starts_with(heading) && group.contains(&format!("  {entry} "));
        assert!(help.split("\n\n").any(is_there), "{help}");
    }
}

/// What a script prints, in which `riak` and `riak-admin` lead to the program.
fn under_riaks_names(server: &Server, script: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    for name in ["riak", "riak-admin", "ombak"] {
        std::os::unix::fs::symlink(ombak().get_program(), dir.path().join(name)).unwrap();
    }
    let path = format!("{}:/usr/bin:/bin", dir.path().display());
    let mut shell = Command::new("/bin/sh");
    shell.args(["-ec", script]).env_clear().env("PATH", path).env("OMBAK_DATA_DIR", &server.data_dir).current_dir("/");
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

#[test]
fn a_script_that_looks_for_its_types_first_creates_them() {
    let server = Server::start();
    let script = r#"
        riak-admin bucket-type list
        riak-admin bucket-type status hlls || true
        for name in maps set; do
            riak-admin bucket-type list | grep -q $name || {
                riak-admin bucket-type create $name '{"props":{"datatype":"map","n_val":5}}'
                riak-admin bucket-type activate $name
            } >&2
            riak-admin bucket-type status $name | grep n_val
        done"#;
    let expected = "default (active)\nhlls is not an existing bucket type\nn_val: 5\nn_val: 5\n";
    assert_eq!(under_riaks_names(&server, script), expected);

    printed(&server, r#"update counters/b k {"increment":1}"#);
    printed(&server, r#"bucket-type update gsets {"props":{"r":1}}"#);
    printed(&server, r#"props set hlls/b {"props":{"r":1}}"#);
    let listed = |command| under_riaks_names(&server, command).replace(" (active)\n", " ");
    assert_eq!(listed("riak admin bucket-type list"), "default counters gsets hlls maps set ");
    assert_eq!(listed("ombak bucket-type list"), "default counters gsets hlls maps set sets ");
}

#[test]
fn tools_for_riak_read_what_riak_prints() {
    let server = Server::start();
    let run = |script| under_riaks_names(&server, script);
    assert_eq!(run("riak ping riak@127.0.0.1 --timeout 9"), "pong\n");
    assert_eq!(run("riak-admin services"), "[riak_kv,riak_pipe]\n");
    assert_eq!(run("riak chkconfig"), "config is OK\nThe configuration is valid\n");
    assert_eq!(run("ombak config check"), "The configuration is valid\n");
    assert!(run("riak-admin transfers").starts_with("No transfers active\n"));

    http_get(server.http.unwrap(), "/buckets/b/keys/k", &[]);
    let status = run("riak-admin status");
    assert!(status.starts_with("1-minute stats for 'riak@127.0.0.1'\n-----"), "{status}");
    let ownership = r#"ring_ownership : <<"[{'riak@127.0.0.1',64}]">>"#;
    for line in ["node_gets_total : 1", "ring_members : ['riak@127.0.0.1']", "connected_nodes : []", ownership] {
        assert!(status.lines().any(|found| found == line), "{line}: {status}");
    }
    let (_, stats) = http_get(server.http.unwrap(), "/stats", &[]);
    let names = serde_json::from_str::<serde_json::Map<_, _>>(&stats).unwrap();
    assert!(names.keys().all(|name| status.contains(&format!("\n{name} : "))));
    assert!(status.contains("is running on data directory") && run("ombak status").starts_with("Ombak "));
    assert!(run("riak-admin status --json").starts_with('{'));
}
