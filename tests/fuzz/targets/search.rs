//! Parses and runs search queries on a small index. Nothing may panic, and a query and its negation must share out all
//! documents. The lines of the input are the query, `sort`, `fl` and `q.op`.
//!
//! The parser is not public, so this asks a server in the same process.
#![no_main]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::LazyLock;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ombak::internals::message::code::Code;
use ombak::internals::message::generated::*;
use ombak::server::TestServer;
use prost::Message;

const DOCUMENTS: [&str; 3] = [
    r#"{"name_s": "Marlin", "crew_i": 3, "length_f": 9.1, "afloat_b": true, "log_t": "The quick red boat, the red reef"}"#,
    r#"{"name_s": "Élan", "gear_ss": ["radar", ""], "built_dt": "2014-06-15T12:30:45.12Z", "story_en": "joy of sailors"}"#,
    r#"{"kind_s": "tug", "crew_i": -7, "price_d": 1e300, "lines_ts": ["north wind", "東京 wi-fi"], "log_t": "red ferry"}"#,
];

static SERVER: LazyLock<(TestServer, TcpStream)> = LazyLock::new(|| {
    let server = TestServer::start("").unwrap();
    let stream = TcpStream::connect(server.pbc_address()).unwrap();
    let name = || Some(Bytes::from("i"));
    for json in DOCUMENTS {
        let content =
            RpbContent { value: json.into(), content_type: Some("application/json".into()), ..Default::default() };
        call(&stream, Code::RpbPutReq, &RpbPutReq { bucket: name(), content: Some(content), ..Default::default() })
            .unwrap();
    }
    let index = Some(RpbYokozunaIndex { name: name(), ..Default::default() });
    call(&stream, Code::RpbYokozunaIndexPutReq, &RpbYokozunaIndexPutReq { index, timeout: None }).unwrap();
    let props = Some(RpbBucketProps { search_index: name(), ..Default::default() });
    call(&stream, Code::RpbSetBucketReq, &RpbSetBucketReq { bucket: name(), props, r#type: None }).unwrap();
    (server, stream)
});

fuzz_target!(init: assert_eq!(count(&[b"*:*"]), Some(DOCUMENTS.len())), |input: &[u8]| {
    let mut lines: Vec<_> = input.split(|byte| *byte == b'\n').collect();
    if count(&lines).is_some() {
        let [inside, outside] = [b"+*:* +(", b"+*:* -("].map(|before| [before, lines[0], b")"].concat());
        let counts = [&inside, &outside].map(|query| {
            lines[0] = query;
            count(&lines)
        });
        if let [Some(inside), Some(outside)] = counts {
            // A clause without tokens drops out of both.
            assert!((inside + outside == DOCUMENTS.len()) || [inside, outside] == [DOCUMENTS.len(); 2], "{counts:?}");
        }
    }
});

/// `None` if the query is refused.
fn count(lines: &[&[u8]]) -> Option<usize> {
    let [q, sort, fl, op] = [0, 1, 2, 3].map(|at| lines.get(at).copied().map(Bytes::copy_from_slice));
    let (index, df) = (Some("i".into()), Some("log_t".into()));
    let request = RpbSearchQueryReq { q, sort, op, index, df, fl: Vec::from_iter(fl), ..Default::default() };
    match call(&SERVER.1, Code::RpbSearchQueryReq, &request) {
        Ok(payload) => {
            let reply = RpbSearchQueryResp::decode(payload).unwrap();
            assert!(reply.docs.len() == reply.num_found() as usize && reply.max_score().is_finite(), "{reply:?}");
            Some(reply.docs.len())
        }
        Err(text) => {
            assert!(text.starts_with(b"Query unsuccessful") || text == "Missing query", "{text:?}");
            None
        }
    }
}

/// The payload of the reply, or the text of the error.
fn call(mut stream: &TcpStream, code: Code, request: &impl Message) -> Result<Bytes, Bytes> {
    let length = (request.encoded_len() as u32 + 1).to_be_bytes();
    stream.write_all(&[&length[..], &[code.number()], &request.encode_to_vec()].concat()).unwrap();
    let mut head = [0; 5];
    stream.read_exact(&mut head).unwrap();
    let [length @ .., code] = head;
    let mut payload = vec![0; u32::from_be_bytes(length) as usize - 1];
    stream.read_exact(&mut payload).unwrap();
    if code == 0 { Err(RpbErrorResp::decode(&payload[..]).unwrap().errmsg) } else { Ok(payload.into()) }
}
