//! The token that lets a client read the metrics.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use subtle::ConstantTimeEq;

use super::request::Head;
use crate::security::strip_scheme;
use crate::support::telemetry::task::spawn_blocking;
use crate::support::text_file;

/// The least length of a token. Nobody can guess a random token of this length.
const TOKEN_BYTES_MIN: usize = 16;

/// The file with the token. It is read for each request, so a new token is valid at once.
#[derive(Clone, Debug)]
pub struct MetricsToken(Arc<PathBuf>);

impl MetricsToken {
    /// Checks that the file holds a token.
    ///
    /// # Errors
    /// When the file cannot be read, or the token is too short to be a secret.
    pub fn new(path: PathBuf) -> io::Result<Self> {
        read(&path)?;
        Ok(Self(Arc::new(path)))
    }

    /// Whether the header `Authorization` of a request has the token.
    pub(super) async fn is_in(&self, head: &Head) -> bool {
        let header = head.headers.get("authorization").map(|header| header.as_bytes());
        let Some(given) = header.and_then(|header| strip_scheme(header, "Bearer")) else { return false };
        let path = self.0.clone();
        match spawn_blocking("reading the metrics token", move || read(&path)).await {
            Ok(Ok(token)) if token.as_bytes().ct_eq(given).into() => true,
            Ok(Ok(_)) => {
                head.caller.log_refused(&"the request's token does not match the token in metrics_token_file");
                false
            }
            Ok(Err(error)) => {
                tracing::error!(%error, path = %self.0.display(),
                    "cannot use metrics_token_file; all tokens are rejected"
                );
                false
            }
            Err(_) => false,
        }
    }
}

fn read(path: &Path) -> io::Result<String> {
    let text = text_file::read(path)?;
    let mut lines = text.trim().lines();
    let token = lines.next().unwrap_or_default().trim();
    // A comment or a title would be a token that others can guess.
    if lines.next().is_some() && (token.starts_with(['#', '-']) || token.contains(char::is_whitespace)) {
        return Err(io::Error::other("the token must be in the first line, without a comment above it"));
    }
    if token.len() < TOKEN_BYTES_MIN {
        return Err(io::Error::other(format!("the token must be at least {TOKEN_BYTES_MIN} characters long")));
    }
    Ok(token.to_owned())
}
