//! The permissions that MapReduce jobs need.

use crate::domain::key::BucketName;
use crate::mapreduce::{Inputs, Job, ReadGuard, SearchInput};
use crate::security::{Access, NoAccess, Permission, Place};

/// Checks that a client may run a job. One permission is for finding the inputs, and another for running functions on
/// them. As in Riak, a job reads values without `riak_kv.get`.
///
/// # Errors
/// When the client lacks a permission.
pub(crate) fn check_job(access: &Access, job: &Job) -> Result<(), NoAccess> {
    if access.is_unlimited() {
        return Ok(());
    }
    let on = |permission, bucket: &BucketName| {
        access.require(permission, Place::Bucket(&bucket.bucket_type, &bucket.bucket))
    };
    let run = |bucket| on(Permission::MAPREDUCE, bucket);
    match &job.inputs {
        Inputs::Keys(_) => job.buckets_of_keys().iter().try_for_each(run),
        Inputs::Bucket(bucket) | Inputs::Filtered { bucket, .. } => {
            on(Permission::LIST_KEYS, bucket).and_then(|()| run(bucket))
        }
        Inputs::Index(input) => on(Permission::INDEX, &input.bucket).and_then(|()| run(&input.bucket)),
        Inputs::Function { .. } | Inputs::Search => access.require(Permission::MAPREDUCE, Place::Any),
    }
}

/// Like [`check_job`], for a job whose input may be a search.
pub(crate) fn check_job_or_search(access: &Access, job: &Job, search: Option<&SearchInput>) -> Result<(), NoAccess> {
    let Some(SearchInput { index, is_function, .. }) = search else { return check_job(access, job) };
    access.require(Permission::MAPREDUCE, if *is_function { Place::Any } else { Place::Type(index) })?;
    access.require(Permission::SEARCH_QUERY, super::search::index_place(index))
}

/// Checks the buckets that phases read. Phases can add inputs of their own, and the sender must be allowed to run jobs
/// on these too.
pub(crate) fn read_guard(access: &Access) -> ReadGuard {
    if access.is_unlimited() {
        return ReadGuard::default();
    }
    let access = access.clone();
    ReadGuard::new(move |bucket| {
        let place = Place::Bucket(&bucket.bucket_type, &bucket.bucket);
        access.require(Permission::MAPREDUCE, place).err().map(|refused| refused.to_string())
    })
}
