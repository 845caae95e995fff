//! Connects the control socket with the gRPC front end, which do not know each other. With this, a command can start
//! the feed of a standby.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::admin::control::{StandbyFeeder, StandbyPhase, StandbyProgress, StandbyRequest};
use crate::api::grpc::{self, FeedLogin, FeedOptions, FeedPhase, FeedProgress};
use crate::engine::atomix::Maps;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;
use crate::support::tls::{TlsClient, TlsClientFiles, TlsError};

/// The progress of all standbys since the start, by their addresses. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Feeds(Arc<Mutex<BTreeMap<String, FeedProgress>>>);

/// A running feed. It ends when this is dropped.
struct Feed {
    feeds: Feeds,
    to: String,
}

impl Feeds {
    fn begin(&self, to: &str) -> Feed {
        self.0.lock().insert(to.to_owned(), FeedProgress::default());
        Feed { feeds: self.clone(), to: to.to_owned() }
    }

    /// The metrics of the standbys.
    pub(super) fn measures(&self) -> Vec<Measure> {
        let of_standby = |(to, progress): (&String, &FeedProgress)| {
            [
                Measure::labelled(&metrics::STANDBY_CONNECTED, to.clone(), progress.phase != FeedPhase::Connecting),
                Measure::labelled(&metrics::STANDBY_BEHIND, to.clone(), progress.behind),
                Measure::labelled(&metrics::STANDBY_ACKNOWLEDGED, to.clone(), progress.acknowledged),
            ]
        };
        self.0.lock().iter().flat_map(of_standby).collect()
    }
}

impl Feed {
    fn note(&self, progress: &FeedProgress) {
        self.feeds.0.lock().insert(self.to.clone(), progress.clone());
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        // The standby stays in the metrics, so that operators notice the end of its feed.
        if let Some(progress) = self.feeds.0.lock().get_mut(&self.to) {
            progress.phase = FeedPhase::Connecting;
        }
    }
}

/// Sends the maps to standbys over gRPC when a command requests it.
pub(super) struct Standbys {
    pub(super) maps: Maps,
    /// The authorities that may sign the certificate of a standby, if the command names none.
    pub(super) ca_file: Option<PathBuf>,
    pub(super) feeds: Feeds,
}

impl StandbyFeeder for Standbys {
    fn feed<'a>(
        &'a self,
        request: StandbyRequest,
        tell: Box<dyn Fn(StandbyProgress) + Send + Sync + 'a>,
    ) -> Pin<Box<dyn Future<Output = String> + Send + 'a>> {
        Box::pin(async move {
            // A standby that has taken over refuses only lower terms, and a group raises its own at any time.
            if self.maps.admit() != Ok(None) {
                return "a group member cannot replicate to a standby: add a member, or use `ombak backup`".to_owned();
            }
            let options = match self.options(request) {
                Ok(options) => options,
                Err(error) => return error.to_string(),
            };
            let feed = self.feeds.begin(&options.to);
            let tell = Box::new(move |now: &FeedProgress| {
                feed.note(now);
                tell(standby_progress(now));
            });
            let Err(error) = grpc::feed(self.maps.clone(), options, tell).await;
            error.to_string()
        })
    }
}

impl Standbys {
    fn options(&self, request: StandbyRequest) -> Result<FeedOptions, TlsError> {
        let StandbyRequest { to, compare_all, replace, tls, tls_ca, tls_certificate, login } = request;
        let tls = if tls || to.starts_with("https://") {
            let authorities = tls_ca.or_else(|| self.ca_file.clone());
            Some(TlsClient::new(&TlsClientFiles { authorities, certificate: tls_certificate })?)
        } else {
            None
        };
        let login = login.map_or_else(FeedLogin::default, |login| FeedLogin::new(&login.user, &login.password));
        Ok(FeedOptions { to, compare_all, replace, tls, login })
    }
}

fn standby_progress(progress: &FeedProgress) -> StandbyProgress {
    StandbyProgress {
        phase: match progress.phase {
            FeedPhase::Connecting => StandbyPhase::Connecting,
            FeedPhase::Comparing => StandbyPhase::Comparing,
            FeedPhase::Following => StandbyPhase::Following,
        },
        compared: progress.compared,
        keys: progress.keys,
        acknowledged: progress.acknowledged,
        behind: progress.behind,
        problem: progress.problem.clone(),
    }
}
