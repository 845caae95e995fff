//! A refusal that is stored under an idempotency key, so that every attempt with that key is refused in the same way.
//!
//! It takes the place of the request's fingerprint. An earlier release sees a key that another request has used.

use super::datatype::condition::{CONDITIONS_MAX, Conditions};
use super::idempotency::Fingerprint;
use super::precondition::{Unmet, Version};

/// Why the stored data did not allow a write.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Reason {
    /// The position of the condition in `require`.
    Condition(u8),
    Changed,
    Exists,
    Stale,
    OtherTtl,
    Invalid,
    NotPresent,
    OverLimit,
    Conflict,
    WrongType,
    Duplicate,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct FinalRefusal {
    /// The position of the refused write in its transaction. It is 255 for a whole transaction, and 0 for a single write.
    pub(crate) entry: u8,
    pub(crate) reason: Reason,
}

impl Reason {
    /// Returns `None` if the write counts as a success.
    pub(crate) fn of(unmet: &Unmet) -> Option<Self> {
        Some(match unmet {
            Unmet::Condition(failed) => Self::Condition(failed.index as u8),
            Unmet::Changed => Self::Changed,
            Unmet::Matches(_) | Unmet::Unchanged(_) => Self::Exists,
            Unmet::Stale => Self::Stale,
            Unmet::OtherTtl => Self::OtherTtl,
            Unmet::DottedName(_) | Unmet::ForeignContext | Unmet::EditedExpiry => Self::Invalid,
            Unmet::Missing(_) => return None,
        })
    }

    /// The condition that failed, if this is one. `conditions` are those of the refused write.
    pub(crate) fn unmet(self, conditions: &Conditions) -> Option<Unmet> {
        match self {
            Self::Condition(index) => conditions.failed(index.into()).map(Unmet::Condition),
            Self::Changed => Some(Unmet::Changed),
            Self::Exists => Some(Unmet::Matches(Version::default())),
            Self::Stale => Some(Unmet::Stale),
            Self::OtherTtl => Some(Unmet::OtherTtl),
            Self::Invalid | Self::NotPresent | Self::OverLimit | Self::Conflict | Self::WrongType | Self::Duplicate => {
                None
            }
        }
    }

    /// These numbers are stored.
    fn number(self) -> u8 {
        match self {
            Self::Condition(index) => index,
            Self::Changed => 128,
            Self::Exists => 129,
            Self::Stale => 130,
            Self::OtherTtl => 131,
            Self::Invalid => 132,
            Self::NotPresent => 133,
            Self::OverLimit => 134,
            Self::Conflict => 135,
            Self::WrongType => 136,
            Self::Duplicate => 137,
        }
    }

    fn from_number(number: u8) -> Self {
        use Reason::{
            Changed, Condition, Conflict, Duplicate, Exists, Invalid, NotPresent, OtherTtl, OverLimit, Stale, WrongType,
        };
        let known = [Changed, Exists, Stale, OtherTtl, Invalid, NotPresent, OverLimit, WrongType, Duplicate];
        match known.into_iter().find(|reason| reason.number() == number) {
            Some(reason) => reason,
            None if usize::from(number) < CONDITIONS_MAX => Condition(number),
            None => Conflict,
        }
    }
}

impl FinalRefusal {
    /// The value to store for a request with this fingerprint.
    pub(crate) fn fingerprint(self, of_request: u64) -> u64 {
        prefix(of_request) | u64::from(u16::from_be_bytes([self.entry, self.reason.number()]))
    }

    /// Returns `None` if the stored value is not a refusal of this request.
    pub(crate) fn decode(stored: u64, of_request: u64) -> Option<Self> {
        let [entry, reason] = u16::try_from(stored ^ prefix(of_request)).ok()?.to_be_bytes();
        Some(Self { entry, reason: Reason::from_number(reason) })
    }
}

/// The upper 48 bits of a stored refusal. They are never all zero.
fn prefix(of_request: u64) -> u64 {
    (Fingerprint::new().bytes(b"refusal").number(of_request).finish() | 1) << 16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_recognized_only_for_its_request() {
        for number in (0..100).chain(128..=137) {
            let refusal = FinalRefusal { entry: 99, reason: Reason::from_number(number) };
            assert_eq!(refusal.reason.number(), number);
            assert_eq!(FinalRefusal::decode(refusal.fingerprint(7), 7), Some(refusal));
            assert_eq!(FinalRefusal::decode(refusal.fingerprint(7), 8), None);
        }
        assert_eq!(FinalRefusal::decode(7, 7), None);
    }
}
