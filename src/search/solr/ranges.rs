//! The parameters `facet.range` and `facet.date`, and the intervals that they describe.

use std::ops::Bound;
use std::time::Duration;

use super::date;
use super::error::{QueryError, excerpt};
use super::parameters::{Parameters, invalid};
use super::value::{Scalar, float_of, integer_of, print_float};

const STEPS_MAX: usize = 10_000;
const OPTION_BYTES_MAX: usize = 256;

/// Each bound is an index into [`RangeFacet::boundaries`].
pub(crate) type Interval = (Bound<usize>, Bound<usize>);

#[derive(Clone, Debug)]
pub(crate) struct RangeFacet {
    pub(crate) name: String,
    /// `facet.date` has its own response format, and by default includes both bounds of each step.
    pub(crate) is_date_facet: bool,
    pub(crate) count_min: u64,
    start: String,
    end: String,
    gap: String,
    has_hard_end: bool,
    include: Vec<&'static str>,
    other: Vec<&'static str>,
    now: Duration,
}

impl RangeFacet {
    /// `parameter` is `facet.range` or `facet.date`.
    pub(super) fn parse(given: Parameters<'_>, parameter: &str, name: &str, now: Duration) -> Result<Self, QueryError> {
        let option = |option: &str| given.for_field(name, &format!("{parameter}.{option}"));
        let required = |option: String| match given.get(&option) {
            Some(value) if value.len() <= OPTION_BYTES_MAX => Ok(value.to_owned()),
            Some(value) => Err(invalid(&option, value)),
            None => Err(QueryError(format!("Missing required parameter: {option} for the field {}", excerpt(name)))),
        };
        let is_date_facet = parameter == "facet.date";
        let mut include = choices(given, &option("include"), &["lower", "upper", "edge", "outer", "all"])?;
        if include.is_empty() {
            include = if is_date_facet { vec!["lower", "upper"] } else { vec!["lower"] };
        }
        Ok(Self {
            name: name.into(),
            is_date_facet,
            count_min: given.number(&given.for_field(name, "facet.mincount"))?.unwrap_or(0),
            start: required(option("start"))?,
            end: required(option("end"))?,
            gap: required(option("gap"))?,
            has_hard_end: given.flag(&option("hardend"))?,
            include,
            other: choices(given, &option("other"), &["before", "after", "between", "all", "none"])?,
            now,
        })
    }

    /// The term at which each step starts, followed by the term at which the last step ends.
    pub(crate) fn boundaries(&self, scalar: Scalar) -> Result<Vec<String>, QueryError> {
        let (mut low, end) = (self.term(scalar, &self.start)?, self.term(scalar, &self.end)?);
        if end < low {
            return Err(self.error("'end' comes before 'start'"));
        }
        let mut boundaries = vec![low.clone()];
        while low < end {
            if boundaries.len() > STEPS_MAX {
                return Err(self.error(&format!("there are more than {STEPS_MAX} steps: use a larger gap")));
            }
            let high = self.add_gap(scalar, &low)?;
            if high <= low {
                return Err(self.error("the gap is negative, zero or too small"));
            }
            low = if self.has_hard_end && high > end { end.clone() } else { high };
            boundaries.push(low.clone());
        }
        Ok(boundaries)
    }

    /// The type and text of the gap in a response.
    pub(crate) fn gap(&self, scalar: Scalar) -> Result<(Scalar, String), QueryError> {
        Ok(match scalar {
            Scalar::Date => (Scalar::Str, self.gap.clone()),
            _ => (scalar, scalar.text(&self.term(scalar, &self.gap)?).into()),
        })
    }

    /// The interval of step number `at`.
    pub(crate) fn step(&self, at: usize, steps: usize) -> Interval {
        (bound(at, self.includes("lower", at == 0)), bound(at + 1, self.includes("upper", at + 1 == steps)))
    }

    /// The intervals that the option `other` requests, with their names.
    pub(crate) fn others(&self, steps: usize) -> impl Iterator<Item = (&'static str, Interval)> {
        let (has_start, has_end) = (self.includes("lower", true), self.includes("upper", true));
        let has_outer = is_chosen(&self.include, "outer");
        let all = [
            ("before", (Bound::Unbounded, bound(0, has_outer || !has_start))),
            ("after", (bound(steps, has_outer || !has_end), Bound::Unbounded)),
            ("between", (bound(0, has_start), bound(steps, has_end))),
        ];
        all.into_iter().filter(|(name, _)| is_chosen(&self.other, name))
    }

    fn includes(&self, side: &str, is_edge: bool) -> bool {
        is_chosen(&self.include, side) || (is_edge && is_chosen(&self.include, "edge"))
    }

    fn add_gap(&self, scalar: Scalar, low: &str) -> Result<String, QueryError> {
        let gap = || self.term(scalar, &self.gap);
        let high = match scalar {
            Scalar::Date => {
                let high = date::apply_steps(integer_of(low), &self.gap)
                    .ok_or_else(|| self.error("the gap must be date math such as +1DAY, which is %2B1DAY in a URL"))?;
                // A date has the same term as its number of milliseconds.
                return self.term(Scalar::Long, &high.to_string());
            }
            Scalar::Float => print_float(float_of(low) as f32 + float_of(&gap()?) as f32),
            Scalar::Double => print_float(float_of(low) + float_of(&gap()?)),
            _ => (i128::from(integer_of(low)) + i128::from(integer_of(&gap()?))).to_string(),
        };
        self.term(scalar, &high).map_err(|_| self.error("the last step overflows the field's type"))
    }

    fn term(&self, scalar: Scalar, text: &str) -> Result<String, QueryError> {
        scalar.term(text, self.now).map(Into::into).ok_or_else(|| self.error(&scalar.invalid(text).0))
    }

    fn error(&self, reason: &str) -> QueryError {
        QueryError(format!("invalid range facet on {}: {reason}", excerpt(&self.name)))
    }
}

fn bound(at: usize, is_included: bool) -> Bound<usize> {
    if is_included { Bound::Included(at) } else { Bound::Excluded(at) }
}

/// The distinct values of a repeatable parameter.
fn choices(given: Parameters<'_>, name: &str, valid: &[&'static str]) -> Result<Vec<&'static str>, QueryError> {
    let mut chosen = Vec::new();
    for value in given.all(name) {
        let choice = valid.iter().find(|it| it.eq_ignore_ascii_case(value)).ok_or_else(|| invalid(name, value))?;
        if !chosen.contains(choice) {
            chosen.push(*choice);
        }
    }
    Ok(chosen)
}

fn is_chosen(chosen: &[&str], choice: &str) -> bool {
    !chosen.contains(&"none") && (chosen.contains(&"all") || chosen.contains(&choice))
}
