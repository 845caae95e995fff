//! A server for tests that sends prepared replies.

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::codec::Encoder;

use crate::api::pbc::frame::{Frame, FrameCodec};
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::{Reply, Request};

/// Answers each request of one connection with the next of these byte strings, and then closes it. Returns the
/// requests.
pub(super) async fn serve(answers: Vec<Vec<u8>>) -> (String, JoinHandle<Vec<Request>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let served = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut requests = Vec::new();
        for answer in answers {
            let length = stream.read_u32().await.unwrap() as usize;
            let mut request = vec![0; length];
            stream.read_exact(&mut request).await.unwrap();
            requests.push(
                Request::decode(Code::from_number(request[0]).unwrap(), &Bytes::from(request).slice(1..)).unwrap(),
            );
            stream.write_all(&answer).await.unwrap();
        }
        requests
    });
    (address, served)
}

/// Encodes replies as frames.
pub(super) fn frames(replies: &[Reply]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    for reply in replies {
        let frame = Frame { code: reply.code().number(), payload: reply.encode() };
        FrameCodec::new(usize::MAX).encode(frame, &mut bytes).unwrap();
    }
    bytes.to_vec()
}
