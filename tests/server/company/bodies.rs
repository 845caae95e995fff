//! The largest and most repetitive body of each route. Each is sent to a new server that has 1 GiB.

use std::io::{Read, Write};
use std::net::TcpStream;

use ombak::internals::grpc::generated::atomix::pb::map::{BackupRequest, Entry};
use ombak::internals::grpc::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use ombak::internals::grpc::generated::ombak::standby::{FindMissingRequest, MapName};

use super::MIB;
use super::memory::capped;
use crate::grpc_client;
use crate::pbc::limits::at;
use crate::support::{PATIENCE, Server};

const BODY: usize = 128 * MIB - 4096;
const BATCH: usize = 16 * MIB - 4096;
const ELEMENTS: usize = 199_000;

const POST_MAP: &str = "POST /v1/types/maps/buckets/b/keys/k?return_body=true&ignore_absent=true";
const PUT_MAP: &str = "PUT /v1/types/maps/buckets/b/keys/k";
const PUT_PLAIN: &str = "PUT /v1/types/default/buckets/b/keys/k";
const DELETE: &str = "DELETE /v1/types/maps/buckets/b/keys/k";
const WRITE: &str = "POST /v1/types/maps/buckets/b/write";
const GET: &str = "POST /v1/types/maps/buckets/b/get";
const PROPS: &str = "PATCH /v1/types/maps/buckets/b/props";
const RIAK_MAP: &str = "POST /types/maps/buckets/b/datatypes/k";

/// Each case has a part of the expected response, and a function that makes the request.
type Case<'a> = (&'a str, &'a dyn Fn(&Server) -> String);

/// Repeats the middle part until the text has this size.
fn filled(size_bytes: usize, [start, unit, end]: [&str; 3]) -> String {
    [start, &unit.repeat((size_bytes - start.len() - end.len()) / unit.len()), end].concat()
}

/// Makes a list of the middle part. In each item, `#` becomes its number, and `~` as much padding as fills the body.
fn listed(count: usize, [start, item, end]: [&str; 3]) -> String {
    let item = item.replace('~', &"x".repeat((BODY / count).saturating_sub(item.len() + 8)));
    let items: Vec<_> = (0..count).map(|number| item.replace('#', &number.to_string())).collect();
    [start, &items.join(","), end].concat()
}

