//! The handle through which startup, commands and metrics reach a server's failover role.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{SetOnce, mpsc, oneshot};
use tokio::time::timeout;

use super::decide::promotion::PromotionMode;
use super::error::ArchiveError;
use super::failover::{self, Local, Options, Order, Promoted, Server};
use super::following::Following;
use super::merge::{Merge, MergeSummary};
use super::record::Reason;
use super::replica::{Applier, Replica};
use super::report;
use super::storage::Storage;
use crate::store::FenceReason;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;

/// How long a server waits for a primary's first check of the archive. An archive that takes longer counts as
/// unreachable.
const PRIMARY_CHECK_TIME: Duration = Duration::from_secs(12);
/// How long a starting standby waits to catch up before it serves reads.
const STANDBY_CHECK_TIME: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
pub(crate) struct Roles {
    running: Option<(Arc<Server<Replica>>, mpsc::Sender<Order>)>,
    /// Set once the server has created its declared bucket types. Contains the reason if that has failed.
    pub(crate) types_made: Arc<SetOnce<Option<String>>>,
    merging: Arc<tokio::sync::Mutex<()>>,
    stop_listeners: Arc<Mutex<Vec<StopListener>>>,
}

type StopListener = Box<dyn FnOnce(&str) + Send>;

impl fmt::Debug for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.notices()).finish()
    }
}

impl Roles {
    /// Returns the handle, and the task that runs the role.
    pub(crate) fn new(
        local: Replica,
        (written, followed): (Option<Storage>, Option<Storage>),
        options: Options,
        following: Option<Following>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let server = Arc::new(Server::new(local, written, followed, options));
        server.begin_role(following.as_ref().filter(|following| !following.is_promoted));
        let (orders, received) = mpsc::channel(1);
        let roles = Self { running: Some((server.clone(), orders)), ..Self::default() };
        (roles, Box::pin(async move { match failover::run(&*server, following, received).await {} }))
    }

    fn server(&self) -> Option<&Server<Replica>> {
        self.running.as_ref().map(|(server, _)| &**server)
    }

