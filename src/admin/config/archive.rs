//! The keys of an archive and of a standby.

use std::path::PathBuf;

use percent_encoding::percent_decode_str;

use super::keys::Config;
use super::values::StoreKind;

/// The place of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ArchiveUrl {
    Directory(PathBuf),
    /// The prefix has no slash at either end.
    S3 {
        bucket: String,
        prefix: String,
    },
}

impl ArchiveUrl {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_=".contains(&byte));
        match url.split_once("://") {
            Some(("file", path)) if path.starts_with('/') => match percent_decode_str(path).decode_utf8() {
                Ok(path) if !path.contains(char::is_control) => Ok(Self::Directory(path.into_owned().into())),
                _ => Err("the path must be UTF-8 without control characters".to_owned()),
            },
            Some(("file", _)) => {
                Err("must have an absolute path, with three slashes as in file:///var/backups".to_owned())
            }
            Some(("s3", place)) => {
                let place = place.strip_suffix('/').unwrap_or(place);
                if !place.split('/').all(|part| is_plain(part) && !matches!(part, "" | "." | "..")) {
                    return Err(
                        "the bucket name and each component of the prefix must consist of letters, digits and .-_="
                            .to_owned(),
                    );
                }
                let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
                Ok(Self::S3 { bucket: bucket.to_owned(), prefix: prefix.to_owned() })
            }
            _ => Err("must be s3://BUCKET/PREFIX or file:///DIR".to_owned()),
        }
    }
}

/// The name of a history.
pub(crate) fn parse_history(text: &str) -> Result<u64, String> {
    let is_name = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = u64::from_str_radix(text, 16).ok().filter(|_| is_name);
    number.ok_or_else(|| "must be 16 hexadecimal digits, as shown by `ombak archive status`".to_owned())
}

pub(super) fn check(config: &Config) -> Result<(), (&'static str, String)> {
    let refuse = |key, reason: &str| Err((key, reason.to_owned()));
    for (key, url) in [("archive_url", &config.archive_url), ("standby_of_archive", &config.standby_of_archive)] {
        if !url.is_empty() {
            ArchiveUrl::parse(url).map_err(|reason| (key, reason))?;
        }
    }
    for (key, value, least) in [
        ("archive_interval_ms", config.archive_interval_ms.into(), 50),
        ("archive_retention_ms", config.archive_retention_ms, 1000),
        ("archive_base_interval_ms", config.archive_base_interval_ms, 1000),
        ("archive_backlog_bytes_max", config.archive_backlog_bytes_max, 1024 * 1024),
    ] {
        if value < least {
            return Err((key, format!("must be at least {least}")));
        }
    }
    if !config.standby_of_history.is_empty() {
        parse_history(&config.standby_of_history).map_err(|reason| ("standby_of_history", reason))?;
    }
    let is_standby = !config.standby_of_archive.is_empty();
    match () {
        () if !config.archive_url.is_empty() && config.store != StoreKind::Embedded => {
            refuse("archive_url", "requires the embedded store; with Cassandra, use `ombak backup`")
        }
        () if is_standby && config.is_member() => {
            refuse("standby_of_archive", "a member of a group cannot be a standby")
        }
        () if !is_standby && !config.standby_of_history.is_empty() => {
            refuse("standby_of_history", "requires standby_of_archive")
        }
        () if !is_standby && config.standby_without_atomix_maps => {
            refuse("standby_without_atomix_maps", "requires standby_of_archive")
        }
        () if config.archive_s3_instance_role && !config.archive_s3_credentials_file.as_os_str().is_empty() => {
            refuse("archive_s3_instance_role", "cannot be used together with archive_s3_credentials_file")
        }
        () => Ok(()),
    }
}
