//! Requests that would take far more memory than their size.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;

use prost::encoding::bytes::encode;

use ombak::internals::message::Reply;

use crate::requests::{allow_siblings, delete, get};
use crate::support::{Connection, Server, after_shell, serve, text};

const MIB: usize = 1024 * 1024;
const PUT: u8 = 11;
const UPDATE: u8 = 82;
const TOO_MUCH_METADATA: &str = "an object is limited to 250000 links, metadata and index entries";

/// Bytes in nested fields. The outermost number comes first.
pub fn at(numbers: &[u32], value: impl Into<Vec<u8>>) -> Vec<u8> {
    numbers.iter().rev().fold(value.into(), |value, number| {
        let mut field = Vec::new();
        encode(*number, &value, &mut field);
        field
    })
}

/// The error that answers a request, if any.
fn error(connection: &mut Connection, code: u8, fields: &[Vec<u8>]) -> Option<String> {
    let (code, payload) = connection.call(code, &fields.concat());
    match Reply::decode(code, payload.into()).unwrap() {
        Reply::Error(error) => Some(text(&error.errmsg)),
        _ => None,
    }
}

fn job_error(connection: &mut Connection, job: String) -> Option<String> {
    error(connection, 23, &[at(&[1], job), at(&[2], "application/json")])
}

/// Checks that some requests raise the server's peak memory by less than 100 MiB.
#[track_caller]
fn with_little_memory(server: &Server, requests: impl FnOnce(&mut Connection)) {
    let peak = || server.memory("VmHWM").unwrap_or_default() as usize;
    let before = peak();
    requests(&mut server.connect());
    let grown = peak().saturating_sub(before) / MIB;
    assert!(grown < 100, "{grown} MiB");
    server.connect().expect_alive();
}

#[test]
fn repeated_fields_are_counted_before_they_are_built() {
    // The access log decodes each request once more.
    let server = Server::start_with(&[("OMBAK_ACCESS_LOG", "true"), ("OMBAK_SLOW_REQUEST_MS", "0")]);
    let hooks = "the repeated fields of a request are limited to 250000 elements";
    let members = "an update is limited to 200000 members and fields";
    let lists: [(u8, &[u32], &[u32], &str); 9] = [
        (PUT, &[4], &[6, 9, 10], TOO_MUCH_METADATA),
        (21, &[2], &[4], hooks),
        (32, &[2], &[6], hooks),
        (UPDATE, &[5, 2], &[1, 2], members),
        (UPDATE, &[5, 4], &[1], members),
        (UPDATE, &[5, 5], &[1], members),
        (UPDATE, &[5, 3], &[1, 2, 3], members),
        // A set in a nested map, in both layouts.
        (UPDATE, &[5, 3, 2, 6, 2, 3], &[1], members),
        (UPDATE, &[5, 3, 3, 6, 3, 3], &[2], members),
    ];
    with_little_memory(&server, |connection| {
        for (code, around, numbers, reason) in lists {
            for &number in numbers {
                let many = at(around, at(&[number], "").repeat(2_000_000));
                assert_eq!(error(connection, code, &[many]).as_deref(), Some(reason), "{code} {around:?} {number}");
            }
        }
        // The decoder merges the occurrences of a message, and skips unknown fields and groups.
        let parts = [at(&[99], "x"), b"\xa3\x06\xa4\x06".to_vec(), at(&[4], at(&[6], "").repeat(1000)).repeat(251)];
        assert_eq!(error(connection, PUT, &parts).as_deref(), Some(TOO_MUCH_METADATA));
        // The operation claims one byte, and the set in it many more.
        let beyond = [b"\x2a\x01".to_vec(), at(&[2], at(&[1], "").repeat(5_000_000))];
        assert!(error(connection, UPDATE, &beyond).unwrap().contains("malformed payload"));
    });
}

#[test]
fn a_value_that_looks_like_many_elements_is_stored() {
    let server = Server::start();
    let put = [at(&[1], "b"), at(&[2], "k"), at(&[4, 1], at(&[6], "").repeat(300_000))];
    assert_eq!(error(&mut server.connect(), PUT, &put), None);
}

