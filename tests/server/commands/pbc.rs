//! `ombak pbc`, and the listener for the preview layout.

use std::io::{BufRead, BufReader, Write};
use std::process::{Output, Stdio};

use serde_json::{Value as Json, json};

use super::run;
use crate::support::{AMBIGUOUS, Server, frame, hex, ombak, text};

const KEY: &str = r#"type: "maps" bucket: "b" key: "k""#;
const FILL: &str = r#"op { map_op { updates { field { name: "s" type: SET } set_op { adds: "x" } } } }"#;
const ADDS: &str = r#"op { map_op { adds { name: "s" type: SET } } }"#;

fn lines(output: &Output) -> Vec<Json> {
    text(&output.stdout).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn fields(server: &Server) -> Json {
    serde_json::from_str::<Json>(&server.printed(&["fetch", "maps/b", "k"])).unwrap()["value"].take()
}

#[test]
fn a_frame_is_encoded_and_its_reply_decoded_without_a_server() {
    let encoded =
        ombak().args(["pbc", "encode", "DtUpdateReq", &format!("{KEY} return_body: true {FILL}")]).output().unwrap();
    let server = Server::start();
    let mut connection = server.connect();
    connection.send(&encoded.stdout);
    let (code, payload) = connection.receive();
    let both = run(&server, "pbc decode --json", &[&encoded.stdout[..], &frame(code, &payload)].concat());
    let [request, reply] = &lines(&both)[..] else { panic!("{both:?}") };
    assert_eq!((&request["name"], &request["message"]["key"]), (&json!("DtUpdateReq"), &json!("k")));
    assert_eq!(reply["message"]["map_value"], json!([{"field": {"name": "s", "type": "SET"}, "set_value": ["x"]}]));
    assert_eq!(
        hex(&run(&server, "pbc encode -", b"RpbPingReq\n\n# no\n RpbGetReq r: 1").stdout),
        "000000010100000003091801"
    );
    assert_eq!(hex(&run(&server, "pbc encode RpbGetReq -", b"r:\n1\n").stdout), "00000003091801");
}

#[test]
fn a_cut_or_damaged_stream_is_reported_with_its_offset() {
    let (server, ping) = (Server::start(), frame(1, b""));
    for (rest, printed, told) in [
        (&b"\0\0"[..], 1, "truncated after 2 of the 4 bytes of its length"),
        (b"\0\0\0\x09\x09\x0a", 1, "truncated after 2 of the 9 bytes"),
        (b"\0\0\0\0\0\0\0\x01\x01", 1, "a frame of length 0"),
        (b"\xff\xff\xff\xff", 1, "is longer than"),
        (b"\0\0\0\x01\x23\0\0\0\x01\x01", 2, "no message has the code 35"),
        (b"\0\0\0\x03\x09\x0a\x05\0\0\0\x01\x01", 2, "RpbGetReq: failed to decode"),
    ] {
        let output = run(&server, "pbc decode", &[&ping, rest].concat());
        let complaint = text(&output.stderr);
        assert!(complaint.starts_with("ombak: cannot decode the frame at offset 5: "), "{complaint}");
        assert!(complaint.contains(told), "{complaint}");
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), "RpbPingReq\n".repeat(printed)));
    }
}

#[test]
fn calls_share_a_connection_follow_streams_and_fail_after_an_error() {
    let server = Server::start_with(&[("OMBAK_LIST_KEYS_CHUNK", "1")]);
    let script = "RpbSetClientIdReq client_id: 'me'\nRpbGetReq type: 'none' bucket: 'b' key: 'k'\n\
        RpbPutReq bucket: 'b' key: '1' content { value: 'v' }\nRpbPutReq bucket: 'b' key: '2' content { value: 'v' }\n\
        RpbListKeysReq bucket: 'b'\nRpbListBucketsReq\nRpbListBucketsReq stream: true\n\
        RpbIndexReq bucket: 'b' index: '$bucket' qtype: eq key: 'b'\nRpbGetClientIdReq";
    let output = run(&server, "pbc call - --json", script.as_bytes());
    let replies = lines(&output);
    let count = |name: &str| replies.iter().filter(|reply| reply["name"] == name).count();
    assert_eq!(
        ["RpbErrorResp", "RpbListKeysResp", "RpbListBucketsResp", "RpbIndexResp"].map(count),
        [1, 3, 3, 1],
        "{replies:?}"
    );
    assert_eq!((output.status.code(), &replies.last().unwrap()["message"]), (Some(1), &json!({"client_id": "me"})));
    assert_eq!(server.printed(&["pbc", "call", "RpbPingReq"]), "RpbPingResp\n");
    assert_eq!(
        lines(&run(&server, "pbc call RpbGetReq - --json", b"bucket: 'b' key: '1'\nbucket: 'b' key: '2'")).len(),
        2
    );

    let output = run(&server, "pbc call -", b"RpbPingReq\nRpbGetReq buckt: 'b'\nRpbPingReq");
    assert_eq!((output.status.code(), &text(&output.stdout)[..]), (Some(2), "RpbPingResp\n"));
    assert!(text(&output.stderr).contains("line 2: RpbGetReq, column 11: field 'buckt'"), "{output:?}");
    for command in ["pbc call -", "pbc encode -"] {
        let output = run(&server, command, b"RpbPingReq\n\nRpbGetReq bucket: '\xff'");
        assert!(
            output.status.code() == Some(2) && text(&output.stderr).contains("line 3 is not valid UTF-8"),
            "{output:?}"
        );
    }
}

