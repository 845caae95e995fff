//! The archives that the configuration names.

use std::time::Duration;

use sysinfo::System;

use crate::admin::config::{ArchiveUrl, Settings};
use crate::admin::server::error::ServerError;
use crate::admin::server::guard::named;
use crate::admin::server::restore::MapChoice;
use crate::backup::archive::{S3Options, Storage};
use crate::store::embedded::own_files;

/// The place of an archive. This makes no request.
pub(crate) fn storage(settings: &Settings, url: &str) -> Result<Storage, String> {
    storage_at(settings, url, &endpoint(settings))
}

/// The S3 endpoint from the configuration or the environment. It is empty for Amazon.
pub(super) fn endpoint(settings: &Settings) -> String {
    let variables = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"].map(|name| std::env::var(name).unwrap_or_default());
    let mut choices = [settings.config.archive_s3_endpoint.clone()].into_iter().chain(variables);
    choices.find(|choice| !choice.is_empty()).unwrap_or_default()
}

pub(super) fn storage_at(settings: &Settings, url: &str, endpoint: &str) -> Result<Storage, String> {
    let config = &settings.config;
    let given = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    match ArchiveUrl::parse(url)? {
        ArchiveUrl::Directory(dir) => {
            own_files::refuse(&settings.config.data_dir, &dir).map_err(|reason| format!("{url}: {reason}"))?;
            Ok(Storage::directory(url, dir))
        }
        ArchiveUrl::S3 { bucket, prefix } => {
            let options = S3Options {
                bucket,
                prefix,
                endpoint: given(endpoint),
                region: given(&config.archive_s3_region),
                credentials_file: named(&config.archive_s3_credentials_file),
                uses_instance_role: config.archive_s3_instance_role,
                ca_file: named(&config.archive_s3_ca_file),
            };
            Storage::s3(url, &options)
        }
    }
}

/// The archives that a server writes and follows.
pub(in crate::admin::server) struct Archives {
    pub(super) written: Option<Storage>,
    pub(super) followed: Option<Storage>,
    /// The server's name and the data directory.
    pub(super) origin: String,
}

impl Archives {
    pub(in crate::admin::server) fn of(settings: &Settings) -> Result<Self, ServerError> {
        let open = |key, url: &String| {
            let opened = (!url.is_empty()).then(|| storage(settings, url)).transpose();
            opened.map_err(|reason| ServerError::Archive(format!("cannot use {key}: {reason}")))
        };
        let (config, data_dir) = (&settings.config, &settings.config.data_dir);
        let data_dir = std::path::absolute(data_dir).unwrap_or(data_dir.clone());
        let name = Some(config.archive_server_name.clone()).filter(|name| !name.is_empty());
        Ok(Self {
            written: open("archive_url", &config.archive_url)?,
            followed: open("standby_of_archive", &config.standby_of_archive)?,
            origin: format!(
                "{}:{}",
                name.unwrap_or_else(|| System::host_name().unwrap_or_default()),
                data_dir.components().as_path().display()
            ),
        })
    }

    pub(in crate::admin::server) fn is_empty(&self) -> bool {
        self.written.is_none() && self.followed.is_none()
    }
}

pub(super) fn map_choice(settings: &Settings) -> MapChoice {
    let is_left_out = settings.config.standby_without_atomix_maps;
    MapChoice { is_left_out, how: "standby_without_atomix_maps leaves them out", only: None }
}

pub(super) fn interval(settings: &Settings) -> Duration {
    Duration::from_millis(settings.config.archive_interval_ms.into())
}
