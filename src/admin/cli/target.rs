//! The arguments that data commands share: server, object, quorums and contexts.

use std::ffi::{OsStr, OsString};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Args;

use super::CliError;
use super::connection::{Server, ServerArgs};
use super::mistaken_type::{BareName, warn_if_type};
use crate::admin::config::Settings;
use crate::api::pbc::client::Client;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::key::{self, BucketName};
use crate::support::text_file;

/// The server and the object of a data command.
#[derive(Debug, Args)]
pub(super) struct Target {
    #[command(flatten)]
    object: ObjectArgs,
    #[command(flatten)]
    pub(super) server: ServerArgs,
}

/// The bucket of a command.
#[derive(Debug, Args)]
pub(crate) struct BucketArgs {
    /// Bucket type and bucket name. Omit TYPE/ to use the `default` type
    #[arg(value_name = "TYPE/BUCKET")]
    bucket: OsString,
}

/// The object of a command. Names may be any bytes.
#[derive(Debug, Args)]
pub(super) struct ObjectArgs {
    #[command(flatten)]
    pub(super) bucket: BucketArgs,
    /// Key of the object
    key: OsString,
}

/// The name of an object.
pub(super) struct ObjectName {
    pub(super) bucket_type: Bytes,
    pub(super) bucket: Bytes,
    pub(super) key: Bytes,
}

impl ObjectName {
    /// Refuses the context of another object. Over Protocol Buffers, a removal with it would succeed without an effect.
    pub(super) fn check_context(&self, argument: &'static str, context: Option<&Bytes>) -> Result<(), CliError> {
        let bucket = BucketName { bucket_type: self.bucket_type.clone(), bucket: self.bucket.clone() };
        let object = ObjectIdentity::of(&key::ObjectName { bucket, key: self.key.clone() });
        match context.filter(|bytes| !bytes.is_empty()) {
            // The server judges the bytes that do not decode here, such as a context from Riak.
            Some(bytes) if CausalContext::decode(bytes, || object).is_ok() && !CausalContext::is_of(bytes, object) => {
                Err(CliError::Argument { argument, reason: "the context is not from a read of this object".to_owned() })
            }
            _ => Ok(()),
        }
    }
}

impl BucketArgs {
    pub(super) fn name(&self) -> Result<BucketName, CliError> {
        parse_bucket(&self.bucket)
    }

    /// Warns if the argument is the name of a bucket type.
    pub(super) async fn check_locally(&self, data_dir: &Path) {
        warn_if_type(Some(&self.bucket), data_dir).await;
    }

    /// The same for a command that uses HTTP.
    pub(super) async fn check_over_http(&self, server: &Server) {
        if let Some(name) = BareName::of(&self.bucket) {
            name.check_over_http(server).await;
        }
    }

    /// Connects over Protocol Buffers, and warns if the argument is the name of a bucket type.
    pub(super) async fn connect(&self, args: &ServerArgs, settings: &Settings) -> Result<Client, CliError> {
        let mut client = args.server(settings).await?.connect_to_any_role().await?;
        let Some(name) = BareName::of(&self.bucket) else { return Ok(client) };
        // Over PBC, asking for a missing type counts as a failed request.
        let is_checked = args.host.is_none() && name.check_locally(&settings.config.data_dir).await;
        if !is_checked {
            name.check_over_pbc(&mut client).await?;
        }
        Ok(client)
    }
}

/// Parses the name of a bucket. The first slash separates the type from the bucket.
pub(crate) fn parse_bucket(text: &OsStr) -> Result<BucketName, CliError> {
    let text = text.as_bytes();
    let (bucket_type, bucket) = match text.iter().position(|byte| *byte == b'/') {
        Some(slash) => (&text[..slash], &text[slash + 1..]),
        None => (b"default".as_slice(), text),
    };
    Ok(BucketName { bucket_type: name_part("TYPE/BUCKET", bucket_type)?, bucket: name_part("TYPE/BUCKET", bucket)? })
}

