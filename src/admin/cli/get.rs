//! `ombak get`: prints an object with all its siblings as JSON, or one value as it is.

use std::io::IsTerminal;
use std::num::NonZeroUsize;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::{Value as Json, json};

use super::target::{Target, parse_quorum};
use super::{CliError, CliOutcome, output};
use crate::admin::config::Settings;
use crate::api::json::content;
use crate::api::json::value::{base64, bytes};
use crate::api::pbc::client::{RpbContent, RpbGetReq, RpbLink, RpbPair};
use crate::domain::content::{Content, Link};
use crate::domain::printable;

#[derive(Debug, Args)]
#[command(after_help = "\
Prints {\"siblings\": [...], \"vclock\": \"...\"}. Pass the vclock to `put` or `del` to replace or delete
these values. Values that are not valid UTF-8 are printed as {\"base64\": \"...\"}. To read a counter,
set or map, use `ombak fetch`.

Examples:
  ombak get users alice
  ombak get plain/users alice --head
  ombak get photos alice --raw > alice.jpg")]
pub(crate) struct GetArgs {
    #[command(flatten)]
    target: Target,
    /// Print only metadata, without values
    #[arg(long)]
    head: bool,
    /// Print only the raw value. Control characters are escaped if the output is a terminal
    #[arg(long, conflicts_with = "head")]
    raw: bool,
    /// Sibling to print with --raw, numbered from 1
    #[arg(long, value_name = "N", requires = "raw")]
    sibling: Option<NonZeroUsize>,
    /// Number of replicas that must respond: a number, one, quorum or all
    #[arg(long, value_name = "QUORUM", value_parser = parse_quorum)]
    r: Option<u32>,
}

pub(crate) async fn run(args: &GetArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let name = args.target.object()?;
    let mut client = args.target.connect(settings).await?;
    let request = RpbGetReq {
        bucket: Some(name.bucket),
        key: Some(name.key),
        r: args.r,
        head: Some(args.head),
        r#type: Some(name.bucket_type),
        ..RpbGetReq::default()
    };
    let reply = client.get(request).await?;
    if reply.content.is_empty() {
        return Err(CliError::NotFound);
    }
    if args.raw {
        return print_raw(&reply.content, args.sibling);
    }
    let siblings = if args.head { Values::LeftOut } else { Values::Shown };
    let warning = reply.content.iter().find_map(data_type_warning);
    Ok(CliOutcome { warning, ..CliOutcome::json(&object(&reply.content, reply.vclock.as_deref(), siblings)) })
}

fn data_type_warning(content: &RpbContent) -> Option<String> {
    let is_data_type = content.content_type.as_ref().is_some_and(|name| name.starts_with(b"application/riak_"));
    is_data_type.then(|| "this value is an encoded data type: use `ombak fetch` to print the decoded value".to_owned())
}

fn print_raw(siblings: &[RpbContent], chosen: Option<NonZeroUsize>) -> Result<CliOutcome, CliError> {
    let count = siblings.len();
    let index = chosen.map(|number| number.get() - 1).or((count == 1).then_some(0));
    let content = index.and_then(|index| siblings.get(index)).ok_or_else(|| {
        CliError::failed(format!(
            "--raw prints only one value: choose one of the object's siblings with --sibling N, from 1 to {count}"
        ))
    })?;
    if content.deleted() {
        return Err(match count {
            1 => CliError::NotFound,
            _ => CliError::failed(format!(
                "this sibling is a tombstone and has no value: choose another with --sibling N, from 1 to {count}"
            )),
        });
    }
    let warning = data_type_warning(content);
    if std::io::stdout().is_terminal() {
        return Ok(CliOutcome { warning, ..CliOutcome::done(printable::lines(&content.value)) });
    }
    output::write(&content.value).map(|_| CliOutcome { warning, ..CliOutcome::default() })
}

/// Whether siblings are printed with their values. A reply with only the metadata has empty values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Values {
    Shown,
    LeftOut,
}

/// The JSON that `get` and `put` print.
pub(super) fn object(siblings: &[RpbContent], vclock: Option<&[u8]>, values: Values) -> Json {
    let siblings: Vec<_> = siblings.iter().map(|content| sibling(content, values)).collect();
    json!({ "siblings": siblings, "vclock": vclock.map(base64) })
}

fn sibling(sibling: &RpbContent, values: Values) -> Json {
    let given = |part: &Option<Bytes>| part.clone().unwrap_or_default();
    let pairs = |pairs: &[RpbPair]| pairs.iter().map(|pair| (given(&pair.key), given(&pair.value))).collect();
    let link = |link: &RpbLink| Link {
        bucket: Some(given(&link.bucket)),
        key: Some(given(&link.key)),
        tag: Some(given(&link.tag)),
    };
    let content = Content {
        value: sibling.value.clone(),
        content_type: sibling.content_type.clone(),
        charset: sibling.charset.clone(),
        content_encoding: sibling.content_encoding.clone(),
        links: sibling.links.iter().map(link).collect(),
        user_metadata: pairs(&sibling.usermeta),
        indexes: pairs(&sibling.indexes),
        modified: Duration::from_secs(sibling.last_mod().into())
            + Duration::from_micros(sibling.last_mod_usecs().into()),
        deleted: sibling.deleted(),
        ..Content::default()
    };
    let mut text = Vec::new();
    content::push(&mut text, &content);
    // The text is an object.
    let mut json: serde_json::Map<String, Json> = serde_json::from_slice(&text).unwrap_or_default();
    if values == Values::LeftOut {
        json.remove("value");
    }
    json.extend(sibling.vtag.as_deref().map(|vtag| ("vtag".to_owned(), bytes(vtag))));
    Json::Object(json)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::pbc::client::RpbLink;

    #[test]
    fn objects_print_what_they_have() {
        let pair =
            |key: &'static str, value: &'static str| RpbPair { key: Some(key.into()), value: Some(value.into()) };
        let link = RpbLink { bucket: Some("b".into()), key: Some("k".into()), tag: None };
        let full = RpbContent {
            value: vec![0xff].into(),
            content_type: Some("text/plain".into()),
            last_mod: Some(2),
            last_mod_usecs: Some(5),
            usermeta: vec![pair("b", "1"), pair("a", "2"), pair("b", "3")],
            indexes: vec![pair("age_int", "7")],
            links: vec![link],
            deleted: Some(true),
            ..RpbContent::default()
        };
        let empty = RpbContent::default();
        assert_eq!(
            object(&[full.clone(), empty], Some(&[0]), Values::Shown),
            json!({"vclock": "AA==", "siblings": [{
                "value": {"base64": "/w=="}, "content_type": "text/plain", "last_modified_us": 2_000_005,
                "meta": [["b", "1"], ["a", "2"], ["b", "3"]], "indexes": [["age_int", "7"]],
                "links": [["b", "k", ""]], "deleted": true
            }, {"value": ""}]})
        );
        let head = object(&[full], None, Values::LeftOut);
        assert_eq!(head["siblings"][0].get("value"), None);
        assert_eq!(head["vclock"], Json::Null);
    }
}