#[test]
fn a_printed_context_goes_into_the_next_line() {
    let server = Server::start();
    let mut call = ombak();
    call.args(["pbc", "call", "-", "--host", &server.address.to_string()]);
    let mut call = call.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut input, mut output) = (call.stdin.take().unwrap(), BufReader::new(call.stdout.take().unwrap()).lines());
    writeln!(input, "DtUpdateReq {KEY} return_body: true {FILL}").unwrap();
    let context = output.by_ref().map(Result::unwrap).find(|line| line.starts_with("  context: ")).unwrap();
    server.printed(&["update", "maps/b", "k", r#"{"update":{"s_set":{"add":"y"}}}"#]);
    writeln!(input, "DtUpdateReq {KEY} {context} {}", ADDS.replace("adds", "removes")).unwrap();
    drop(input);
    assert!(call.wait().unwrap().success());
    assert_eq!((fields(&server), server.logged(AMBIGUOUS).len()), (json!({"s_set": ["y"]}), 0));
}

#[test]
fn codes_and_fields_are_described() {
    let printed =
        |arguments: &[&str]| text(&ombak().args(["pbc", "describe"]).args(arguments).output().unwrap().stdout);
    assert!(printed(&[]).lines().any(|line| line.split_whitespace().eq(["82", "DtUpdateReq", "request"])));
    assert!(printed(&["82"]).starts_with("DtUpdateReq: code 82, request\n   1  bucket "));
    assert!(printed(&["MapField"]).contains("type  COUNTER | SET | REGISTER | FLAG | MAP\n"));
    assert!(printed(&["MapOp", "--preview"]).contains("   1  adds     repeated MapField\n"));
}

#[test]
fn call_sends_adds_and_removes_so_that_no_listener_misreads_them() {
    let server = Server::start_with(&[("OMBAK_PBC_PREVIEW_LISTEN", "127.0.0.1:0")]);
    let status = server.printed(&["status"]);
    let preview = status.split_once("the preview layout on ").unwrap().1.lines().next().unwrap();
    let (fill, adds) = (format!("{KEY} {FILL}"), format!("{KEY} {ADDS}"));
    server.printed(&["pbc", "call", "DtUpdateReq", &fill]);
    let mut call = ombak();
    call.env("OMBAK_PBC_PREVIEW_LISTEN", preview).env("OMBAK_PBC_LISTEN", server.address.to_string());
    let output = call.args(["pbc", "call", "--preview", "DtUpdateReq", &adds]).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    assert_eq!(server.ombak(&["pbc", "call", "--host", preview, "DtUpdateReq", &fill]).status.code(), Some(1));
    let removes = adds.replace("adds", "removes");
    let refused = server.ombak(&["pbc", "call", "--host", preview, "DtUpdateReq", &removes]);
    assert!(text(&refused.stdout).contains("only Preview is accepted"), "{refused:?}");

    let refused = server.ombak(&["pbc", "call", "--preview", "DtUpdateReq", &adds]);
    assert!(refused.status.code() == Some(1) && text(&refused.stdout).contains(AMBIGUOUS), "{refused:?}");
    let fetched = server.printed(&["pbc", "call", "DtFetchReq", KEY]);
    let with_context = format!("{adds} {}", fetched.lines().find(|line| line.starts_with("  context: ")).unwrap());
    let host = server.address.to_string();
    for command in [&["call"][..], &["call", "--host", &host]] {
        let refused = server.ombak(&[&["pbc"], command, &["--preview", "DtUpdateReq", &with_context]].concat());
        assert!(refused.status.code() == Some(1) && text(&refused.stderr).contains("not sent"), "{refused:?}");
    }
    assert_eq!((fields(&server), server.logged(AMBIGUOUS).len()), (json!({"s_set": ["x"]}), 1));
    let warning = |request| text(&server.ombak(&["pbc", "encode", "--preview", "DtUpdateReq", request]).stderr);
    assert!(warning(&with_context).contains("may misread them as `removes`") && warning(&adds).is_empty());

    server.printed(&["pbc", "call", "DtUpdateReq", &removes]);
    assert_eq!(fields(&server), json!({}));
}

#[test]
fn under_the_preview_layout_adds_are_applied_and_released_removes_are_not() {
    let server = Server::start_with(&[("OMBAK_MAP_OP_LAYOUT", "preview")]);
    let host = server.address.to_string();
    let run = |arguments: &[&str]| {
        let mut command = ombak();
        let output =
            command.env("OMBAK_MAP_OP_LAYOUT", "preview").env("OMBAK_PBC_LISTEN", &host).args(arguments).output();
        output.map(|output| (output.status.code().unwrap(), text(&[output.stdout, output.stderr].concat()))).unwrap()
    };
    let (adds, remove) = (format!("{KEY} {ADDS}"), ["update", "maps/b", "k", r#"{"remove":["t_set"]}"#]);
    assert_eq!(run(&["pbc", "call", "--preview", "DtUpdateReq", &adds]), (0, "DtUpdateResp\n".to_owned()));
    let (code, told) = run(&["pbc", "call", "DtUpdateReq", &adds.replace("adds", "removes").replace("\"s\"", "\"t\"")]);
    assert!(code == 1 && told.contains("only Preview is accepted"), "{told}");
    assert_eq!((run(&remove).0, fields(&server)), (1, json!({"s_set": []})));
    let (code, told) = run(&[&remove[..], &["--host", &host]].concat());
    assert!(code == 1 && told.contains("--preview") && told.contains("only Preview is accepted"), "{told}");
    assert_eq!(fields(&server), json!({"s_set": []}));
}

#[test]
fn decode_remembers_the_layout_that_an_earlier_update_has_shown() {
    let encoded = |op| ombak().args(["pbc", "encode", "--preview", "DtUpdateReq", op]).output().unwrap().stdout;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, [ADDS, FILL, ADDS].map(encoded).concat()).unwrap();
    let decoded = lines(&ombak().args(["pbc", "decode", "--json"]).arg(file.path()).output().unwrap());
    assert!(decoded[0]["message"]["op"]["map_op"]["removes"].is_array(), "{decoded:?}");
    assert!(decoded[2]["message"]["op"]["map_op"]["adds"].is_array(), "{decoded:?}");
}

#[test]
fn a_frame_that_makes_no_sense_is_logged() {
    let server = Server::start();
    for (bytes, reason) in [
        (&b"GET /"[..], "a frame of 1195725856 bytes is longer than the "),
        (b"\x01\0\0\0\x01", "truncated after 1 of the 16777216 bytes"),
        (b"\0\0\0\0", "a frame of length 0"),
        (b"\0\0\0\x02\x09\x0a", "malformed payload of message code 9"),
    ] {
        let mut connection = server.connect();
        connection.send(bytes);
        connection.half_close();
        while connection.receive_or_end().is_some() {}
        assert_eq!(server.logged(reason).len(), 1, "{reason}");
    }
}

#[test]
fn update_removes_a_field_without_a_context() {
    let server = Server::start();
    server.printed(&["update", "maps/b", "k", r#"{"update":{"n_counter":1}}"#]);
    server.printed(&["update", "maps/b", "k", r#"{"remove":"n_counter"}"#]);
    assert_eq!((fields(&server), server.logged(AMBIGUOUS).len()), (json!({}), 0));
}

#[test]
fn printable_utf8_is_printed_as_text_and_can_be_read_back() {
    let server = Server::start();
    for key in ["Århus 波🌊", r#"\"é\\303\\é\n"#, r"\303\205\377", r"\302\233", r"\342\200\256"] {
        let field = format!("key: \"{key}\"");
        let encoded = run(&server, "pbc encode RpbGetReq -", field.as_bytes()).stdout;
        assert_eq!(text(&run(&server, "pbc decode", &encoded).stdout), format!("RpbGetReq\n  {field}\n"));
    }
}

#[test]
fn unexpected_characters_are_named() {
    for (fields, expected) in [
        ("key: “k”", "column 6: unexpected typographic quote (U+201C)"),
        ("key:\u{a0}'k'", "column 5: unexpected no-break space (U+00A0)"),
        ("key: 'é' \u{200b}", "column 10: unexpected character (U+200B)"),
    ] {
        let output = ombak().args(["pbc", "encode", "RpbGetReq", fields]).output().unwrap();
        assert!(text(&output.stderr).contains(expected), "{output:?}");
    }
}

#[test]
fn lines_may_end_in_a_carriage_return() {
    let server = Server::start();
    let script = b"# it's a comment\rRpbSetClientIdReq client_id: 'a\rb'\rRpbGetClientIdReq\r";
    assert_eq!(lines(&run(&server, "pbc call - --json", script))[1]["message"], json!({"client_id": "a\rb"}));
    assert_eq!(hex(&run(&server, "pbc encode RpbGetReq -", b"# comment\rr: 1\r").stdout), "00000003091801");
}