impl ObjectArgs {
    pub(super) fn object(&self) -> Result<ObjectName, CliError> {
        let BucketName { bucket_type, bucket } = self.bucket.name()?;
        Ok(ObjectName { bucket_type, bucket, key: name_part("KEY", self.key.as_bytes())? })
    }
}

fn name_part(argument: &'static str, part: &[u8]) -> Result<Bytes, CliError> {
    if part.is_empty() {
        return Err(CliError::Argument {
            argument,
            reason: "the argument has an empty part: bucket types, buckets and keys must not be empty".to_owned(),
        });
    }
    Ok(Bytes::copy_from_slice(part))
}

impl Target {
    pub(super) fn object(&self) -> Result<ObjectName, CliError> {
        self.object.object()
    }

    pub(super) async fn connect(&self, settings: &Settings) -> Result<Client, CliError> {
        self.object.bucket.connect(&self.server, settings).await
    }
}

/// Parses a quorum: a number of replicas, or one of Riak's words. In the protocol, the words are the largest numbers.
pub(crate) fn parse_quorum(text: &str) -> Result<u32, String> {
    match text {
        "one" => Ok(u32::MAX - 1),
        "quorum" => Ok(u32::MAX - 2),
        "all" => Ok(u32::MAX - 3),
        "default" => Ok(u32::MAX - 4),
        _ => text.parse().map_err(|_| "must be a number, one, quorum, all or default".to_owned()),
    }
}

/// Parses a context as the commands print it.
pub(super) fn parse_context(text: &str) -> Result<Bytes, String> {
    STANDARD.decode(text).map(Bytes::from).map_err(|error| format!("is not base64: {error}"))
}

/// Returns a value from the command line, or all of standard input for `-`.
pub(super) fn read_value(argument: &OsStr) -> Result<Vec<u8>, CliError> {
    if argument != "-" {
        return Ok(argument.as_bytes().to_owned());
    }
    let mut value = Vec::new();
    std::io::stdin().lock().read_to_end(&mut value).map_err(|cause| CliError::Stdin { cause })?;
    Ok(value)
}

/// Does the same for text, which may come from a file as an editor has saved it. `argument` is its name in the help.
pub(super) fn read_text(argument: &'static str, given: &OsStr) -> Result<String, CliError> {
    text_file::read_from(&read_value(given)?[..])
        .map_err(|error| CliError::Argument { argument, reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(bucket: &str, key: &str) -> Result<(Bytes, Bytes, Bytes), String> {
        let object = ObjectArgs { bucket: BucketArgs { bucket: bucket.into() }, key: key.into() };
        match object.object() {
            Ok(name) => Ok((name.bucket_type, name.bucket, name.key)),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn the_first_slash_divides_type_and_bucket() {
        assert_eq!(object("users", "k/1"), Ok(("default".into(), "users".into(), "k/1".into())));
        assert_eq!(object("maps/users", "k"), Ok(("maps".into(), "users".into(), "k".into())));
        assert_eq!(object("maps/a/b", "k"), Ok(("maps".into(), "a/b".into(), "k".into())));
        for (bucket, key) in [("", "k"), ("/b", "k"), ("maps/", "k"), ("maps/b", "")] {
            assert!(
                object(bucket, key)
                    .unwrap_err()
                    .ends_with("the argument has an empty part: bucket types, buckets and keys must not be empty"),
                "{bucket} {key}"
            );
        }
    }

    #[test]
    fn quorums_are_numbers_or_words() {
        assert_eq!(parse_quorum("2"), Ok(2));
        assert_eq!(parse_quorum("one"), Ok(4_294_967_294));
        assert_eq!(parse_quorum("quorum"), Ok(4_294_967_293));
        assert_eq!(parse_quorum("all"), Ok(4_294_967_292));
        assert_eq!(parse_quorum("default"), Ok(4_294_967_291));
        assert!(parse_quorum("-1").is_err() && parse_quorum("most").is_err() && parse_quorum("").is_err());
    }

    #[test]
    fn contexts_are_base64() {
        assert_eq!(parse_context("/wA="), Ok(Bytes::from_static(&[0xff, 0])));
        assert!(parse_context("not base64").is_err());
    }
}
