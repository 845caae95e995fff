//! The permission that each request needs if clients must log in. The table is in `need`.

use std::net::{IpAddr, Ipv4Addr};

use hyper::Method;

use super::error::Refusal;
use super::fold::{Fold, Told};
use super::route::Route;
use crate::domain::key::BucketName;
use crate::http::request::Head;
use crate::security::{Access, Credentials, Logins, Place, parse_authorization};

/// The rights that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need<'a> {
    /// No rights. The answer tells nothing about stored data.
    Nothing,
    /// A login.
    Login,
    /// A permission.
    Permission(&'static str, Place<'a>),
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
        Method::DELETE => "riak_kv.delete",
        _ if is_read => "riak_kv.get",
        _ => "riak_kv.put",
    };
    match route {
        Route::Root | Route::Stats | Route::Livez | Route::Readyz { is_verbose: false } => Need::Nothing,
        // The permissions for a job depend on its inputs.
        Route::Ping | Route::MapReduce | Route::Membership => Need::Login,
        Route::Readyz { is_verbose: true } | Route::Metrics => Need::Login,
        // Riak needs no login here, nor for the membership.
        Route::Queue => Need::Permission("riak_kv.list_keys", Place::Any),
        Route::Fold(Fold { told, bucket, .. }) => {
            let permission = if *told == Told::Removed { "riak_kv.delete" } else { "riak_kv.list_keys" };
            bucket.as_ref().map_or(Need::Permission(permission, Place::Any), |bucket| on(permission, bucket))
        }
        Route::Buckets(bucket_type) => Need::Permission("riak_kv.list_buckets", Place::Type(bucket_type)),
        Route::Keys(bucket, _) => on("riak_kv.list_keys", bucket),
        Route::Props(bucket, _) => on(if is_read { "riak_core.get_bucket" } else { "riak_core.set_bucket" }, bucket),
        Route::TypeProps(bucket_type) => {
            let permission = if is_read { "riak_core.get_bucket_type" } else { "riak_core.set_bucket_type" };
            Need::Permission(permission, Place::Type(bucket_type))
        }
        Route::Object(bucket, ..) | Route::DataType(bucket, _) => on(of_value, bucket),
        Route::Counter(name) => on(of_value, &name.bucket),
        Route::Index(bucket, ..) => on("riak_kv.index", bucket),
        // Links can lead to any object.
        Route::Walk(..) => Need::More,
    }
}

/// Logs a client in, and checks that it may make the request.
///
/// # Errors
/// When it may not, or sends no valid login.
pub(super) async fn let_in(logins: &Logins, is_secure: bool, head: &Head, route: &Route) -> Result<Access, Refusal> {
    let need = need(route, &head.method);
    if need == Need::Nothing {
        return Ok(Access::unlimited());
    }
    if need == Need::More {
        return Err(Refusal::Forbidden(LINKS));
    }
    if !is_secure {
        return Err(Refusal::Insecure);
    }
    let header = head.headers.get("authorization").filter(|header| header.as_bytes().starts_with(b"Basic "));
    let Some((user, password)) = header.and_then(|header| parse_authorization(header.as_bytes())) else {
        return Err(Refusal::NoLogin);
    };
    let peer = head.caller.peer.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.ip());
    let credentials = Credentials { user, password, peer, common_name: None };
    let access = logins.log_in(credentials).await.ok_or(Refusal::NoLogin)?;
    if let Need::Permission(permission, place) = need {
        access.check(permission, place)?;
    }
    Ok(access)
}

/// Riak has a line break in this text, followed by blanks.
const LINKS: &str = "Link walking is deprecated in Riak 2.0 and is not compatible with security.";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::Permission;

    #[test]
    fn every_permission_in_the_table_is_one() {
        let bucket = || BucketName::new(None, "b".into());
        let routes = [
            Route::Buckets("t".into()),
            Route::Keys(bucket(), crate::http::riak::route::Form::New),
            Route::Props(bucket(), crate::http::riak::route::Form::New),
            Route::TypeProps("t".into()),
            Route::DataType(bucket(), None),
            Route::Index(bucket(), "f_bin".into(), Vec::new()),
            Route::Queue,
            Route::Fold(Fold { told: Told::Root, bucket: None, argument: "3".into() }),
            Route::Fold(Fold { told: Told::Removed, bucket: Some(bucket()), argument: "".into() }),
        ];
        for (route, method) in
            routes.iter().flat_map(|route| [Method::GET, Method::PUT, Method::DELETE].map(|m| (route, m)))
        {
            let Need::Permission(permission, _) = need(route, &method) else { panic!("{route:?}") };
            assert!(Permission::named(permission).is_some(), "{permission}");
        }
    }
}
