//! Protects the server from web pages of other origins. Any page in a browser can send requests to a server on the same
//! machine or network. So requests from pages of other origins are refused. Requests for unknown host names are
//! refused too, because somebody else may have made such a name refer to this server.

use std::net::IpAddr;

use hyper::header::{HeaderName, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode, Uri};

use super::error::HttpError;
use super::request::Head;
use super::response::{self, Response};
use crate::support::telemetry::refused;

/// Allows every origin or host in the lists of the configuration.
const ANY: &str = "*";

/// Exceptions to this protection.
#[derive(Clone, Debug, Default)]
pub(super) struct Guests {
    /// Other origins whose pages may send requests, such as `https://example.org`. `*` allows all.
    pub(super) origins: Vec<String>,
    /// Names with dots, without a port, by which the server may be addressed. `*` allows all.
    pub(super) hosts: Vec<String>,
    pub(super) is_secure: bool,
}

/// An origin: scheme, host and port.
#[derive(Debug, PartialEq, Eq)]
struct Origin {
    is_secure: bool,
    host: String,
    port: u16,
}

impl Origin {
    fn new(is_secure: bool, authority: &Authority) -> Self {
        let port = authority.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        Self { is_secure, host: authority.host().to_ascii_lowercase(), port }
    }

    /// The origin of an absolute URL. `None` if the URL is not absolute.
    fn of(url: &str) -> Option<Self> {
        let url: Uri = url.parse().ok()?;
        let is_secure = match url.scheme_str()? {
            "http" => false,
            "https" => true,
            _ => return None,
        };
        Some(Self::new(is_secure, url.authority()?))
    }
}

/// Whether a URL is only a path, and so names no other origin.
fn is_path(url: &str) -> bool {
    url.is_empty() || url.starts_with('/') && !url.starts_with("//")
}

/// The host and port in the request.
fn authority(head: &Head) -> Option<Authority> {
    match head.text("host") {
        Some(host) => host.parse().ok(),
        None => head.uri.authority().cloned(),
    }
}

/// Browsers hide the response from the page, so its developer can only find the reason in the log. `url` is the page's
/// origin or URL. Its path and query may contain secrets, and are not logged.
fn log_refused(head: &Head, url: Option<&str>) {
    let origin = url.and_then(Origin::of).map(|Origin { is_secure, host, port }| {
        format!("{}://{}:{port}", if is_secure { "https" } else { "http" }, refused::shortened(&host))
    });
    let reason = format!("the origin {} is not in http_allowed_origins", origin.as_deref().unwrap_or("null"));
    refused::connection(head.caller.protocol.name(), head.caller.peer, &reason);
}

impl Guests {
    /// Checks that the request has a name of this server.
    ///
    /// # Errors
    /// When it has a name that may belong to somebody else.
    pub(super) fn check_host(&self, head: &Head) -> Result<(), HttpError> {
        let Some(named) = head.text("host").or_else(|| Some(head.uri.host()?.into())) else { return Ok(()) };
        let authority = authority(head);
        let host = authority.as_ref().map_or(&*named, Authority::host).trim_matches(['[', ']']);
        let is_own = host.parse::<IpAddr>().is_ok() || !host.trim_end_matches('.').contains('.');
        let is_listed = || self.hosts.iter().any(|listed| listed == ANY || listed.eq_ignore_ascii_case(host));
        if is_own || is_listed() { Ok(()) } else { Err(HttpError::Misdirected) }
    }

    /// Checks that the request does not come from a page of another origin.
    pub(super) fn check_origin(&self, head: &Head) -> Result<(), HttpError> {
        let header = |name: &str| head.headers.get(name).map(|value| value.to_str().unwrap_or("null"));
        let own = authority(head).map(|authority| Origin::new(self.is_secure, &authority));
        let is_own = |origin: &str| Origin::of(origin).is_some_and(|origin| Some(origin) == own);
        let is_welcome = |origin: &str| is_own(origin) || self.has_listed(origin);
        let from = match (header("origin"), header("referer")) {
            (_, Some(referer)) if !referer.is_empty() && referer.parse::<Uri>().is_err() => Some(referer),
            (Some(origin), _) => Some(origin),
            (None, referer) => referer.filter(|referer| !is_path(referer)),
        };
        let is_stranger = from.is_some_and(|from| !is_welcome(from))
            // Another site may have redirected a page of this server to this request.
            || header("sec-fetch-site") == Some("cross-site") && !self.has_listed(from.unwrap_or_default());
        if is_stranger {
            log_refused(head, from);
            return Err(HttpError::Stranger);
        }
        Ok(())
    }

    /// Whether an origin is in the list. `url` is this origin, or the URL of one of its pages.
    fn has_listed(&self, url: &str) -> bool {
        self.origins.iter().any(|listed| listed == ANY) || self.has_named(url)
    }

    /// Like [`Self::has_listed`], but ignores `*`.
    fn has_named(&self, url: &str) -> bool {
        Origin::of(url)
            .is_some_and(|origin| self.origins.iter().any(|listed| Origin::of(listed).as_ref() == Some(&origin)))
    }

