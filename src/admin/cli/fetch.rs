//! `ombak fetch`: prints the value of a data type as JSON.

use clap::Args;

use super::target::{Target, parse_quorum};
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::json::Dialect;
use crate::api::json::indent::indented;
use crate::api::json::value::JsonValue;
use crate::api::pbc::client::{DataTypeReply, DtFetchReq};
use crate::domain::datatype::value::Kind;

#[derive(Debug, Args)]
#[command(after_help = "\
Prints {\"type\": \"map\", \"value\": {...}, \"context\": \"...\"}. When you remove members or fields, pass the
context to `update` so that concurrent additions are kept. Map field names end in their type, as in
`visits_counter`. Values that are not valid UTF-8 are printed as {\"base64\": \"...\"}.

Examples:
  ombak fetch maps/users alice
  ombak fetch counters/pages home --host 10.0.0.7:8087")]
pub(crate) struct FetchArgs {
    #[command(flatten)]
    target: Target,
    /// Omit the causal context from the output
    #[arg(long)]
    no_context: bool,
    /// Number of replicas that must respond: a number, one, quorum or all
    #[arg(long, value_name = "QUORUM", value_parser = parse_quorum)]
    r: Option<u32>,
}

pub(crate) async fn run(args: &FetchArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let name = args.target.object()?;
    let mut client = args.target.connect(settings).await?;
    let request = DtFetchReq {
        bucket: Some(name.bucket),
        key: Some(name.key),
        r#type: Some(name.bucket_type),
        r: args.r,
        include_context: Some(!args.no_context),
        ..DtFetchReq::default()
    };
    print(client.fetch_data_type(request).await?)
}

/// Prints the type, the value and the context.
pub(super) fn print(reply: DataTypeReply) -> Result<CliOutcome, CliError> {
    let mut json = JsonValue::new(Kind::Root(reply.data_type), Dialect::Extended, usize::MAX);
    // Without a limit there is always room.
    let _ = reply.value.ok_or(CliError::NotFound)?.write(&mut json);
    let text = json.finish_typed(reply.data_type, reply.context.as_deref());
    Ok(CliOutcome::done(indented(&text).map_err(|_| CliError::UnexpectedReply)? + "\n"))
}
