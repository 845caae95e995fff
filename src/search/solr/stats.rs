//! The statistics that `stats.field` returns.

use chrono::DateTime;

use super::date;
use super::value::{Scalar, float_of, integer_of, print_float};

/// The name, type and text of a value in a response.
pub(crate) type Figure = (&'static str, Scalar, String);

pub(crate) struct Stats {
    scalar: Scalar,
    pub(crate) count: u64,
    min_term: String,
    max_term: String,
    /// Integers and dates are summed exactly.
    integer_sum: i128,
    float_sum: f64,
    sum_of_squares: f64,
    // Welford's method keeps the deviation accurate for large values that are close together, such as timestamps.
    running_mean: f64,
    squared_deviations: f64,
}

impl Stats {
    pub(crate) fn new(scalar: Scalar) -> Self {
        Self {
            scalar,
            count: 0,
            min_term: String::new(),
            max_term: String::new(),
            integer_sum: 0,
            float_sum: 0.0,
            sum_of_squares: 0.0,
            running_mean: 0.0,
            squared_deviations: 0.0,
        }
    }

    /// Adds a term that occurs in `count` documents.
    pub(crate) fn add(&mut self, term: &str, count: u64) {
        if count == 0 {
            return;
        }
        if self.count == 0 || term < self.min_term.as_str() {
            term.clone_into(&mut self.min_term);
        }
        if term > self.max_term.as_str() {
            term.clone_into(&mut self.max_term);
        }
        self.count += count;
        if !self.scalar.is_numeric() {
            return;
        }
        let (value, weight) = (self.number(term), count as f64);
        match self.scalar {
            Scalar::Float | Scalar::Double => self.float_sum += value * weight,
            _ => self.integer_sum += i128::from(integer_of(term)) * i128::from(count),
        }
        self.sum_of_squares += value * value * weight;
        let (deviation, share) = (value - self.running_mean, weight / self.count as f64);
        self.running_mean += deviation * share;
        self.squared_deviations += weight * deviation * (value - self.running_mean);
    }

    fn number(&self, term: &str) -> f64 {
        match self.scalar {
            Scalar::Float | Scalar::Double => float_of(term),
            _ => integer_of(term) as f64,
        }
    }

    /// Returns no figures if no value was added. `missing` is the number of matches without a value.
    pub(crate) fn figures(&self, missing: u64) -> Vec<Figure> {
        if self.count == 0 {
            return Vec::new();
        }
        let double = |name, value: f64| (name, Scalar::Double, print_float(value));
        let is_number = self.scalar.is_numeric() && self.scalar != Scalar::Date;
        let extreme = |name, term: &str| {
            if is_number { double(name, self.number(term)) } else { (name, self.scalar, self.scalar.text(term).into()) }
        };
        let mut figures = vec![
            extreme("min", &self.min_term),
            extreme("max", &self.max_term),
            ("count", Scalar::Long, self.count.to_string()),
            ("missing", Scalar::Long, missing.to_string()),
        ];
        let variance = if self.count > 1 { self.squared_deviations / (self.count - 1) as f64 } else { 0.0 };
        let (squares, deviation) = (double("sumOfSquares", self.sum_of_squares), double("stddev", variance.sqrt()));
        if is_number {
            let sum = self.float_sum + self.integer_sum as f64;
            figures.extend([double("sum", sum), squares, double("mean", sum / self.count as f64), deviation]);
        } else if self.scalar == Scalar::Date {
            for (name, ms) in [("sum", self.integer_sum), ("mean", self.integer_sum / i128::from(self.count))] {
                // The sum of a few thousand dates is outside the calendar's range.
                let ms = i64::try_from(ms).ok().filter(|ms| DateTime::from_timestamp_millis(*ms).is_some());
                figures.extend(ms.map(|ms| (name, Scalar::Date, date::print(ms))));
            }
            figures.extend([squares, deviation]);
        }
        figures
    }
}
