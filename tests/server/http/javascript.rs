//! JavaScript that spends its time in built-in functions, where QuickJS cannot be interrupted.

use serde_json::json;

use super::{ask, expect_status};
use crate::support::Server;

const ENDLESS: &str = "Array.prototype.join.call({length: 2 ** 52}, '')";

fn start(timeout_ms: &str) -> Server {
    Server::start_with(&[
        ("OMBAK_MAPREDUCE_JAVASCRIPT", "true"),
        ("OMBAK_MAPREDUCE_JAVASCRIPT_ENGINES_MAX", "1"),
        ("OMBAK_MAPREDUCE_JAVASCRIPT_TIMEOUT_MS_MAX", timeout_ms),
    ])
}

fn run(server: &Server, code: &str, timeout_ms: u32) -> String {
    let phase = json!({ "language": "javascript", "source": format!("function() {{ {code}; return [7] }}") });
    let job = json!({ "inputs": [["b", "k"]], "query": [{ "reduce": phase }], "timeout": timeout_ms });
    ask(server, "POST /mapred", &[], &job.to_string())
}

#[test]
fn a_built_in_function_ends_at_the_limit_of_its_batch() {
    let mut server = start("300");
    for code in [ENDLESS, "var a = []; a[4e9] = 1; a.reverse()", "'a'.repeat(4e6).indexOf('a'.repeat(2e6) + 'b')"] {
        let answer = run(&server, code, 3_600_000);
        assert!(answer.ends_with(r#"{"error":"timeout"}"#), "{answer}");
    }
    server.signal("TERM");
    assert!(server.wait().success());
}

#[test]
fn a_built_in_function_ends_with_its_job_and_frees_the_engine() {
    let server = start("600000");
    expect_status(200, &run(&server, "", 60_000));
    assert!(run(&server, ENDLESS, 300).ends_with(r#"{"error":"timeout"}"#));
    assert!(run(&server, "(function f() { f() })()", 60_000).contains("RangeError"));
    assert!(run(&server, &"/* long */\n".repeat(50_000), 60_000).ends_with("[7]"));
}
