//! Figures that the parts of the server report.

use std::borrow::Cow;

use super::histogram::Distribution;
use super::metrics::Metric;

/// The number of durable writes of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DurableCounts {
    /// The writes: requests that changed something, and a few writes of the store itself.
    pub writes: u64,
    /// The number of syncs of the disk. One sync makes all writes before it durable.
    pub syncs: u64,
}

/// The value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A whole number.
    Number(u64),
    /// A number with a fraction.
    Fraction(f64),
    /// A distribution of durations or sizes.
    Distribution(Distribution),
}

/// A number that a part of the server reports.
#[derive(Clone, Debug, PartialEq)]
pub struct Measure {
    pub metric: &'static Metric,
    /// The values of the metric's labels, in their order.
    pub labels: Vec<Cow<'static, str>>,
    /// The number.
    pub value: Value,
}

impl Measure {
    /// A figure of a metric without labels.
    pub fn new(metric: &'static Metric, value: impl Into<Value>) -> Self {
        Self { metric, labels: Vec::new(), value: value.into() }
    }

    /// A figure of a metric with one label.
    pub fn labelled(metric: &'static Metric, label: impl Into<Cow<'static, str>>, value: impl Into<Value>) -> Self {
        Self { metric, labels: vec![label.into()], value: value.into() }
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Number(number as u64)
    }
}

impl From<bool> for Value {
    fn from(holds: bool) -> Self {
        Self::Number(holds.into())
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Fraction(number)
    }
}

impl From<Distribution> for Value {
    fn from(distribution: Distribution) -> Self {
        Self::Distribution(distribution)
    }
}
