//! The configuration has defaults for buckets of the default type. Clients see them, and requests follow them.

use std::path::Path;

use bytes::Bytes;
use ombak::internals::domain::quorum::Quorum;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use crate::requests::*;
use crate::support::{Connection, Env, Server};

fn props(connection: &mut Connection, bucket: &str) -> RpbBucketProps {
    let of_bucket = RpbGetBucketReq { bucket: Some(Bytes::copy_from_slice(bucket.as_bytes())), r#type: None };
    let Reply::Bucket(reply) = connection.ask(&Request::GetBucket(of_bucket)) else { panic!("properties") };
    reply.props
}

/// Sends a request four times. The first three leave one quorum to the bucket's defaults, and the last sets all three
/// to 1. Returns which of them fail.
fn refusals(connection: &mut Connection, request: impl Fn([Option<u32>; 3]) -> Request) -> Vec<bool> {
    let one = Some(1);
    let wanted = [[None, one, one], [one, None, one], [one, one, None], [one, one, one]];
    wanted.map(|quorums| matches!(connection.ask(&request(quorums)), Reply::Error(_))).into()
}

/// Starts a server with these defaults. On its first start, the bucket `own` gets properties of its own.
fn start(data_dir: &Path, defaults: Env) -> (Server, Connection) {
    let names: Vec<_> = defaults.iter().map(|(name, _)| format!("OMBAK_BUCKET_DEFAULTS_{name}")).collect();
    let env: Vec<_> = names.iter().zip(defaults).map(|(name, (_, value))| (name.as_str(), *value)).collect();
    let server = Server::start_on(data_dir, &env);
    let connection = server.connect();
    (server, connection)
}

#[test]
fn each_default_shows_and_acts_after_a_restart_and_reset_returns_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let (server, mut connection) = start(&data_dir, &[]);
    let riaks = props(&mut connection, "b");
    assert_eq!(connection.ask(&allow_siblings("own")), Reply::SetBucket);
    drop(server);

    // The buckets have two replicas (`n_val`), so no request can reach a quorum of three.
    let quorums = ["R", "W", "PR", "PW", "DW", "RW"].map(|name| (name, "3"));
    let others = [
        ("N_VAL", "2"),
        ("ALLOW_MULT", "true"),
        ("BASIC_QUORUM", "true"),
        ("NOTFOUND_OK", "false"),
        ("POSTCOMMIT", "m:f"),
    ];
    let (server, mut connection) = start(&data_dir, &[&quorums[..], &others].concat());
    let name = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
    let hook = |function| RpbCommitHook {
        modfun: Some(RpbModFun { module: name("m"), function: name(function) }),
        ..RpbCommitHook::default()
    };
    let three = Some(3);
    let expected = RpbBucketProps {
        n_val: Some(2),
        allow_mult: Some(true),
        basic_quorum: Some(true),
        notfound_ok: Some(false),
        postcommit: vec![hook("f")],
        r: three,
        w: three,
        pr: three,
        pw: three,
        dw: three,
        rw: three,
        ..riaks.clone()
    };
    assert_eq!(props(&mut connection, "b"), expected);
    assert_ne!(props(&mut connection, "own"), expected, "a bucket's own properties stay");
    let reset = RpbResetBucketReq { bucket: name("own"), r#type: None };
    assert_eq!(connection.ask(&Request::ResetBucket(reset)), Reply::ResetBucket);
    assert_eq!(props(&mut connection, "own"), expected);

    let Request::Put(putting) = put("default", "b", "k", "v") else { unreachable!() };
    let putting = |[w, pw, dw]: [Option<u32>; 3]| Request::Put(Box::new(RpbPutReq { w, pw, dw, ..(*putting).clone() }));
    assert_eq!(refusals(&mut connection, putting), [true, true, true, false]);
    assert!(matches!(connection.ask(&putting([Some(1); 3])), Reply::Put(_)));
    let Request::Get(getting) = get("default", "b", "k") else { unreachable!() };
    let getting = |[r, pr, _]: [Option<u32>; 3]| Request::Get(RpbGetReq { r, pr, ..getting.clone() });
    assert_eq!(refusals(&mut connection, getting), [true, true, false, false]);
    let Reply::Get(found) = connection.ask(&getting([Some(1); 3])) else { panic!("a get") };
    assert_eq!(found.content.len(), 2, "both values are kept");
    let Request::Delete(deleting) = delete("default", "k") else { unreachable!() };
    let deleting = |rw| Request::Delete(RpbDelReq { rw, pr: Some(1), pw: Some(1), dw: Some(1), ..deleting.clone() });
    assert!(matches!(connection.ask(&deleting(None)), Reply::Error(_)));
    assert_eq!(connection.ask(&deleting(Some(1))), Reply::Delete);
    drop(server);

    // `last_write_wins` takes precedence over `allow_mult`.
    let defaults = [("ALLOW_MULT", "true"), ("LAST_WRITE_WINS", "true"), ("R", "all"), ("PW", "quorum")];
    let (server, mut connection) = start(&data_dir, &defaults);
    let shown = props(&mut connection, "b");
    assert_eq!((shown.last_write_wins, shown.n_val), (Some(true), Some(3)));
    assert_eq!((shown.r, shown.pw), (Some(Quorum::ALL.0), Some(Quorum::QUORUM.0)));
    for value in ["1", "2"] {
        assert!(matches!(connection.ask(&put("default", "b", "lww", value)), Reply::Put(_)));
    }
    let Reply::Get(found) = connection.ask(&get("default", "b", "lww")) else { panic!("a get") };
    assert_eq!(found.content.len(), 1);
    drop(server);

    let (mut server, mut connection) = start(&data_dir, &[("PRECOMMIT", "m:f")]);
    server.expect_warning("Ombak cannot run the precommit hook m:f");
    assert_eq!(props(&mut connection, "b").precommit, [hook("f")]);
    let refused = connection.refused(&put("default", "b", "k", "v"));
    assert_eq!(refused, "{precommit_fail,{hook_crashed,{m,f,error,undef}}}");
}

#[test]
fn the_properties_of_riak_3_4_are_set_and_shown() {
    let server = Server::start();
    let mut connection = server.connect();
    // The bucket `b`, and node_confirms = 1, sync_on_write = "all", aae_tree_exclude = true.
    let later = "f00101 fa0103616c6c 800201".replace(' ', "");
    let shown = |connection: &mut crate::support::Connection| crate::support::hex(&connection.call(19, b"\x0a\x01b").1);
    assert!(!shown(&mut connection).contains("fa01"));
    assert_eq!(connection.call(21, &crate::support::unhex(&format!("0a0162120c{later}"))).0, 22);
    assert!(shown(&mut connection).replace(' ', "").ends_with(&later));
    let props = server.printed(&["props", "get", "b"]);
    assert!(
        [r#""node_confirms": 1"#, r#""sync_on_write": "all""#, r#""aae_tree_exclude": true"#]
            .iter()
            .all(|it| props.contains(it))
    );
    let refusal = connection.call(21, &crate::support::unhex("0a01621204fa010178"));
    assert!(refusal.0 == 0 && crate::support::text(&refusal.1).contains("not_valid_sync_param"), "{refusal:?}");
}
