//! `ombak promote`: makes a standby take writes.

use std::path::Path;

use clap::Args;

use super::call::call;
use super::{CliError, Outcome};
use crate::control::{Promoted, Request};

#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    /// Take writes even if the archive fails or lacks writes, or another server has taken over
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(args: &PromoteArgs, data_dir: &Path) -> Result<Outcome, CliError> {
    let Promoted { text, warning } = call(data_dir, &Request::Promote { is_forced: args.force }).await?;
    Ok(Outcome { warning, ..Outcome::done(text + "\n") })
}
