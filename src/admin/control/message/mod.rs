//! The replies of the control socket, and the encoding of all its messages.

pub(super) mod security;

use serde::{Deserialize, Serialize};

use crate::admin::control::admin::types::bucket_type::{BucketTypeEntry, BucketTypeState};
use crate::admin::control::admin::types::inspection::Inspected;
use crate::admin::control::admin::types::map::{MapPlace, MapValue, StandbyProgress};
use crate::admin::control::admin::types::wire_bytes::WireBytes;
use crate::api::riak::PropsProblem;

/// The longest request, in bytes, not counting the value of a map. A peer that sends more does not use this protocol.
/// Replies have no limit, so that everything stored can be read.
pub const LINE_SIZE_BYTES_MAX: usize = 1024 * 1024;

/// The version of the protocol. It rises when a message changes its meaning, so that a server and a command of
/// different releases refuse each other.
pub(super) const VERSION: u32 = 1;

/// The replies of the server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub enum ControlReply {
    /// The bucket type was created.
    BucketTypeCreated {
        /// Whether no bucket type was active before. Riak prints a warning in this case.
        none_active: bool,
    },
    /// The type is active.
    BucketTypeActivated {
        /// Whether no bucket type was active before. Riak prints a warning in this case.
        none_active: bool,
    },
    /// The type has its new properties.
    BucketTypeUpdated,
    /// The state of a bucket type. As the reply to an activation, it shows why the type is not active.
    BucketTypeStatus {
        state: BucketTypeState,
        /// The names and values of its properties, printed as Erlang terms and sorted by name.
        props: Vec<(String, String)>,
    },
    /// All bucket types except `default`, sorted by name.
    BucketTypeList { types: Vec<BucketTypeEntry> },
    /// The change was refused.
    BucketTypeRefused {
        /// Riak's texts for the reasons, one per line.
        reasons: Vec<String>,
    },
    /// The properties are malformed.
    BucketTypeBadProps {
        /// The fault.
        problem: PropsProblem,
    },
    /// The server is alive.
    Status {
        /// The release that is running.
        version: String,
        /// The number of its process.
        process_id: u32,
        /// The time since its start.
        uptime_ms: u64,
        /// The served protocols, each with its address.
        #[serde(rename = "doors")]
        listeners: Vec<String>,
        /// The number of durable writes since its start.
        writes: u64,
        /// The number of syncs of its log. Each sync makes all writes before it durable.
        syncs: u64,
        /// The figures of its store. Each has a number, and a phrase that follows the number.
        measures: Vec<(String, u64)>,
        /// The metrics, by their names.
        metrics: serde_json::Value,
        /// Why the store takes no writes. It is absent if the store takes writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failure: Option<String>,
        /// Whether only a restart ends the failure.
        #[serde(default)]
        needs_restart: bool,
    },
    /// The state of an object.
    Inspected {
        /// The state.
        found: Inspected,
    },
    /// The value of a key, or the value that was removed. It is absent if there was no such key.
    MapValue { value: Option<MapValue> },
    /// A key of a map has a new value.
    MapPut { version: u64 },
    /// The progress of a standby.
    MapBackup { progress: StandbyProgress },
    /// The output of a command of `ombak security`. A long text comes in several replies.
    Security {
        text: String,
        /// Whether this is the end of the text.
        is_last: bool,
        /// Whether the command was refused.
        is_refused: bool,
        /// A warning for the administrator, in one line.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        warning: Option<String>,
    },
    /// The request was malformed or has failed.
    Failed {
        /// The reason, in one line.
        reason: String,
    },
}

impl ControlReply {
    pub(super) fn failed(reason: impl ToString) -> Self {
        Self::Failed { reason: reason.to_string() }
    }

    /// The reason, if this reply refuses its request.
    pub(super) fn refusal(&self) -> Option<String> {
        match self {
            Self::Failed { reason } | Self::Security { text: reason, is_refused: true, .. } => Some(reason.clone()),
            Self::BucketTypeRefused { reasons } => Some(reasons.join("; ")),
            Self::BucketTypeBadProps { problem } => Some(problem.to_string()),
            Self::BucketTypeStatus { state: BucketTypeState::Undefined, .. } => Some("no such bucket type".to_owned()),
            _ => None,
        }
    }
}

/// The reply with the result of a request. A failure has the same form as in [`ControlReply`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub(crate) enum CallReply<T> {
    Done { result: T },
    Failed { reason: String },
}

/// The name and the health of a server.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeState {
    /// Its name, printed as an atom of Erlang.
    pub(crate) node: String,
    /// Why it is not ready for requests, if so.
    pub(crate) problem: Option<String>,
    /// Whether the server has not opened its store yet.
    #[serde(default)]
    pub(crate) is_starting: bool,
}

/// Some keys of all Atomix maps.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MapKeyPage {
    pub(crate) keys: Vec<MapPlace>,
    pub(crate) next: Option<(u32, WireBytes)>,
}

/// The envelope of every message.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Envelope<T> {
    pub(super) version: u32,
    pub(super) body: T,
}

/// The version alone. It is decoded first, because the body of another release may have another form.
#[derive(Deserialize)]
struct VersionOnly {
    version: u32,
}

/// Encodes a message as one line, without the line end.
pub(super) fn encode<T: Serialize>(body: &T) -> Result<Vec<u8>, serde_json::Error> {
    serde_json::to_vec(&Envelope { version: VERSION, body })
}

/// Whether a line begins like an encoded change of an Atomix map, the only request that may be long.
pub(super) fn is_map_change(line: &[u8]) -> bool {
    line.starts_with(format!(r#"{{"version":{VERSION},"body":{{"request":"map_change""#).as_bytes())
}

/// Decodes the message in a line. The error is one line too.
pub(super) fn decode<T: for<'de> Deserialize<'de>>(line: &[u8]) -> Result<T, String> {
    let VersionOnly { version } = serde_json::from_slice(line).map_err(|e| e.to_string())?;
    if version != VERSION {
        return Err(format!("control protocol version {version} is not supported: expected version {VERSION}"));
    }
    let envelope: Envelope<T> = serde_json::from_slice(line).map_err(|e| e.to_string())?;
    Ok(envelope.body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::control::ControlRequest;

    /// The commands of the previous release send these.
    #[test]
    fn released_requests_keep_their_bytes() {
        let lines = include_str!("../../../../tests/vectors/control_requests.jsonl").lines();
        for line in lines {
            assert_eq!(
                encode(&decode::<ControlRequest>(line.as_bytes()).expect(line)).unwrap(),
                line.as_bytes(),
                "{line}"
            );
        }
    }

    #[test]
    fn what_is_no_request_says_why() {
        for (line, part) in [
            ("", "EOF"),
            ("{", "EOF"),
            ("\u{0}\u{1}", "expected value"),
            ("{}", "missing field `version`"),
            (r#"{"version":2,"body":{"anything":1}}"#, "version 2 is not supported"),
            (r#"{"version":1}"#, "missing field `body`"),
            (r#"{"version":1,"body":{"request":"format_disk"}}"#, "unknown variant `format_disk`"),
            (r#"{"version":1,"body":{"request":"bucket_type_status","name":"a","force":1}}"#, "unknown field `force`"),
            (r#"{"version":1,"body":{"request":"bucket_type_status"}}"#, "missing field `name`"),
        ] {
            let reason = decode::<ControlRequest>(line.as_bytes()).err().unwrap();
            assert!(reason.contains(part), "{line}: {reason}");
        }
    }
}
