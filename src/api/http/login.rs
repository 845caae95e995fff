//! The login of a request, for every API.

use super::request::Head;
use crate::security::{Access, Credentials, Logins, parse_authorization, strip_scheme};

/// The value of `WWW-Authenticate`.
pub(super) const CHALLENGE: &str = "Basic realm=\"Riak\"";

/// Why a client is not logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoLogin {
    /// Logins need TLS.
    Insecure,
    /// It has sent no login, or a wrong one.
    Refused,
}

/// Logs a client in by its header `Authorization`.
pub(super) async fn log_in(logins: &Logins, is_secure: bool, head: &Head) -> Result<Access, NoLogin> {
    if !is_secure {
        head.caller.log_plain_text();
        return Err(NoLogin::Insecure);
    }
    let header = head.headers.get("authorization").ok_or(NoLogin::Refused)?.as_bytes();
    let Some((user, password)) = strip_scheme(header, "Basic").and_then(|_| parse_authorization(header)) else {
        head.caller.log_refused(&"the Authorization header does not contain valid Basic credentials");
        return Err(NoLogin::Refused);
    };
    let credentials = Credentials::new(user, password, head.caller.peer, None);
    let access = logins.log_in_request(credentials, &head.headers).await.ok_or(NoLogin::Refused)?;
    head.login.get_or_init(|| access.clone());
    Ok(access)
}
