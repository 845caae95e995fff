//! Quorums: how many replicas a request needs, and the checks that Riak makes of them (`riak-behaviour.md#quorums`).

use thiserror::Error;

/// A number of replicas, as the protocol writes it. Four numbers near the top of the range are symbols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum(pub u32);

impl Quorum {
    /// One replica.
    pub const ONE: Self = Self(4_294_967_294);
    /// More than half of them.
    pub const QUORUM: Self = Self(4_294_967_293);
    /// All of them.
    pub const ALL: Self = Self(4_294_967_292);
    /// The number in the bucket's properties. A bucket property cannot have this value itself.
    pub const DEFAULT: Self = Self(4_294_967_291);

    /// How many replicas this means if there are `n_val`; `None` for [`DEFAULT`](Self::DEFAULT).
    pub fn replicas(self, n_val: u32) -> Option<u32> {
        match self {
            Self::ONE => Some(1),
            Self::QUORUM => Some(n_val / 2 + 1),
            Self::ALL => Some(n_val),
            Self::DEFAULT => None,
            Self(number) => Some(number),
        }
    }

    /// The name of the symbol, if this is one.
    pub fn symbol(self) -> Option<&'static str> {
        match self {
            Self::ONE => Some("one"),
            Self::QUORUM => Some("quorum"),
            Self::ALL => Some("all"),
            Self::DEFAULT => Some("default"),
            _ => None,
        }
    }
}

/// How many of an object's replicas must take part in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    /// How many must take part.
    pub wanted: u32,
    /// How many there are.
    pub replicas: u32,
}

impl Level {
    /// The level at which more than half of the replicas take part.
    pub fn majority(replicas: u32) -> Self {
        Self { wanted: replicas / 2 + 1, replicas }
    }

    /// This level, or a majority of the replicas if that is more.
    pub fn at_least_majority(self) -> Self {
        Self { wanted: self.wanted.max(self.replicas / 2 + 1), ..self }
    }

    /// The lowest level that meets several quorums. Each is given as the request's value and the bucket's. The latter
    /// counts if the request has none.
    pub fn meeting<const COUNT: usize>(replicas: u32, quorums: [(Option<Quorum>, Quorum); COUNT]) -> Self {
        let of = |(requested, bucket)| wanted(replicas, requested, bucket).unwrap_or_default();
        Self { wanted: quorums.into_iter().map(of).max().unwrap_or_default().min(replicas), replicas }
    }
}

/// A quorum that cannot be met. A single store answers like one node that holds all replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum QuorumError {
    /// The request wants more replicas than there are, or an impossible `n_val`.
    #[error("{{n_val_violation,{0}}}")]
    NVal(u32),
    /// A read wants replies from more distinct nodes than there are.
    #[error("{{insufficient_nodes,{have},need,{want}}}")]
    InsufficientNodes {
        /// How many nodes could reply.
        have: u32,
        /// How many nodes are wanted.
        want: u32,
    },
    /// A write wants acknowledgements from more distinct nodes than there are. Nothing was written.
    #[error("{{node_confirms_val_unsatisfied,{want},1}}")]
    NodeConfirms {
        /// How many nodes are wanted.
        want: u32,
    },
}

/// The number of replicas for a request. It is that of the bucket, or a smaller one if the request has one.
///
/// # Errors
/// [`QuorumError::NVal`] when the request asks for more, or for none.
pub(crate) fn effective_n_val(bucket_n_val: u32, requested: Option<u32>) -> Result<u32, QuorumError> {
    match requested {
        None => Ok(bucket_n_val),
        Some(n_val) if (1..=bucket_n_val).contains(&n_val) => Ok(n_val),
        Some(n_val) => Err(QuorumError::NVal(n_val)),
    }
}

/// How many replicas are wanted: by the request, or else by the bucket.
fn wanted(n_val: u32, requested: Option<Quorum>, bucket: Quorum) -> Option<u32> {
    requested.and_then(|quorum| quorum.replicas(n_val)).or_else(|| bucket.replicas(n_val))
}

