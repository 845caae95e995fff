//! The reasons for which the server refuses a request to any API.

use bytes::Bytes;
use hyper::StatusCode;
use thiserror::Error;

#[derive(Debug, Error)]
pub(super) enum HttpError {
    #[error("This Host header is not allowed: add the host name to http_hosts.")]
    Misdirected,
    #[error("Requests from this origin are not allowed: add the origin to http_allowed_origins.")]
    Stranger,
    #[error("The URL and headers are larger than {bytes_max} bytes: see http_header_size_bytes_max.")]
    HeadTooLarge { bytes_max: usize },
    #[error("The body is larger than {bytes_max} bytes.")]
    BodyTooLarge { bytes_max: usize },
    #[error("The body did not arrive in time.")]
    BodyTimeout,
    #[error("The body cannot be read: {0}.")]
    Body(hyper::Error),
    #[error("The body does not match the Content-MD5 header.")]
    Checksum,
    #[error("The JSON is in UTF-16: send it in UTF-8.")]
    Utf16,
}

impl HttpError {
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::Misdirected => StatusCode::MISDIRECTED_REQUEST,
            Self::Stranger => StatusCode::FORBIDDEN,
            Self::HeadTooLarge { .. } => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::BodyTooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::Body(_) | Self::Checksum | Self::Utf16 => StatusCode::BAD_REQUEST,
        }
    }
}

/// Refuses a body that is too large for bucket properties or the options of an index.
pub(super) fn within_settings_limit(body: Bytes) -> Result<Bytes, HttpError> {
    const BYTES_MAX: usize = 2 * 1024 * 1024;
    if body.len() > BYTES_MAX { Err(HttpError::BodyTooLarge { bytes_max: BYTES_MAX }) } else { Ok(body) }
}
