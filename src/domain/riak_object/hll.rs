//! Riak's HyperLogLogs.

use super::error::StateError;
use super::terms::{Terms, malformed};
use crate::domain::hll::{Form, PRECISIONS, Registers, STORED_RANK_MAX, Sketch};

/// The ranks of all registers. Their number is a power of two.
#[derive(Debug)]
pub(super) struct Ranks(Vec<u8>);

impl Ranks {
    pub(super) fn parse(terms: &mut Terms) -> Result<Self, StateError> {
        terms.tuple(3)?;
        terms.word("hyper")?;
        let Some(precision) = u8::try_from(terms.number::<u128>()?).ok().filter(|it| PRECISIONS.contains(it)) else {
            return malformed("the HyperLogLog precision is not between 4 and 16");
        };
        terms.tuple(2)?;
        terms.word("hyper_binary")?;
        terms.tuple(5)?;
        let mut ranks = vec![0; 1 << precision];
        // Both forms have a list of registers, and some numbers behind it.
        let numbers = match &terms.atom()?[..] {
            b"buffer" => 3,
            b"dense" => {
                let Some(dense) = Registers::from_packed(precision, Form::Dense, terms.binary()?) else {
                    return malformed("the HyperLogLog registers do not match the precision");
                };
                dense.for_each(|index, rank| ranks[index] = rank);
                2
            }
            _ => return malformed("the HyperLogLog registers have an unknown encoding"),
        };
        terms.list(|terms| {
            terms.tuple(2)?;
            let (index, rank): (u128, u128) = (terms.number()?, terms.number()?);
            let register = usize::try_from(index).ok().and_then(|index| ranks.get_mut(index));
            match (register, u8::try_from(rank)) {
                (Some(register), Ok(rank)) if rank <= STORED_RANK_MAX => *register = rank.max(*register),
                _ => return malformed("the HyperLogLog registers do not match the precision"),
            }
            Ok(())
        })?;
        (0..numbers).try_for_each(|_| terms.number::<u128>().map(drop))?;
        Ok(Self(ranks))
    }

    /// Riak merges at the lower precision. It keeps the low bits of each index, and the rank as it is.
    pub(super) fn merge(self, other: Self) -> Self {
        let (mut fewer, more) = if self.0.len() <= other.0.len() { (self.0, other.0) } else { (other.0, self.0) };
        for part in more.chunks(fewer.len()) {
            fewer.iter_mut().zip(part).for_each(|(rank, other)| *rank = (*rank).max(*other));
        }
        Self(fewer)
    }

    pub(super) fn registers(&self) -> Registers {
        Sketch::of_ranks(&self.0).pack()
    }
}
