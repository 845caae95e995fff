//! Summaries, units and hints for people who type commands.

use super::{fails, json_of, printed};
use crate::support::{Server, ombak, text, unconfigured};

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs `script` from util-linux")]
fn status_prints_a_summary_only_on_a_terminal() {
    let server = Server::start();
    printed(&server, "put b k v");
    printed(&server, "search create people maps/users");
    let on_terminal = |flags: &str| {
        let mut script = unconfigured("script");
        script.env("SHELL", "/bin/sh").env("PROGRAM", ombak().get_program()).env("OMBAK_DATA_DIR", &server.data_dir);
        text(&script.args(["-qec", &format!("\"$PROGRAM\" status {flags}"), "/dev/null"]).output().unwrap().stdout)
    };
    let summary = on_terminal("");
    assert!(summary.lines().count() <= 12, "{summary}");
    for expected in ["serves Riak clients on", "people", "uptime: ", "memory: ", "iB free of "] {
        assert!(summary.contains(expected), "{expected}: {summary}");
    }
    assert!(!summary.contains("requests since startup: 0"), "{summary}");
    for full in [on_terminal("--verbose"), printed(&server, "status")] {
        assert!(full.contains("\n0 faults of the program") && !full.contains("uptime: "), "{full}");
    }
}

#[test]
fn config_show_changed_prints_only_the_keys_that_were_set() {
    let shown = |env: &[(&str, &str)]| {
        let output = ombak().args(["config", "show", "--changed"]).envs(env.iter().copied()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stdout)
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect::<Vec<_>>()
            .join("\n")
    };
    assert_eq!(shown(&[]), "");
    assert_eq!(
        shown(&[("OMBAK_RING_SIZE", "64"), ("OMBAK_SEARCH", "off"), ("OMBAK_BUCKET_DEFAULTS_ALLOW_MULT", "on")]),
        "ring_size = 64\nsearch = false\n[bucket_defaults]\nallow_mult = true"
    );
}

#[test]
fn duration_properties_accept_units() {
    let server = Server::start();
    for (change, read, days) in [
        ("props set b", "props get b", 1),
        ("bucket-type create t", "bucket-type status t --json", 2),
        ("bucket-type update maps", "props get maps/b", 3),
    ] {
        printed(
            &server,
            &format!(r#"{change} {{"props":{{"changes_retention_ms":"1h","expire_after_ms":"{days}d"}}}}"#),
        );
        let props = &json_of(&server, read)["props"];
        assert_eq!(props["changes_retention_ms"], 3_600_000);
        assert_eq!(props["expire_after_ms"], days * 86_400_000);
    }
    fails(&server, r#"props set b {"props":{"expire_after_ms":"soon"}}"#, "expire_after_ms");
}

#[test]
fn messages_name_the_command_or_flag_to_use() {
    let mut server = Server::start();
    let stderr = |line: &str| text(&server.ombak(&line.split(' ').collect::<Vec<_>>()).stderr);
    printed(&server, "update counters/b k 1");
    assert!(stderr("get counters/b k").contains("`ombak fetch`"));
    printed(&server, "put b k v");
    assert_eq!(stderr("get b k"), "");

    printed(&server, "security enable");
    for line in ["search list", "search create i", "search query i", "changes b", "watch b k"] {
        let error = stderr(line);
        assert!(error.contains("--user NAME and --password-file FILE"), "{line}: {error}");
    }
    server.kill();
    for line in ["props get b", "monitor", "map get app/m k"] {
        fails(&server, line, "--data-dir");
    }
}
