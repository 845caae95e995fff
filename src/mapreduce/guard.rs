//! Checks which buckets a job may read. This must happen during the job, because a phase can add inputs.

use std::fmt;
use std::sync::Arc;

use super::error::Fault;
use crate::domain::key::BucketName;
use crate::support::erlang::Term;

/// The buckets that a job may read. By default these are all.
#[derive(Clone, Default)]
pub(crate) struct ReadGuard(Option<Arc<ReadCheck>>);

type ReadCheck = dyn Fn(&BucketName) -> Option<String> + Send + Sync;

impl ReadGuard {
    /// Calls `refusal` before each read. It returns a text if the job may not read the bucket.
    pub(crate) fn new(refusal: impl Fn(&BucketName) -> Option<String> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(refusal)))
    }

    /// Checks that the job may read a bucket.
    pub(super) fn check(&self, bucket: &BucketName) -> Result<(), Fault> {
        match self.0.as_ref().and_then(|refusal| refusal(bucket)) {
            None => Ok(()),
            Some(reason) => {
                Err(Fault::error(Term::binary(reason.as_bytes()), ("riak_kv_pipe_get", "process"), Vec::new()))
            }
        }
    }
}

impl fmt::Debug for ReadGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadGuard").finish_non_exhaustive()
    }
}
