//! Stands before a member's port for the other members, and disturbs their connections.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Open,
    Slow,
    /// Nothing passes. Each connection breaks when the mode changes, and what it held is lost.
    Cut,
    /// The same for the member's answers alone.
    Mute,
    /// Now and then, a connection ends in the middle of what it has read.
    Chop,
}

pub struct Proxy(watch::Sender<Mode>);

impl Proxy {
    pub fn start(runtime: &Runtime, from: SocketAddr, to: SocketAddr) -> Proxy {
        let (mode, modes) = watch::channel(Mode::Open);
        let listener = runtime.block_on(TcpListener::bind(from)).unwrap();
        runtime.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let modes = modes.clone();
                tokio::spawn(async move {
                    let far = TcpStream::connect(to).await?;
                    near.set_nodelay(true).and(far.set_nodelay(true))?;
                    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
                    tokio::select! {
                        ended = pass(near_in, far_out, false, modes.clone()) => ended,
                        ended = pass(far_in, near_out, true, modes) => ended,
                    }
                });
            }
        });
        Proxy(mode)
    }

    pub fn set(&self, mode: Mode) {
        self.0.send_replace(mode);
    }
}

async fn pass(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    is_answer: bool,
    mut modes: watch::Receiver<Mode>,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let read = from.read(&mut buffer).await?;
        let mode = *modes.borrow_and_update();
        if mode == Mode::Cut || mode == Mode::Mute && is_answer {
            return modes.changed().await.map_err(io::Error::other);
        }
        if read == 0 || mode == Mode::Chop && fastrand::u8(..30) == 0 {
            return to.write_all(&buffer[..read / 2]).await;
        }
        if mode == Mode::Slow {
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
        to.write_all(&buffer[..read]).await?;
    }
}
