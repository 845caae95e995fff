//! Interprets the errors of S3, and detects bad responses that the library would accept or not explain.

use std::error::Error;
use std::io::{self, ErrorKind};

use hyper::http::response::Parts;
use object_store::RetryError;

pub(super) const COLD: &str = "is in cold storage: exclude the archive from the bucket's lifecycle transitions, and \
    move its objects back to a storage class that can be read directly";

/// A response that a retry would not change.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unusable {
    #[error("the bucket is in the region {0}: set archive_s3_region to it, and check archive_s3_endpoint")]
    WrongRegion(String),
    #[error("the server redirects to {0}: set archive_s3_endpoint and archive_s3_region to the bucket's location")]
    Redirect(String),
    #[error("the server truncated a listing without a continuation token: an archive requires ListObjectsV2")]
    TruncatedListing,
}

pub(super) fn check_response(head: &Parts, body: &[u8], is_listing: bool) -> Result<(), Unusable> {
    if matches!(head.status.as_u16(), 301 | 302 | 307 | 308) {
        let header = |name: &str| head.headers.get(name)?.to_str().ok();
        // The query is omitted because it can contain a token.
        let location = header("location").and_then(|url| url.split('?').next());
        return Err(match (location, header("x-amz-bucket-region")) {
            (None, Some(region)) => Unusable::WrongRegion(region.to_owned()),
            _ => Unusable::Redirect(location.unwrap_or("another endpoint").to_owned()),
        });
    }
    if is_listing {
        let page = String::from_utf8_lossy(body);
        if element(&page, "IsTruncated") == Some("true")
            && element(&page, "NextContinuationToken").is_none_or(str::is_empty)
        {
            return Err(Unusable::TruncatedListing);
        }
    }
    Ok(())
}

/// The text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}

/// A failed request.
pub(super) struct RequestError {
    /// The HTTP status, if there was a response.
    pub(super) status: Option<u16>,
    is_unusable: bool,
    /// The root cause. The outer errors only repeat the request.
    text: String,
}

impl RequestError {
    pub(super) fn new(error: object_store::Error) -> Self {
        let causes = || std::iter::successors(Some(&error as &(dyn Error + 'static)), |&error| error.source());
        Self {
            status: causes().find_map(|cause| cause.downcast_ref::<RetryError>()?.status()).map(u16::from),
            is_unusable: causes().any(|cause| cause.is::<Unusable>()),
            text: causes().last().map(ToString::to_string).unwrap_or_default(),
        }
    }

    fn code(&self) -> Option<&str> {
        element(&self.text, "Code")
    }

    pub(super) fn is_cold(&self) -> bool {
        self.code() == Some("InvalidObjectState")
    }

    /// Whether the server does not implement a header. Status 400 alone can also be a timeout or an expired token.
    pub(super) fn rejects_header(&self) -> bool {
        self.status == Some(501)
            || matches!(self.code(), Some("NotImplemented" | "NotSupported" | "InvalidArgument" | "InvalidRequest"))
    }
}

impl From<RequestError> for io::Error {
    fn from(error: RequestError) -> Self {
        let kind = match error.status {
            _ if error.is_unusable || error.is_cold() => ErrorKind::Unsupported,
            Some(408 | 429) => ErrorKind::Other,
            Some(400..500) => ErrorKind::PermissionDenied,
            _ => ErrorKind::Other,
        };
        let reason = match (error.code(), element(&error.text, "Message")) {
            (Some(code), _) if error.is_cold() => format!("{code}: the object {COLD}"),
            (Some(code), Some(message)) => format!("{code}: {message}"),
            (Some(code), None) => code.to_owned(),
            (None, _) => error.text.clone(),
        };
        Self::new(kind, reason)
    }
}
