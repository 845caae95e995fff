//! An archive in S3. It requires puts, gets, ListObjectsV2 and bulk deletes. Conditional puts are optional.

mod credentials;
mod crypto;
mod errors;
mod transport;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::header::{HeaderMap, HeaderValue};
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};
use openssl::hash::{MessageDigest, hash};

use self::credentials::{variable, with_credentials};
use self::crypto::OpenSsl;
use self::errors::{COLD, RequestError};
use self::transport::{Transport, checked_endpoint};
use super::backend::{Backend, Creation, Visitor, blocking};
use crate::support::tls::{TlsClient, TlsClientFiles};

/// The limits on the quick retries of one request. `Storage::patient` adds slower retries.
const RETRIES_MAX: usize = 4;
const RETRY_TIME: Duration = Duration::from_secs(15);
/// The size of one bulk delete. Amazon counts each key as a write, so concurrent batches would throttle the uploads.
const DELETE_KEYS_MAX: usize = 1000;
/// An endpoint with this placeholder gets the bucket name there, instead of in the path.
const BUCKET_PLACEHOLDER: &str = "{bucket}";

/// Options that are `None` are read from the environment.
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

pub(super) struct S3 {
    client: AmazonS3,
    /// Builds clients that share the connections and credentials of `client`.
    builder: AmazonS3Builder,
    /// Empty, or with a slash at its end.
    prefix: Arc<str>,
}

impl S3 {
    pub(super) fn new(options: &S3Options) -> Result<Self, String> {
        let region = options.region.clone().or_else(|| variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        let region = region.unwrap_or("us-east-1".to_owned());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(format!("the region {region:?} may contain only letters, digits, hyphens and underscores"));
        }
        let endpoint = options.endpoint.clone();
        let builder = AmazonS3Builder::new()
            .with_bucket_name(&options.bucket)
            .with_region(region)
            .with_retry(RetryConfig { max_retries: RETRIES_MAX, retry_timeout: RETRY_TIME, ..RetryConfig::default() })
            .with_crypto_provider(Arc::new(OpenSsl))
            .with_http_connector(transport(options.ca_file.clone())?);
        let mut builder = with_credentials(builder, options.uses_instance_role, options.credentials_file.clone())?;
        if options.uses_instance_role {
            let role_client = role_client(builder.clone(), endpoint.as_deref())?;
            builder = builder.with_credentials(role_client.credentials().clone());
        }
        let builder = match endpoint {
            Some(endpoint) => builder
                .with_virtual_hosted_style_request(endpoint.contains(BUCKET_PLACEHOLDER))
                .with_endpoint(checked_endpoint("S3", &endpoint.replace(BUCKET_PLACEHOLDER, &options.bucket))?),
            // Amazon's certificate does not cover names with dots.
            None => builder.with_virtual_hosted_style_request(!options.bucket.contains('.')),
        };
        let prefix = if options.prefix.is_empty() { String::new() } else { format!("{}/", options.prefix) };
        Ok(Self { client: builder.clone().build().map_err(|error| error.to_string())?, builder, prefix: prefix.into() })
    }

    fn path(&self, key: &str) -> Path {
        Path::from(format!("{}{key}", self.prefix))
    }

    /// A client that sends the checksum of `content`, which Object Lock requires. More servers accept `Content-MD5` than
    /// `x-amz-checksum-*`, but the library can sign it only as a default header of a client.
    async fn uploader(&self, content: Bytes) -> io::Result<AmazonS3> {
        let checksum = blocking(move || match hash(MessageDigest::md5(), &content) {
            Ok(digest) => Ok(BASE64_STANDARD.encode(digest)),
            // OpenSSL has no MD5 in FIPS mode.
            Err(_) => Ok(BASE64_STANDARD.encode(Md5::digest(&content))),
        });
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", HeaderValue::try_from(checksum.await?).map_err(io::Error::other)?);
        self.builder
            .clone()
            .with_client_options(ClientOptions::new().with_default_headers(headers))
            .build()
            .map_err(failure)
    }
}

#[async_trait]
impl Backend for S3 {
    async fn put(&self, key: &str, content: Bytes) -> io::Result<()> {
        self.uploader(content.clone()).await?.put(&self.path(key), content.into()).await.map(drop).map_err(failure)
    }

