//! Whom a server tells that it is ready, and who tells it to stop.

use std::io;
use std::sync::mpsc::Sender;

use sd_notify::NotifyState;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::Receiver;

use super::front_ends::{Addresses, FrontEnds};

const UNOPTIMIZED: &str =
    "this build is not optimized, so it is slow. For production and benchmarks, use `cargo run --release -- serve`";

pub(super) enum Host {
    /// The server has its process to itself, with the signals, standard output and systemd.
    Process { terminate: Signal, interrupt: Signal },
    /// It runs inside another program.
    Program { ready: Sender<Addresses>, stop: Receiver<()> },
}

impl Host {
    pub(super) fn process() -> io::Result<Self> {
        Ok(Self::Process { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    pub(super) fn announce(&self, front_ends: &mut FrontEnds, membership: Option<String>) {
        // The warning comes first, because whoever waits for the announcement may read the log at once.
        front_ends.warn_of_open_listeners();
        match self {
            Self::Process { .. } => {
                if cfg!(debug_assertions) {
                    tracing::info!("{UNOPTIMIZED}");
                }
                front_ends.announce(membership);
            }
            Self::Program { ready, .. } => drop(ready.send(front_ends.embed())),
        }
    }

    /// Does nothing unless `NOTIFY_SOCKET` is set.
    pub(super) fn tell_systemd(&self, state: NotifyState<'_>) {
        if let Self::Process { .. } = self
            && let Err(error) = notify(state)
        {
            tracing::warn!(%error, "cannot write to NOTIFY_SOCKET");
        }
    }

    /// Waits for the next order to stop. It is cancellation safe: one that arrives later is not lost.
    pub(super) async fn stop(&mut self) {
        match self {
            Self::Process { terminate, interrupt } => tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            },
            Self::Program { stop, .. } => {
                if stop.recv().await.is_none() {
                    std::future::pending().await
                }
            }
        }
    }
}

/// The library takes a name that begins with `@` for a path, but it is that of an abstract socket.
fn notify(state: NotifyState<'_>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if let Some([b'@', name @ ..]) = std::env::var_os("NOTIFY_SOCKET").as_ref().map(|name| name.as_encoded_bytes()) {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::net::{SocketAddr, UnixDatagram};

        let address = SocketAddr::from_abstract_name(name)?;
        return UnixDatagram::unbound()?.send_to_addr(format!("{state}\n").as_bytes(), &address).map(drop);
    }
    sd_notify::notify(&[state])
}
