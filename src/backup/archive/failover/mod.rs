//! Runs a server's role: as the [`primary`] of a history, or as its [`standby`] (`archive-format.md#promotion`).
//!
//! The code here exchanges files with the archive and carries out what `decide` returns. It reaches the server's own
//! store only through [`Local`], so that a simulator can run it.

mod departure;
mod primary;
mod promote;
mod register;
mod server;
mod standby;
mod watch;

use std::convert::Infallible;
use std::future::pending;

use tokio::sync::mpsc;
use tokio::time::sleep;

use self::standby::Standby;
use super::following::Following;

pub(super) use self::server::{Local, Order, Server, Status};
pub(crate) use self::server::{Options, Promoted};

/// Runs the server's role, and changes it after a promotion. `following` is the store's record at startup.
pub(super) async fn run(
    server: &Server<impl Local>,
    mut following: Option<Following>,
    mut orders: mpsc::Receiver<Order>,
) -> Infallible {
    let roles = async {
        loop {
            let standby = following.take_if(|following| !following.is_promoted).zip(server.followed.as_ref());
            following = Some(match standby {
                Some((following, storage)) => {
                    promote::follow_until_promoted(Standby::new(server, storage, following), &mut orders).await
                }
                None => tokio::select! {
                    biased;
                    rejoined = primary::run(server, following.as_ref(), &mut orders) => rejoined,
                    never = watch::former_archive(server, following.as_ref()) => match never {},
                },
            });
        }
    };
    tokio::select! {
        biased;
        never = roles => never,
        never = probe(server) => never,
        never = departure::run(server) => never,
    }
}

/// Finds out for `status` whether the archive supports create-if-absent.
async fn probe(server: &Server<impl Local>) -> Infallible {
    while let Some(storage) = server.followed.as_ref().or(server.written.as_ref()) {
        server.wait_for(|status| status.has_checked).await;
        let Ok(is_supported) = storage.has_exclusive_create().await else {
            sleep(server.survey_interval()).await;
            continue;
        };
        server.update_status(|status| status.lacks_exclusive_create = !is_supported);
        if is_supported {
            break;
        }
        // A full or locked bucket may refuse the probe only for a while.
        sleep(6 * server.survey_interval()).await;
    }
    pending().await
}
