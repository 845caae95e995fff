//! `ombak buckets`, `ombak keys` and `ombak index`: print names while the server sends them.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use clap::Args;
use serde_json::json;

use super::connection::ServerArgs;
use super::output::ListPrinter;
use super::target::BucketArgs;
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::json::value::bytes;
use crate::api::pbc::client::{Client, IndexQuery, Listing};

#[derive(Debug, Args)]
#[command(mut_arg("timeout", |timeout| timeout.help(
    "Time limit for the whole listing [default: the server's limit, or 60 seconds without a response]"
)))]
struct ListArgs {
    /// Print JSON, which preserves names exactly. The default output escapes control characters
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct BucketsArgs {
    /// Name of the bucket type
    #[arg(value_name = "TYPE", default_value = "default")]
    bucket_type: OsString,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
pub(crate) struct KeysArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
#[command(
    allow_negative_numbers = true,
    after_help = "\
Examples:
  ombak index users email_bin alice@example.org
  ombak index users age_int 18 65 --return-terms --limit 100
  ombak index users '$key' a b"
)]
pub(crate) struct IndexArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// Index name ending in _bin or _int, or $key to query by object key
    index: OsString,
    /// Index value to match, or the start of a range
    term: OsString,
    /// End of the range (inclusive)
    last: Option<OsString>,
    /// Print the matching index value before each key, separated by a tab
    #[arg(long, requires = "last")]
    return_terms: bool,
    /// Return only results whose index value matches this regular expression
    #[arg(long, value_name = "PATTERN", requires = "last")]
    term_regex: Option<OsString>,
    /// Maximum number of results. The continuation token for the next page is printed on standard error, or included in
    /// the JSON output
    #[arg(long, alias = "max-results", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Continuation token from the previous page
    #[arg(long, value_name = "TEXT")]
    continuation: Option<OsString>,
    #[command(flatten)]
    list: ListArgs,
}

fn raw(text: &OsString) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) async fn buckets(args: &BucketsArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let client = args.list.server.server(settings).await?.connect_to_any_role().await?;
    print("buckets", Listing::Buckets(raw(&args.bucket_type)), &args.list, client).await
}

pub(crate) async fn keys(args: &KeysArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    print(
        "keys",
        Listing::Keys(args.bucket.name()?),
        &args.list,
        args.bucket.connect(&args.list.server, settings).await?,
    )
    .await
}

pub(crate) async fn index(args: &IndexArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let query = IndexQuery {
        bucket: args.bucket.name()?,
        index: raw(&args.index),
        term: raw(&args.term),
        last: args.last.as_ref().map(raw),
        return_terms: args.return_terms,
        term_regex: args.term_regex.as_ref().map(raw),
        results_max: args.limit,
        continuation: args.continuation.as_ref().map(raw),
    };
    // `$key` and `$bucket` have no terms.
    let name = if args.return_terms && !query.index.starts_with(b"$") { "results" } else { "keys" };
    print(name, Listing::Index(Box::new(query)), &args.list, args.bucket.connect(&args.list.server, settings).await?)
        .await
}

async fn print(name: &str, listing: Listing, args: &ListArgs, mut client: Client) -> Result<CliOutcome, CliError> {
    let mut pages = client.call_stream(&listing.request(args.server.timeout)).await?;
    let mut printer = ListPrinter::new(name, args.json);
    let mut continuation = None;
    while let Some(page) = pages.next_page().await? {
        page.names.iter().for_each(|name| printer.push_name(name));
        for (term, key) in page.terms.iter().map(|pair| (pair.key(), pair.value())) {
            printer.push(&[term, key], || json!({ "term": bytes(term), "key": bytes(key) }));
        }
        continuation = page.continuation.or(continuation);
        if !printer.flush()? {
            break;
        }
    }
    printer.finish(continuation.as_deref())?;
    Ok(CliOutcome::default())
}
