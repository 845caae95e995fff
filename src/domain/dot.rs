//! Actors, times and dots: they say who made a write, and when.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::base62;

/// The identity of a data directory. It is drawn at random when the directory is made, so that no two writers share
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorId(pub u64);

/// The distance between an actor and its successor, and its multiplicative inverse.
const SUCCESSOR_STEP: u64 = 0x9e37_79b9_7f4a_7c15;
const SUCCESSOR_STEP_INVERSE: u64 = 0xf1de_83e1_9937_733d;
const GENERATIONS_MAX: u64 = 1024;

impl ActorId {
    /// The actor that a directory uses after it has had to replace its actor so many times.
    pub(crate) fn successor(self, generations: u64) -> Self {
        Self(self.0.wrapping_add(generations.wrapping_mul(SUCCESSOR_STEP)))
    }

    /// Whether this is a [successor](Self::successor) of another actor.
    pub(crate) fn succeeds(self, other: Self) -> bool {
        (1..=GENERATIONS_MAX).contains(&self.0.wrapping_sub(other.0).wrapping_mul(SUCCESSOR_STEP_INVERSE))
    }
}

/// The time on an actor's hybrid logical clock, in microseconds since 1970. It rises with every write of the actor
/// (Kulkarni et al., *Logical Physical Clocks*).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    /// A time of the wall clock. One before 1970 is zero.
    pub(crate) fn of(wall: SystemTime) -> Self {
        Self(u64::try_from(wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()).unwrap_or(u64::MAX))
    }

    /// The time just before this one. There is none before zero.
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// The name of one write request. No other request ever has the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The actor that made the write.
    pub actor: ActorId,
    /// The time on that actor's clock.
    pub time: Time,
}

impl Dot {
    /// The vtag of a value that the request wrote: the dot in base 62. Clients tell versions of a value apart by it.
    pub fn vtag(self) -> Bytes {
        let number = u128::from(self.actor.0) << 64 | u128::from(self.time.0);
        base62::encode(number.to_be_bytes()).into()
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}@{}", self.actor.0, self.time.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_generations_succeed_an_actor() {
        let first = ActorId(u64::MAX - 7);
        assert!(first.successor(1).succeeds(first) && first.successor(9).succeeds(first.successor(2)));
        assert!(!first.succeeds(first) && !first.succeeds(first.successor(1)) && !ActorId(2).succeeds(ActorId(1)));
    }

    #[test]
    fn vtags_are_short_and_tell_dots_apart() {
        let tag = |actor, time| Dot { actor: ActorId(actor), time: Time(time) }.vtag();
        assert_ne!(tag(1, 2), tag(2, 1));
        assert_ne!(tag(1, 2), tag(1, 3));
        assert!(tag(u64::MAX, u64::MAX).len() <= 22);
    }
}
