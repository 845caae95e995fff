//! `ombak monitor`, and the reason in the access log.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use ombak::internals::grpc::generated::atomix::pb::map::GetRequest;
use ombak::internals::message::generated::RpbAuthReq;
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use crate::requests::{get, put};
use crate::support::{Server, http_get, ombak, text};
use crate::{grpc_client, v1};

struct Monitor(Child, Receiver<String>);

impl Monitor {
    fn start(server: &Server, flags: &str) -> Self {
        let mut command = ombak();
        command.arg("--data-dir").arg(&server.data_dir).arg("monitor").args(flags.split_whitespace());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut told = String::new();
        BufReader::new(child.stderr.as_mut().unwrap()).read_line(&mut told).unwrap();
        assert_eq!(told, "ombak: waiting for requests\n");
        let (output, (sender, lines)) = (BufReader::new(child.stdout.take().unwrap()), sync_channel(0));
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self(child, lines)
    }

    fn line(&mut self) -> String {
        self.1.recv_timeout(Duration::from_secs(60)).unwrap()
    }

    fn json(&mut self) -> Json {
        serde_json::from_str(&self.line()).unwrap()
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn each_front_end_shows_its_request_and_the_reason_of_an_error() {
    let server = Server::start_with(&[("OMBAK_ACCESS_LOG", "true")]);
    let mut monitor = Monitor::start(&server, "--json");
    let mut expect = |parts: Json| {
        let line = monitor.json();
        assert!(parts.as_object().unwrap().iter().all(|(name, part)| line[name] == *part), "{line}");
        assert!(line["took_us"].is_u64() && line["time"].as_str().unwrap().ends_with('Z'), "{line}");
    };
    let mut connection = server.connect();
    connection.refused(&get("none", "b", "k"));
    let (client, reason) = (connection.stream.local_addr().unwrap().to_string(), "no_type");
    expect(json!({"door": "pbc", "client": client, "request": "RpbGetReq", "outcome": "error", "reason": reason,
        "text": r#"bucket:"b",key:"k",type:"none""#, "bucket_type": "none", "bucket": "b", "key": "k"}));
    server.ombak(&["keys", "none/b"]);
    expect(json!({"request": "RpbListKeysReq", "outcome": "error"}));

    let path = v1::key("maps", "k");
    v1::Client::of(&server).refused("POST", &path, r#"{"remove":["a_set"]}"#);
    expect(json!({"door": "http", "key": "k", "reason": "the map has no such field `a`",
        "text": format!(r#"{path} content-type:"application/json" {{"remove":["a_set"]}}"#)}));
    http_get(server.http.unwrap(), "/buckets/b/keys/k%201", &["If-Match: x"]);
    expect(json!({"request": "GET object", "key": "k 1", "text": r#"/buckets/b/keys/k%201 if-match:"x""#}));

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        grpc_client::put(&mut grpc_client::connect(server.grpc.unwrap()).await, "k", "v", 7).await.unwrap_err();
    });
    let line = monitor.json();
    assert_eq!((&line["door"], &line["key"], &line["outcome"]), (&json!("grpc"), &json!("k"), &json!("error")));
    assert!(
        line["text"].as_str().unwrap().ends_with(r#"key:"k",value:"v",version:7"#) && line["reason"].is_string(),
        "{line}"
    );
    let status = line["reason"].as_str().unwrap().split(':').next().unwrap().to_owned();
    server.ombak(&["bucket-type", "activate", "none"]);
    let line = monitor.json();
    assert!(line["request"] == "bucket_type_activate" && line["reason"].is_string(), "{line}");
    server.ombak(&["export"]);
    while monitor.json()["request"] != "export" {}

    for reason in [reason, "no such field", &status] {
        assert!(server.logged(reason).iter().any(|line| line.contains("a request was answered")), "{reason}");
    }
}

#[test]
fn a_job_that_fails_after_its_start_has_a_reason_without_stored_values() {
    let server = Server::start_with(&[("OMBAK_ACCESS_LOG", "true")]);
    let mut monitor = Monitor::start(&server, "--json");
    let job = r#"{"inputs": [["b", "k"]], "query": [
        {"map": {"language": "erlang", "module": "riak_kv_mapreduce", "function": "map_object_value"}},
        {"reduce": {"language": "erlang", "module": "riak_kv_mapreduce", "function": "reduce_sum"}}]}"#;
    server.connect().ask(&put("default", "b", "k", "text"));
    let mut client = v1::Client::of(&server);
    client.text("POST", "/mapred?chunked=true", job);
    let lines = [(); 3].map(|()| monitor.json());
    assert_eq!(lines.each_ref().map(|line| line["outcome"].clone()), ["ok", "ok", "error"]);
    // The client's error has stored values, which do not belong into a log.
    assert_eq!((&lines[2]["reason"], &lines[2]["text"]), (&json!("phase 1 failed"), &lines[1]["text"]));
    let logged = server.logged("phase 1 failed");
    assert_eq!(logged.iter().filter(|line| line.contains("a request was answered")).count(), 1);

    server.printed(&["pbc", "call", "RpbPutReq", r"bucket: 'b' key: 'binary' content { value: '\377' }"]);
    monitor.line();
    let unrendered = job.replace("reduce_sum", "reduce_set_union").replace(r#""k""#, r#""binary""#);
    for (job, reason) in [(job, "phase 1 failed"), (&unrendered, "a result cannot be written as JSON")] {
        let request = format!("content_type: 'application/json' request: '{}'", job.replace('\n', ""));
        server.ombak(&["pbc", "call", "RpbMapRedReq", &request]);
        assert_eq!(monitor.json()["reason"], reason);
    }
}

#[test]
fn an_atomix_map_without_a_namespace_is_filtered_by_its_name() {
    let server = Server::start();
    let mut monitor = Monitor::start(&server, "--bucket wanted --json");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut client = grpc_client::connect(server.grpc.unwrap()).await;
        for (namespace, map, key) in [("", "other", "1"), ("app", "wanted", "2"), ("", "wanted", "3")] {
            let mut header = grpc_client::header_of(map, grpc_client::home(key));
            header.as_mut().unwrap().primitive.as_mut().unwrap().namespace = namespace.into();
            client.get(GetRequest { header, key: key.into() }).await.unwrap();
        }
    });
    assert_eq!(monitor.json()["key"], "3");
}

#[test]
fn filters_hold_for_each_monitor_and_only_a_few_may_run() {
    let server = Server::start();
    let flags = ["--bucket maps/b", "--prefix al", "--errors", "--bucket b --prefix a --errors"];
    let mut monitors = flags.map(|flags| Monitor::start(&server, &format!("{flags} --json --count 1")));
    let others = [(); 4].map(|()| Monitor::start(&server, ""));
    assert_eq!(
        text(&server.ombak(&["monitor"]).stderr),
        "ombak: the limit of 8 concurrent monitors has been reached\n"
    );
    drop(others);
    let mut connection = server.connect();
    let long = format!("a{}", "x".repeat(100_000));
    connection.ask(&Request::Ping);
    for (bucket_type, key) in
        [("default", "a"), ("maps", "1"), ("default", "alice"), ("none", "a2"), ("default", &long)]
    {
        connection.ask(&put(bucket_type, "b", key, "v"));
    }
    let keys = monitors.each_mut().map(|monitor| monitor.json()["key"].take());
    assert_eq!(keys, ["1", "alice", "a2", &format!("{}... (100001 bytes)", &long[..500])]);
    assert!(monitors.iter_mut().all(|monitor| monitor.0.wait().unwrap().success()));
}

#[test]
fn a_line_has_no_password_and_no_control_character() {
    let server = Server::start();
    let mut monitor = Monitor::start(&server, "--count 5");
    server.connect().ask(&Request::Auth(RpbAuthReq { user: Some("ann".into()), password: Some("secret".into()) }));
    http_get(server.http.unwrap(), "/ping", &["Authorization: Basic secret"]);
    server.ombak(&["security", "add-user", "ann", "password", "secret"]);
    server.connect().ask(&get("\x1b[2J\n", "b", "\u{202e}\n"));
    v1::Client::of(&server).text("PUT", &v1::key("default", "k"), &"\x1b\n\u{202e}".repeat(10_000));
    let lines = [(); 5].map(|()| monitor.line());
    assert!(
        lines
            .iter()
            .all(|line| !line.contains("secret") && line.is_ascii() && !line.contains('\x1b') && line.len() < 5_000),
        "{lines:?}"
    );
    assert!(lines[0].contains(" pbc 127.0.0.1:") && lines[0].ends_with(r#" RpbAuthReq user:"ann""#), "{lines:?}");
    assert!(lines[4].ends_with("... (50000 bytes)") && monitor.1.recv().is_err(), "{lines:?}");
}

#[test]
fn a_paused_monitor_holds_up_nobody_and_is_told_what_it_has_lost() {
    const REQUESTS: u64 = 10_000;
    let mut server = Server::start();
    let (_never_read, mut monitor) = (Monitor::start(&server, ""), Monitor::start(&server, "--json"));
    let mut connection = server.connect();
    for _ in 0..REQUESTS {
        assert_eq!(connection.ask(&Request::Ping), Reply::Ping);
    }
    let (mut shown, mut lost) = (0, 0);
    while shown + lost < REQUESTS {
        match monitor.json()["lost"].as_u64() {
            Some(lines) => lost += lines,
            None => shown += 1,
        }
    }
    assert!(lost > 0 && shown + lost == REQUESTS, "{shown} and {lost}");
    connection.ask(&get("default", "b", "next"));
    assert_eq!(monitor.json()["key"], "next");
    server.signal("TERM");
    assert!(server.wait().success());
    assert_eq!(monitor.0.wait().unwrap().code(), Some(1));
}

#[test]
fn a_prefix_matches_any_key_of_a_batch() {
    let server = Server::start();
    let (mut monitor, mut client) = (Monitor::start(&server, "--prefix z --json"), v1::Client::of(&server));
    for key in ["other", "zebra"] {
        let writes = json!({ "writes": [{ "key": "a", "update": {} }, { "key": key, "update": {} }] });
        for (route, body) in [("write", writes), ("get", json!({ "keys": ["a", key] }))] {
            assert_eq!(client.text("POST", &format!("/v1/types/maps/buckets/b/{route}"), &body.to_string()).0, 200);
        }
    }
    client.get(&v1::key("maps", "zebra"));
    for route in ["/write ", "/get ", "/keys/"] {
        let line = monitor.line();
        assert!(line.contains(route) && line.contains("zebra"), "{line}");
    }
}

#[test]
fn removes_in_the_preview_layout_are_shown() {
    let server = Server::start();
    let mut monitor = Monitor::start(&server, "");
    let update = "type: 'maps' bucket: 'b' key: 'k' op { map_op { removes { name: 'n' type: COUNTER } } }";
    server.ombak(&["pbc", "call", "--preview", "DtUpdateReq", update]);
    let line = monitor.line();
    assert!(line.contains(r#"removes:[{name:"n",type:COUNTER}]"#), "{line}");
}
