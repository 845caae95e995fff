//! An import from Riak. After `Ready`, the client sends its keys if it has any, and an empty line. Events follow until the
//! import ends, or until the client closes the connection, which stops it.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufWriter};

use super::client::{Replies, send};
use super::connection::{Connection, Served};
use super::error::ControlError;
use super::request::ControlRequest;
use super::socket::{read_on, write_reply, write_unhurried};
use crate::backup::spool::Spool;
use crate::backup::transfer::riak::{self, Event, KEY_LINE_BYTES_MAX, Plan, Target, object_text, parse_line};
use crate::domain::key::ObjectName;

#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
enum RiakReply {
    Ready,
    Event { event: Event },
    Failed { reason: String },
}

/// An import that runs in a server. Dropping this stops it.
pub(crate) struct RemoteImport {
    replies: Replies,
    data_dir: PathBuf,
}

impl RemoteImport {
    /// Has the server of a data directory prepare an import, which begins after [`begin`](Self::begin).
    pub(crate) async fn request(data_dir: &Path, plan: Plan) -> Result<Self, ControlError> {
        let mut replies = send(data_dir, &ControlRequest::ImportRiak { plan: Box::new(plan) }).await?;
        match replies.next_of_kind().await? {
            RiakReply::Failed { reason } => Err(ControlError::BadReply { reason }),
            _ => Ok(Self { replies, data_dir: data_dir.to_owned() }),
        }
    }

    /// Sends the keys. If one of them is an error, the import never begins.
    pub(crate) async fn begin<E: From<ControlError>>(
        &mut self,
        keys: impl Iterator<Item = Result<ObjectName, E>>,
    ) -> Result<(), E> {
        let io = |cause| ControlError::Io { data_dir: self.data_dir.clone(), cause };
        let mut writer = BufWriter::new(self.replies.reader.get_mut());
        for key in keys {
            writer.write_all((object_text(&key?) + "\n").as_bytes()).await.map_err(io)?;
        }
        writer.write_all(b"\n").await.map_err(io)?;
        Ok(writer.flush().await.map_err(io)?)
    }

    pub(crate) async fn next(&mut self) -> Result<Event, ControlError> {
        Ok(match self.replies.next_of_kind().await {
            Ok(RiakReply::Event { event }) => event,
            Ok(RiakReply::Failed { reason }) => Event::Ended(Err(reason)),
            Ok(RiakReply::Ready) => {
                return Err(ControlError::BadReply { reason: "received a second ready message".to_owned() });
            }
            Err(ControlError::Io { .. }) => {
                Event::Ended(Err("the server has stopped: run the import again".to_owned()))
            }
            Err(error) => return Err(error),
        })
    }
}

pub(super) async fn serve(
    plan: Plan,
    served: &Served,
    Connection { reader, writer }: &mut Connection,
) -> io::Result<()> {
    write_reply(writer, &RiakReply::Ready).await?;
    let (mut keys, mut line) = (Spool::new(&served.data_dir), Vec::new());
    loop {
        line.clear();
        // Each byte may be escaped.
        if !read_on(reader, &mut line, 3 * KEY_LINE_BYTES_MAX + 1).await? {
            return Ok(());
        }
        let Some(name) = parse_line(&String::from_utf8_lossy(&line)).map_err(io::Error::other)? else { break };
        // After a failure, the rest is still read, so that the client gets the reason.
        keys = keys.and_then(|mut keys| keys.push(&name.bucket, &name.key).map(|()| keys));
    }
    let keys = match plan.has_keys.then_some(keys).transpose() {
        Ok(keys) => keys,
        Err(error) => {
            let reason = format!("the server cannot write the keys to a temporary file: {error}");
            return write_reply(writer, &RiakReply::Failed { reason }).await;
        }
    };
    let mut events = riak::start(plan, keys, Target::of(&served.admin.engine, served.data_dir.clone()));
    loop {
        let event = tokio::select! {
            event = events.recv() => event,
            _ = reader.fill_buf() => None,
        };
        let Some(event) = event else { return Ok(()) };
        write_unhurried(writer, &RiakReply::Event { event }).await?;
    }
}
