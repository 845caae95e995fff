//! Conditional writes at the same time: one wins, and the others are answered as if they had come later.

use std::sync::Barrier;
use std::time::Duration;

use crate::http::{TEXT, ask, exchange, expect_status};
use crate::support::Server;

const WRITERS: usize = 8;

fn header<'a>(answer: &'a str, name: &str) -> &'a str {
    let mut headers = answer.lines().filter_map(|line| line.split_once(": "));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).unwrap_or_else(|| panic!("no {name}: {answer}")).1
}

fn without_date(answer: &str) -> Vec<&str> {
    answer.lines().filter(|line| !line.starts_with("Date:")).collect()
}

fn put(server: &Server, path: &str) {
    expect_status(204, &ask(server, &format!("PUT {path}"), &[TEXT], "old"));
}

/// A condition whose value is a header of the object as it is now.
fn condition(server: &Server, path: &str, name: &str, source: &str) -> String {
    format!("{name}: {}", header(&ask(server, &format!("GET {path}"), &[], ""), source))
}

/// Sends the same write from all writers at once.
fn expect_one_winner(server: &Server, method: &str, path: &str, conditions: &[&str], losing_status: u16) {
    let (line, headers) = (format!("{method} {path}"), [&[TEXT], conditions].concat());
    let value = |writer: usize| if method == "DELETE" { String::new() } else { format!("writer {writer}") };
    let start = Barrier::new(WRITERS);
    let write = |writer| {
        start.wait();
        ask(server, &line, &headers, &value(writer))
    };
    let answers = std::thread::scope(|scope| {
        let writers: [_; WRITERS] = std::array::from_fn(|writer| scope.spawn(move || write(writer)));
        writers.map(|writer| writer.join().unwrap())
    });
    let (won, lost): (Vec<_>, Vec<_>) = (0..WRITERS).partition(|writer| answers[*writer].starts_with("HTTP/1.1 204 "));
    assert_eq!(won.len(), 1, "{line} {conditions:?}: {answers:#?}");
    let later = ask(server, &line, &headers, &value(WRITERS));
    expect_status(losing_status, &later);
    for writer in lost {
        assert_eq!(without_date(&answers[writer]), without_date(&later), "{line} {conditions:?}");
    }
    let stored = ask(server, &format!("GET {path}"), &["Accept: multipart/mixed, */*;q=0.5"], "");
    if method == "DELETE" {
        expect_status(404, &stored);
    } else {
        assert!(stored.contains(&value(won[0])) && stored.matches("writer ").count() == 1, "{stored}");
    }
}

/// A server, and for each method the paths of some objects in each kind of bucket.
fn cases(methods: &[&'static str]) -> (Server, Vec<(&'static str, String)>) {
    let server = Server::start_with(&[("OMBAK_DELETE_MODE", "keep")]);
    server.create_type("siblings", r#"{"allow_mult":true}"#);
    server.create_type("lww", r#"{"allow_mult":false,"last_write_wins":true,"dvv_enabled":false}"#);
    let mut cases = Vec::new();
    for bucket_type in ["default", "siblings", "lww"] {
        for method in methods {
            cases.extend((0..8).map(|round| (*method, format!("/types/{bucket_type}/buckets/{method}/keys/{round}"))));
        }
    }
    (server, cases)
}

/// The same for all methods, with stored objects. Every second one has siblings, if its bucket keeps them.
fn stored_cases() -> (Server, Vec<(&'static str, String)>) {
    let (server, cases) = cases(&["PUT", "POST", "DELETE"]);
    cases.iter().chain(cases.iter().step_by(2)).for_each(|(_, path)| put(&server, path));
    (server, cases)
}

#[test]
fn of_eight_puts_with_one_tag_one_wins_in_each_of_a_hundred_rounds() {
    let (server, path) = (Server::start(), "/buckets/b/keys/k");
    put(&server, path);
    for _ in 0..100 {
        expect_one_winner(&server, "PUT", path, &[&condition(&server, path, "If-Match", "ETag")], 412);
    }
}

#[test]
fn if_match_has_one_winner() {
    let (server, cases) = stored_cases();
    for (method, path) in cases {
        expect_one_winner(&server, method, &path, &[&condition(&server, &path, "If-Match", "ETag")], 412);
    }
}

#[test]
fn if_unmodified_since_has_one_winner() {
    let (server, cases) = stored_cases();
    // A date cannot tell two writes of the same second apart.
    std::thread::sleep(Duration::from_secs(1));
    for (method, path) in cases {
        let since = condition(&server, &path, "If-Unmodified-Since", "Last-Modified");
        expect_one_winner(&server, method, &path, &[&since], if method == "DELETE" { 404 } else { 412 });
    }
}

#[test]
fn if_not_modified_has_one_winner() {
    let (server, cases) = stored_cases();
    for (method, path) in cases {
        let vclock = condition(&server, &path, "X-Riak-If-Not-Modified", "X-Riak-Vclock");
        expect_one_winner(&server, method, &path, &[&vclock], if method == "DELETE" { 404 } else { 409 });
    }
}

#[test]
fn if_none_match_has_one_winner_alone_and_beside_another_condition() {
    let (server, cases) = cases(&["PUT", "POST"]);
    let conditions = ["If-None-Match: *", "If-Unmodified-Since: Fri, 01 Jan 2100 00:00:00 GMT"];
    for (round, (method, path)) in cases.iter().enumerate() {
        expect_one_winner(&server, method, path, &conditions[..=round % 2], 412);
    }
}

#[test]
fn a_condition_that_is_stale_or_unreadable_writes_nothing() {
    let (server, path) = (Server::start(), "/buckets/b/keys/k");
    put(&server, path);
    let stale = condition(&server, path, "X-Riak-If-Not-Modified", "X-Riak-Vclock");
    put(&server, path);
    let before = condition(&server, path, "If-Match", "ETag");
    for (header, status) in [(&*stale, 409), ("X-Riak-If-Not-Modified: !", 400), ("X-Riak-If-Not-Modified: AAAA", 400)]
    {
        for method in ["PUT", "DELETE"] {
            expect_status(status, &ask(&server, &format!("{method} {path}"), &[TEXT, header], ""));
        }
    }
    assert_eq!(condition(&server, path, "If-Match", "ETag"), before);
    expect_status(409, &ask(&server, "PUT /buckets/b/keys/missing", &[TEXT, &stale], "v"));
}

#[test]
fn a_loser_that_waits_to_send_its_body_is_told_that_the_connection_ends() {
    let headers = "Host: x\r\nIf-Match: *\r\nExpect: 100-continue\r\nContent-Length: 5";
    let request = format!("PUT /buckets/b/keys/k HTTP/1.1\r\n{TEXT}\r\n{headers}\r\n\r\n");
    let answer = exchange(&Server::start(), request.as_bytes());
    expect_status(412, &answer);
    assert_eq!(header(&answer, "Connection"), "close");
}
