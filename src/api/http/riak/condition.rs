//! Checks the conditions of a request, and words their failure.

use std::time::{Duration, UNIX_EPOCH};

use super::error::HttpRefusal;
use super::parameter::Replicas;
use crate::api::http::guarantees::{conditions, idempotency_key};
use crate::api::http::request::Head;
use crate::domain::precondition::{Unmet, Version};
use crate::engine::Guarantees;

/// The current state of a resource.
pub(super) type Found = Version;

/// Checks the conditions. `found` is `None` if the resource does not exist.
pub(super) fn check(head: &Head, found: Option<&Found>) -> Result<(), HttpRefusal> {
    conditions(head).check(found).map_err(|unmet| match unmet {
        Unmet::Matches(version) if head.is_read() => HttpRefusal::NotModified(version.tag),
        other => other.into(),
    })
}

/// What any write can ask for, besides conditions.
pub(super) fn of_write(head: &Head, replicas: Replicas, names_object: bool) -> Result<Guarantees, HttpRefusal> {
    let idempotency_key =
        idempotency_key(head, names_object).map_err(|error| HttpRefusal::malformed(format!("{error}\n")))?;
    Ok(Guarantees { idempotency_key, sync_on_write: replicas.sync_on_write, ..Guarantees::default() })
}

/// The refusal of a write.
impl From<Unmet> for HttpRefusal {
    fn from(unmet: Unmet) -> Self {
        match unmet {
            Unmet::Changed
            | Unmet::Matches(_)
            | Unmet::Condition(_)
            | Unmet::DottedName(_)
            | Unmet::ForeignContext
            | Unmet::EditedExpiry
            | Unmet::OtherTtl => Self::Precondition,
            Unmet::Stale => Self::Stale,
            Unmet::Unchanged(version) => Self::NotModified(version.tag),
            Unmet::Missing(vclock) => Self::NotFound(vclock),
        }
    }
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
            Err(HttpRefusal::NotModified(_)) => 304,
            Err(HttpRefusal::Precondition) => 412,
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
