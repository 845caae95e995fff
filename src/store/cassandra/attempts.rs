//! The outcome of a request that the driver may have sent to several nodes.
//!
//! The driver returns only the error that came last. It may say that no node was reached, although an earlier attempt
//! has reached one.

use super::database::DatabaseError;

/// The attempts of one request. The simulator of the tests uses this too.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// The number of those that were sent, and have no answer.
    open: usize,
    gravest: Option<DatabaseError>,
}

impl Attempts {
    /// Notes that the request is sent to a node.
    pub(crate) fn begin(&mut self) {
        self.open += 1;
    }

    /// Notes that an attempt has failed.
    pub(crate) fn fail(&mut self, error: DatabaseError) {
        self.open = self.open.saturating_sub(1);
        self.gravest = Some(error.after(self.gravest.take()));
    }

    /// The error of the whole request, if the driver has returned `last`.
    pub(crate) fn error(&self, last: DatabaseError) -> DatabaseError {
        let open = (self.open > 0).then_some(DatabaseError::TimedOut { wanted: 1, had: 0 });
        last.after(self.gravest.clone()).after(open)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_NODE: DatabaseError = DatabaseError::Unavailable { wanted: 1, had: 0 };
    const TOO_FEW: DatabaseError = DatabaseError::Unavailable { wanted: 2, had: 1 };

    fn error(sent: usize, failed: &[DatabaseError], last: DatabaseError) -> DatabaseError {
        let mut attempts = Attempts::default();
        (0..sent).for_each(|_| attempts.begin());
        failed.iter().for_each(|error| attempts.fail(error.clone()));
        attempts.error(last)
    }

    #[test]
    fn a_later_error_does_not_hide_an_attempt_that_may_have_arrived() {
        let broken = DatabaseError::Broken { reason: "lost".into() };
        for last in [NO_NODE, TOO_FEW, DatabaseError::Overloaded] {
            assert_eq!(error(2, &[broken.clone(), last.clone()], last.clone()), broken);
            assert!(matches!(error(2, std::slice::from_ref(&last), last.clone()), DatabaseError::TimedOut { .. }));
        }
    }

    #[test]
    fn the_answer_of_a_node_counts_more_than_a_missing_connection() {
        assert_eq!(error(0, &[], NO_NODE), NO_NODE);
        assert_eq!(error(1, &[TOO_FEW], NO_NODE), TOO_FEW);
        assert_eq!(error(1, &[DatabaseError::TooManyDeletions], NO_NODE), DatabaseError::TooManyDeletions);
    }
}
