//! Finds the credentials for S3. The library would ask the cloud's metadata address if it got none, so that is an error
//! unless the configuration wants it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::{CredentialProvider, StaticCredentialProvider};
use zeroize::Zeroizing;

use crate::support::text_file;

const NONE: &str = "no S3 credentials are configured: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
    archive_s3_credentials_file, or archive_s3_instance_role";

/// These tell a task or a pod where its role is.
const ROLE_VARIABLES: [(&str, AmazonS3ConfigKey); 6] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
];

/// The first of these variables that is not empty.
pub(super) fn variable(names: &[&str]) -> Option<String> {
    names.iter().filter_map(|name| std::env::var(name).ok()).find(|value| !value.is_empty())
}

#[derive(Debug)]
enum Source {
    Role,
    Keys(AwsCredential),
    File(CredentialsFile),
}

pub(super) fn with_credentials(
    builder: AmazonS3Builder,
    uses_instance_role: bool,
    file: Option<PathBuf>,
) -> Result<AmazonS3Builder, String> {
    Ok(match source(uses_instance_role, file, |name| variable(&[name]))? {
        Source::Role => {
            let given = ROLE_VARIABLES.into_iter().filter_map(|(name, key)| Some((key, variable(&[name])?)));
            given.fold(builder, |builder, (key, value)| builder.with_config(key, value))
        }
        Source::Keys(credential) => builder.with_credentials(Arc::new(StaticCredentialProvider::new(credential))),
        Source::File(file) => {
            read(&file.path, &file.profile)?;
            builder.with_credentials(Arc::new(file))
        }
    })
}

fn source(uses_role: bool, file: Option<PathBuf>, variable: impl Fn(&str) -> Option<String>) -> Result<Source, String> {
    let path = match (file, variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"))) {
        _ if uses_role => return Ok(Source::Role),
        (Some(path), _) => path,
        (None, Some((key_id, secret_key))) => {
            return checked(AwsCredential { key_id, secret_key, token: variable("AWS_SESSION_TOKEN") })
                .map(Source::Keys);
        }
        (None, None) => variable("AWS_SHARED_CREDENTIALS_FILE").ok_or(NONE)?.into(),
    };
    Ok(Source::File(CredentialsFile { path, profile: variable("AWS_PROFILE").unwrap_or("default".to_owned()) }))
}

#[derive(Debug)]
struct CredentialsFile {
    path: PathBuf,
    profile: String,
}

#[async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let credential = read(&self.path, &self.profile).map(Arc::new);
        credential.map_err(|reason| object_store::Error::Generic { store: "S3", source: reason.into() })
    }
}

fn read(path: &Path, profile: &str) -> Result<AwsCredential, String> {
    let text = text_file::read(path).map(Zeroizing::new);
    let credential = text.map_err(|error| error.to_string()).and_then(|text| parse(&text, profile));
    credential.map_err(|reason| format!("cannot use the credentials in {}: {reason}", path.display()))
}

fn parse(text: &str, profile: &str) -> Result<AwsCredential, String> {
    let is_heading = |line: &str| {
        let name = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        name.is_some_and(|(name, _)| name.trim() == profile)
    };
    let lines = text.lines().map(str::trim).skip_while(|line| !is_heading(line)).skip(1);
    let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once(['=', ':']));
    let value = |wanted: &str| {
        let found = pairs.clone().filter(|(name, _)| name.trim().eq_ignore_ascii_case(wanted)).last();
        found.map(|(_, value)| value.trim().to_owned()).filter(|value| !value.is_empty())
    };
    let needed =
        |name| value(name).ok_or_else(|| format!("{name} is missing from the profile [{}]", profile.escape_debug()));
    let (key_id, secret_key) = (needed("aws_access_key_id")?, needed("aws_secret_access_key")?);
    checked(AwsCredential { key_id, secret_key, token: value("aws_session_token") })
}

/// The library panics at a character that no header may have.
fn checked(credential: AwsCredential) -> Result<AwsCredential, String> {
    let is_plain = credential
        .token
        .iter()
        .chain([&credential.key_id])
        .all(|sent| sent.bytes().all(|byte| byte.is_ascii_graphic()));
    if is_plain {
        Ok(credential)
    } else {
        Err("the access key ID or session token contains a space or a non-printable or non-ASCII character".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_keys_there_is_an_error_and_no_role() {
        let source = |names: &[&str]| source(false, None, |name| names.contains(&name).then(|| "x".to_owned()));
        for names in
            [&[][..], &["AWS_ACCESS_KEY_ID"], &["AWS_SECRET_ACCESS_KEY"], &ROLE_VARIABLES.map(|(name, _)| name)]
        {
            assert_eq!(source(names).unwrap_err(), NONE);
        }
        assert!(matches!(source(&["AWS_SHARED_CREDENTIALS_FILE"]), Ok(Source::File(_))));
    }

    #[test]
    fn only_the_chosen_profile_counts() {
        let text = "# keys\r\n[default]\r\naws_access_key_id=A\r\n; aws_secret_access_key = no\r\n\r\n\
            [ other ] # ours\nAWS_ACCESS_KEY_ID = B\naws_secret_access_key = s=/+\naws_session_token: t==\n";
        let found = parse(text, "other").unwrap();
        assert_eq!((&*found.key_id, &*found.secret_key, found.token.as_deref()), ("B", "s=/+", Some("t==")));
        assert_eq!(parse(text, "default").unwrap_err(), "aws_secret_access_key is missing from the profile [default]");
        assert!(parse(&text.replace("= B", "= B\u{7f}"), "other").unwrap_err().contains("non-printable"));
    }
}