    /// The answer to a preflight request, in which a browser asks whether a page of a listed origin may send a request.
    pub(super) fn preflight(&self, head: &Head) -> Option<Response> {
        let method = head.headers.get("access-control-request-method").filter(|_| head.method == Method::OPTIONS)?;
        if self.listed_origin(head).is_none() {
            // The browser will not send the request itself, so it never reaches `check_origin`.
            log_refused(head, head.text("origin").as_deref());
            return None;
        }
        let mut response = response::empty(StatusCode::NO_CONTENT);
        let headers = response.headers_mut();
        headers.insert("access-control-allow-methods", method.clone());
        if let Some(names) = head.headers.get("access-control-request-headers") {
            headers.insert("access-control-allow-headers", names.clone());
        }
        if head.headers.contains_key("access-control-request-private-network") {
            headers.insert("access-control-allow-private-network", HeaderValue::from_static("true"));
        }
        Some(response)
    }

    /// Allows the page to read the answer and the `exposed` headers, if its origin is listed.
    pub(super) fn admit(&self, head: &Head, exposed: &'static str, response: &mut Response) {
        let Some(origin) = self.listed_origin(head) else { return };
        let headers = response.headers_mut();
        headers.insert("access-control-allow-origin", origin.clone());
        // An `EventSource` cannot set headers, so it depends on the browser's stored login. It only sends GET.
        // Allowing this for `*` would let any website read data as the logged-in user.
        let is_get = match head.method {
            Method::OPTIONS => head.headers.get("access-control-request-method").is_some_and(|method| method == "GET"),
            _ => head.method == Method::GET,
        };
        if is_get && origin.to_str().is_ok_and(|origin| self.has_named(origin)) {
            headers.insert("access-control-allow-credentials", HeaderValue::from_static("true"));
        }
        headers.insert("access-control-expose-headers", HeaderValue::from_static(exposed));
        headers.append(HeaderName::from_static("vary"), HeaderValue::from_static("Origin"));
    }

    fn listed_origin<'a>(&self, head: &'a Head) -> Option<&'a HeaderValue> {
        let origin = head.headers.get("origin")?;
        origin.to_str().is_ok_and(|origin| self.has_listed(origin)).then_some(origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(headers: &[(&'static str, &'static str)]) -> Head {
        Head::of("GET", "/buckets/b/keys/k", headers)
    }

    fn guests(origins: &[&str]) -> Guests {
        let origins = origins.iter().map(|&origin| origin.to_owned()).collect();
        Guests { origins, hosts: vec!["riak.example".into()], is_secure: false }
    }

    #[test]
    fn pages_of_other_origins_are_strangers() {
        let own = ("host", "localhost:8098");
        for (header, is_welcome) in [
            (("origin", "http://localhost:8098"), true),
            (("origin", "http://LOCALHOST:8098"), true),
            (("origin", "https://localhost:8098"), false),
            (("origin", "http://localhost:3000"), false),
            (("origin", "http://evil.example"), false),
            (("origin", "null"), false),
            (("origin", ""), false),
            (("referer", "http://localhost:8098/page?x"), true),
            (("referer", "http://localhost/page"), false),
            (("referer", "http://evil.example:8098/"), false),
            (("referer", ""), true),
            (("referer", "/page"), true),
            (("sec-fetch-site", "cross-site"), false),
            (("sec-fetch-site", "same-origin"), true),
            (("sec-fetch-site", "none"), true),
            (("user-agent", "curl"), true),
        ] {
            let head = head(&[own, header]);
            assert_eq!(guests(&[]).check_origin(&head).is_ok(), is_welcome, "{header:?}");
            assert!(guests(&["*"]).check_origin(&head).is_ok(), "{header:?}");
        }
    }

    #[test]
    fn pages_of_listed_origins_may_ask_and_read() {
        let guests = guests(&["https://app.example"]);
        let page = head(&[("host", "x"), ("origin", "https://app.example"), ("sec-fetch-site", "cross-site")]);
        assert!(guests.check_origin(&page).is_ok());
        let sent_here = head(&[("host", "x"), ("referer", "http://x/page"), ("sec-fetch-site", "cross-site")]);
        assert!(guests.check_origin(&sent_here).is_err());
        let mut answer = response::empty(StatusCode::OK);
        guests.admit(&page, "ETag", &mut answer);
        assert_eq!(answer.headers()["access-control-allow-origin"], "https://app.example");
        let mut answer = response::empty(StatusCode::OK);
        guests.admit(&head(&[("host", "x"), ("origin", "https://evil.example")]), "ETag", &mut answer);
        assert!(answer.headers().is_empty());
    }

    #[test]
    fn a_name_that_strangers_can_have_is_not_this_server() {
        for (host, is_own) in [
            ("127.0.0.1:8098", true),
            ("[::1]:8098", true),
            ("[::1]", true),
            ("localhost:8098", true),
            ("localhost.", true),
            ("x", true),
            ("riak.example:8098", true),
            ("RIAK.example", true),
            ("evil.example", false),
            ("evil.example.:8098", false),
            ("127.0.0.1.evil.example", false),
            ("evil.example:x", false),
        ] {
            assert_eq!(guests(&[]).check_host(&head(&[("host", host)])).is_ok(), is_own, "{host}");
        }
        assert!(guests(&[]).check_host(&head(&[])).is_ok());
        let open = Guests { hosts: vec![ANY.into()], ..guests(&[]) };
        assert!(open.check_host(&head(&[("host", "evil.example")])).is_ok());
    }
}
