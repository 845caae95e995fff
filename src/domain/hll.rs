//! HyperLogLogs estimate how many distinct elements were added to them (`riak-behaviour.md#hyperloglog`; Flajolet et
//! al., *HyperLogLog*; Heule, Nunkesser, Hall, *HyperLogLog in Practice*).
//!
//! A HyperLogLog of precision p has 2^p registers. The hash of an element selects a register and has a *rank*. The
//! register keeps the greatest rank that it has met. So it changes nothing to add an element twice, and the union of
//! two HyperLogLogs has the greater one of each two registers.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use bytes::Bytes;
use serde::Deserialize;
use sha1::{Digest, Sha1};

use crate::support::sorting::DynSort;

/// The possible precisions. There is a table for each.
pub(crate) const PRECISIONS: RangeInclusive<u8> = 4..=16;

/// How registers are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Each register that is not zero takes three bytes: two for its index, big-endian, and one for its rank. They are
    /// in order.
    Sparse,
    /// Every register takes six bits, in order, the most significant first. This makes 0.75 * 2^p bytes.
    Dense,
}

/// The registers of one actor, encoded in the shorter form. An update writes all of them again, even if it adds one
/// element. At the usual precision of 14 they take at most 12 KiB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registers {
    precision: u8,
    form: Form,
    packed: Bytes,
}

impl Registers {
    /// Makes registers of their stored parts; `None` if [`Sketch::pack`] cannot have made these.
    pub fn from_packed(precision: u8, form: Form, packed: Bytes) -> Option<Self> {
        let size_fits = match form {
            Form::Sparse => packed.len().is_multiple_of(SPARSE_ENTRY_BYTES),
            Form::Dense => PRECISIONS.contains(&precision) && packed.len() == dense_size_bytes(precision),
        };
        if !PRECISIONS.contains(&precision) || !size_fits {
            return None;
        }
        let registers = Self { precision, form, packed };
        let mut next_index = 0;
        let mut is_valid = true;
        registers.for_each(|index, rank| {
            is_valid &= index >= next_index && index < 1 << precision && (1..=STORED_RANK_MAX).contains(&rank);
            next_index = index + 1;
        });
        is_valid.then_some(registers)
    }

    /// The precision p. There are 2^p registers.
    pub fn precision(&self) -> u8 {
        self.precision
    }

    /// The encoding of [`packed`](Self::packed).
    pub fn form(&self) -> Form {
        self.form
    }

    /// The encoded registers.
    pub fn packed(&self) -> &Bytes {
        &self.packed
    }

    /// Calls `visit` with the index and rank of each register that is not zero, in order.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(usize, u8)) {
        match self.form {
            Form::Sparse => {
                for &[high, low, rank] in self.packed.as_chunks().0 {
                    visit(usize::from(u16::from_be_bytes([high, low])), rank);
                }
            }
            Form::Dense => {
                for (group, &[a, b, c]) in self.packed.as_chunks().0.iter().enumerate() {
                    let ranks = [a >> 2, (a & 0x03) << 4 | b >> 4, (b & 0x0f) << 2 | c >> 6, c & 0x3f];
                    for (offset, rank) in ranks.into_iter().enumerate().filter(|(_, rank)| *rank > 0) {
                        visit(group * 4 + offset, rank);
                    }
                }
            }
        }
    }
}

const SPARSE_ENTRY_BYTES: usize = 3;

/// The greatest rank at any precision. Riak keeps the ranks when it lowers a precision, and so does an import.
pub(crate) const STORED_RANK_MAX: u8 = *PRECISIONS.end() + 1;

fn dense_size_bytes(precision: u8) -> usize {
    (1 << precision) / 4 * 3
}

/// The greatest rank. The search for the first 1 ends after as many bits as the precision.
fn rank_max(precision: u8) -> u8 {
    precision + 1
}

/// Decoded registers, of one byte each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sketch {
    precision: u8,
    ranks: Vec<u8>,
}

impl Sketch {
    /// A HyperLogLog without elements. If there is no such precision, it gets the nearest one.
    pub fn new(precision: u8) -> Self {
        let precision = precision.clamp(*PRECISIONS.start(), *PRECISIONS.end());
        Self { precision, ranks: vec![0; 1 << precision] }
    }

    /// A HyperLogLog with these registers. Their number must be that of a precision.
    pub(crate) fn of_ranks(ranks: &[u8]) -> Self {
        Self { precision: ranks.len().ilog2() as u8, ranks: ranks.to_vec() }
    }

