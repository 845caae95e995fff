//! `ombak del`: deletes an object.

use bytes::Bytes;
use clap::Args;

use super::target::{Target, parse_context};
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::pbc::client::RpbDelReq;

#[derive(Debug, Args)]
#[command(after_help = "\
Prints nothing on success, even if the object did not exist. This command also deletes counters,
sets and maps.

Examples:
  ombak del users alice
  ombak del plain/users alice --vclock a85hYGBg...")]
pub(crate) struct DelArgs {
    #[command(flatten)]
    target: Target,
    /// Vector clock printed by `ombak get`. Only the values that `ombak get` returned are deleted [default: delete all
    /// values]
    #[arg(long, value_name = "BASE64", value_parser = parse_context)]
    vclock: Option<Bytes>,
}

pub(crate) async fn run(args: &DelArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let name = args.target.object()?;
    name.check_context("--vclock", args.vclock.as_ref())?;
    let mut client = args.target.connect(settings).await?;
    let request = RpbDelReq {
        bucket: Some(name.bucket),
        key: Some(name.key),
        vclock: args.vclock.clone(),
        r#type: Some(name.bucket_type),
        ..RpbDelReq::default()
    };
    client.delete(request).await?;
    Ok(CliOutcome::default())
}
