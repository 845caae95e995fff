//! Errors say what is wrong in the words of their user.

use crate::support::{Server, ombak, text};
use crate::v1;

#[test]
fn a_refused_command_names_the_field_or_the_limit_in_one_line() {
    let server =
        Server::start_with(&[("OMBAK_OBJECT_SIZE_BYTES_MAX", "1000"), ("OMBAK_OBJECT_SIZE_BYTES_WARN", "1000")]);
    for (arguments, told) in [
        (["update", "maps/b", "k", r#"{"remove":["gone_register"]}"#], "ombak: the map has no such field `gone`; "),
        (["update", "sets/b", "k", r#"{"remove":"a,b"}"#], "ombak: the set has no member `a,b`; "),
        (["update", "maps/b", "k", r#"{"update":{"a\nERROR x":1}}"#], r"`a\nERROR x` does not end in"),
        (["put", "b", "k", &"x".repeat(1000)], "larger than object_size_bytes_max"),
    ] {
        let complaint = text(&server.ombak(&arguments).stderr);
        assert!(complaint.contains(told) && complaint.lines().count() == 1, "{complaint}");
    }
}

#[test]
fn a_body_beyond_a_limit_gets_413_and_the_name_of_the_limit() {
    let server = Server::start_with(&[("OMBAK_OBJECT_SIZE_BYTES_MAX", "10MB")]);
    let many = format!(r#"{{"value":"","meta":[{}0]}}"#, "0,".repeat(2_000_000));
    let large = format!(r#"{{"value":"{}"}}"#, "x".repeat(10 << 20));
    for (body, told) in [(many, "more than 2000000 values"), (large, "see object_size_bytes_max")] {
        let (status, problem) = v1::Client::patient(&server).text("PUT", &v1::key("default", "k"), &body);
        assert!(status == 413 && problem.contains(told), "{problem}");
    }
}

#[test]
fn a_file_that_is_not_understood_says_where() {
    let dir = tempfile::tempdir().unwrap();
    let riak_conf = dir.path().join("riak.conf");
    std::fs::write(&riak_conf, "storage_backend = bitcaks\nbitcask.expiry = 30d\n").unwrap();
    let warnings = text(&ombak().args(["config", "convert"]).arg(&riak_conf).output().unwrap().stderr);
    assert!(warnings.contains("bitcask.expiry") && warnings.contains(r#"no storage_backend "bitcaks""#), "{warnings}");

    std::fs::write(dir.path().join("carts.dt"), "// Carts\n{\"props\":{\"datatype\":\"set\"}}").unwrap();
    let complaint =
        text(&ombak().env("OMBAK_BUCKET_TYPES_DIR", dir.path()).args(["config", "check"]).output().unwrap().stderr);
    assert!(complaint.contains("carts.dt: line 1: expected a JSON object"), "{complaint}");
}