    /// The union of the registers of several actors, at the lowest of their precisions; `None` if there are none.
    pub fn union<'a>(of: impl Iterator<Item = &'a Registers> + Clone) -> Option<Self> {
        let mut union = Self::new(of.clone().map(Registers::precision).min()?);
        of.for_each(|registers| union.take_in(registers));
        Some(union)
    }

    /// Adds an element. The first bits of its SHA-1 are the index of the register. The rank is the position of the
    /// first 1 among the bits that follow.
    pub fn add(&mut self, element: &[u8]) {
        let hash = Sha1::digest(element);
        let head = hash.first_chunk().map_or(0, |head| u32::from_be_bytes(*head));
        let index = head >> (u32::BITS - u32::from(self.precision));
        let rank = 1 + (head << self.precision).leading_zeros();
        // The rank is at most 33 here.
        let rank = (rank as u8).min(rank_max(self.precision));
        self.raise(index as usize, rank);
    }

    /// Adds the registers of an actor. The result has the lower one of both precisions.
    pub fn take_in(&mut self, registers: &Registers) {
        if registers.precision < self.precision {
            self.fold(registers.precision);
        }
        registers.for_each(|index, rank| {
            let (index, rank) = folded(index, rank, registers.precision, self.precision);
            self.raise(index, rank);
        });
    }

    fn fold(&mut self, precision: u8) {
        let mut lower = Self::new(precision);
        for (index, &rank) in self.ranks.iter().enumerate().filter(|(_, rank)| **rank > 0) {
            let (index, rank) = folded(index, rank, self.precision, precision);
            lower.raise(index, rank);
        }
        *self = lower;
    }

    fn raise(&mut self, index: usize, rank: u8) {
        self.ranks[index] = self.ranks[index].max(rank);
    }

    /// Encodes the registers.
    pub fn pack(&self) -> Registers {
        let used = self.ranks.iter().enumerate().filter(|(_, rank)| **rank > 0);
        let sparse_size = used.clone().count() * SPARSE_ENTRY_BYTES;
        let (form, packed) = if sparse_size < dense_size_bytes(self.precision) {
            // An index has at most 16 bits.
            let entry = |(index, &rank): (usize, &u8)| [(index >> 8) as u8, index as u8, rank];
            (Form::Sparse, used.flat_map(entry).collect::<Vec<u8>>())
        } else {
            let group = |&[a, b, c, d]: &[u8; 4]| [a << 2 | b >> 4, b << 4 | c >> 2, c << 6 | d];
            (Form::Dense, self.ranks.as_chunks().0.iter().flat_map(group).collect())
        };
        Registers { precision: self.precision, form, packed: packed.into() }
    }

    /// Estimates how many distinct elements were added. The standard error is 1.04 / sqrt(2^p).
    pub fn estimate(&self) -> u64 {
        let registers = self.ranks.len() as f64;
        let zeros = self.ranks.iter().filter(|rank| **rank == 0).count();
        // Every summand is a power of two that is at least 2^-17, so the sum is exact in any order.
        let sum: f64 = self.ranks.iter().map(|&rank| f64::from(1_u32 << rank).recip()).sum();
        let alpha = match self.precision {
            4 => 0.673,
            5 => 0.697,
            6 => 0.709,
            _ => 0.7213 / (1.0 + 1.079 / registers),
        };
        let table = &BIAS_TABLES[&self.precision];
        let raw = alpha * registers * registers / sum;
        let corrected = if raw <= 5.0 * registers { raw - table.bias_at(raw) } else { raw };
        let linear = if zeros > 0 { registers * (registers / zeros as f64).ln() } else { corrected };
        (if linear <= table.threshold { linear } else { corrected }).round() as u64
    }
}

/// Converts the index and rank of a register to a lower precision. The result is the same as if the elements had been
/// added at that precision. Riak keeps the low bits of the index instead, and then counts an element twice that is
/// added again.
fn folded(index: usize, rank: u8, from: u8, to: u8) -> (usize, u8) {
    let lost_bits = from - to;
    if lost_bits == 0 {
        return (index, rank);
    }
    let lost = index & ((1 << lost_bits) - 1);
    // The bits that the index loses come first among those that decide the rank.
    let folded = match lost {
        0 => lost_bits + rank,
        _ => lost_bits - lost.ilog2() as u8,
    };
    (index >> lost_bits, folded.min(rank_max(to)))
}

/// Measurements of the raw estimates at one precision.
#[derive(Deserialize)]
struct BiasTable {
    /// Up to this estimate, linear counting is better.
    threshold: f64,
    raw_estimate: Vec<f64>,
    /// The mean bias of each raw estimate.
    bias: Vec<f64>,
}

impl BiasTable {
    /// The mean bias of the six nearest points. Of two equally near ones, the first counts. Not all tables are sorted.
    fn bias_at(&self, raw: f64) -> f64 {
        let distance = |point: &f64| (point - raw).powi(2);
        let mut points: Vec<(f64, f64)> =
            self.raw_estimate.iter().map(distance).zip(self.bias.iter().copied()).collect();
        points.dyn_sort_by(|a, b| a.0.total_cmp(&b.0));
        points[..6].iter().map(|(_, bias)| bias).sum::<f64>() / 6.0
    }
}

/// The published tables, by precision.
#[expect(clippy::expect_used, reason = "the file is part of the program, and a test reads it")]
static BIAS_TABLES: LazyLock<BTreeMap<u8, BiasTable>> = LazyLock::new(|| {
    #[derive(Deserialize)]
    struct File {
        precisions: BTreeMap<u8, BiasTable>,
    }
    let file: File = serde_json::from_str(include_str!("hll_bias.json")).expect("the tables are part of the program");
    file.precisions
});

