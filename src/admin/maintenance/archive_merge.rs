//! `ombak archive merge`: merges stranded writes into the running primary.

use std::path::Path;

use clap::Args;

use super::DAMAGED;
use super::directory::failed;
use crate::admin::cli::{CliError, CliOutcome, ListPrinter, warn};
use crate::admin::config::parse_history;
use crate::admin::control::{self, ControlRequest, MergeReply};
use crate::backup::archive::{MergeOptions, MergeSummary};

const HELP: &str = "\
The conditions of the writes are not checked again, so Ombak never merges automatically. You can repeat the command
safely. It lists the writes that it cannot merge, and then exits with 3.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct MergeArgs {
    /// The history that `ombak status` names
    #[arg(long, value_name = "NAME", value_parser = parse_history)]
    history: u64,
    /// List the keys, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Also merge counters that Ombak 0.4.0 may have replaced. `--dry-run` marks their keys with `check`
    #[arg(long)]
    force: bool,
    /// Skip the objects that a plain `--dry-run` labels `revive`. A later merge cannot apply their writes
    #[arg(long)]
    skip_deleted: bool,
}

impl MergeArgs {
    pub(super) async fn run(&self, data_dir: &Path) -> Result<CliOutcome, CliError> {
        let Self { history, dry_run: is_dry_run, force: is_forced, skip_deleted: skips_deleted } = *self;
        let request =
            ControlRequest::MergeWith { options: MergeOptions { history, is_dry_run, is_forced, skips_deleted } };
        let (mut replies, mut list) = (control::send(data_dir, &request).await?, ListPrinter::new("keys", false));
        loop {
            match replies.next_of_kind().await {
                Ok(MergeReply::Line { text }) => {
                    list.push(&text.split('\t').map(str::as_bytes).collect::<Vec<_>>(), Default::default);
                    // The merge continues even if nobody reads the list.
                    list.flush()?;
                }
                Ok(MergeReply::Done { summary }) => return Ok(self.outcome(&summary)),
                Ok(MergeReply::Failed { reason }) => return Err(failed(reason)),
                Err(error) if error.is_cut_off() => {
                    return Err(failed("the server has stopped: start it, and run the command again"));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn outcome(&self, summary: &MergeSummary) -> CliOutcome {
        let MergeSummary { merged, present, skipped, obsolete, has_revivals, has_gap, was_dismissed } = *summary;
        let history = self.history;
        if merged > 0 {
            warn("conditions are not checked again, so merged writes can break a limit that each server enforced");
        }
        if has_revivals {
            let advice = if self.dry_run { "--skip-deleted leaves them out for good" } else { "check their values" };
            warn(format!("the keys with the label `revive` get a deleted object or counter back: {advice}"));
        }
        if was_dismissed {
            warn("writes that were merged or dismissed earlier are left out: `ombak restore --history` can read them");
        }
        if merged + present + skipped + obsolete == 0 && !was_dismissed && !has_gap {
            warn("if the former primary did not stop cleanly, start it so that it uploads its last writes");
        }
        if has_gap {
            warn("later writes are missing from this history's log, and cannot be merged: see `ombak archive status`");
        }
        let verb = if self.dry_run { "to merge" } else { "merged" };
        let dropped = if obsolete > 0 { format!(", {obsolete} obsolete") } else { String::new() };
        let text = format!("Stranded writes: {merged} {verb}, {present} already present, {skipped} skipped{dropped}\n");
        if summary.is_complete() {
            return CliOutcome::done(text);
        }
        let advice = format!(
            "some writes cannot be merged. To read them, run `ombak restore --from-archive URL --history \
             {history:016x}` on a new directory. When you have repeated those that you need, run `ombak archive \
             dismiss --history {history:016x}`"
        );
        CliOutcome { text, exit_code: DAMAGED, warning: Some(advice) }
    }
}
