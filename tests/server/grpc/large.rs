//! Messages with very many elements, and the largest values.

use std::io::{Seek, Write};

use ombak::internals::grpc::generated::atomix::pb::map::Entry;
use ombak::internals::grpc::generated::ombak::standby::standby_service_client::StandbyServiceClient;
use ombak::internals::grpc::generated::ombak::standby::{FindMissingRequest, KeyDigest, MapName};
use tonic::Code;

use crate::grpc_client::*;
use crate::support::{Server, ombak, text};

#[tokio::test]
async fn very_many_elements_are_refused() {
    let server = Server::start();
    let address = server.grpc.unwrap();
    let stream = Stream::open(&mut connect(address).await).await;
    stream.send(request(vec![Entry::default(); 20_000])).await;
    let status = stream.expect_error().await;
    assert!(status.code() == Code::ResourceExhausted && status.message().ends_with(" fields"), "{status}");

    let mut standby = StandbyServiceClient::connect(format!("http://{address}")).await.unwrap();
    for (key, reason) in
        [("", "a message of 40004 bytes is limited to 9096 fields"), ("long", "a request is limited to 16000 keys")]
    {
        let keys = vec![KeyDigest { key: key.into(), ..KeyDigest::default() }; 20_000];
        let request = FindMissingRequest { partition: 1, maps: vec![MapName::default()], keys };
        let status = standby.find_missing(request).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, reason));
    }
}

#[test]
fn commands_take_values_up_to_the_limit_of_maps() {
    let server = Server::start();
    let put = |value: &str| {
        let mut input = tempfile::tempfile().unwrap();
        input.write_all(value.as_bytes()).unwrap();
        input.rewind().unwrap();
        let mut command = ombak();
        command.arg("--data-dir").arg(&server.data_dir).args(["map", "put", "m", "k", "-"]).stdin(input);
        text(&command.output().unwrap().stderr)
    };
    let largest = "x".repeat(3 * 1024 * 1024);
    assert_eq!(put(&largest), "");
    for larger in [largest.clone() + "x", largest.repeat(2)] {
        assert_eq!(put(&larger), "ombak: the value is larger than 3145728 bytes\n");
    }
    for command in ["get", "remove"] {
        assert!(server.printed(&["map", command, "m", "k"]).contains(&largest), "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_gets_of_a_large_value_wait_for_their_memory() {
    let server = Server::start_with(&[("OMBAK_BUFFERED_BYTES_MAX", "16777216"), ("OMBAK_SLOW_REQUEST_MS", "0")]);
    let (mut client, large) = (connect(server.grpc.unwrap()).await, vec![7; 3_000_000]);
    put(&mut client, "k", &large, 0).await.unwrap();
    let before = server.memory("VmHWM");
    let gets = (0..100).map(async |_| get(&mut client.clone(), "k").await.unwrap().unwrap().0 == large);
    assert!(futures_util::future::join_all(gets).await.into_iter().all(|is_same| is_same));
    assert!(server.memory("VmHWM").zip(before).is_none_or(|(after, before)| after - before < 100_000_000));
    assert!(remove(&mut client, "k", 0).await.unwrap().unwrap().0 == large);
}