#[cfg(test)]
mod tests {
    use super::*;

    fn sketch(precision: u8, elements: std::ops::Range<u32>) -> Sketch {
        let mut sketch = Sketch::new(precision);
        elements.for_each(|n| sketch.add(format!("e{n}").as_bytes()));
        sketch
    }

    #[test]
    fn an_element_raises_the_register_that_riak_raises() {
        let ranks = sketch(14, 0..1).ranks;
        assert_eq!(ranks.iter().enumerate().filter(|(_, rank)| **rank > 0).collect::<Vec<_>>(), [(8919, &1)]);
    }

    #[test]
    fn estimates_are_riaks() {
        for (elements, estimate) in [(0, 0), (1, 1), (1_000, 997), (15_000, 15_041), (120_000, 121_086)] {
            assert_eq!(sketch(14, 0..elements).estimate(), estimate, "{elements} elements");
        }
    }

    #[test]
    fn estimates_stay_within_five_standard_errors() {
        for precision in PRECISIONS {
            for elements in [1 << precision, 8 << precision.min(12)] {
                let estimate = sketch(precision, 0..elements).estimate() as f64;
                let error = (estimate / f64::from(elements) - 1.0).abs();
                assert!(
                    error < 5.0 * 1.04 / f64::from(1_u32 << precision).sqrt(),
                    "{elements} at {precision}: {estimate}"
                );
            }
        }
    }

    #[test]
    fn every_precision_has_a_table() {
        assert!(BIAS_TABLES.keys().copied().eq(PRECISIONS));
        for table in BIAS_TABLES.values() {
            assert!(table.raw_estimate.len() == table.bias.len() && table.bias.len() >= 6);
        }
    }

    #[test]
    fn folding_equals_hashing_at_the_lower_precision() {
        for from in PRECISIONS {
            let registers = sketch(from, 0..3_000).pack();
            for to in *PRECISIONS.start()..=from {
                let mut folded = Sketch::new(to);
                folded.take_in(&registers);
                assert_eq!(folded, sketch(to, 0..3_000), "from {from} to {to}");
                let mut folded = sketch(from, 0..3_000);
                folded.take_in(&sketch(to, 0..10).pack());
                assert_eq!(folded, sketch(to, 0..3_000), "from {from} into {to}");
            }
        }
    }

    #[test]
    fn elements_added_again_after_folding_are_not_counted_twice() {
        let mut lower = Sketch::new(10);
        lower.take_in(&sketch(14, 0..1_000).pack());
        let folded = lower.estimate();
        (0..1_000).for_each(|n| lower.add(format!("e{n}").as_bytes()));
        assert_eq!((folded, lower.estimate()), (965, 965));
    }

    #[test]
    fn a_union_is_what_one_sketch_of_everything_is() {
        let (left, right) = (sketch(14, 0..300).pack(), sketch(12, 200..9_000).pack());
        assert_eq!(Sketch::union([&left, &right].into_iter()), Some(sketch(12, 0..9_000)));
        assert_eq!(Sketch::union([&right, &left].into_iter()), Some(sketch(12, 0..9_000)));
        assert_eq!(Sketch::union([].into_iter()), None);
    }

    #[test]
    fn packed_registers_come_back_and_stay_small() {
        for precision in PRECISIONS {
            for (elements, form) in [(0, Form::Sparse), (3, Form::Sparse), (1 << precision, Form::Dense)] {
                let sketch = sketch(precision, 0..elements);
                let packed = sketch.pack();
                assert_eq!(packed.form(), form);
                assert!(packed.packed().len() <= dense_size_bytes(precision));
                let read = Registers::from_packed(precision, form, packed.packed().clone()).unwrap();
                assert_eq!(Sketch::union([&read].into_iter()), Some(sketch));
            }
        }
        assert_eq!(dense_size_bytes(14), 12 * 1024);
    }

    #[test]
    fn bytes_that_are_no_registers_are_refused() {
        let refused = |precision, form, bytes: &[u8]| {
            assert_eq!(Registers::from_packed(precision, form, Bytes::copy_from_slice(bytes)), None, "{bytes:?}");
        };
        let dense = sketch(4, 0..16).pack();
        for end in 0..dense.packed().len() {
            refused(4, Form::Dense, &dense.packed()[..end]);
        }
        refused(3, Form::Dense, &[0; 6]);
        refused(17, Form::Sparse, &[]);
        refused(255, Form::Dense, &[]);
        refused(4, Form::Dense, &[0xff; 12]);
        refused(4, Form::Sparse, &[0, 1]);
        refused(4, Form::Sparse, &[0, 16, 1]);
        refused(4, Form::Sparse, &[0, 1, 18]);
        refused(4, Form::Sparse, &[0, 1, 0]);
        refused(4, Form::Sparse, &[0, 2, 1, 0, 1, 1]);
        refused(4, Form::Sparse, &[0, 1, 1, 0, 1, 1]);
    }
}
