//! Collects the value of a counter.

use crate::domain::datatype::value::{Full, Part, ValueSink};

/// Collects the value of a counter. It is 0 if the counter does not exist.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sum(pub i64);

impl ValueSink for Sum {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        if let Part::Counter(sum) = part {
            self.0 = sum;
        }
        Ok(())
    }
}
