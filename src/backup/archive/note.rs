//! Keeps the note of a promotion in the former history, where it stops the primary and other standbys. After a forced
//! promotion it may not be there yet, and a directory loses it when its mount returns.

use std::time::Duration;

use tokio::time::sleep;

use super::error::ArchiveError;
use super::history::{History, PROMOTED, Promotion};

pub(super) struct Note {
    pub(super) history: History,
    pub(super) promotion: Promotion,
    pub(super) is_written: bool,
    /// The other standby of which `ombak promote` has told.
    pub(super) known_rival: Option<u64>,
}

impl Note {
    /// Ends with the promotion of another standby, or with `None` once the note is safe.
    pub(super) async fn keep(mut self, interval: Duration) -> Option<Promotion> {
        let mut has_failed = false;
        while !self.is_written || self.history.storage().is_directory() {
            let renewed = self.renew().await;
            match &renewed {
                Ok(Some(rival)) => return Some(*rival),
                Err(error) if !has_failed => {
                    tracing::warn!(
                        target: "ombak::archive::note",
                        %error,
                        "the archive may lack the note of this promotion, which is tried again"
                    );
                }
                _ => {}
            }
            has_failed = renewed.is_err();
            sleep(interval).await;
        }
        None
    }

    async fn renew(&mut self) -> Result<Option<Promotion>, ArchiveError> {
        let noted = match self.history.promotion().await {
            // A damaged note stops nobody.
            Err(ArchiveError::Piece { .. }) => None,
            noted => noted?,
        };
        let end = self.history.end().await?;
        let is_news = |it: &Promotion| it.standby != self.promotion.standby && Some(it.standby) != self.known_rival;
        // The answer of the former primary overrules the note, which a standby that has lost may have left.
        let rival = end.and_then(|end| end.promotion).or(noted).filter(is_news);
        // A history without a base is below a mount point, or was deleted.
        let is_lost = noted.is_none() && !self.history.bases().await?.is_empty();
        // A rival that still waits for an answer gives up when it sees this.
        if !self.is_written || is_lost || rival.is_some() {
            self.history.put_json(PROMOTED, &self.promotion).await?;
            self.is_written = true;
        }
        Ok(rival)
    }
}
