//! Reads the conditions of a request from `If-Match` and similar headers, and words their failure.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::error::Refusal;
use crate::domain::precondition::{Preconditions, Tags, Unmet, Version};
use crate::http::request::Head;

/// The current state of a resource.
pub(super) type Found = Version;

pub(super) fn of(head: &Head) -> Preconditions {
    Preconditions {
        if_match: tags(head, "if-match"),
        if_unmodified_since: date(head, "if-unmodified-since"),
        if_none_match: tags(head, "if-none-match"),
        if_modified_since: date(head, "if-modified-since").filter(|since| UNIX_EPOCH + *since <= SystemTime::now()),
    }
}

/// Checks the conditions. `found` is `None` if the resource does not exist.
pub(super) fn check(head: &Head, found: Option<&Found>) -> Result<(), Refusal> {
    of(head).check(found).map_err(|unmet| match unmet {
        Unmet::Matches(version) if head.is_read() => Refusal::NotModified(version.tag),
        other => other.into(),
    })
}

/// The refusal of a write.
impl From<Unmet> for Refusal {
    fn from(unmet: Unmet) -> Self {
        match unmet {
            Unmet::Changed | Unmet::Matches(_) => Self::Precondition,
            Unmet::Stale => Self::Stale,
            Unmet::Unchanged(version) => Self::NotModified(version.tag),
            Unmet::Missing(vclock) => Self::NotFound(vclock),
        }
    }
}

/// The quoted tags in a header. Everything between them is ignored.
fn tags(head: &Head, name: &str) -> Option<Tags> {
    let value = head.header(name)?;
    let quoted = value.split(|byte| *byte == b'"').skip(1).step_by(2).map(Bytes::copy_from_slice);
    Some(if *value == *b"*" { Tags::Any } else { Tags::OneOf(quoted.collect()) })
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

    fn checked(method: &str, header: (&str, &str), exists: bool) -> u16 {
        let head = Head::of(method, "/", &[header]);
        let found = Found { tag: Some("t".into()), modified: Some(Duration::from_millis(1_420_070_400_900)) };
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
