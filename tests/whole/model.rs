//! What is written. A key has one writer, and each of its writes follows from the key and the number of the write. So
//! that number is all that must be remembered of a key.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use bytes::Bytes;
use fastrand::Rng;
use serde_json::{Value as Json, json};

pub const MIB: usize = 1 << 20;

/// The kind of a key's values. Ranges are sizes in bytes.
#[derive(Clone, Debug)]
pub enum Shape {
    /// Plain objects with one index entry.
    Object(RangeInclusive<usize>),
    Atomix(RangeInclusive<usize>),
    /// Maps whose only field is the register `blob`.
    Register(RangeInclusive<usize>),
    NestedMap,
    /// Sets that get `updates` times `members` members, and are then deleted.
    Set {
        updates: u32,
        members: usize,
        member_bytes: usize,
    },
}

impl Shape {
    pub fn write_bytes_max(&self) -> u64 {
        match self {
            Self::Object(sizes) | Self::Atomix(sizes) | Self::Register(sizes) => *sizes.end() as u64,
            Self::NestedMap => 64 * 1024,
            Self::Set { members, member_bytes, .. } => (members * (member_bytes + 64)) as u64,
        }
    }

    pub fn members_max(&self) -> u64 {
        if let Self::Set { updates, members, .. } = self { u64::from(*updates) * *members as u64 } else { 0 }
    }

    /// Whether a data type can be larger than the 50 MiB of an object in Riak.
    pub fn outgrows_riak(&self) -> bool {
        let updates = if let Self::Set { updates, .. } = self { *updates } else { 1 };
        u64::from(updates) * self.write_bytes_max() > 50 * MIB as u64
    }
}

/// A key after a number of writes.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub shape: &'static Shape,
    pub id: u64,
    pub writes: u32,
}

pub enum Write {
    Delete,
    Put(Bytes),
    Assign(Bytes),
    Add(Vec<Bytes>),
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
    /// The members in their order.
    Set(Vec<Bytes>),
    /// The fields by their names. Sets are sorted.
    Map(Json),
}

// Values are slices of these bytes, which is cheap. They repeat only after far more than a compressor looks at.
const POOL_BYTES: usize = 112 * MIB;
static RANDOM: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = vec![0; POOL_BYTES / 7];
    Rng::with_seed(1).fill(&mut bytes);
    bytes.repeat(7).into()
});
static TEXT: LazyLock<Bytes> = LazyLock::new(|| {
    let (words, mut random) = (["wave ", "tide ", "\"reef\" ", "surf\n", "swell, ", "foam. "], Rng::with_seed(1));
    let text: String = (0..MIB / 4).map(|_| words[random.usize(..words.len())]).collect();
    text.as_bytes()[..MIB].repeat(POOL_BYTES / MIB).into()
});
static ZEROS: LazyLock<Bytes> = LazyLock::new(|| vec![0; POOL_BYTES].into());

/// Both ends are likely, and so is each order of magnitude.
fn size_in(sizes: &RangeInclusive<usize>, random: &mut Rng) -> usize {
    let (least, most) = (*sizes.start(), *sizes.end());
    match random.u8(..8) {
        0 => least,
        1 => most,
        2..5 => random.usize(sizes.clone()),
        _ => ((least as f64 * (most as f64 / least as f64).powf(random.f64())) as usize).clamp(least, most),
    }
}

pub fn name_of(id: u64) -> String {
    format!("{id:016x}")
}

/// The term of an object in the index `group_int`.
pub fn term_of(id: u64) -> u64 {
    id % 1000
}

impl Key {
    pub fn name(self) -> String {
        name_of(self.id)
    }

    pub fn after(self, writes: u32) -> Self {
        Self { writes, ..self }
    }

    /// Whether the values are printable. The others are random or zero bytes.
    pub fn has_text(self) -> bool {
        matches!(self.shape, Shape::NestedMap) || self.id % 4 == 1
    }

    fn bytes(self, size: usize, random: &mut Rng) -> Bytes {
        let pool = [&RANDOM, &TEXT, &RANDOM, &ZEROS][self.id as usize % 4];
        let start = random.usize(..=POOL_BYTES - size);
        pool.slice(start..start + size)
    }

    fn random(self) -> Rng {
        Rng::with_seed(Rng::with_seed(self.id.wrapping_add(self.writes.into())).u64(..))
    }

    pub fn exists(self) -> bool {
        match self.shape {
            Shape::Set { .. } => self.member_count() > 0,
            _ => self.writes == 1 || self.writes > 1 && self.random().u8(..8) >= 2,
        }
    }

    pub fn member_count(self) -> usize {
        match *self.shape {
            Shape::Set { updates, members, .. } => (self.writes % (updates + 1)) as usize * members,
            _ => 0,
        }
    }

