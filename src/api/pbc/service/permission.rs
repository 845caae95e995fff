//! Checks whether a client may make a request. The table of message codes lists the permissions.

use super::Service;
use super::refusal::Refusal;
use crate::api::pbc::message::Request;
use crate::api::pbc::message::code::Resource;
use crate::api::riak;
use crate::domain::key::DEFAULT_TYPE;
use crate::mapreduce::{Job, PhaseKind, SearchInput};
use crate::security::{Access, Place};

pub(super) fn check(access: &Access, request: &Request) -> Result<(), Refusal> {
    if access.is_unlimited() {
        return Ok(());
    }
    let Some((permission, resource)) = request.code().permission() else { return Ok(()) };
    let names = request.place();
    let bucket_type = names.bucket_type.map_or(DEFAULT_TYPE, |name| name);
    let bucket = names.bucket.map_or(&b""[..], |name| name);
    let place = match resource {
        Resource::Bucket => Place::Bucket(bucket_type, bucket),
        Resource::DefaultBucket => Place::Bucket(DEFAULT_TYPE, bucket),
        Resource::Type => Place::Type(bucket_type),
        // The permissions of a job depend on its inputs. `check_job` checks them when the job is decoded.
        Resource::Any => return Ok(()),
    };
    Ok(access.check(permission, place)?)
}

/// Checks whether a client may run a job. While security is on, nobody may follow links.
pub(super) fn check_job(
    service: &Service,
    access: &Access,
    job: &Job,
    search: Option<&SearchInput>,
) -> Result<(), Refusal> {
    riak::check_job_or_search(access, job, search)?;
    let follows_links = job.phases.iter().any(|phase| matches!(phase.kind, PhaseKind::Link(_)));
    // This also holds for connections from before security was switched on.
    if follows_links && service.asks_for_logins() { Err(Refusal::Links) } else { Ok(()) }
}
