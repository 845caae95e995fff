//! Text from clients stays text, in the log and in what commands print.

use serde_json::{Value as Json, json};

use super::{json_of, printed, run};
use crate::support::{Server, text};

const NAME: &str = "é\nforged\r\u{1b}[2J\u{9b}\u{7f}\u{202e}";

#[track_caller]
fn assert_escaped(output: &str) {
    let is_raw = output.contains(['\r', '\u{1b}', '\u{9b}', '\u{7f}', '\u{202e}']);
    assert!(!is_raw && output.contains("\\nforged") && !output.contains("\nforged"), "{output:?}");
}

#[test]
fn names_forge_no_lines_in_the_log() {
    for format in ["text", "json"] {
        let env = [("OMBAK_LOG_FORMAT", format), ("OMBAK_OBJECT_SIZE_BYTES_WARN", "1"), ("OMBAK_ACCESS_LOG", "true")];
        let mut server = Server::start_with(&env);
        printed(&server, &format!("put {NAME} {NAME} value"));
        server.kill();
        server.warnings();
        let log = server.log();
        assert_escaped(&log);
        let warning = log.lines().find(|line| line.contains("an object is large")).unwrap();
        match format {
            "json" => assert_eq!(serde_json::from_str::<Json>(warning).unwrap()["fields"]["key"], NAME),
            _ => assert!(warning.contains("key=\"é\\nforged"), "{warning}"),
        }
    }
}

#[test]
fn messages_in_the_log_are_escaped_too() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join(format!("{NAME}.dt.txt")), "set").unwrap();
    std::fs::write(dir.path().join("a.dt"), "set").unwrap();
    let mut server = Server::start_with(&[("OMBAK_BUCKET_TYPES_DIR", dir.path().to_str().unwrap())]);
    let warning = server.warnings().concat();
    assert!(warning.ends_with("does not end in .dt"), "{warning}");
    assert_escaped(&warning);
}

#[test]
fn commands_print_no_control_characters() {
    let server = Server::start();
    let filled = |line: &str| line.replace("NAME", NAME).replace("QUOTED", &json!(NAME).to_string());
    for line in [
        "put NAME NAME NAME --index i_bin=NAME",
        r#"update sets/b k {"add":QUOTED}"#,
        r#"bucket-type update gsets {"props":{"precommit":[{"mod":QUOTED,"fun":QUOTED}]}}"#,
        "map put NAME NAME NAME",
        "security add-user u",
        "security grant riak_kv.get on NAME NAME to u",
        "security add-source u ::1/128 NAME",
    ] {
        printed(&server, &filled(line));
    }
    for line in [
        r#"bucket-type create NAME {"props":{QUOTED:QUOTED}}"#,
        "bucket-type status NAME",
        "bucket-type list",
        r#"update gsets/b k {"add":"x"}"#,
        "props get gsets/b",
        "get NAME NAME",
        "fetch sets/b k",
        "inspect sets/b k members",
        "buckets",
        "keys NAME",
        "keys NAME --json",
        "index NAME i_bin a ü --return-terms",
        "map get NAME NAME",
        "map list",
        "map keys NAME",
        "security print-grants u",
        "security print-sources",
    ] {
        let output = run(&server, &filled(line), b"");
        assert_escaped(&format!("{line}: {}{}", text(&output.stdout), text(&output.stderr)));
    }
    assert_eq!(json_of(&server, &filled("get NAME NAME"))["siblings"][0]["value"], NAME);
    assert_eq!(json_of(&server, "buckets --json"), json!({"buckets": [NAME]}));
}
