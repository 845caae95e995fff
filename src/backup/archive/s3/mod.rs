//! An archive in S3. It needs only plain puts, gets, listings and deletes: no conditions, and no multipart uploads.

mod credentials;
mod crypto;
mod transport;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};

use self::credentials::{variable, with_credentials};
use self::crypto::OpenSsl;
use self::transport::Transport;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// The retries of one request, and the time after which none begins. Callers that can wait go on trying.
const RETRIES_MAX: usize = 4;
const RETRY_TIME: Duration = Duration::from_secs(15);

/// What is `None` comes from the environment.
pub(crate) struct S3Options {
    pub(crate) bucket: String,
    /// Without a slash at either end.
    pub(crate) prefix: String,
    pub(crate) endpoint: Option<String>,
    pub(crate) region: Option<String>,
    pub(crate) credentials_file: Option<PathBuf>,
    pub(crate) uses_instance_role: bool,
    pub(crate) ca_file: Option<PathBuf>,
}

#[derive(Clone)]
pub(super) struct S3 {
    client: Arc<AmazonS3>,
    /// Empty, or with a slash at its end.
    prefix: Arc<str>,
}

impl S3 {
    pub(super) fn new(options: &S3Options) -> Result<Self, String> {
        let tls = TlsClient::new(&TlsClientFiles { authorities: options.ca_file.clone(), certificate: None });
        let region = options.region.clone().or_else(|| variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        let region = region.unwrap_or("us-east-1".to_owned());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(format!("the region {region:?} may have only letters, digits, hyphens and underscores"));
        }
        let builder =
            with_credentials(AmazonS3Builder::new(), options.uses_instance_role, options.credentials_file.clone())?
                .with_bucket_name(&options.bucket)
                .with_region(region)
                .with_retry(RetryConfig {
                    max_retries: RETRIES_MAX,
                    retry_timeout: RETRY_TIME,
                    ..RetryConfig::default()
                })
                .with_crypto_provider(Arc::new(OpenSsl))
                .with_http_connector(Transport::new(tls.map_err(|error| error.to_string())?));
        let builder = match options.endpoint.clone().or_else(|| variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]))
        {
            Some(endpoint) => builder.with_endpoint(transport::checked_endpoint(endpoint)?),
            // Amazon's certificate does not cover names with dots.
            None => builder.with_virtual_hosted_style_request(!options.bucket.contains('.')),
        };
        let prefix = if options.prefix.is_empty() { String::new() } else { format!("{}/", options.prefix) };
        Ok(Self { client: Arc::new(builder.build().map_err(|error| error.to_string())?), prefix: prefix.into() })
    }

    fn path(&self, key: &str) -> Path {
        Path::from(format!("{}{key}", self.prefix))
    }

    pub(super) async fn put(&self, key: &str, content: Bytes) -> io::Result<()> {
        self.client.put(&self.path(key), content.into()).await.map(drop).map_err(failure)
    }

    pub(super) async fn get(&self, key: &str) -> io::Result<Option<Bytes>> {
        match self.client.get(&self.path(key)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            got => got.map_err(failure)?.bytes().await.map(Some).map_err(failure),
        }
    }

    pub(super) async fn list<T>(
        &self,
        folder: &str,
        after: &str,
        parse: impl Fn(&str, u64) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let (folder, mut found) = (self.path(folder), Vec::new());
        let mut listed = match after {
            "" => self.client.list(Some(&folder)),
            after => self.client.list_with_offset(Some(&folder), &self.path(after)),
        };
        while let Some(piece) = listed.try_next().await.map_err(failure)? {
            let key = piece.location.as_ref().strip_prefix(&*self.prefix).filter(|key| **key > *after);
            found.extend(key.and_then(|key| parse(key, piece.size)));
        }
        Ok(found)
    }

    pub(super) async fn folders(&self) -> io::Result<Vec<String>> {
        let listed = self.client.list_with_delimiter(Some(&self.path(""))).await.map_err(failure)?;
        Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    pub(super) async fn delete(&self, keys: Vec<String>) -> io::Result<()> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let mut deleted = self.client.delete_stream(stream::iter(paths).boxed());
        while let Some(deleted) = deleted.next().await {
            match deleted {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(failure(error)),
            }
        }
        Ok(())
    }
}

/// The first cause of an error. The others repeat the request.
fn failure(error: object_store::Error) -> io::Error {
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    let text = causes.last().map(ToString::to_string).unwrap_or_default();
    let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    io::Error::other(match (element("Code"), element("Message")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        (Some(code), None) => code.to_owned(),
        _ => text.clone(),
    })
}
