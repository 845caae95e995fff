//! What a server does with archives, as commands and metrics see it.

use std::fmt;
use std::sync::Arc;

use tokio::sync::SetOnce;

use super::error::ArchiveError;
use super::shipper::Shipper;
use super::standby::{Promoted, Standby};
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;

#[derive(Clone, Default)]
pub(crate) struct Roles {
    pub(crate) shipper: Option<Arc<Shipper>>,
    pub(crate) standby: Option<Arc<Standby>>,
    /// Whether the store was a standby before this start.
    pub(crate) was_promoted: bool,
    /// It is set once a promoted standby has made its declared bucket types, and has the reason if it cannot.
    pub(crate) types_made: Arc<SetOnce<Option<String>>>,
}

impl fmt::Debug for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.notices()).finish()
    }
}

impl Roles {
    pub(crate) fn measures(&self) -> Vec<Measure> {
        let of_standby = self.standby.iter().flat_map(|standby| standby.measures());
        of_standby.chain(self.shipper.iter().flat_map(|shipper| shipper.measures())).collect()
    }

    pub(crate) fn notices(&self) -> Vec<Notice> {
        let of_standby = self.standby.as_ref().and_then(|standby| standby.notice());
        of_standby.into_iter().chain(self.shipper.as_ref().map(|shipper| shipper.notice())).collect()
    }

    /// Waits until a standby has caught up, and a primary knows whether it was replaced, or until that has failed.
    pub(crate) async fn have_looked(&self) {
        match (&self.standby, &self.shipper) {
            (Some(standby), _) => standby.has_looked().await,
            (None, Some(shipper)) => shipper.has_looked().await,
            (None, None) => {}
        }
    }

    /// Makes the server take writes.
    pub(crate) async fn promote(&self, is_forced: bool) -> Result<Promoted, ArchiveError> {
        let refused = |reason: &str| Err(ArchiveError::Refused(reason.to_owned()));
        match (self.shipper.as_ref().filter(|shipper| shipper.is_replaced()), &self.standby) {
            (Some(_), _) if !is_forced => refused(
                "a standby has taken over from this server, and may have later writes. --force makes this one take writes \
                 too, in a history of its own",
            ),
            (Some(shipper), _) => {
                shipper.take_back()?;
                let warning = "it lacks the writes of the standby that had taken over, and does not stop that one";
                Ok(Promoted { text: "This server takes writes again".to_owned(), warning: Some(warning.to_owned()) })
            }
            (None, Some(standby)) => {
                let Promoted { text, warning } = standby.promote(is_forced).await?;
                let warnings = warning.into_iter().chain(self.types_made.wait().await.clone());
                Ok(Promoted { text, warning: warnings.reduce(|first, second| format!("{first}; {second}")) })
            }
            (None, None) if self.was_promoted => Ok(Promoted::already()),
            (None, None) => refused("this server is no standby: see standby_of_archive"),
        }
    }
}