#[test]
fn names_count_for_each_index_entry_of_all_siblings() {
    let dir = tempfile::tempdir().unwrap();
    let start = |max| Server::start_on(&dir.path().join("data"), &[("OMBAK_UPDATE_NAMES_BYTES_MAX", max)]);
    // With type, bucket and index, these are 100 bytes.
    let key = "k".repeat(87);
    let put = |connection: &mut Connection, entries: u32| {
        let entry = |term: u32| at(&[4, 10], [at(&[1], "a_bin"), at(&[2], term.to_string())].concat());
        error(connection, PUT, &[at(&[1], "b"), at(&[2], key.clone()), (0..entries).flat_map(entry).collect()])
    };
    let refused = "the object's index entries are too large: their bucket, key and index names are limited to \
                   1000 bytes in total";
    let server = start("2000");
    let connection = &mut server.connect();
    assert_eq!(put(connection, 11).as_deref(), Some(refused));
    assert_eq!(put(connection, 10), None);
    assert_eq!(put(connection, 6), None, "a replaced value does not count");
    connection.ask(&allow_siblings("b"));
    assert_eq!(put(connection, 5).as_deref(), Some(refused));
    assert_eq!(put(connection, 4), None);
    drop(server);

    // What is stored beyond the limit can be read and deleted.
    let server = start("100");
    let connection = &mut server.connect();
    assert!(matches!(connection.ask(&get("default", "b", &key)), Reply::Get(got) if got.content.len() == 2));
    assert_eq!(connection.ask(&delete("default", &key)), Reply::Delete);
}

#[test]
fn what_stays_in_memory_is_small() {
    with_little_memory(&Server::start_with(&[("OMBAK_SLOW_REQUEST_MS", "0")]), |connection| {
        let hooks = |count| [at(&[4, 2], "h").repeat(count), b"\x28\x01".to_vec()].concat();
        for (name, props) in [("precommit", hooks(5000)), ("backend", at(&[22], vec![0; MIB]))] {
            let reason = format!("Invalid bucket properties: [{{{name},\"a property is limited to 262144 bytes\"}}]");
            assert_eq!(error(connection, 21, &[at(&[1], "b"), at(&[2], props)]), Some(reason));
        }
        for bucket in 0..40 {
            let padded = [at(&[1], bucket.to_string()), at(&[2], hooks(100)), at(&[99], vec![1; 4 * MIB])];
            assert_eq!(error(connection, 21, &padded), None);
        }
        assert_eq!(error(connection, 5, &[at(&[1], vec![0; MIB])]).unwrap(), "a client id is limited to 65536 bytes");
    });
}