/// Checks one quorum. The bucket's value counts if the request has none.
///
/// # Errors
/// [`QuorumError::NVal`] when more replicas are wanted than there are.
pub(crate) fn check(n_val: u32, requested: Option<Quorum>, bucket: Quorum) -> Result<(), QuorumError> {
    match wanted(n_val, requested, bucket) {
        Some(replicas) if replicas > n_val => Err(QuorumError::NVal(n_val)),
        _ => Ok(()),
    }
}

/// Checks how many distinct nodes must reply to a read. This server is a single node.
///
/// # Errors
/// [`QuorumError::InsufficientNodes`].
pub(crate) fn check_read_confirms(wanted: u32) -> Result<(), QuorumError> {
    match wanted {
        want @ 2.. => Err(QuorumError::InsufficientNodes { have: 1, want }),
        _ => Ok(()),
    }
}

/// Checks how many distinct nodes must acknowledge a write. This server is a single node.
///
/// # Errors
/// [`QuorumError::NodeConfirms`], or [`QuorumError::NVal`] when more nodes are wanted than there are replicas.
pub(crate) fn check_write_confirms(n_val: u32, requested: Option<Quorum>, bucket: Quorum) -> Result<(), QuorumError> {
    match wanted(n_val, requested, bucket) {
        Some(want) if want > n_val => Err(QuorumError::NVal(n_val)),
        Some(want @ 2..) => Err(QuorumError::NodeConfirms { want }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbols_count_replicas_of_the_effective_n() {
        assert_eq!(Quorum::QUORUM.replicas(3), Some(2));
        assert_eq!(Quorum::QUORUM.replicas(4), Some(3));
        assert_eq!(Quorum::ALL.replicas(1), Some(1));
        assert_eq!(Quorum(4_294_967_295).replicas(3), Some(4_294_967_295));
    }

    #[test]
    fn more_than_n_is_a_violation_and_names_n() {
        assert_eq!(check(3, Some(Quorum(4)), Quorum::QUORUM), Err(QuorumError::NVal(3)));
        assert_eq!(check(3, Some(Quorum::ALL), Quorum::QUORUM), Ok(()));
        assert_eq!(check(1, None, Quorum(3)), Err(QuorumError::NVal(1)));
        assert_eq!(check(3, Some(Quorum::DEFAULT), Quorum(3)), Ok(()));
    }

    #[test]
    fn a_level_meets_the_greatest_of_its_quorums() {
        let level = |quorums| Level::meeting(5, quorums);
        assert_eq!(level([(None, Quorum::QUORUM), (Some(Quorum(1)), Quorum::ALL)]), Level::majority(5));
        assert_eq!(level([(Some(Quorum::DEFAULT), Quorum(4)), (None, Quorum(0))]).wanted, 4);
        assert_eq!(level([(None, Quorum::DEFAULT), (Some(Quorum(9)), Quorum(0))]), Level { wanted: 5, replicas: 5 });
    }

    #[test]
    fn n_val_must_be_between_one_and_the_buckets() {
        assert_eq!(effective_n_val(3, Some(0)), Err(QuorumError::NVal(0)));
        assert_eq!(effective_n_val(3, Some(4)), Err(QuorumError::NVal(4)));
        assert_eq!(effective_n_val(3, Some(1)), Ok(1));
    }

    #[test]
    fn one_node_confirms_and_no_second() {
        let none = Quorum(0);
        assert_eq!(check_read_confirms(1), Ok(()));
        assert_eq!(check_read_confirms(2), Err(QuorumError::InsufficientNodes { have: 1, want: 2 }));
        assert_eq!(check_write_confirms(3, Some(Quorum(2)), none), Err(QuorumError::NodeConfirms { want: 2 }));
        assert_eq!(check_write_confirms(3, Some(Quorum(4)), none), Err(QuorumError::NVal(3)));
        assert_eq!(check_write_confirms(3, None, Quorum::QUORUM), Err(QuorumError::NodeConfirms { want: 2 }));
        assert_eq!(check_write_confirms(3, Some(Quorum(1)), Quorum::QUORUM), Ok(()));
    }
}
