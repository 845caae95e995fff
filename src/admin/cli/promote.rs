//! `ombak promote`: makes a standby take writes.

use std::path::Path;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use super::call::call;
use super::{CliError, CliOutcome};
use crate::admin::control::{ControlRequest, Promoted};

#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    /// Fail unless the primary hands over or has stopped cleanly. This is the default
    #[arg(long, conflicts_with_all = ["accept_loss", "force"])]
    lossless: bool,
    /// Take over even if the primary does not respond, without the writes that it has not archived
    #[arg(long)]
    accept_loss: bool,
    /// Accept writes even if the archive is unreachable, writes are missing, or another server has taken over
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(args: &PromoteArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let request = match args.accept_loss || args.force {
        true => ControlRequest::Promote { is_forced: args.force },
        false => ControlRequest::PromoteLossless,
    };
    let promoted = tokio::select! {
        biased;
        Ok(()) = interrupted() => {
            let reason = "interrupted, but a promotion that has begun continues in the server: see `ombak status`";
            return Err(CliError::failed(reason.to_owned()));
        }
        promoted = call(data_dir, &request) => promoted,
    };
    let Promoted { text, warning, .. } = match promoted {
        Err(CliError::Control(error)) if error.is_cut_off() => {
            return Err(CliError::failed("the server has stopped: start it, and run `ombak promote` again".to_owned()));
        }
        promoted => promoted?,
    };
    Ok(CliOutcome { warning, ..CliOutcome::done(text + "\n") })
}

async fn interrupted() -> std::io::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
