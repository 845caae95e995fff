//! The description of a request that the reference model expects.

use std::collections::BTreeSet;

use ombak::internals::domain::datatype::Operation;
use ombak::internals::domain::dot::{Dot, Time};

pub struct Reading {
    pub saw: BTreeSet<Dot>,
}

pub struct Attempt {
    pub operation: Operation,
    pub dot: Dot,
    pub assigned: Time,
    pub hll_precision: u8,
    pub reading: Option<Reading>,
}