    /// Waits until a primary knows whether it was replaced, or the archive turns out to be unreachable.
    ///
    /// # Errors
    /// When the store was restored automatically, and it is not known whether another primary is running.
    pub(crate) async fn check_before_writing(&self) -> Result<(), ArchiveError> {
        let Some(server) = self.server().filter(|it| it.local.fence().cause().is_none()) else {
            return Ok(());
        };
        drop(timeout(PRIMARY_CHECK_TIME, server.wait_for(|status| server.has_announced(status))).await);
        match server.written.as_ref().and_then(|_| server.local.lineage()?.source) {
            Some(source) if source.reason == Reason::Recovery => Err(ArchiveError::Refused(
                "the store was restored from the archive, but cannot be registered there: start the server again when \
                 the archive accepts writes"
                    .to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// Lets the role upload and apply writes, and gives a standby a moment to catch up.
    pub(crate) async fn attach(&self, applier: Applier) {
        let Some(server) = self.server() else { return };
        server.local.attach(applier);
        drop(timeout(STANDBY_CHECK_TIME, server.wait_for(|it| it.has_checked || it.followed.is_none())).await);
    }

    /// Waits until the archive can restore all of a primary's writes, and knows that it has stopped.
    pub(crate) async fn stop(&self) {
        if let Some((server, orders)) = &self.running
            && let Some(shipper) = &server.local.shipper
            && self.write_refusal() != Some(FenceReason::Standby)
        {
            let (reply, replied) = oneshot::channel();
            drop(orders.send(Order::Stop(reply)).await);
            if replied.await.is_ok() {
                shipper.wait_until_restorable().await;
            }
        }
    }

    /// Registers a command that must be told if the server stops with unarchived writes.
    pub(crate) fn on_unarchived_writes(&self, listener: StopListener) {
        self.stop_listeners.lock().push(listener);
    }

    /// Tells those commands what the archive lacks after [`Self::stop`] was cut short.
    pub(crate) fn report_unarchived_writes(&self) {
        let Some(lack) = self.server().and_then(|server| server.local.shipper.as_ref()?.unarchived_writes()) else {
            return;
        };
        let text = format!(
            "the server has stopped, but its archive {lack}. Keep the data directory, and start the server again when \
             it can reach the archive"
        );
        self.stop_listeners.lock().drain(..).for_each(|listener| listener(&text));
    }

    /// Ends the reports about the archives that the server has left, and returns their URLs.
    pub(crate) fn confirm_departures(&self, is_forced: bool) -> Result<Vec<String>, ArchiveError> {
        let Some(server) = self.server().filter(|server| !server.departures().is_empty()) else {
            let reason = "there is no change to confirm: first restart the server with another archive_url, or none";
            return Err(ArchiveError::Refused(reason.to_owned()));
        };
        if !is_forced && server.departures().iter().any(|departure| departure.has_new_primary) {
            let reason = "another server has taken over in the former archive, so both would pass /writez: see `ombak \
                          status`. If that server is stopped or serves a separate database, add --force";
            return Err(ArchiveError::Refused(reason.to_owned()));
        }
        let urls = server.departures().into_iter().map(|departure| departure.name()).collect();
        server.change_lineage(|lineage| lineage.departures.iter_mut().for_each(|it| it.is_confirmed = true))?;
        Ok(urls)
    }

    pub(crate) async fn merge(&self, merge: Merge<'_>) -> Result<MergeSummary, ArchiveError> {
        let refused = |reason: &str| ArchiveError::Refused(reason.to_owned());
        let _merging = self.merging.try_lock().map_err(|_| refused("another merge is running"))?;
        merge.run(self.server().ok_or_else(|| refused("this server has no archive"))?).await
    }

    pub(crate) fn measures(&self) -> Vec<Measure> {
        self.server().map(report::measures).unwrap_or_default()
    }

    pub(crate) fn notices(&self) -> Vec<Notice> {
        self.server().map(report::notices).unwrap_or_default()
    }

    /// Why the data of a standby or a former primary is out of date, if it is.
    pub(crate) fn staleness(&self) -> Option<String> {
        report::staleness(self.server()?)
    }

    pub(crate) fn is_current_primary(&self) -> bool {
        self.server().is_none_or(Server::is_current_primary)
    }

    fn write_refusal(&self) -> Option<FenceReason> {
        self.server()?.local.fence().cause()
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.write_refusal() == Some(FenceReason::Replaced)
    }

    /// Makes the server accept writes.
    pub(crate) async fn promote(&self, mode: PromotionMode) -> Result<Promoted, ArchiveError> {
        let Some((server, orders)) = &self.running else { return Promoted::needless(false) };
        let followed = server.status().followed;
        let (reply, replied) = oneshot::channel();
        drop(orders.send(Order::Promote { mode, followed, reply }).await);
        let interrupted = |_| ArchiveError::Refused("the promotion was interrupted: run `ombak promote` again".into());
        let Promoted { text, warning, handover } = replied.await.map_err(interrupted)??;
        // Restores and other standbys should find the new history by the time the command returns.
        drop(timeout(PRIMARY_CHECK_TIME, server.wait_for(|status| status.has_checked)).await);
        let types = timeout(PRIMARY_CHECK_TIME, self.types_made.wait()).await.ok().cloned().flatten();
        Ok(Promoted {
            text,
            handover,
            warning: warning.into_iter().chain(types).reduce(|all, next| format!("{all}; {next}")),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::backup::archive::lineage_file::LineageFile;
    use crate::domain::dot::ActorId;
    use crate::tests::SlowStore;

    #[test]
    fn reports_do_not_deadlock_with_status_changes() {
        let dir = tempfile::tempdir().unwrap();
        let (store, lineage) = (Arc::new(SlowStore::new(ActorId(1))), Arc::new(LineageFile::absent(dir.path())));
        let archive = Storage::directory("file://archive", dir.path().to_owned());
        let options = Options {
            interval: Duration::from_secs(1),
            origin: String::new(),
            preferred_history: None,
            allows_empty_start: false,
            is_partial_standby: false,
            left_archives: [].into(),
        };
        let replica = Replica::new(store, Arc::default(), lineage, None);
        let (roles, _role) = Roles::new(replica, (Some(archive), None), options, None);
        let (reader, (done, finished)) = (roles.clone(), std::sync::mpsc::channel());
        let reading = thread::spawn(move || {
            let is_complete = |_| !reader.notices().is_empty() && !reader.measures().is_empty();
            done.send((0..20_000).all(is_complete))
        });
        thread::spawn(move || {
            while !reading.is_finished() {
                roles.server().unwrap().request_survey();
            }
        });
        assert_eq!(finished.recv_timeout(Duration::from_secs(60)), Ok(true));
    }
}
