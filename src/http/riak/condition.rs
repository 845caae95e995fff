//! The conditions of a request: `If-Match`, `If-None-Match` and similar headers, in the order of webmachine.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::header::HeaderValue;

use super::error::Refusal;
use crate::http::request::Head;

/// The current state of a resource.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    /// Its entity tag with quotes, if it has one.
    pub(super) tag: Option<HeaderValue>,
    /// The time of its last change since 1970, if it is known.
    pub(super) modified: Option<Duration>,
}

/// The headers with conditions.
const CONDITIONS: [&str; 4] = ["if-match", "if-none-match", "if-unmodified-since", "if-modified-since"];

/// Whether the request has conditions. If so, the resource must be read first.
pub(super) fn are_any(head: &Head) -> bool {
    CONDITIONS.iter().any(|name| head.headers.contains_key(*name))
}

/// Checks the conditions. `found` is `None` if the resource does not exist.
///
/// # Errors
/// When one does not hold.
pub(super) fn check(head: &Head, found: Option<&Found>) -> Result<(), Refusal> {
    let Some(Found { tag, modified }) = found else {
        return if head.headers.contains_key("if-match") { Err(Refusal::Precondition) } else { Ok(()) };
    };
    let is_among =
        |tags: &str| tags == "*" || tag.as_ref().is_some_and(|tag| quoted(tags).any(|one| tag == one.as_str()));
    if head.text("if-match").is_some_and(|tags| !is_among(&tags)) {
        return Err(Refusal::Precondition);
    }
    // Dates in headers have no fractions of a second.
    let modified = modified.map(|modified| Duration::from_secs(modified.as_secs()));
    if let (Some(modified), Some(since)) = (modified, date(head, "if-unmodified-since"))
        && modified > since
    {
        return Err(Refusal::Precondition);
    }
    if head.text("if-none-match").is_some_and(|tags| is_among(&tags)) {
        return Err(if head.is_read() { Refusal::NotModified(tag.clone()) } else { Refusal::Precondition });
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    match (modified, date(head, "if-modified-since")) {
        (Some(modified), Some(since)) if since <= now && modified <= since => Err(Refusal::NotModified(tag.clone())),
        _ => Ok(()),
    }
}

/// The quoted tags in a header. Everything between them is ignored.
fn quoted(tags: &str) -> impl Iterator<Item = String> {
    tags.split('"').skip(1).step_by(2).map(|tag| format!("\"{tag}\""))
}

/// The date in a header. Invalid dates are ignored. The time zone may be missing.
fn date(head: &Head, name: &str) -> Option<Duration> {
    let text = head.text(name)?;
    let date = httpdate::parse_http_date(&text).or_else(|_| httpdate::parse_http_date(&format!("{text} GMT")));
    date.ok()?.duration_since(UNIX_EPOCH).ok()
}

/// A time since 1970 in the format of a header.
pub(super) fn http_date(time: Duration) -> String {
    // The format ends with the year 9999.
    httpdate::fmt_http_date(UNIX_EPOCH + time.min(Duration::from_secs(253_402_300_799)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::door::{Caller, Door};

    fn checked(method: &str, header: (&str, &str), exists: bool) -> u16 {
        let request = hyper::Request::builder().method(method).header(header.0, header.1).body(()).unwrap();
        let head = Head::new(request.into_parts().0, Caller { door: Door::Http, peer: None });
        let found = Found {
            tag: Some(HeaderValue::from_static("\"t\"")),
            modified: Some(Duration::from_millis(1_420_070_400_900)),
        };
        match check(&head, exists.then_some(&found)) {
            Ok(()) => 0,
            Err(Refusal::NotModified(_)) => 304,
            Err(Refusal::Precondition) => 412,
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn conditions_hold_or_not_as_in_webmachine() {
        for (name, value, read, write) in [
            ("if-match", "*", 0, 0),
            ("if-match", "\"x\", \"t\"", 0, 0),
            ("if-match", "\"x\"", 412, 412),
            ("if-none-match", "*", 304, 412),
            ("if-none-match", "W/\"t\"", 304, 412),
            ("if-none-match", "t", 0, 0),
            ("if-none-match", "\"x\"", 0, 0),
            // The object was changed in the first second of 2015.
            ("if-modified-since", "Thu, 01 Jan 2015 00:00:00 GMT", 304, 304),
            ("if-modified-since", "Wednesday, 31-Dec-14 23:59:59 GMT", 0, 0),
            ("if-modified-since", "Fri, 01 Jan 2100 00:00:00 GMT", 0, 0),
            ("if-modified-since", "garbage", 0, 0),
            ("if-unmodified-since", "Wed Dec 31 23:59:59 2014", 412, 412),
            ("if-unmodified-since", "Wed, 31 Dec 2014 23:59:59", 412, 412),
            ("if-unmodified-since", "Thu, 01 Jan 2015 00:00:00 GMT", 0, 0),
        ] {
            assert_eq!(
                (checked("GET", (name, value), true), checked("PUT", (name, value), true)),
                (read, write),
                "{value}"
            );
            let missing = if name == "if-match" { 412 } else { 0 };
            assert_eq!(checked("PUT", (name, value), false), missing, "{value}");
        }
    }
}
