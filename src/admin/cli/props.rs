//! `ombak props`: prints and changes the properties of a bucket.

use std::ffi::OsString;
use std::path::Path;

use clap::Subcommand;

use super::call::call;
use super::target::{BucketArgs, read_text};
use super::{CliError, Outcome};
use crate::admin::control::{Request, WireBytes};

#[derive(Debug, Subcommand)]
#[command(after_help = "\
These commands ask the server of the data directory, through its control socket.

Examples:
  ombak props get maps/users
  ombak props set users '{\"props\": {\"allow_mult\": true}}'
  ombak props reset users")]
pub enum PropsCommand {
    /// Print the properties as JSON, in the form that `set` takes
    Get(BucketArgs),
    /// Change some properties; the bucket then no longer follows changes of its type
    Set {
        #[command(flatten)]
        bucket: BucketArgs,
        /// Properties as JSON: {"props": {"n_val": 1}}; - reads them from standard input
        #[arg(value_name = "JSON")]
        props_json: OsString,
    },
    /// Give the bucket the properties of its type again
    Reset(BucketArgs),
}

pub(crate) async fn run(command: &PropsCommand, data_dir: &Path) -> Result<Outcome, CliError> {
    let (PropsCommand::Get(bucket) | PropsCommand::Set { bucket, .. } | PropsCommand::Reset(bucket)) = command;
    let bucket = bucket.name().map(|name| (WireBytes(name.bucket_type), WireBytes(name.bucket)))?;
    let change = match command {
        PropsCommand::Get(_) => return Ok(Outcome::json(&call(data_dir, &Request::BucketProps { bucket }).await?)),
        PropsCommand::Set { props_json, .. } => {
            Request::SetBucketProps { bucket, props_json: read_text("JSON", props_json)? }
        }
        PropsCommand::Reset(_) => Request::ResetBucketProps { bucket },
    };
    call(data_dir, &change).await.map(|()| Outcome::default())
}
