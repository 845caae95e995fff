//! The types of configuration values that are not plain numbers, strings or booleans.

use std::fmt;

use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::support::units::parse_duration_in;

/// The value that switches a listener off, in place of its address.
pub(crate) const OFF: &str = "off";

/// How long the tombstone of a deleted object is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "NumberOrText")]
pub enum DeleteMode {
    /// The tombstone is removed after a delay, unless the object was written again meanwhile.
    After {
        /// The delay. It begins when the server notices the tombstone.
        delay_ms: u32,
    },
    /// The tombstone is removed at once.
    Immediate,
    /// The tombstone stays forever.
    Keep,
}

/// A quorum, in the form of Riak's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "NumberOrText")]
pub enum Replicas {
    /// This number.
    Number(u32),
    /// One replica.
    One,
    /// More than half of the replicas.
    Quorum,
    /// All replicas.
    All,
}

/// Where objects are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StoreKind {
    /// In the data directory.
    Embedded,
    /// In a cluster of Cassandra or ScyllaDB.
    Cassandra,
}

/// The datacenters of a cluster whose servers may write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WritingDatacenters {
    /// One datacenter.
    Single,
    /// All. Each write waits for all of them.
    Each,
    /// All. Each write waits only for the datacenter of its server.
    Local,
}

/// Where the conditions of a put hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConditionScope {
    /// Among the puts of one server.
    Server,
    /// Among the puts of all servers.
    Cluster,
}

/// Reads an entry of `cassandra_keyspaces_by_n_val`, such as `5=ombak_n5`.
pub(crate) fn keyspace_by_n_val(entry: &str) -> Option<(u32, &str)> {
    let (n_val, keyspace) = entry.split_once('=')?;
    Some((n_val.trim().parse().ok().filter(|n_val| *n_val > 0)?, keyspace.trim()))
}

/// When a write is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Durability {
    /// When the write is on disk.
    Fsync,
    /// At once. The write is on disk some time later.
    Relaxed {
        /// The longest time until the write is on disk.
        interval_ms: u32,
    },
}

/// The accepted layouts of the message `MapOp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MapOpLayout {
    /// Both. The server detects the one that each connection uses.
    Auto,
    /// Only the layout of released clients.
    Released,
    /// Only the layout that published protocol pages show.
    Preview,
}

/// How new passwords are hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PasswordHash {
    /// As in Riak.
    Pbkdf2,
    /// With an algorithm that needs much memory, which makes guessing expensive.
    Argon2id,
}

/// The form of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Plain text, for people.
    Text,
    /// One JSON object in each line.
    Json,
}

impl fmt::Display for Durability {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fsync => out.write_str("fsync"),
            Self::Relaxed { interval_ms } => write!(out, "relaxed:{interval_ms}"),
        }
    }
}

impl From<Durability> for String {
    fn from(durability: Durability) -> Self {
        durability.to_string()
    }
}

impl TryFrom<String> for Durability {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let relaxed = |ms: &str| milliseconds(ms).filter(|ms| *ms > 0).map(|interval_ms| Self::Relaxed { interval_ms });
        match &text[..] {
            "fsync" => Ok(Self::Fsync),
            other => other.strip_prefix("relaxed:").and_then(relaxed).ok_or_else(|| {
                format!(
                    "`{other}` is not a valid durability mode: use \"fsync\" or \"relaxed:MS\", where MS is a \
                     duration above 0, such as 100 or 1s"
                )
            }),
        }
    }
}

fn milliseconds(text: &str) -> Option<u32> {
    parse_duration_in(text, "ms").ok()?.try_into().ok()
}

impl Serialize for DeleteMode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::After { delay_ms } => serializer.serialize_u32(*delay_ms),
            Self::Immediate => serializer.serialize_str("immediate"),
            Self::Keep => serializer.serialize_str("keep"),
        }
    }
}

/// A value that may be a number or a string.
#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrText {
    Number(i64),
    Text(String),
}

impl NumberOrText {
    /// The value as a number, also from a string.
    fn number(&self) -> Option<u32> {
        match self {
            Self::Number(number) => u32::try_from(*number).ok(),
            Self::Text(text) => text.parse().ok(),
        }
    }

    fn text(&self) -> &str {
        match self {
            Self::Number(_) => "",
            Self::Text(text) => text,
        }
    }
}

impl TryFrom<NumberOrText> for DeleteMode {
    type Error = String;

    fn try_from(value: NumberOrText) -> Result<Self, String> {
        match (value.number().or_else(|| milliseconds(value.text())), value.text()) {
            (Some(delay_ms), _) => Ok(Self::After { delay_ms }),
            (_, "immediate") => Ok(Self::Immediate),
            (_, "keep") => Ok(Self::Keep),
            _ => Err(format!("must be a duration up to {} ms, \"immediate\" or \"keep\"", u32::MAX)),
        }
    }
}

impl TryFrom<NumberOrText> for Replicas {
    type Error = String;

    fn try_from(value: NumberOrText) -> Result<Self, String> {
        match (value.number(), value.text()) {
            (Some(number), _) => Ok(Self::Number(number)),
            (_, "one") => Ok(Self::One),
            (_, "quorum") => Ok(Self::Quorum),
            (_, "all") => Ok(Self::All),
            _ => Err("must be a number of replicas, \"one\", \"quorum\" or \"all\"".to_owned()),
        }
    }
}

impl Serialize for Replicas {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Number(number) => serializer.serialize_u32(*number),
            Self::One => serializer.serialize_str("one"),
            Self::Quorum => serializer.serialize_str("quorum"),
            Self::All => serializer.serialize_str("all"),
        }
    }
}

pub(super) fn deserialize_addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    deserializer.deserialize_any(AddressesVisitor)
}

struct AddressesVisitor;

impl<'de> Visitor<'de> for AddressesVisitor {
    type Value = Vec<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a comma-separated string")
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Vec<String>, E> {
        Ok(split_addresses(value))
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut seq: A) -> Result<Vec<String>, A::Error> {
        let mut addresses = Vec::new();
        while let Some(value) = seq.next_element::<String>()? {
            addresses.extend(split_addresses(&value));
        }
        Ok(addresses)
    }
}

fn split_addresses(value: &str) -> Vec<String> {
    if value.trim().is_empty() {
        return Vec::new();
    }
    value.split(',').map(|part| part.trim().to_owned()).collect()
}
