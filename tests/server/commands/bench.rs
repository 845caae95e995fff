//! `ombak bench` against a server.

use serde_json::json;

use super::{json_of, run};
use crate::support::{Server, text};

#[test]
fn the_fetching_workloads_store_all_members_of_every_key_first() {
    let server = Server::start();
    let members = json!(["member-000000000000", "member-000000000001", "member-000000000002"]);
    for workload in ["fetch-map", "fetch-set"] {
        let line = format!("bench {workload} --keys 5 --members 3 --connections 2 --seconds 1 --warm-up-ms 0 --json");
        assert!(json_of(&server, &line)["requests_with_warm_up"].as_u64() > Some(0));
    }
    for key in 0..5 {
        assert_eq!(json_of(&server, &format!("fetch sets/bench key-{key:012}"))["value"], members);
        let map = &json_of(&server, &format!("fetch maps/bench key-{key:012}"))["value"];
        assert_eq!((&map["tags_set"], &map["visits_counter"]), (&members, &json!(1)));
    }
    for (line, reason) in [("counter --members 3", "has no sets"), ("fetch-set --members 100001", "use --filled")] {
        let output = run(&server, &format!("bench {line}"), b"");
        assert!(output.status.code() == Some(2) && text(&output.stderr).contains(reason), "{output:?}");
    }
}
