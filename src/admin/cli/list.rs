//! `ombak buckets`, `ombak keys` and `ombak index`: print names while the server sends them.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::json;

use super::connection::ServerArgs;
use super::output::ListPrinter;
use super::target::{BucketArgs, parse_timeout};
use super::{CliError, Outcome};
use crate::admin::config::Config;
use crate::api::json::value::bytes;
use crate::api::pbc::client::{IndexQuery, Listing};

#[derive(Debug, Args)]
struct ListArgs {
    /// Print JSON, which has the exact bytes of each name; lines have escapes for control characters
    #[arg(long)]
    json: bool,
    /// Time for the whole list [default: that of the server]
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
pub struct BucketsArgs {
    /// Bucket type
    #[arg(value_name = "TYPE", default_value = "default")]
    bucket_type: OsString,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
pub struct KeysArgs {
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
pub struct IndexArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// Index: a name that ends in _bin or _int, or $key
    index: OsString,
    /// Term to find, or the first of a range
    term: OsString,
    /// Last term of the range
    last: Option<OsString>,
    /// Print the term and a tab before each key
    #[arg(long, requires = "last")]
    return_terms: bool,
    /// Find only terms that match this regular expression
    #[arg(long, value_name = "PATTERN", requires = "last")]
    term_regex: Option<OsString>,
    /// Largest number of results; a continuation then goes to standard error, or into the JSON
    #[arg(long, alias = "max-results", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Go on where the same query has reached its limit
    #[arg(long, value_name = "TEXT")]
    continuation: Option<OsString>,
    #[command(flatten)]
    list: ListArgs,
}

fn raw(text: &OsString) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) async fn buckets(args: &BucketsArgs, config: &Config) -> Result<Outcome, CliError> {
    print("buckets", Listing::Buckets(raw(&args.bucket_type)), &args.list, config).await
}

pub(crate) async fn keys(args: &KeysArgs, config: &Config) -> Result<Outcome, CliError> {
    print("keys", Listing::Keys(args.bucket.name()?), &args.list, config).await
}

pub(crate) async fn index(args: &IndexArgs, config: &Config) -> Result<Outcome, CliError> {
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
    print(name, Listing::Index(Box::new(query)), &args.list, config).await
}

async fn print(name: &str, listing: Listing, args: &ListArgs, config: &Config) -> Result<Outcome, CliError> {
    let mut client = args.server.server(config)?.connect().await?;
    let mut pages = client.call_stream(&listing.request(args.timeout)).await?;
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
    Ok(Outcome::default())
}
