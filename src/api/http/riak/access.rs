//! The permission that each request needs if clients must log in. The table is in `need`.

use hyper::Method;

use super::error::HttpRefusal;
use super::fold::Fold;
use super::route::{Route, SearchRoute};
use crate::api::http::login::{NoLogin, log_in};
use crate::api::http::request::Head;
use crate::api::riak::search::{INDEXES, SCHEMAS, index_place};
use crate::domain::key::BucketName;
use crate::security::{Access, Logins, Permission, Place};

/// The rights that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need<'a> {
    /// No rights. The answer tells nothing about stored data.
    Nothing,
    Login,
    Permission(Permission, Place<'a>),
    /// More than any user has. The refusal is the same for everybody.
    More,
}

/// The table of all requests.
fn need<'a>(route: &'a Route, method: &Method) -> Need<'a> {
    let on = |permission, bucket: &'a BucketName| {
        Need::Permission(permission, Place::Bucket(&bucket.bucket_type, &bucket.bucket))
    };
    let is_read = *method == Method::GET || *method == Method::HEAD;
    let of_value = match *method {
        Method::DELETE => Permission::DELETE,
        _ if is_read => Permission::GET,
        _ => Permission::PUT,
    };
    match route {
        Route::Root | Route::Stats | Route::Livez | Route::Writez | Route::Readyz { is_verbose: false, .. } => {
            Need::Nothing
        }
        // The permissions for a job depend on its inputs.
        Route::Ping | Route::MapReduce | Route::Membership => Need::Login,
        Route::Readyz { is_verbose: true, .. } | Route::Metrics => Need::Login,
        // Riak needs no login here, nor for the membership.
        Route::Queue => Need::Permission(Permission::LIST_KEYS, Place::Any),
        Route::Fold(Fold { deletes, bucket }) => {
            let permission = if *deletes { Permission::DELETE } else { Permission::LIST_KEYS };
            bucket.as_ref().map_or(Need::Permission(permission, Place::Any), |bucket| on(permission, bucket))
        }
        Route::Buckets(bucket_type) => Need::Permission(Permission::LIST_BUCKETS, Place::Type(bucket_type)),
        Route::Keys(bucket, _) => on(Permission::LIST_KEYS, bucket),
        Route::Props(bucket, _) => on(if is_read { Permission::GET_BUCKET } else { Permission::SET_BUCKET }, bucket),
        Route::TypeProps(bucket_type) => {
            let permission = if is_read { Permission::GET_BUCKET_TYPE } else { Permission::SET_BUCKET_TYPE };
            Need::Permission(permission, Place::Type(bucket_type))
        }
        Route::Object(bucket, ..) | Route::DataType(bucket, _) => on(of_value, bucket),
        Route::Counter(name) => on(of_value, &name.bucket),
        Route::Index(bucket, ..) => on(Permission::INDEX, bucket),
        Route::Search(SearchRoute::Query(index)) => Need::Permission(Permission::SEARCH_QUERY, index_place(index)),
        Route::Search(SearchRoute::Indexes | SearchRoute::Index(_)) => {
            Need::Permission(Permission::SEARCH_ADMIN, INDEXES)
        }
        Route::Search(SearchRoute::Schema(_)) => Need::Permission(Permission::SEARCH_ADMIN, SCHEMAS),
        Route::Search(SearchRoute::Extract) => Need::Login,
        // Links can lead to any object.
        Route::Walk(..) => Need::More,
    }
}

/// Logs a client in, and checks that it may make the request.
///
/// # Errors
/// When it may not, or sends no valid login.
pub(super) async fn let_in(
    logins: &Logins,
    is_secure: bool,
    head: &Head,
    route: &Route,
) -> Result<Access, HttpRefusal> {
    let need = need(route, &head.method);
    if need == Need::Nothing {
        return Ok(Access::unlimited());
    }
    if need == Need::More {
        return Err(HttpRefusal::Forbidden(LINKS));
    }
    let access = log_in(logins, is_secure, head).await.map_err(|error| match error {
        NoLogin::Insecure => HttpRefusal::Insecure,
        NoLogin::Refused => HttpRefusal::NoLogin,
    })?;
    if let Need::Permission(permission, place) = need {
        access.require(permission, place)?;
    }
    Ok(access)
}

/// Riak has a line break in this text, followed by blanks.
const LINKS: &str = "Link walking is deprecated in Riak 2.0 and is not compatible with security.";
