//! Checks whether a client may make a request. The table of message codes lists the permissions on buckets and
//! bucket types.

use super::Service;
use super::refusal::PbcRefusal;
use crate::api::pbc::message::Request;
use crate::api::pbc::message::code::{Code, Resource};
use crate::api::riak;
use crate::api::riak::search::{INDEXES, SCHEMAS, index_place};
use crate::domain::key::DEFAULT_TYPE;
use crate::mapreduce::{Job, PhaseKind, SearchInput};
use crate::security::{Access, Permission, Place};

pub(super) fn check(access: &Access, code: Code, request: &Request) -> Result<(), PbcRefusal> {
    if !access.is_unlimited()
        && let Some((permission, place)) = required(code, request)
    {
        let deletes = matches!(request, Request::DtUpdate(update) if update.conditional_delete());
        access.check(if deletes { Permission::DELETE.name() } else { permission }, place)?;
        // The outcome of a condition reveals data.
        if matches!(request, Request::DtUpdate(update) if !update.require.is_empty()) {
            access.check(Permission::GET.name(), place)?;
        }
    }
    Ok(())
}

/// The permission that a request needs, and the place where it must be granted.
fn required(code: Code, request: &Request) -> Option<(&'static str, Place<'_>)> {
    use Request::*;
    Some(match request {
        Ping | GetClientId | SetClientId(_) | GetServerInfo | StartTls | Auth(_) => return None,
        Search(query) => (Permission::SEARCH_QUERY.name(), index_place(query.index())),
        GetSearchIndex(_) | PutSearchIndex(_) | DeleteSearchIndex(_) => (Permission::SEARCH_ADMIN.name(), INDEXES),
        GetSchema(_) | PutSchema(_) => (Permission::SEARCH_ADMIN.name(), SCHEMAS),
        DtFetch(_) | DtUpdate(_) | CounterGet(_) | CounterUpdate(_) | Get(_) | Put(_) | Delete(_) | ListBuckets(_)
        | ListKeys(_) | MapReduce(_) | Index(_) | CsBucket(_) | GetBucket(_) | SetBucket(_) | ResetBucket(_)
        | GetBucketType(_) | SetBucketType(_) | Preflist(_) => {
            let (permission, resource) = code.permission()?;
            (permission, bucket_or_type(resource, request)?)
        }
    })
}

fn bucket_or_type(resource: Resource, request: &Request) -> Option<Place<'_>> {
    let names = request.place();
    let bucket_type = names.bucket_type.map_or(DEFAULT_TYPE, |name| name);
    let bucket = names.bucket.map_or(&b""[..], |name| name);
    match resource {
        Resource::Bucket => Some(Place::Bucket(bucket_type, bucket)),
        Resource::DefaultBucket => Some(Place::Bucket(DEFAULT_TYPE, bucket)),
        Resource::Type => Some(Place::Type(bucket_type)),
        // The permissions of a MapReduce job depend on its inputs. `check_job` checks them after the job is parsed.
        Resource::Any => None,
    }
}

/// Checks whether a client may run a job. While security is on, nobody may follow links.
pub(super) fn check_job(
    service: &Service,
    access: &Access,
    job: &Job,
    search: Option<&SearchInput>,
) -> Result<(), PbcRefusal> {
    riak::check_job_or_search(access, job, search)?;
    let follows_links = job.phases.iter().any(|phase| matches!(phase.kind, PhaseKind::Link(_)));
    if follows_links && service.asks_for_logins() { Err(PbcRefusal::Links) } else { Ok(()) }
}
