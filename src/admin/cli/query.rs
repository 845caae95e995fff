//! `ombak query`: prints the maps that match a query.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use hyper::Method;

use super::connection::ServerArgs;
use super::http_client::{Break, HttpClient, PAGE_BYTES_MAX};
use super::output::{escaped, warn, write};
use super::target::{BucketArgs, read_text};
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::json::url_name::segment;
use crate::support::raw_json::Raw;

#[derive(Debug, Args)]
#[command(
    mut_arg("starttls", |starttls| starttls.hide(true)),
    after_help = r#"Prints one line of JSON for each matching map. With a limit, it prints one page, and the cursor for the next.
With "count": true, it prints only the number of matches.

Examples:
  ombak query maps/orders '{"where": [{"field": "customer", "equals": "ann"}]}'
  ombak query maps/orders '{"sort": ["total"], "reverse": true, "limit": 10}'"#
)]
pub(crate) struct QueryArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// The query as JSON, or - to read it from standard input
    query: OsString,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) async fn run(args: &QueryArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let (name, text) = (args.bucket.name()?, read_text("QUERY", &args.query)?);
    let invalid = |reason: String| CliError::Argument { argument: "QUERY", reason };
    let query = Raw::new(&text).map_err(|error| invalid(error.to_string()))?;
    if query.members().is_none() {
        return Err(invalid("it must be a JSON object".to_owned()));
    }
    let server = args.server.http_server(settings).await?;
    args.bucket.check_over_http(&server).await;
    let path = format!("/v1/types/{}/buckets/{}/query", segment(&name.bucket_type), segment(&name.bucket));
    match HttpClient::with(&server, async |client| print(client, &path, query).await).await {
        Ok(()) => Ok(CliOutcome::default()),
        Err(Break::Output(error)) => Err(error),
        Err(Break::Refused(reason) | Break::Gone(reason)) => Err(CliError::failed(reason)),
        Err(Break::Lost(reason)) => Err(CliError::failed(format!("cannot query {}: {reason}", server.address))),
    }
}

fn member<'a>(object: Raw<'a>, name: &str) -> Option<Raw<'a>> {
    object.members()?.find(|(found, _)| found.is(name)).map(|(_, value)| value)
}

async fn print(mut client: HttpClient<'_>, path: &str, query: Raw<'_>) -> Result<(), Break> {
    let counts = member(query, "count").is_some_and(|count| count.text() == "true");
    let limit = member(query, "limit").map(Raw::text);
    let others = query.members().into_iter().flatten().filter(|(name, _)| !name.is("limit") && !name.is("after"));
    let others: String = others.map(|(name, value)| format!("{}:{},", name.text(), value.text())).collect();
    let page_limit = if counts { "0" } else { limit.unwrap_or("1000") };
    let mut after = member(query, "after").map_or("null", Raw::text).to_owned();
    loop {
        let body = ("application/json", format!(r#"{{{others}"limit":{page_limit},"after":{after}}}"#));
        let response = client.send(Method::POST, path, Some(body), Duration::ZERO).await?;
        let body = client.successful(response).await?;
        let page = client.whole(body, PAGE_BYTES_MAX).await?;
        let lines;
        (lines, after) = parse(&page).ok_or(Break::Output(CliError::UnexpectedReply))?;
        if !write(lines.as_bytes()).map_err(Break::Output)? || counts || after == "null" {
            return Ok(());
        }
        if limit.is_some() {
            warn(format_args!(r#"for the next page, add "after": {after}"#));
            return Ok(());
        }
    }
}

/// The lines of a page, and the JSON of its cursor.
fn parse(page: &[u8]) -> Option<(String, String)> {
    let page = Raw::new(str::from_utf8(page).ok()?).ok()?;
    let lines = member(page, "objects")?.items()?.chain(member(page, "count"));
    Some((lines.map(|it| escaped(it.text().as_bytes()) + "\n").collect(), member(page, "next")?.text().to_owned()))
}
