//! Sources whose replicas differ, and values that need care.

use ombak::internals::message::generated::{RpbBucketProps, RpbGetResp};
use ombak::internals::message::{Reply, Request};

use super::source::{Source, content, epoch_vclock, name, raw_counter};
use super::{INCOMPLETE, import, imported};
use crate::requests::{counter, fetch, put, update};
use crate::support::{Server, http_get, text};

#[test]
fn an_import_is_complete_if_one_of_its_listings_is() {
    let source = Source::start();
    (0..100).for_each(|key| source.put(&format!("default/b/{key}"), "v"));
    source.data().lacking = (0..10).map(|key| name(&format!("default/b/{key}"))).collect();
    let server = Server::start();
    source.data().unlucky = vec![true; 3];
    let output = import(&server, source.address, "");
    assert_eq!(text(&output.stdout), "90 keys, 90 copied; no problems\n");
    assert!(text(&output.stderr).contains("can still be skipped"), "{output:?}");

    for (lucky, options, exit_code, counts) in [
        (0, "--verify", INCOMPLETE, "90 equal, 10 different; 10 problems"),
        (4, "--listings 5", 0, "10 copied, 90 unchanged; no problems"),
        (1, "--verify", 0, "100 equal; no problems"),
        (2, "--verify", 0, "100 equal; no problems"),
    ] {
        source.data().unlucky = (0..5).rev().map(|listing| listing != lucky).collect();
        let (lines, last) = imported(&server, source.address, options, exit_code);
        assert!(lines[0].starts_with("10 keys missing from some of the"), "{lines:?}");
        assert_eq!(last, format!("100 keys, {counts}"));
    }
}

#[test]
fn no_copy_is_removed_on_the_word_of_one_replica() {
    let (source, server) = (Source::start(), Server::start());
    ["lacking", "outdated", "gone"].iter().for_each(|key| source.put(&format!("default/b/{key}"), "v"));
    source.data().lacking.insert(name("default/b/lacking"));
    assert_eq!(imported(&server, source.address, "--quorum one", 0).1, "3 keys, 3 copied; no problems");
    source.data().outdated.insert(name("default/b/outdated"));
    source.remove("default/b/gone");
    let (_, last) = imported(&server, source.address, "--follow --passes 1 --quorum one", 0);
    assert_eq!(last, "Pass 1: 3 keys, 1 removed, 2 unchanged; no problems");
}

#[test]
fn a_consistent_object_takes_only_the_vclock_of_its_copy() {
    let (source, server) = (Source::start(), Server::start());
    source.data().types.insert("strong".into(), RpbBucketProps { consistent: Some(true), ..Default::default() });
    let object = RpbGetResp { content: vec![content("v")], vclock: Some(epoch_vclock(3, 7)), unchanged: None };
    source.data().objects.insert(name("strong/b/k"), object);
    assert_eq!(imported(&server, source.address, "--type strong", 0).1, "1 key, 1 copied; no problems");
    assert_eq!(imported(&server, source.address, "--type strong --verify", 0).1, "1 key, 1 equal; no problems");
    let stores = |(epoch, sequence)| {
        let Request::Put(mut put) = put("strong", "b", "k", "w") else { unreachable!() };
        put.vclock = Some(epoch_vclock(epoch, sequence));
        matches!(server.connect().ask(&Request::Put(put)), Reply::Put(_))
    };
    assert_eq!([(3, 6), (2, 7), (3, 8), (3, 7), (3, 7)].map(stores), [false, false, false, true, false]);
}

#[test]
fn a_counter_beyond_64_bits_is_a_problem_and_never_another_number() {
    let (source, server) = (Source::start(), Server::start());
    source.add_type("counters", Some("counter"));
    source.put("counters/b/k", raw_counter(&[i64::MAX.into(), 5]));
    for mode in ["--dry-run", "", "", "--verify"] {
        let (lines, _) = imported(&server, source.address, &format!("--type counters {mode}"), INCOMPLETE);
        assert!(
            lines.iter().any(|line| line.starts_with("counters/b/k: the object has a counter beyond 64 bits")),
            "{lines:?}"
        );
    }
    let (mut connection, http) = (server.connect(), server.http.unwrap());
    assert_eq!(connection.refused(&fetch("counters", "k")), "counter_overflow");
    assert_eq!(http_get(http, "/types/counters/buckets/b/datatypes/k", &[]).0, 500);
    assert_eq!(
        ["", "/value"].map(|part| http_get(http, &format!("/v1/types/counters/buckets/b/keys/k{part}"), &[]).0),
        [409; 2]
    );
    let export = server.ombak(&["export"]);
    assert!(!export.status.success() && text(&export.stderr).contains("counters/b/k has a counter"), "{export:?}");

    connection.ask(&update("counters", "k", counter(-6)));
    assert!(http_get(http, "/types/counters/buckets/b/datatypes/k", &[]).1.contains("9223372036854775806"));
}
