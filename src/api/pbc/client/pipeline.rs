//! Sends many requests on one connection without waiting for each reply.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Client, ClientError};
use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::Code;

/// The free space in the buffer before a read.
const READ_BYTES: usize = 16 * 1024;

/// A connection with several requests in flight. Each request must have exactly one reply.
#[derive(Debug)]
pub(crate) struct Pipeline {
    client: Client,
    unsent: Vec<u8>,
    queued: VecDeque<Queued>,
    in_flight: usize,
}

/// Requests without replies whose latency counts from the same time.
#[derive(Debug)]
struct Queued {
    since: Instant,
    count: u64,
}

/// Replies to requests whose latency counts from the same time.
#[derive(Debug)]
pub(crate) struct Received {
    /// The latency of the requests.
    pub latency: Duration,
    /// The number of replies.
    pub replies: u64,
    /// The server's text, if it refused a request. Then there is only this reply.
    pub refused: Option<String>,
}

impl Pipeline {
    /// Uses a connection.
    pub(crate) fn new(client: Client) -> Self {
        Self { client, unsent: Vec::new(), queued: VecDeque::new(), in_flight: 0 }
    }

    /// The number of requests without replies.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Queues a request, which the next [`flush`](Self::flush) sends. `write` appends its bytes, as returned by
    /// [`encode_request`]. Its latency counts from `since`.
    ///
    /// [`encode_request`]: super::encode_request
    pub(crate) fn queue(&mut self, since: Instant, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.unsent);
        self.in_flight += 1;
        match self.queued.back_mut() {
            Some(last) if last.since == since => last.count += 1,
            _ => self.queued.push_back(Queued { since, count: 1 }),
        }
    }

    /// Sends the queued requests.
    pub(crate) async fn flush(&mut self) -> Result<(), ClientError> {
        let sent = self.client.stream.write_all(&self.unsent).await;
        self.unsent.clear();
        sent.map_err(|cause| self.client.broken(cause))
    }

    /// Returns the next replies that have arrived, without waiting.
    pub(crate) fn take_received(&mut self, now: Instant) -> Result<Option<Received>, ClientError> {
        let Some(queued) = self.queued.front_mut() else { return Ok(None) };
        let latency = now - queued.since;
        let mut replies = 0;
        let mut refused = None;
        while replies < queued.count && refused.is_none() {
            let peeked = self.client.codec.peek(&self.client.received);
            let Some(frame) = peeked.map_err(ClientError::Frame)? else { break };
            if frame.code == Code::RpbErrorResp.number() {
                if replies > 0 {
                    break;
                }
                refused = match Reply::decode(frame.code, Bytes::copy_from_slice(frame.payload))? {
                    Reply::Error(error) => Some(String::from_utf8_lossy(&error.errmsg).into_owned()),
                    _ => None,
                };
            }
            let size_bytes = frame.size_bytes();
            self.client.received.advance(size_bytes);
            replies += 1;
        }
        queued.count -= replies;
        if queued.count == 0 {
            self.queued.pop_front();
        }
        // There are no more replies than queued requests.
        self.in_flight -= replies as usize;
        Ok((replies > 0).then_some(Received { latency, replies, refused }))
    }

    /// Waits for more bytes.
    pub(crate) async fn wait(&mut self) -> Result<(), ClientError> {
        self.client.received.reserve(READ_BYTES);
        let read = self.client.stream.read_buf(&mut self.client.received).await;
        if read.map_err(|cause| self.client.broken(cause))? == 0 {
            return Err(ClientError::Closed { address: self.client.address.clone() });
        }
        self.client.check_protocol()
    }
}

#[cfg(test)]
mod tests {
    use super::super::encode_request;
    use super::super::test_server::serve;
    use super::*;
    use crate::api::pbc::message::Request;

    #[tokio::test]
    async fn replies_are_taken_in_order_and_refusals_told() {
        let ping = vec![0, 0, 0, 1, 2];
        let error = vec![0, 0, 0, 6, 0, 0x0a, 1, b'x', 0x10, 0];
        let (address, served) = serve(vec![ping.clone(), error, [ping.clone(), ping].concat()]).await;
        let mut pipeline = Pipeline::new(Client::connect(&address).await.unwrap());
        let request = encode_request(&Request::Ping).unwrap();
        let start = Instant::now();
        let moments = [0, 0, 0, 5].map(|ms| start + Duration::from_millis(ms));
        for moment in moments {
            pipeline.queue(moment, |unsent| unsent.extend_from_slice(&request));
        }
        assert_eq!(pipeline.in_flight(), 4);
        pipeline.flush().await.unwrap();
        // The server answers the third request twice, and then stops.
        while pipeline.client.received.len() < 25 {
            pipeline.wait().await.unwrap();
        }
        let mut received = Vec::new();
        while let Some(Received { latency, replies, refused }) = pipeline.take_received(moments[3]).unwrap() {
            received.push((latency.as_millis(), replies, refused));
        }
        assert_eq!(received, [(5, 1, None), (5, 1, Some("x".to_owned())), (5, 1, None), (0, 1, None)]);
        assert_eq!(pipeline.in_flight(), 0);
        assert_eq!(served.await.unwrap().len(), 3);
    }
}
