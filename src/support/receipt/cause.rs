//! The causes of failures that [`StoreError`](super::StoreError) has no variant for.
//!
//! Programs may match all its variants, so it gets no new ones. A cause travels as a `StoreError::Failed` whose reason
//! has a fixed form. Only this file knows these forms.

use std::fmt::{self, Display};
use std::str::FromStr;

use crate::support::telemetry::request::Severity;

/// Generates [`Cause`], its text and the parser of that text from one table. A text alternates between literals and
/// fields, and starts and ends with a literal.
macro_rules! causes {
    ($(
        $(#[$doc:meta])*
        $name:ident $({ $($field:ident: $type:ty),* })? => $class:expr, $severity:ident,
        $start:literal $($shown:ident $after:literal)*;
    )*) => {
        /// Why a request has failed, although nothing is wrong with the store.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Cause {
            $($(#[$doc])* $name $({ $($field: $type),* })?,)*
        }

        impl Cause {
            pub(super) fn encode(self) -> String {
                match self {
                    $(Self::$name { $($shown),* } => [$start, $(&$shown.to_string(), $after),*].concat(),)*
                }
            }

            pub(super) fn decode(reason: &str) -> Option<Self> {
                None$(.or_else(|| {
                    let rest = reason.strip_prefix($start)?;
                    $(let ($shown, rest) = parse_until(rest, $after)?;)*
                    rest.is_empty().then_some(Self::$name { $($shown),* })
                }))*
            }

            #[expect(unused_variables, reason = "most classes do not depend on a field")]
            pub(super) fn class(self) -> ErrorClass {
                use ErrorClass::*;
                match self {
                    $(Self::$name { $($shown),* } => $class,)*
                }
            }

            pub(super) fn severity(self) -> Severity {
                match self {
                    $(Self::$name { .. } => Severity::$severity,)*
                }
            }
        }
    };
}

causes! {
    /// Too few primaries were there, or too few replicas have succeeded because others have failed.
    Shortfall { quorum: QuorumName, wanted: u32, had: u32 } =>
        if matches!(quorum, QuorumName::W | QuorumName::Dw) { Uncertain } else { Unavailable }, Known,
        "" quorum " is not met, replicas: " had " of " wanted "";
    /// A write adds a name of more than so many bytes, and such names have used up their memory.
    LongNames { bytes_max: usize } => OverLimit, Limit,
        "nothing was written, because keys, field names, members and index terms of more than " bytes_max
        " bytes have used up their memory: delete some, or raise store_memory_bytes_max";
    /// Other answers have held the memory that a read needs for too long.
    NoMemory => Unavailable, Limit,
        "other large answers hold all memory for answers: read it again later, or raise buffered_bytes_max";
    /// The server follows an archive.
    Standby => Unavailable, Known, "this server is a standby, and takes no writes until `ombak promote`";
    /// A standby of the server's archive was promoted.
    Replaced => Unavailable, Known, "this server takes no writes, because its standby was promoted";
    /// A client has not asked for a standby's old data.
    StaleStandby => Unavailable, Known,
        "this server is a standby, and takes no writes until `ombak promote`. Its data may be out of date, so it \
        serves reads only with standby_stale_reads = true, or over HTTP with `Cache-Control: max-stale`";
    /// The same for a former primary.
    StaleFormerPrimary => Unavailable, Known,
        "this server takes no writes, because its standby was promoted. Its data is out of date, so it serves reads \
        only with standby_stale_reads = true, or over HTTP with `Cache-Control: max-stale`";
    /// The idempotency key of a write was used for another one.
    KeyReused => KeyReused, None, "this idempotency key was used for another request to this object";
    /// An earlier attempt with the same idempotency key got a final refusal, whose details were not stored.
    RefusedBefore { fault: RefusedFor } => match fault {
        RefusedFor::Invalid => Invalid,
        RefusedFor::OverLimit => OverLimit,
        RefusedFor::NotPresent | RefusedFor::Conflict => Conflict,
    }, None,
        "nothing was written, because an earlier attempt with this idempotency key was refused as final: it " fault "";
    /// The store cannot change or read several objects atomically.
    NoTransactions => Conflict, None,
        "transactions and atomic reads need the embedded store, so nothing was done. With Cassandra, keep related \
        values in one map, or send the writes with stop_on_failure, an idempotency key and final=true";
    /// The writes of a transaction together exceed the limits of one update.
    LargeTransaction { elements_max: usize } => OverLimit, None,
        "nothing was written, because the transaction is too large: all its writes together are limited to "
        elements_max " members, fields and metadata entries (update_elements_max), and their names are limited by \
        update_names_bytes_max";
    /// A transaction would change too much stored data.
    ManyRows { bytes_max: usize } => OverLimit, None,
        "nothing was written, because the transaction would add, change or remove more than " bytes_max
        " bytes of stored rows: split it, or write its large objects separately";
    /// A standby is replacing its objects one by one.
    Resyncing => Unavailable, Known,
        "this standby is recovering from a gap in the archive, so its objects are from different times: try again \
        when `ombak status` reports no problem";
    /// It was used during the backup from which the store was restored.
    KeyInDoubt => Conflict, None,
        "this idempotency key was used during the backup that was restored, which may lack its write: read the object";
    /// The store has as many idempotency keys as it may.
    TooManyKeys => Unavailable, Limit,
        "nothing was written, because there are too many idempotency keys: try again later, or raise \
        idempotency_keys_max";
    /// The request needs a quorum of every datacenter.
    DatacenterUnreachable => Unavailable, Known,
        "nothing was written, because this request needs every datacenter and one is unreachable";
    /// A write could not claim its object in time, or used its claim to resolve an earlier write.
    NotClaimed => Unavailable, Known,
        "nothing was written, because the object could not be locked in time: try again";
    /// A stored map is too large to be compared with its replacement.
    MapTooLarge => OverLimit, Limit,
        "nothing was written, because the stored map is too large to be replaced: change it with updates, or delete \
        it first";
    /// A context does not identify all cells that its client was shown, so a remove would miss some.
    IncompleteContext => Conflict, Known,
        "nothing was written, because the context is from a datacenter that had not caught up with this object, and \
        does not identify all the data to remove: read again later, or send no context";
    /// The outcome of a change to users or grants is unknown.
    ChangeInDoubt => Uncertain, Known,
        "the change may or may not have been applied, because the database did not respond in time: check the \
        current settings before you repeat it";
    /// The request depends on whether an object has expired.
    WrongClock => Unavailable, Known,
        "objects that can expire are unavailable, because the server's clock has jumped or is out of sync: try again \
        later, or use another server";
    /// A write has an invalid value in the field that `expire_at_field` names.
    InvalidDeadline { mistake: DeadlineMistake } => Invalid, None,
        "nothing was written, because the deadline in the bucket's expire_at_field " mistake
        ": send Unix seconds, or an RFC 3339 time with an offset, such as 2030-01-31T12:00:00Z";
}

/// What a store error means for the client. Each HTTP API has one status for each class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    Invalid,
    KeyReused,
    Conflict,
    OverLimit,
    /// The same request may succeed later.
    Unavailable,
    /// The write may have been applied. With every other class, nothing was written.
    Uncertain,
}

/// Parses the text before `end`, and also returns the text after `end`. An empty `end` means the end of the text.
fn parse_until<'a, T: FromStr>(text: &'a str, end: &str) -> Option<(T, &'a str)> {
    let (field, rest) = if end.is_empty() { (text, "") } else { text.split_once(end)? };
    Some((field.parse().ok()?, rest))
}

/// Generates an enum whose variants appear in the text of a cause.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $text:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum $name { $($variant),* }

        impl Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(match self { $(Self::$variant => $text),* })
            }
        }

        impl FromStr for $name {
            type Err = ();

            fn from_str(text: &str) -> Result<Self, ()> {
                match text { $($text => Ok(Self::$variant),)* _ => Err(()) }
            }
        }
    };
}

words! {
    /// What an invalid deadline looks like.
    DeadlineMistake {
        Milliseconds = "looks like milliseconds",
        Duration = "looks like a duration",
        Unset = "is before September 2001 and so looks like an unset time",
        Other = "is not a valid time",
    }
}

words! {
    /// What was wrong with a refused write.
    RefusedFor {
        Invalid = "was invalid for the stored object",
        NotPresent = "removed a member or field that did not exist",
        OverLimit = "made the object exceed a limit",
        Conflict = "conflicted with the stored object",
    }
}

words! {
    /// The quorums of Riak's requests.
    QuorumName { R = "r", Pr = "pr", W = "w", Dw = "dw", Pw = "pw" }
}