#[test]
fn an_error_quotes_only_the_beginning() {
    with_little_memory(&Server::start_with(&[("OMBAK_SLOW_REQUEST_MS", "0")]), |connection| {
        let long = || vec![0xff; 4 * MIB];
        let text = "\u{1}".repeat(4 * MIB);
        let entries = (0..20_000).flat_map(|name| at(&[4, 10, 1], name.to_string())).collect();
        let phase = |kind, function| {
            let function = format!(r#""language":"erlang","module":"riak_kv_mapreduce","function":"{function}""#);
            format!(r#"{{"{kind}":{{{function},"arg":"include_keydata"}}}}"#)
        };
        let query = [phase("map", "map_object_value"), phase("reduce", "reduce_string_to_integer")].join(",");
        for (error, beginning) in [
            (error(connection, 31, &[at(&[1], long())]), "Invalid bucket type: <<255,255,"),
            (error(connection, 19, &[at(&[1], "b"), at(&[2], long())]), "No bucket-type named"),
            (error(connection, PUT, &[at(&[1], "b"), entries]), "{precommit_fail,[{unknown_field_type,"),
            (job_error(connection, format!(r#"{{"inputs":"b","query":"{text}"}}"#)), "{query,"),
            (job_error(connection, format!(r#"{{"inputs":[["b","k","{text}"]],"query":[{query}]}}"#)), r#"{"phase":1"#),
        ] {
            let error = error.unwrap();
            assert!(error.starts_with(beginning) && error.len() < MIB / 2, "{} bytes: {error:.100}", error.len());
        }
    });
}

#[test]
fn patterns_and_results_of_a_job_have_a_bounded_memory() {
    let server = Server::start_with(&[("OMBAK_MAPREDUCE_MEMORY_BYTES_MAX", "1048576"), ("OMBAK_SLOW_REQUEST_MS", "0")]);
    let connection = &mut server.connect();
    let mut filtered = |pattern: &str, count| {
        let steps = format!(r#",[["matches","{pattern}"]]"#).repeat(count);
        job_error(connection, format!(r#"{{"inputs":{{"bucket":"b","key_filters":[["or"{steps}]]}},"query":[]}}"#))
    };
    let refused = Some("Error sending inputs: {error,{bad_filter_arguments,matches}}");
    assert_eq!(filtered("^user-[0-9]+.*x$", 2048), None);
    assert_eq!(filtered("a", 2049).as_deref(), refused);
    assert_eq!(filtered("[ab]{5000}", 1), None);
    assert_eq!(filtered("[ab]{5000}", 500).as_deref(), refused);

    // This value is too large only as JSON.
    assert_eq!(error(connection, PUT, &[at(&[1], "b"), at(&[2], "escaped"), at(&[4, 1], vec![1; 200_000])]), None);
    let list = format!("[{}]", "0,".repeat(5000));
    for (key, data, arg) in [("escaped", "0", "0"), ("k", &list, "0"), ("k", "0", &list)] {
        let map = r#""language":"erlang","module":"riak_kv_mapreduce","function":"map_object_value""#;
        let job = format!(r#"{{"inputs":[["b","{key}",{data}]],"query":[{{"map":{{{map},"arg":{arg}}}}}]}}"#);
        assert_eq!(
            job_error(connection, job).unwrap(),
            "the job needs more than 1048576 bytes of memory for intermediate results"
        );
    }
}

#[test]
fn queries_and_deletes_with_endless_names_are_refused() {
    let server = Server::start_with(&[("OMBAK_SLOW_REQUEST_MS", "0")]);
    let connection = &mut server.connect();
    let long = |number| at(&[number], vec![b'x'; 8 * MIB + 1]);
    let bucket = Some("a bucket name is limited to 8388608 bytes");
    assert_eq!(error(connection, 13, &[long(1), at(&[2], "k"), at(&[4], "")]).as_deref(), bucket);
    assert_eq!(error(connection, 25, &[long(1), at(&[2], "a_bin"), at(&[4], "t")]).as_deref(), bucket);
    for index in ["a_bin", "$key"] {
        assert!(error(connection, 25, &[at(&[1], "b"), at(&[2], index), long(4)]).unwrap().contains("key_too_large"));
    }
}

/// Sends an HTTP request, and returns the answer.
fn over_http(server: &Server, line: &str, header: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(server.http.unwrap()).unwrap();
    let headers = format!("Host: localhost\r\nConnection: close\r\nContent-Type: application/json\r\n{header}");
    write!(stream, "{line} HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// Makes eight requests at once of a server that has 1 GiB, and a thread for each. All answers contain `expected`.
fn eight_at_once(expected: &str, ask: impl Fn(&Server, u8) -> String + Sync) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut command = after_shell("ulimit -d 1048576", &serve(&data));
    command.envs([("OMBAK_WORKER_THREADS", "8"), ("OMBAK_SLOW_REQUEST_MS", "0")]);
    let (server, ask) = (&Server::try_spawn(command, &data, &data.with_extension("log")).unwrap(), &ask);
    thread::scope(|scope| {
        for client in 0..8 {
            scope.spawn(move || {
                let answer = ask(server, client);
                assert!(answer.contains(expected), "{expected}: {answer:.300}");
            });
        }
    });
    server.connect().expect_alive();
}

fn eight_frames_at_once(expected: &str, code: u8, fields: &[Vec<u8>]) {
    eight_at_once(expected, |server, _| error(&mut server.connect(), code, fields).unwrap_or_default());
}

/// A put with index entries of different names.
fn indexed(key: impl Into<Vec<u8>>, entries: u32) -> [Vec<u8>; 3] {
    let entry = |name| at(&[4, 10], [at(&[1], format!("{name}_bin")), at(&[2], "t")].concat());
    [at(&[1], "b"), at(&[2], key), (0..entries).flat_map(entry).collect()]
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn eight_large_jobs_at_once_are_answered() {
    let job = |objects| format!(r#"{{"inputs":"b","query":[[{}]]}}"#, "{},".repeat(objects));
    for (expected, job) in [("too many values", job(1_990_000)), ("Unrecognized format", job(660_000))] {
        eight_frames_at_once(expected, 23, &[at(&[1], job), at(&[2], "application/json")]);
    }
    eight_at_once("Unrecognized format", |server, _| over_http(server, "POST /mapred", "", &job(660_000)));
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn eight_deep_updates_at_once_are_answered() {
    let field = |name: String, kind| at(&[1], [at(&[1], name), vec![0x10, kind]].concat());
    let update = |counters: u32| {
        let counter = |name: u32| at(&[2], [field(name.to_string(), 1), at(&[2], "")].concat());
        let nest = |inner: Vec<u8>, _| at(&[2], [field(String::new(), 5), at(&[6], inner)].concat());
        let operation = (0..31).fold((0..counters).flat_map(counter).collect(), nest);
        [at(&[1], "b"), at(&[2], "k"), at(&[3], "maps"), at(&[5, 3], operation)]
    };
    eight_frames_at_once("limited to 67108864 bytes in total", UPDATE, &update(199_000));
    let server = Server::start_with(&[("OMBAK_SLOW_REQUEST_MS", "0")]);
    assert_eq!(error(&mut server.connect(), UPDATE, &update(5000)), None);

    let json = format!("[{}]", format!("{}0{},", "{0:".repeat(100), "}".repeat(100)).repeat(8000));
    eight_at_once("Invalid operation", |server, _| {
        over_http(server, "POST /types/maps/buckets/b/datatypes/k", "", &json)
    });
}

#[test]
fn eight_puts_at_once_with_the_most_names_are_stored() {
    eight_at_once("None", |server, client| {
        let key = [vec![0; 4200], vec![client]].concat();
        format!("{:?}", error(&mut server.connect(), PUT, &indexed(key, 500)))
    });
    for entries in [520, 7900] {
        eight_frames_at_once("index entries are too large", PUT, &indexed([0; 4200], entries));
    }
}

#[test]
fn eight_requests_at_once_beyond_the_limits_are_refused() {
    let members = "an update is limited to 200000";
    eight_frames_at_once(TOO_MUCH_METADATA, PUT, &[at(&[4], at(&[6], "").repeat(10_000_000))]);
    eight_frames_at_once(TOO_MUCH_METADATA, PUT, &[at(&[4], at(&[9, 1], "name").repeat(5_000_000))]);
    eight_frames_at_once(members, UPDATE, &[at(&[5, 2], at(&[1], "a").repeat(10_000_000))]);
    eight_frames_at_once(members, UPDATE, &[at(&[5, 3], at(&[2, 1, 1], "field").repeat(3_000_000))]);
    eight_frames_at_once("250000 elements", 21, &[at(&[2], at(&[4, 2], "h").repeat(2_000_000))]);

    let (key, names) = ("k".repeat(60_000), "index entries are too large");
    eight_frames_at_once(names, PUT, &indexed(key.clone(), 10_000));
    let terms = (0..10_000).map(|term| term.to_string()).collect::<Vec<_>>().join(", ");
    let (line, header) = (format!("PUT /buckets/b/keys/{key}"), format!("X-Riak-Index-a_bin: {terms}\r\n"));
    eight_at_once(names, |server, _| over_http(server, &line, &header, ""));
    let stored = std::sync::Once::new();
    eight_at_once("more than 24000 metadata and index headers", |server, _| {
        stored.call_once(|| assert_eq!(error(&mut server.connect(), PUT, &indexed("k", 50_000)), None));
        over_http(server, "GET /buckets/b/keys/k", "", "")
    });
}

#[test]
fn a_large_job_whose_client_does_not_read_holds_up_only_large_jobs() {
    let mut server =
        Server::start_with(&[("OMBAK_MAPREDUCE_MEMORY_BYTES_MAX", "4194304"), ("OMBAK_SLOW_REQUEST_MS", "0")]);
    let connection = &mut server.connect();
    assert_eq!(error(connection, PUT, &[at(&[1], "b"), at(&[2], "k"), at(&[4, 1], "v".repeat(5000))]), None);
    let map = r#"{"map":{"language":"erlang","module":"riak_kv_mapreduce","function":"map_object_value"}}"#;
    let job = |keys| format!(r#"{{"inputs":[{}],"query":[{map}]}}"#, r#"["b","k"],"#.repeat(keys));
    let mut stalled = server.connect();
    assert_eq!(job_error(&mut stalled, job(210_000)), None);
    assert_eq!(job_error(connection, job(10_000)).unwrap(), "too many large jobs are running: try again later");
    assert!(over_http(&server, "POST /mapred", "", &job(10_000)).starts_with("HTTP/1.1 503"));
    assert_eq!(error(connection, PUT, &indexed("other", 5000)), None);
    assert_eq!(job_error(connection, job(5000)), None);
    drop(stalled);
    assert!((0..1000).any(|_| job_error(&mut server.connect(), job(10_000)).is_none()));
    assert!(server.warnings().iter().all(|warning| warning.contains("too many large jobs")));
}
