//! Requests whose reply comes in several parts.

use super::{Client, ClientError};
use crate::api::pbc::message::{Reply, Request};

/// The parts of a reply. All of them must be read before the client sends another request.
#[derive(Debug)]
pub(crate) struct ReplyStream<'a> {
    client: &'a mut Client,
    ended: bool,
}

impl Client {
    /// Sends a request whose reply is a stream, such as a listing of keys.
    pub(crate) async fn call_stream(&mut self, request: &Request) -> Result<ReplyStream<'_>, ClientError> {
        self.send(request).await?;
        Ok(ReplyStream { client: self, ended: false })
    }
}

impl ReplyStream<'_> {
    /// The next part. It is `None` after the last one, and after an error.
    pub(crate) async fn next(&mut self) -> Result<Option<Reply>, ClientError> {
        if self.ended {
            return Ok(None);
        }
        let reply = self.client.receive().await;
        self.ended = reply.as_ref().map_or(true, is_last);
        reply.map(Some)
    }
}

fn is_last(reply: &Reply) -> bool {
    match reply {
        Reply::ListBuckets(part) => part.done(),
        Reply::ListKeys(part) => part.done(),
        Reply::MapReduce(part) => part.done(),
        Reply::Index(part) => part.done(),
        Reply::CsBucket(part) => part.done(),
        _ => true,
    }
}
