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

#[test]
fn an_ambiguous_or_invalid_retention_is_refused_with_its_cause() {
    let server = Server::start();
    let advice = r#"write "6m" for minutes, or "6months" for months"#;
    for command in ["props set maps/b", "bucket-type create t", "bucket-type update maps"] {
        fails(&server, &format!(r#"{command} {{"props":{{"expire_after_ms":"6M"}}}}"#), advice);
    }
    fails(&server, r#"props set b {"props":{"changes_retention_ms":"1y6M"}}"#, "1y6months");
    fails(&server, r#"props set b {"props":{"expire_after_ms":"P1D"}}"#, "The units are");
    fails(&server, r#"props set b {"props":{"expire_after_ms":"1h"},}"#, "trailing comma");
    for (given, ms) in [("6Months", 6 * 2_630_016_000_u64), ("6MIN", 360_000), ("6MS", 6)] {
        printed(&server, &format!(r#"props set b {{"props":{{"expire_after_ms":"{given}"}}}}"#));
        assert_eq!(json_of(&server, "props get b")["props"]["expire_after_ms"], ms);
    }
    for (key, value) in [
        ("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "6M"),
        ("OMBAK_ARCHIVE_RETENTION_MS", "6M"),
        ("OMBAK_BUCKET_TYPES", r#"{"t": {"expire_after_ms": "6M"}}"#),
    ] {
        let output = ombak().args(["config", "check"]).env(key, value).output().unwrap();
        assert!(!output.status.success() && text(&output.stderr).contains(advice), "{output:?}");
    }
}

#[test]
fn commands_warn_when_a_bucket_has_the_name_of_a_type() {
    let mut server = Server::start();
    let warns = |server: &Server, line: &str| {
        text(&server.ombak(&line.split(' ').collect::<Vec<_>>()).stderr).contains("not the bucket type")
    };
    let remote = format!("del @ k --host {}", server.address);
    for line in ["props reset @", "keys @", "watch @ k --events 1", &remote] {
        let warnings = ["maps", "default/maps", "other"].map(|bucket| warns(&server, &line.replace('@', bucket)));
        assert_eq!(warnings, [true, false, false], "{line}");
    }
    for line in [
        "get maps k",
        "put maps k v",
        "fetch maps k",
        "update maps k 5",
        "index maps i_int 1",
        "inspect maps k count",
        "changes maps",
        "search delete i maps",
        "export maps",
    ] {
        assert!(warns(&server, line), "{line}");
    }
    server.kill();
    assert!(warns(&server, "export maps"));
}

#[test]
fn an_incomplete_schema_is_refused_with_what_it_needs() {
    let server = Server::start();
    let file = server.data_dir.with_extension("xml");
    std::fs::write(&file, r#"<schema><fields><field name="a" type="int"/></fields></schema>"#).unwrap();
    let error = text(&server.ombak(&["search", "create", "i", "--schema", file.to_str().unwrap()]).stderr);
    assert!(error.contains("<uniqueKey>_yz_id</uniqueKey>") && error.contains("_yz_default"), "{error}");
}