    async fn create(&self, key: &str, content: Bytes) -> io::Result<Creation> {
        let client = self.uploader(content.clone()).await?;
        match client.put_opts(&self.path(key), content.into(), PutMode::Create.into()).await.map_err(RequestError::new)
        {
            Ok(_) => Ok(Creation::Created),
            // The library also reports 409 as `AlreadyExists`, although the conflicting put may have failed.
            Err(error) if matches!(error.status, Some(304 | 412)) => Ok(Creation::Exists),
            Err(error) if error.rejects_header() => Ok(Creation::Unsupported),
            Err(error) => Err(error.into()),
        }
    }

    async fn get(&self, key: &str) -> io::Result<Option<Bytes>> {
        match self.client.get(&self.path(key)).await {
            Err(error) if is_missing_key(&error) => Ok(None),
            Err(error @ object_store::Error::PermissionDenied { .. }) => {
                let hint = "reads need s3:GetObject, and on Ceph also s3:ListBucket without a prefix condition";
                let error = failure(error);
                Err(io::Error::new(error.kind(), format!("{error}; {hint}")))
            }
            got => got.map_err(failure)?.bytes().await.map(Some).map_err(failure),
        }
    }

    async fn read_fault(&self, key: &str) -> io::Result<Option<&'static str>> {
        let Err(error) = self.client.get_range(&self.path(key), 0..1).await else { return Ok(None) };
        if is_missing_key(&error) {
            return Ok(Some("is missing"));
        }
        match RequestError::new(error) {
            error if error.is_cold() => Ok(Some(COLD)),
            error if error.status == Some(416) => Ok(Some("is empty")),
            error => Err(error.into()),
        }
    }

    async fn list(&self, folder: &str, after: &str, visit: &mut Visitor<'_>) -> io::Result<()> {
        let folder = self.path(folder);
        let mut listed = match after {
            "" => self.client.list(Some(&folder)),
            after => self.client.list_with_offset(Some(&folder), &self.path(after)),
        };
        while let Some(piece) = listed.try_next().await.map_err(failure)? {
            if let Some(key) = piece.location.as_ref().strip_prefix(&*self.prefix).filter(|key| **key > *after) {
                visit(key, piece.size);
            }
        }
        Ok(())
    }

    async fn folders(&self) -> io::Result<Vec<String>> {
        let listed = self.client.list_with_delimiter(Some(&self.path(""))).await.map_err(failure)?;
        Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    async fn delete(&self, keys: &[String]) -> io::Result<()> {
        for batch in keys.chunks(DELETE_KEYS_MAX) {
            let paths: Vec<_> = batch.iter().map(|key| Ok(self.path(key))).collect();
            let mut deleted = self.client.delete_stream(stream::iter(paths).boxed());
            while let Some(deleted) = deleted.next().await {
                match deleted {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(failure(error)),
                }
            }
        }
        Ok(())
    }
}

fn transport(authorities: Option<PathBuf>) -> Result<Transport, String> {
    let tls = TlsClient::new(&TlsClientFiles { authorities, certificate: None });
    tls.map(Transport::new).map_err(|error| error.to_string())
}

/// The client that fetches the credentials of a role. It trusts the system's CAs, unless the S3 server is also the token
/// service (STS), as with MinIO and Ceph.
fn role_client(mut builder: AmazonS3Builder, s3_endpoint: Option<&str>) -> Result<AmazonS3, String> {
    let sts_endpoint = variable(&["AWS_ENDPOINT_URL_STS"]).map(|url| checked_endpoint("STS", &url)).transpose()?;
    if sts_endpoint.as_deref().zip(s3_endpoint).is_none_or(|(sts, s3)| sts != s3.trim_end_matches('/')) {
        builder = builder.with_http_connector(transport(None)?);
    }
    if let Some(endpoint) = sts_endpoint {
        builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, endpoint);
    }
    builder.build().map_err(|error| error.to_string())
}

/// A missing bucket has the same status as a missing key, but is an outage.
fn is_missing_key(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { source, .. } if !source.to_string().contains(">NoSuchBucket<"))
}

fn failure(error: object_store::Error) -> io::Error {
    RequestError::new(error).into()
}
