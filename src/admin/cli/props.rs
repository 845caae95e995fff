//! `ombak props`: prints and changes the properties of a bucket.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::Subcommand;

use super::call::call;
use super::target::{BucketArgs, read_text};
use super::{CliError, CliOutcome};
use crate::admin::config::with_durations_in_ms;
use crate::admin::control::{ControlRequest, WireBytes};

#[derive(Debug, Subcommand)]
#[command(after_help = "\
These commands connect to the running server through the control socket in the data directory.

Examples:
  ombak props get maps/users
  ombak props set users '{\"props\": {\"allow_mult\": true}}'
  ombak props reset users")]
pub(crate) enum PropsCommand {
    /// Print a bucket's properties in the JSON format that `set` accepts
    Get(BucketArgs),
    /// Set bucket properties. If you set one of Riak's properties, the bucket stops inheriting all of them
    Set {
        #[command(flatten)]
        bucket: BucketArgs,
        /// Properties as JSON, such as {"props": {"n_val": 1}}, or - to read standard input. Durations accept units,
        /// such as "1d"
        #[arg(value_name = "JSON")]
        props_json: OsString,
    },
    /// Reset a bucket so that it inherits all properties from its bucket type
    Reset(BucketArgs),
}

pub(crate) async fn run(command: &PropsCommand, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let (PropsCommand::Get(bucket) | PropsCommand::Set { bucket, .. } | PropsCommand::Reset(bucket)) = command;
    bucket.check_locally(data_dir).await;
    let bucket = bucket.name().map(|name| (WireBytes(name.bucket_type), WireBytes(name.bucket)))?;
    let change = match command {
        PropsCommand::Get(_) => {
            return Ok(CliOutcome::json(&call(data_dir, &ControlRequest::BucketProps { bucket }).await?));
        }
        PropsCommand::Set { props_json, .. } => {
            ControlRequest::SetBucketProps { bucket, props_json: read_props(props_json)? }
        }
        PropsCommand::Reset(_) => ControlRequest::ResetBucketProps { bucket },
    };
    call::<()>(data_dir, &change).await?;
    Ok(CliOutcome { warning: server_warning(data_dir, change).await, ..CliOutcome::default() })
}

/// Reads the JSON argument with properties.
pub(super) fn read_props(given: &OsStr) -> Result<String, CliError> {
    with_durations_in_ms(read_text("JSON", given)?).map_err(CliError::failed)
}

/// Asks the server whether the properties of a successful request take effect.
pub(super) async fn server_warning(data_dir: &Path, request: ControlRequest) -> Option<String> {
    let (updated_type, props_json) = match request {
        ControlRequest::BucketTypeUpdate { name, props_json } => (Some(name), props_json),
        ControlRequest::BucketTypeCreate { props_json, .. } => (None, props_json?),
        ControlRequest::SetBucketProps { props_json, .. } => (None, props_json),
        _ => return None,
    };
    // The change has been made, so the command must not fail.
    let warnings: Vec<String> =
        call(data_dir, &ControlRequest::PropsWarnings { updated_type, props_json }).await.ok()?;
    (!warnings.is_empty()).then(|| warnings.join("; "))
}
