//! `ombak put`: stores an object.

use std::ffi::OsString;

use bytes::Bytes;
use clap::Args;

use super::get::{Values, object};
use super::output::warn;
use super::target::{ObjectName, Target, parse_context, parse_quorum, read_value};
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::pbc::client::{Request, RpbContent, RpbLink, RpbPair, RpbPutReq};
use crate::api::pbc::message::generated::RpbGetBucketTypeReq;
use crate::domain::key::DEFAULT_TYPE;

#[derive(Debug, Args)]
#[command(after_help = "\
Prints nothing unless --return-body is given. If the bucket allows siblings, a put without --vclock
adds a sibling instead of replacing the existing value.

Examples:
  ombak put users alice '{\"name\": \"Alice\"}' --content-type application/json
  ombak put users alice - --vclock a85hYGBg... < alice.json
  ombak put users alice x --index email_bin=alice@example.org --meta source=import")]
pub(crate) struct PutArgs {
    #[command(flatten)]
    target: Target,
    /// Value to store, or - to read standard input
    value: OsString,
    /// Media type of the value
    #[arg(long, value_name = "TYPE", default_value = "text/plain")]
    content_type: String,
    /// Vector clock printed by `ombak get`. The new value replaces the values that `ombak get` returned
    #[arg(long, value_name = "BASE64", value_parser = parse_context)]
    vclock: Option<Bytes>,
    /// User metadata entry (can be repeated)
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    meta: Vec<RpbPair>,
    /// Secondary index entry. The name must end in _bin or _int (can be repeated)
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    index: Vec<RpbPair>,
    /// Link to another object (can be repeated)
    #[arg(long, value_name = "BUCKET/KEY/TAG", value_parser = parse_link)]
    link: Vec<RpbLink>,
    /// Number of replicas that must acknowledge the write: a number, one, quorum or all
    #[arg(long, value_name = "QUORUM", value_parser = parse_quorum)]
    w: Option<u32>,
    /// Print the object after the write
    #[arg(long)]
    return_body: bool,
    /// Fail if the object exists
    #[arg(long)]
    if_none_match: bool,
}

pub(crate) async fn run(args: &PutArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let name = args.target.object()?;
    let value = read_value(&args.value)?;
    let mut client = args.target.connect(settings).await?;
    let of_type = Request::GetBucketType(RpbGetBucketTypeReq { r#type: Some(name.bucket_type.clone()) });
    let may_have_data_type = name.bucket_type != DEFAULT_TYPE;
    let reply = client.put(request(args, name, value)).await?;
    // The user may lack the permission to ask, and the put is made.
    if may_have_data_type && client.props(&of_type).await.is_ok_and(|props| props.datatype.is_some()) {
        warn(
            "the value was stored as a plain object, but this bucket type holds CRDTs, so `ombak fetch` will not show \
             the value: did you mean `ombak update`?",
        );
    }
    if !args.return_body {
        return Ok(CliOutcome::default());
    }
    Ok(CliOutcome::json(&object(&reply.content, reply.vclock.as_deref(), Values::Shown)))
}

fn request(args: &PutArgs, name: ObjectName, value: Vec<u8>) -> RpbPutReq {
    let content = RpbContent {
        value: value.into(),
        content_type: Some(args.content_type.clone().into()),
        usermeta: args.meta.clone(),
        indexes: args.index.clone(),
        links: args.link.clone(),
        ..RpbContent::default()
    };
    RpbPutReq {
        bucket: Some(name.bucket),
        key: Some(name.key),
        vclock: args.vclock.clone(),
        content: Some(content),
        w: args.w,
        return_body: Some(args.return_body),
        if_none_match: Some(args.if_none_match),
        r#type: Some(name.bucket_type),
        ..RpbPutReq::default()
    }
}

fn parse_pair(text: &str) -> Result<RpbPair, String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => {
            Ok(RpbPair { key: Some(name.to_owned().into()), value: Some(value.to_owned().into()) })
        }
        _ => Err("must be NAME=VALUE".to_owned()),
    }
}

fn parse_link(text: &str) -> Result<RpbLink, String> {
    let parts: Vec<_> = text.splitn(3, '/').map(|part| Some(Bytes::from(part.to_owned()))).collect();
    match <[_; 3]>::try_from(parts) {
        Ok([bucket, key, tag]) => Ok(RpbLink { bucket, key, tag }),
        Err(_) => Err("must be BUCKET/KEY/TAG".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_and_links_are_read() {
        let pair = parse_pair("email_bin=a=b").unwrap();
        assert_eq!((pair.key(), pair.value()), (b"email_bin".as_slice(), b"a=b".as_slice()));
        assert!(parse_pair("email_bin").is_err() && parse_pair("=x").is_err());
        let link = parse_link("b/k/t/x").unwrap();
        assert_eq!((link.bucket(), link.key(), link.tag()), (b"b".as_slice(), b"k".as_slice(), b"t/x".as_slice()));
        assert!(parse_link("b/k").is_err());
    }
}
