//! The model of the soak test. A key has one writer, and each of its writes follows from the key and the number of the
//! write. So that number is all that must be remembered of a key.

use std::sync::LazyLock;

use bytes::Bytes;
use fastrand::Rng;
use serde_json::{Value as Json, json};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Family {
    /// Objects that are too large to share a row with their metadata.
    Large,
    Small,
    Atomix,
    Maps,
    PythonMaps,
}

/// A key after a number of writes.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub family: Family,
    pub id: u64,
    pub writes: u32,
}

pub enum Write {
    Delete,
    Put(Bytes),
    /// Adds 1 to the counter `visits`. In the map `inner` of the map `outer`, it assigns `text` and adds to `members`.
    Update {
        text: String,
        members: Vec<String>,
    },
    /// Removes the map `inner`.
    RemoveInner,
}

#[derive(PartialEq)]
pub enum Value {
    Absent,
    Bytes(Bytes),
    /// The fields by their names. Sets are sorted.
    Map(Json),
}

/// Values are slices of these random bytes, which is cheap. They are far more than a compressor looks at.
static RANDOM: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = vec![0; 16 << 20];
    Rng::with_seed(1).fill(&mut bytes);
    bytes.into()
});

impl Key {
    pub fn name(self) -> String {
        format!("{:016x}", self.id)
    }

    pub fn after(self, writes: u32) -> Self {
        Self { writes, ..self }
    }

    pub fn last_write(self) -> Write {
        let mut random = Rng::with_seed(Rng::with_seed(self.id.wrapping_add(self.writes.into())).u64(..));
        let choice = random.u8(..8);
        if self.writes == 0 || self.writes > 1 && choice < 2 {
            return Write::Delete;
        }
        let size = match self.family {
            Family::Atomix if random.bool() => random.usize(8..4000),
            Family::Small => random.usize(8..4000),
            Family::Large | Family::Atomix => random.usize(5000..1_200_000),
            _ if choice == 2 && matches!(self.after(self.writes - 1).last_write(), Write::Update { .. }) => {
                return Write::RemoveInner;
            }
            Family::Maps | Family::PythonMaps => {
                // Some maps grow too large for one row.
                let count = if self.id.is_multiple_of(16) { 200 } else { 3 };
                let mut words = std::iter::repeat_with(|| format!("{:032x}", random.u128(..)));
                return Write::Update { text: words.by_ref().take(16).collect(), members: words.take(count).collect() };
            }
        };
        let start = random.usize(..RANDOM.len() - size);
        Write::Put(RANDOM.slice(start..start + size))
    }

    pub fn value(self) -> Value {
        let (text, mut members) = match self.last_write() {
            Write::Delete => return Value::Absent,
            Write::Put(bytes) => return Value::Bytes(bytes),
            Write::RemoveInner => {
                return Value::Map(json!({"visits": self.map_before()["visits"], "outer": {}}));
            }
            Write::Update { text, members } => (text, members),
        };
        let before = self.map_before();
        let earlier = before["outer"]["inner"]["members"].as_array().into_iter().flatten();
        members.extend(earlier.map(|member| member.as_str().unwrap().to_owned()));
        members.sort();
        let visits = before["visits"].as_i64().unwrap_or(0) + 1;
        Value::Map(json!({"visits": visits, "outer": {"inner": {"text": text, "members": members}}}))
    }

    fn map_before(self) -> Json {
        match self.after(self.writes - 1).value() {
            Value::Map(map) => map,
            _ => Json::Null,
        }
    }
}

impl Write {
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Delete | Self::RemoveInner => 0,
            Self::Put(bytes) => bytes.len(),
            Self::Update { text, members } => text.len() + members.iter().map(String::len).sum::<usize>(),
        }
    }
}

impl std::fmt::Debug for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Absent => f.write_str("not found"),
            Self::Bytes(bytes) => write!(f, "{} bytes with the CRC {:08x}", bytes.len(), crc32fast::hash(bytes)),
            Self::Map(map) => write!(f, "{map}"),
        }
    }
}
