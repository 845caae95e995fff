//! Turns the errors of the driver into those of the store.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use scylla::errors::{DbError, ExecutionError, RequestAttemptError, RequestError};
use scylla::observability::history::{AttemptId, HistoryListener, RequestId, SpeculativeId};
use scylla::policies::retry::RetryDecision;

use crate::store::cassandra::attempts::Attempts;
use crate::store::cassandra::database::DatabaseError;

/// The error for an answer that does not fit the request.
pub(in crate::store::cassandra) fn strange(error: impl std::fmt::Display) -> DatabaseError {
    DatabaseError::Refused { reason: error.to_string() }
}

/// The error of a request that went to one node at most. Other requests need a [`Witness`].
pub(in crate::store::cassandra) fn told(error: ExecutionError) -> DatabaseError {
    match error {
        ExecutionError::EmptyPlan | ExecutionError::ConnectionPoolError(_) => {
            DatabaseError::Unavailable { wanted: 1, had: 0 }
        }
        ExecutionError::RequestTimeout(_) => DatabaseError::TimedOut { wanted: 1, had: 0 },
        ExecutionError::BadQuery(error) => strange(error),
        ExecutionError::LastAttemptError(error) => of_attempt(&error),
        error => DatabaseError::Broken { reason: error.to_string() },
    }
}

fn of_attempt(error: &RequestAttemptError) -> DatabaseError {
    let count = |number: &i32| u32::try_from(*number).unwrap_or_default();
    let (error, reason) = match error {
        RequestAttemptError::DbError(error, text) => (error, text.clone()),
        RequestAttemptError::UnableToAllocStreamId => return DatabaseError::Overloaded,
        error => return DatabaseError::Broken { reason: error.to_string() },
    };
    match error {
        DbError::Unavailable { required, alive, .. } => {
            DatabaseError::Unavailable { wanted: count(required), had: count(alive) }
        }
        DbError::ReadTimeout { required, received, .. } | DbError::WriteTimeout { required, received, .. } => {
            DatabaseError::TimedOut { wanted: count(required), had: count(received) }
        }
        // Version 4 of the protocol has no code for this failure.
        DbError::ReadFailure { .. } if reason.contains("READ_TOO_MANY_TOMBSTONES") => DatabaseError::TooManyDeletions,
        DbError::ReadFailure { required, received, .. } | DbError::WriteFailure { required, received, .. } => {
            DatabaseError::Failed { wanted: count(required), had: count(received), reason }
        }
        DbError::Overloaded | DbError::RateLimitReached { .. } => DatabaseError::Overloaded,
        DbError::IsBootstrapping | DbError::ServerError | DbError::Unprepared { .. } => {
            DatabaseError::Broken { reason }
        }
        _ => DatabaseError::Refused { reason },
    }
}

/// Watches the attempts that the driver makes for one request.
#[derive(Debug, Default)]
pub(in crate::store::cassandra) struct Witness(Mutex<Attempts>);

impl Witness {
    pub(in crate::store::cassandra) fn new() -> Arc<Self> {
        Arc::default()
    }

    fn attempts(&self) -> MutexGuard<'_, Attempts> {
        // No change can panic halfway.
        self.0.lock()
    }

    /// The error of the request, with all its attempts taken into account.
    pub(in crate::store::cassandra) fn told(&self, last: ExecutionError) -> DatabaseError {
        self.attempts().error(told(last))
    }
}

impl HistoryListener for Witness {
    fn log_attempt_start(&self, _: RequestId, _: Option<SpeculativeId>, _: SocketAddr) -> AttemptId {
        self.attempts().begin();
        AttemptId(0)
    }

    fn log_attempt_error(&self, _: AttemptId, error: &RequestAttemptError, _: &RetryDecision) {
        self.attempts().fail(of_attempt(error));
    }

    fn log_request_start(&self) -> RequestId {
        RequestId(0)
    }

    fn log_new_speculative_fiber(&self, _: RequestId) -> SpeculativeId {
        SpeculativeId(0)
    }

    fn log_attempt_success(&self, _: AttemptId) {}

    fn log_request_success(&self, _: RequestId) {}

    fn log_request_error(&self, _: RequestId, _: &RequestError) {}
}