    /// Some members of a set, by their ranks. They differ from those that the set had before it was deleted.
    pub fn members(self, ranks: std::ops::Range<usize>) -> Vec<Bytes> {
        let Shape::Set { updates, member_bytes, .. } = *self.shape else { return Vec::new() };
        let life = self.writes / (updates + 1) % 256;
        let rest = self.bytes(member_bytes - 8, &mut self.after(0).random());
        let mut all = Vec::with_capacity(ranks.len() * member_bytes);
        for rank in ranks.clone() {
            all.extend_from_slice(format!("{life:02x}{rank:06x}").as_bytes());
            all.extend_from_slice(&rest);
        }
        let mut all = Bytes::from(all);
        ranks.map(|_| all.split_to(member_bytes)).collect()
    }

    pub fn last_write(self) -> Write {
        if !self.exists() {
            return Write::Delete;
        }
        let mut random = self.random();
        let choice = random.u8(..8);
        match self.shape {
            Shape::Object(sizes) | Shape::Atomix(sizes) => {
                Write::Put(self.bytes(size_in(sizes, &mut random), &mut random))
            }
            Shape::Register(sizes) => Write::Assign(self.bytes(size_in(sizes, &mut random), &mut random)),
            Shape::Set { members, .. } => Write::Add(self.members(self.member_count() - members..self.member_count())),
            Shape::NestedMap
                if choice == 2 && matches!(self.after(self.writes - 1).last_write(), Write::Update { .. }) =>
            {
                Write::RemoveInner
            }
            Shape::NestedMap => {
                // Some maps grow too large for one row.
                let count = if self.id.is_multiple_of(16) { 200 } else { 3 };
                let mut words = std::iter::repeat_with(|| format!("{:032x}", random.u128(..)));
                Write::Update { text: words.by_ref().take(16).collect(), members: words.take(count).collect() }
            }
        }
    }

    pub fn value(self) -> Value {
        if self.member_count() > 0 {
            return Value::Set(self.members(0..self.member_count()));
        }
        let (text, mut members) = match self.last_write() {
            Write::Delete | Write::Add(_) => return Value::Absent,
            Write::Put(bytes) | Write::Assign(bytes) => return Value::Bytes(bytes),
            Write::RemoveInner => {
                return Value::Map(json!({"visits": self.after(self.writes - 1).map()["visits"], "outer": {}}));
            }
            Write::Update { text, members } => (text, members),
        };
        let before = self.after(self.writes - 1).map();
        let earlier = before["outer"]["inner"]["members"].as_array().into_iter().flatten();
        members.extend(earlier.map(|member| member.as_str().unwrap().to_owned()));
        members.sort();
        let visits = before["visits"].as_i64().unwrap_or(0) + 1;
        Value::Map(json!({"visits": visits, "outer": {"inner": {"text": text, "members": members}}}))
    }

    pub fn map(self) -> Json {
        match self.value() {
            Value::Map(map) => map,
            _ => Json::Null,
        }
    }

    pub fn has(self, value: &Value) -> bool {
        // A large set is only built if it can be equal.
        let count = if let Value::Set(members) = value { members.len() } else { 0 };
        count == self.member_count() && *value == self.value()
    }

    /// Whether Cassandra may return its rows in several pages.
    pub fn has_pages(self) -> bool {
        let nested = || self.map()["outer"]["inner"]["members"].as_array().map_or(0, Vec::len);
        match self.shape {
            Shape::NestedMap => nested() >= 100,
            Shape::Set { member_bytes, .. } => self.member_count() * (1 + member_bytes / 8192) >= 100,
            _ => false,
        }
    }

    /// The size of the value. A nested map counts as small.
    pub fn size_bytes(self) -> usize {
        match self.shape {
            Shape::Set { member_bytes, .. } => self.member_count() * member_bytes,
            Shape::NestedMap => 0,
            _ => self.last_write().size_bytes(),
        }
    }
}

impl Write {
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Delete | Self::RemoveInner => 0,
            Self::Put(bytes) | Self::Assign(bytes) => bytes.len(),
            Self::Add(members) => members.len() * members[0].len(),
            Self::Update { text, members } => text.len() + members.iter().map(String::len).sum::<usize>(),
        }
    }

    /// No less than the memory that its rows take in the store.
    pub fn weight_bytes(&self) -> u64 {
        let members = match self {
            Self::Add(members) => members.len(),
            Self::Update { members, .. } => members.len(),
            _ => 0,
        };
        (2 * self.size_bytes() + 256 * (members + 4)) as u64
    }
}

impl std::fmt::Debug for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Absent => f.write_str("not found"),
            Self::Bytes(bytes) => write!(f, "{} bytes with the CRC {:08x}", bytes.len(), crc32fast::hash(bytes)),
            Self::Set(members) => write!(f, "a set of {} members", members.len()),
            Self::Map(map) => write!(f, "{:.500}", map.to_string()),
        }
    }
}
