//! The causes of failures that [`StoreError`](super::StoreError) has no variant for.
//!
//! Programs may match all its variants, so it gets no new ones. A cause travels as a `StoreError::Failed` whose reason
//! has a fixed form. Only this file knows these forms.

use crate::support::telemetry::request::Severity;

/// Why a request has failed, although nothing is wrong with the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Too few primaries were there, or too few replicas have succeeded because others have failed.
    Shortfall { quorum: QuorumName, wanted: u32, had: u32 },
    /// A write adds a name of more than so many bytes, and such names have used up their memory.
    LongNames { bytes_max: usize },
    /// Other answers have held the memory that a read needs for too long.
    NoMemory,
    /// The server follows an archive.
    Standby,
    /// A standby of the server's archive was promoted.
    Replaced,
    /// The idempotency key of a write was used for another one.
    KeyReused,
    /// It was used during the backup from which the store was restored.
    KeyInDoubt,
    /// The store has as many idempotency keys as it may.
    TooManyKeys,
    /// The request needs a quorum of every datacenter.
    DatacenterUnreachable,
    /// A conditional write could not claim its object in time, or used its claim to resolve an earlier write.
    NotClaimed,
    /// A stored map is too large to be compared with its replacement.
    MapTooLarge,
}

/// The quorums of Riak's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuorumName {
    R,
    Pr,
    W,
    Dw,
    Pw,
}

impl QuorumName {
    pub(super) const ALL: [Self; 5] = [Self::R, Self::Pr, Self::W, Self::Dw, Self::Pw];

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::R => "r",
            Self::Pr => "pr",
            Self::W => "w",
            Self::Dw => "dw",
            Self::Pw => "pw",
        }
    }
}

const SHORTFALL: [&str; 2] = [" is not met, replicas: ", " of "];
const LONG_NAMES: [&str; 2] = [
    "nothing was written, because keys, field names, members and index terms of more than ",
    " bytes have used up their memory: delete some, or raise store_memory_bytes_max",
];
const NO_MEMORY: &str =
    "other large answers hold all memory for answers: read it again later, or raise buffered_bytes_max";
const STANDBY: &str = "this server is a standby, and takes no writes until `ombak promote`";
const REPLACED: &str = "this server takes no writes, because its standby was promoted";
const KEY_REUSED: &str = "this idempotency key was used for another request to this object";
const KEY_IN_DOUBT: &str =
    "this idempotency key was used during the backup that was restored, which may lack its write: read the object";
const TOO_MANY_KEYS: &str =
    "nothing was written, because there are too many idempotency keys: try again later, or raise idempotency_keys_max";
const DATACENTER_UNREACHABLE: &str =
    "nothing was written, because this request needs every datacenter and one is unreachable";
const NOT_CLAIMED: &str =
    "nothing was written, because the object could not be locked for this conditional write in time: try again";
const MAP_TOO_LARGE: &str = "nothing was written, because the stored map is too large to be replaced: change it \
    with updates, or delete it first";

impl Cause {
    pub(super) fn decode(reason: &str) -> Option<Self> {
        match reason {
            NO_MEMORY => return Some(Self::NoMemory),
            STANDBY => return Some(Self::Standby),
            REPLACED => return Some(Self::Replaced),
            KEY_REUSED => return Some(Self::KeyReused),
            KEY_IN_DOUBT => return Some(Self::KeyInDoubt),
            TOO_MANY_KEYS => return Some(Self::TooManyKeys),
            DATACENTER_UNREACHABLE => return Some(Self::DatacenterUnreachable),
            NOT_CLAIMED => return Some(Self::NotClaimed),
            MAP_TOO_LARGE => return Some(Self::MapTooLarge),
            _ => {}
        }
        if let Some(rest) = reason.strip_prefix(LONG_NAMES[0]) {
            return Some(Self::LongNames { bytes_max: rest.strip_suffix(LONG_NAMES[1])?.parse().ok()? });
        }
        let (name, counts) = reason.split_once(SHORTFALL[0])?;
        let quorum = QuorumName::ALL.into_iter().find(|quorum| quorum.text() == name)?;
        let (had, wanted) = counts.split_once(SHORTFALL[1])?;
        Some(Self::Shortfall { quorum, wanted: wanted.parse().ok()?, had: had.parse().ok()? })
    }

    pub(super) fn encode(self) -> String {
        match self {
            Self::Shortfall { quorum, wanted, had } => {
                format!("{}{}{had}{}{wanted}", quorum.text(), SHORTFALL[0], SHORTFALL[1])
            }
            Self::LongNames { bytes_max } => format!("{}{bytes_max}{}", LONG_NAMES[0], LONG_NAMES[1]),
            Self::NoMemory => NO_MEMORY.to_owned(),
            Self::Standby => STANDBY.to_owned(),
            Self::Replaced => REPLACED.to_owned(),
            Self::KeyReused => KEY_REUSED.to_owned(),
            Self::KeyInDoubt => KEY_IN_DOUBT.to_owned(),
            Self::TooManyKeys => TOO_MANY_KEYS.to_owned(),
            Self::DatacenterUnreachable => DATACENTER_UNREACHABLE.to_owned(),
            Self::NotClaimed => NOT_CLAIMED.to_owned(),
            Self::MapTooLarge => MAP_TOO_LARGE.to_owned(),
        }
    }

    /// Whether it is certain that nothing was written because of it.
    pub(super) fn is_certain(self) -> bool {
        !matches!(self, Self::Shortfall { quorum: QuorumName::W | QuorumName::Dw, .. })
    }

    pub(super) fn severity(self) -> Severity {
        match self {
            Self::Shortfall { .. }
            | Self::Standby
            | Self::Replaced
            | Self::DatacenterUnreachable
            | Self::NotClaimed => Severity::Known,
            Self::LongNames { .. } | Self::NoMemory | Self::TooManyKeys | Self::MapTooLarge => Severity::Limit,
            Self::KeyReused | Self::KeyInDoubt => Severity::None,
        }
    }
}
