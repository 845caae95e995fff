//! The requests and replies of the control socket, and their encoding.

pub(super) mod security;

use serde::{Deserialize, Serialize};

use self::security::SecurityWords;
use crate::admin::types::bucket_type::{BucketTypeEntry, BucketTypeState};
use crate::admin::types::inspection::{Inspected, Inspection};
use crate::admin::types::map::{MapChange, MapPlace, MapValue, StandbyProgress, StandbyRequest};
use crate::riak::PropsProblem;

/// The longest request, in bytes, not counting the value of a map. A peer that sends more does not use this protocol.
/// Replies have no limit, so that everything stored can be read.
pub const LINE_SIZE_BYTES_MAX: usize = 1024 * 1024;

/// The version of the protocol. It rises when a message changes its meaning, so that a server and a command of
/// different releases refuse each other.
pub(super) const VERSION: u32 = 1;

/// The requests to a running server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case", deny_unknown_fields)]
pub enum ControlRequest {
    /// Creates a bucket type, or replaces one that is not active yet.
    BucketTypeCreate {
        /// Its name.
        name: String,
        /// `{"props":{…}}` as the user has typed it. If it is absent, all properties have their defaults.
        props_json: Option<String>,
    },
    /// Activates a bucket type, so that clients can use it.
    BucketTypeActivate {
        /// Its name.
        name: String,
    },
    /// Changes the properties of a bucket type.
    BucketTypeUpdate {
        /// Its name.
        name: String,
        /// `{"props":{…}}` as the user has typed it.
        props_json: String,
    },
    /// Reads the state and the properties of a bucket type.
    BucketTypeStatus {
        /// Its name.
        name: String,
    },
    /// Lists all bucket types except `default`.
    BucketTypeList,
    /// Asks whether the server is alive, and for its figures.
    Status,
    /// Reads a key of a map.
    MapGet {
        /// The map and the key.
        place: MapPlace,
    },
    /// Changes a key of a map.
    MapChange {
        /// The map and the key.
        place: MapPlace,
        /// The operation.
        change: MapChange,
    },
    /// Copies all maps to another server, and then every change, as long as the connection lasts. The server sends a
    /// reply whenever there is progress.
    MapBackup {
        /// The standby, and the login for it.
        standby: StandbyRequest,
    },
    /// Reads a part of an object.
    Inspect {
        /// The object and the part.
        inspection: Inspection,
    },
    /// Runs a command of `ombak security`.
    Security {
        /// The command.
        words: SecurityWords,
    },
}

impl ControlRequest {
    /// The names of all requests.
    pub(super) const NAMES: [&str; 11] = [
        "bucket_type_create",
        "bucket_type_activate",
        "bucket_type_update",
        "bucket_type_status",
        "bucket_type_list",
        "status",
        "map_get",
        "map_change",
        "map_backup",
        "inspect",
        "security",
    ];