/// Objects that are nested 100 deep have the most values for the fewest commas.
fn nested(size_bytes: usize, start: &str, end: &str) -> String {
    filled(size_bytes, [start, &format!("{}0{},", r#"{"":"#.repeat(100), "}".repeat(100)), end])
}

fn beginning(response: &[u8]) -> String {
    String::from_utf8_lossy(&response[..response.len().min(1000)]).into_owned()
}

fn http_as(server: &Server, line: &str, media_type: &str, body: String) -> String {
    let mut stream = TcpStream::connect(server.http.unwrap()).unwrap();
    stream.set_read_timeout(Some(5 * PATIENCE)).unwrap();
    let headers = format!("Host: localhost\r\nConnection: close\r\nContent-Type: {media_type}");
    write!(stream, "{line} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    format!("{line}: {}", beginning(&response))
}

fn http(server: &Server, line: &str, body: String) -> String {
    http_as(server, line, "application/json", body)
}

fn pbc(server: &Server, code: u8, fields: &[Vec<u8>]) -> String {
    let mut connection = server.connect();
    connection.stream.set_read_timeout(Some(5 * PATIENCE)).unwrap();
    let (reply, payload) = connection.call(code, &fields.concat());
    format!("message {code}: reply {reply} {}", beginning(&payload))
}

fn with_index(server: &Server) -> &Server {
    server.printed(&["search", "create", "i", "default/b", "maps/b"]);
    server
}

/// Checks each response, and that the server starts again with what it has stored.
fn check(cases: &[Case<'_>]) {
    for (expected, request) in cases {
        let dir = tempfile::tempdir().unwrap();
        let mut server = capped(dir.path());
        let response = request(&server);
        assert!(response.contains(expected), "{expected}: {response}\n{}", server.log());
        server.connect().expect_alive();
        let peak_mib = server.memory("VmHWM").unwrap() >> 20;
        println!("{peak_mib:4} MiB  {:.110}", response.split(char::is_control).next().unwrap());
        server.warnings();
        server.kill();
        capped(dir.path()).warnings();
    }
}

/// A batch whose writes are each within the limit of an update.
fn many_sets(options: &str) -> String {
    let write = format!(r##"{{"key":"#","update":{{"s_set":{{"add":[{}1]}}}}}}"##, "1,".repeat(ELEMENTS - 1));
    listed(42, [&format!(r#"{{{options}"writes":["#), &write, "]}"])
}

#[test]
fn a_transaction_is_refused_before_all_its_writes_are_parsed() {
    check(&[("the transaction is too large", &|it| http(it, WRITE, many_sets(r#""atomic":true,"#)))]);
}

#[test]
fn the_json_api_limits_a_body_with_properties() {
    let name = |size_bytes| filled(size_bytes, [r#"{"props":{""#, "x", r#"":1}}"#]);
    check(&[("1.1 413", &|it| http(it, PROPS, name(2 * MIB + 1))), ("1.1 422", &|it| http(it, PROPS, name(2 * MIB)))]);
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn the_largest_bodies_of_the_json_api_are_answered() {
    let members = r##""#~""##;
    let dotted = format!(r##""#{}_counter""##, "_map.".repeat(125));
    let links =
        format!(r##"{{"bucket_type":"default","key":"#","value":"","meta":[{}]}}"##, vec!["[1,1]"; 240_000].join(","));
    check(&[
        ("1.1 413", &|it| http(it, POST_MAP, filled(BODY, [r#"{"update":{"s_set":{"add":["#, "1,", "1]}}}"]))),
        ("1.1 413", &|it| http(it, POST_MAP, nested(BODY, r#"{"update":["#, "1]}"))),
        ("1.1 400", &|it| http(it, POST_MAP, "[".repeat(BODY))),
        ("1.1 422", &|it| http(it, POST_MAP, filled(BODY, [r#"{""#, "\x7f", r#"":1}"#]))),
        ("1.1 200", &|it| http(it, POST_MAP, filled(BODY, [r#"{"update":{"r_register":"\n"#, "x", r#""}}"#]))),
        ("1.1 200", &|it| http(it, POST_MAP, listed(ELEMENTS, [r#"{"update":{"s_set":{"add":["#, members, "]}}}"]))),
        ("1.1 200", &|it| http(it, POST_MAP, listed(ELEMENTS, [r#"{"update":{"#, &format!("{dotted}:1"), "}}"]))),
        ("1.1 200", &|it| http(it, POST_MAP, listed(ELEMENTS, [r#"{"remove":["#, &dotted, "]}"]))),
        ("1.1 204", &|it| http(it, PUT_MAP, listed(ELEMENTS, [r#"{"value":{"#, r##""#~_map":{}"##, "}}"]))),
        ("1.1 413", &|it| http(it, PUT_PLAIN, filled(BODY, [r#"{"json":["#, "1,", "1]}"]))),
        ("1.1 413", &|it| http(it, PUT_PLAIN, listed(660_000, [r#"{"json":1,"meta":["#, r##"["#","~"]"##, "]}"]))),
        ("1.1 413", &|it| http(it, DELETE, filled(BODY, [r#"{"require":["#, r#"{"exists":true},"#, "{}]}"]))),
        ("1.1 422", &|it| http(it, DELETE, filled(BODY, [r#"{"context":""#, "AAAA", r#""}"#]))),
        ("1.1 200", &|it| http(it, WRITE, many_sets(""))),
        ("1.1 200", &|it| http(it, WRITE, many_sets(r#""stop_on_failure":true,"#))),
        ("1.1 413", &|it| http(it, WRITE, listed(11, [r#"{"atomic":true,"writes":["#, &links, "]}"]))),
        (":413", &|it| http(it, WRITE, nested(BATCH, r#"{"writes":[{"key":"k","update":["#, "1]}]}"))),
        (":412", &|it| {
            http(it, WRITE, filled(BATCH, [r#"{"writes":[{"key":"k","if_match":""#, r#"\"\","#, r#""}]}"#]))
        }),
        ("1.1 413", &|it| http(it, GET, filled(BATCH, [r#"{"keys":["#, r#""","#, r#"""]}"#]))),
        ("1.1 200", &|it| http(it, GET, filled(BATCH, [r#"{"keys":[""#, "\x7f", r#""]}"#]))),
        ("1.1 413", &|it| http(it, PROPS, filled(BODY, [r#"{"props":{""#, "x", r#"":1}}"#]))),
        ("1.1 413", &|it| http(it, "PUT /v1/search/i", nested(BODY, "[", "1]"))),
    ]);
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn the_largest_bodies_of_riaks_http_api_are_answered() {
    let job = |it: &Server, body| http(it, "POST /mapred", body);
    let filters = [r#"{"query":[],"inputs":{"bucket":"b","key_filters":["#, r##"["eq","#~"]"##, "]}}"];
    check(&[
        ("1.1 413", &|it| http(it, RIAK_MAP, filled(BODY, [r#"{"update":{"s_set":{"add_all":["#, "1,", "1]}}}"]))),
        ("1.1 400", &|it| http(it, RIAK_MAP, nested(BODY, r#"{"update":["#, "1]}"))),
        ("1.1 400", &|it| http(it, RIAK_MAP, filled(BODY, [r#"{""#, "\x7f", r#"":1}"#]))),
        ("1.1 204", &|it| http(it, RIAK_MAP, listed(ELEMENTS, [r#"{"update":{"#, r##""#~_counter":1"##, "}}"]))),
        ("1.1 413", &|it| http(it, "PUT /buckets/b/keys/k", "\0".repeat(BODY))),
        ("1.1 200", &|it| http(it, "PUT /buckets/b/keys/k?returnbody=true", "\0".repeat(49 * MIB))),
        ("1.1 400", &|it| http(it, "POST /buckets/b/counters/k", "1".repeat(BODY))),
        ("1.1 413", &|it| http(it, "PUT /buckets/b/props", nested(BODY, "[", "1]"))),
        ("1.1 400", &|it| job(it, nested(BODY, "[", "1]"))),
        ("1.1 200", &|it| job(it, listed(660_000, filters))),
        ("1.1 200", &|it| job(it, listed(660_000, [r#"{"query":[],"inputs":["#, r##"["b","#~"]"##, "]}"]))),
        ("1.1 400", &|it| job(it, filled(BODY, [r#"{"inputs":"b","query":""#, "\x7f", r#""}"#]))),
    ]);
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn the_largest_bodies_of_search_are_answered() {
    let indexed = |it: &Server, line: &str, body| {
        let written = http(with_index(it), line, body);
        format!("{}, {}", written.lines().next().unwrap(), http(it, "GET /v1/search/i?consistent=true", String::new()))
    };
    let document = |size_bytes| filled(size_bytes, [r#"{"a_ss":["#, "1,", "1]}"]);
    let form = "application/x-www-form-urlencoded";
    check(&[
        ("1.1 400", &|it| http(it, "PUT /search/index/i", nested(BODY, "[", "1]"))),
        ("1.1 400", &|it| http_as(it, "PUT /search/schema/s", "application/xml", "<a>".repeat(BODY / 3))),
        ("1.1 413", &|it| http(it, "PUT /search/extract", document(4 * MIB))),
        ("1.1 400", &|it| http_as(with_index(it), "POST /search/query/i", form, "a&".repeat(BODY / 2))),
        (r#""missing":1"#, &|it| indexed(it, "PUT /buckets/b/keys/k", document(49 * MIB))),
        (r#""missing":1"#, &|it| {
            indexed(it, RIAK_MAP, listed(ELEMENTS, [r#"{"update":{"#, r##""#_register":"~""##, "}}"]))
        }),
    ]);
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn the_largest_protocol_buffers_messages_are_answered() {
    // The store escapes zero bytes in names, which doubles their size.
    let long = |numbers: &[u32]| at(numbers, vec![0; BODY]);
    let many = |number| at(&[number], "").repeat(BODY / 2);
    let (bucket, key, maps) = (|| at(&[1], "b"), || at(&[2], "k"), || at(&[3], "maps"));
    let register = || [at(&[1], [at(&[1], "r"), vec![0x10, 3]].concat()), long(&[4])].concat();
    let members = || (0..ELEMENTS).flat_map(|number| at(&[1], format!("{number:650}"))).collect::<Vec<_>>();
    let terms = || [&b"\x83l"[..], &(BODY as u32).to_be_bytes(), &vec![b'j'; BODY + 1]].concat();
    check(&[
        ("client id is limited", &|it| pbc(it, 5, &[long(&[1])])),
        ("reply 10", &|it| pbc(it, 9, &[bucket(), long(&[2])])),
        ("too_large", &|it| pbc(it, 11, &[bucket(), key(), long(&[4, 1])])),
        ("is limited to 250000", &|it| pbc(it, 11, &[bucket(), key(), at(&[4], many(6))])),
        ("reply 14", &|it| pbc(it, 13, &[bucket(), long(&[2])])),
        ("No bucket-type", &|it| pbc(it, 15, &[long(&[3])])),
        ("reply 18", &|it| pbc(it, 17, &[long(&[1])])),
        ("a property is limited", &|it| pbc(it, 21, &[bucket(), long(&[2, 22])])),
        ("too large", &|it| pbc(it, 23, &[at(&[1], terms()), at(&[2], "application/x-erlang-binary")])),
        ("unknown_field_type", &|it| pbc(it, 25, &[bucket(), long(&[2]), vec![0x18, 0], at(&[4], "t")])),
        ("limited to 1024", &|it| pbc(with_index(it), 27, &[long(&[1]), at(&[2], "i")])),
        ("limited to 250000", &|it| pbc(with_index(it), 27, &[at(&[1], "*:*"), at(&[2], "i"), many(9)])),
        ("reply 34", &|it| pbc(it, 33, &[bucket(), long(&[2])])),
        ("invalid_continuation", &|it| pbc(it, 40, &[bucket(), key(), long(&[6])])),
        ("reply 53", &|it| pbc(it, 52, &[bucket(), long(&[2])])),
        ("limit exceeded", &|it| pbc(it, 60, &[at(&[1, 1], "s"), long(&[1, 2])])),
        ("reply 81", &|it| pbc(it, 80, &[bucket(), long(&[2]), maps()])),
        ("limited to 200000", &|it| pbc(it, 82, &[bucket(), key(), maps(), at(&[5, 3], many(2))])),
        ("reply 83", &|it| pbc(it, 82, &[bucket(), key(), maps(), at(&[5, 3, 2], register()), vec![0x48, 1]])),
        ("reply 83", &|it| pbc(it, 82, &[bucket(), key(), at(&[3], "sets"), at(&[5, 2], members())])),
    ]);
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn the_largest_grpc_messages_are_answered() {
    const MESSAGE: usize = 4 * MIB - 1024;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let put = |it: &Server| {
        runtime.block_on(async {
            let client = &mut grpc_client::connect(it.grpc.unwrap()).await;
            format!("Put: {:?}", grpc_client::put(client, &"\0".repeat(MESSAGE), "v", 0).await)
        })
    };
    let backup = |it: &Server| {
        runtime.block_on(async {
            let mut stream = grpc_client::Stream::open(&mut grpc_client::connect(it.grpc.unwrap()).await).await;
            stream
                .send(BackupRequest { header: grpc_client::header("k"), entries: vec![Entry::default(); MESSAGE / 2] })
                .await;
            format!("Backup: {:?}", stream.answers.message().await)
        })
    };
    let find_missing = |it: &Server| {
        runtime.block_on(async {
            let mut client = StandbyServiceClient::connect(format!("http://{}", it.grpc.unwrap())).await.unwrap();
            let request =
                FindMissingRequest { partition: 1, maps: vec![MapName::default(); MESSAGE / 2], keys: Vec::new() };
            format!("FindMissing: {:?}", client.find_missing(request).await)
        })
    };
    check(&[("the key is longer", &put), ("status: Error", &backup), ("is limited to", &find_missing)]);
}
