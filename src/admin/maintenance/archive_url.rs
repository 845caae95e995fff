//! The `--url` option of `ombak archive`.

use crate::admin::cli::CliError;
use crate::admin::config::Settings;
use crate::admin::server::archive::storage;
use crate::backup::archive::Storage;

/// The archive at `url`, or else the configured one.
pub(super) fn open(settings: &Settings, url: Option<&String>) -> Result<Storage, CliError> {
    let configured = [&settings.config.archive_url, &settings.config.standby_of_archive];
    let mistake = |reason| CliError::Argument { argument: "--url", reason };
    let url = url.or(configured.into_iter().find(|url| !url.is_empty()));
    let url = url.ok_or_else(|| mistake("is needed, because the configuration has no archive_url".to_owned()))?;
    storage(settings, url).map(|storage| storage.patient()).map_err(mistake)
}
