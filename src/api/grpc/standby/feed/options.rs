//! The options of a feed.

use std::fmt;

use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::security::basic_authorization;
use crate::support::tls::TlsClient;

/// The options of a feed.
#[derive(Clone, Debug)]
pub struct FeedOptions {
    /// The address of the standby: HOST:PORT, or a URL that begins with `http://` or `https://`.
    pub to: String,
    /// Whether to compare all keys, even if the store knows the position of the standby.
    pub compare_all: bool,
    /// Whether to remove all keys on the standby first. Without this, a standby with keys of another origin is refused.
    pub replace: bool,
    /// The TLS options, if the standby uses TLS.
    pub tls: Option<TlsClient>,
    /// The login at the standby.
    pub login: FeedLogin,
}

/// The login at a standby. The default is none.
#[derive(Clone, Default)]
pub struct FeedLogin(Option<AsciiMetadataValue>);

impl FeedLogin {
    /// A login with a name and a password.
    pub fn new(user: &str, password: &str) -> Self {
        let header = AsciiMetadataValue::try_from(basic_authorization(user, password).as_str());
        Self(header.ok().map(|mut header| {
            header.set_sensitive(true);
            header
        }))
    }

    pub(super) fn is_some(&self) -> bool {
        self.0.is_some()
    }
}

impl fmt::Debug for FeedLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FeedLogin").finish_non_exhaustive()
    }
}

impl Interceptor for FeedLogin {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}
