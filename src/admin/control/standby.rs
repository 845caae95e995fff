//! Copies the Atomix maps to a standby, and sends the progress to the client.

use std::io;

use tokio::io::AsyncBufReadExt;
use tokio::sync::watch;

use super::admin::types::map::StandbyRequest;
use super::connection::{Connection, Served};
use super::message::ControlReply;
use super::socket::write_reply;

/// This ends when the client closes the connection or sends anything, or when the copying fails.
pub(super) async fn feed(standby: StandbyRequest, served: &Served, connection: &mut Connection) -> io::Result<()> {
    let Connection { reader, writer } = connection;
    let (progress, mut told) = watch::channel(None);
    let standbys = match served.admin.maps() {
        Ok(maps) => &maps.standbys,
        Err(error) => return write_reply(writer, &ControlReply::failed(error)).await,
    };
    let mut feeding = standbys.feed(standby, Box::new(move |now| drop(progress.send_replace(Some(now)))));
    loop {
        let reply = tokio::select! {
            read = reader.fill_buf() => return read.map(drop),
            reason = &mut feeding => return write_reply(writer, &ControlReply::failed(reason)).await,
            Ok(()) = told.changed() => match told.borrow_and_update().clone() {
                Some(progress) => ControlReply::MapBackup { progress },
                None => continue,
            },
        };
        write_reply(writer, &reply).await?;
    }
}
