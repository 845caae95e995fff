//! `ombak promote`: makes a standby take writes.

use std::path::Path;

use clap::Args;

use super::call::call;
use super::{CliError, Outcome};
use crate::admin::control::{Promoted, Request};

#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    /// Take writes even if the archive fails or lacks writes, or another server has taken over
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(args: &PromoteArgs, data_dir: &Path) -> Result<Outcome, CliError> {
    let Promoted { text, warning } = match call(data_dir, &Request::Promote { is_forced: args.force }).await {
        Err(CliError::Control(error)) if error.is_cut_off() => {
            return Err(CliError::failed("the server has stopped: start it, and run `ombak promote` again".to_owned()));
        }
        promoted => promoted?,
    };
    Ok(Outcome { warning, ..Outcome::done(text + "\n") })
}