    /// The name of the request, as it is encoded. It is one of [`NAMES`](Self::NAMES).
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::BucketTypeCreate { .. } => "bucket_type_create",
            Self::BucketTypeActivate { .. } => "bucket_type_activate",
            Self::BucketTypeUpdate { .. } => "bucket_type_update",
            Self::BucketTypeStatus { .. } => "bucket_type_status",
            Self::BucketTypeList => "bucket_type_list",
            Self::Status => "status",
            Self::MapGet { .. } => "map_get",
            Self::MapChange { .. } => "map_change",
            Self::MapBackup { .. } => "map_backup",
            Self::Inspect { .. } => "inspect",
            Self::Security { .. } => "security",
        }
    }
}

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
        /// The state.
        state: BucketTypeState,
        /// The names and values of its properties, printed as Erlang terms and sorted by name.
        props: Vec<(String, String)>,
    },
    /// All bucket types except `default`, sorted by name.
    BucketTypeList {
        /// The types.
        types: Vec<BucketTypeEntry>,
    },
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
        #[serde(default)]
        doors: Vec<String>,
        /// The number of durable writes since its start.
        #[serde(default)]
        writes: u64,
        /// The number of syncs of its log. Each sync makes all writes before it durable.
        #[serde(default)]
        syncs: u64,
        /// The figures of its store. Each has a number, and a phrase that follows the number.
        #[serde(default)]
        measures: Vec<(String, u64)>,
        /// The metrics, by their names.
        #[serde(default)]
        metrics: serde_json::Value,
        /// The reason why the store takes no writes until the server is restarted. It is absent if the store takes
        /// writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failure: Option<String>,
    },
    /// The state of an object.
    Inspected {
        /// The state.
        found: Inspected,
    },
    /// The value of a key, or the value that was removed. It is absent if there was no such key.
    MapValue {
        /// The value.
        value: Option<MapValue>,
    },
    /// A key of a map has a new value.
    MapPut {
        /// Its version.
        version: u64,
    },
    /// The progress of a standby.
    MapBackup {
        /// The progress.
        progress: StandbyProgress,
    },
    /// The output of a command of `ombak security`. A long text comes in several replies.
    Security {
        /// The text.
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

/// Whether a line begins like an encoded [`ControlRequest::MapChange`], the only request that may be long.
pub(super) fn is_map_change(line: &[u8]) -> bool {
    line.starts_with(format!(r#"{{"version":{VERSION},"body":{{"request":"map_change""#).as_bytes())
}

/// Decodes the message in a line. The error is one line too.
pub(super) fn decode<T: for<'de> Deserialize<'de>>(line: &[u8]) -> Result<T, String> {
    let VersionOnly { version } = serde_json::from_slice(line).map_err(|e| e.to_string())?;
    if version != VERSION {
        return Err(format!("control protocol version {version} is not {VERSION}"));
    }
    let envelope: Envelope<T> = serde_json::from_slice(line).map_err(|e| e.to_string())?;
    Ok(envelope.body)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::admin::types::inspection::{InspectedField, Question};
    use crate::admin::types::wire_bytes::WireBytes;
    use crate::control::InspectedKind;

    #[test]
    fn a_request_is_one_line_of_json() {
        let request = ControlRequest::BucketTypeCreate { name: "a\nb".to_owned(), props_json: None };
        let line = encode(&request).unwrap();
        assert_eq!(line, br#"{"version":1,"body":{"request":"bucket_type_create","name":"a\nb","props_json":null}}"#);
        assert_eq!(decode::<ControlRequest>(&line), Ok(request));
    }

    #[test]
    fn every_request_survives_the_round_trip() {
        let name = || "maps".to_owned();
        let props = || r#"{"props":{}}"#.to_owned();
        let bytes = |bytes: &'static [u8]| WireBytes(Bytes::from_static(bytes));
        for request in [
            ControlRequest::BucketTypeCreate { name: name(), props_json: Some(props()) },
            ControlRequest::BucketTypeActivate { name: name() },
            ControlRequest::BucketTypeUpdate { name: name(), props_json: props() },
            ControlRequest::BucketTypeStatus { name: name() },
            ControlRequest::BucketTypeList,
            ControlRequest::Status,
            ControlRequest::Inspect {
                inspection: Inspection {
                    bucket_type: bytes(b"maps"),
                    bucket: bytes(b""),
                    key: bytes(b"\xff\n"),
                    path: vec![InspectedField { name: bytes(b"\0"), kind: InspectedKind::Map }],
                    question: Question::Members { from: Some(bytes(b"m")), limit: 1 },
                },
            },
            ControlRequest::Security { words: SecurityWords::new(vec![name(), props()]) },
        ] {
            let line = encode(&request).unwrap();
            assert!(String::from_utf8_lossy(&line).contains(&format!(r#""request":"{}""#, request.name())));
            assert!(ControlRequest::NAMES.contains(&request.name()));
            assert_eq!(decode::<ControlRequest>(&line), Ok(request));
        }
    }

    #[test]
    fn what_is_no_request_says_why() {
        for (line, part) in [
            ("", "EOF"),
            ("{", "EOF"),
            ("\u{0}\u{1}", "expected value"),
            ("{}", "missing field `version`"),
            (r#"{"version":2,"body":{"anything":1}}"#, "version 2 is not 1"),
            (r#"{"version":1}"#, "missing field `body`"),
            (r#"{"version":1,"body":{"request":"format_disk"}}"#, "unknown variant `format_disk`"),
            (r#"{"version":1,"body":{"request":"bucket_type_status","name":"a","force":1}}"#, "unknown field `force`"),
            (r#"{"version":1,"body":{"request":"bucket_type_status"}}"#, "missing field `name`"),
        ] {
            let reason = decode::<ControlRequest>(line.as_bytes()).unwrap_err();
            assert!(reason.contains(part), "{line}: {reason}");
        }
    }
}
