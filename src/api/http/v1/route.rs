//! Finds the endpoint for a request.

use std::sync::LazyLock;

use bytes::Bytes;
use hyper::Method;
use matchit::Router;

use super::endpoints::{Action, ENDPOINTS, Endpoint};
use crate::api::http::api::Label;
use crate::api::http::problem::Problem;
use crate::api::http::request::Head;
use crate::api::json::url_name;
use crate::domain::key::{BucketName, ObjectName};
use crate::support::net::Protocol;
use crate::support::telemetry::requests::RequestKind;

/// The name of requests without an endpoint.
const NOTHING: &str = "v1_nothing";

/// Finds the path of endpoints.
static ROUTER: LazyLock<Router<&'static str>> = LazyLock::new(|| {
    let mut router = Router::new();
    // Several methods share a path, which the router takes only once.
    ENDPOINTS.iter().for_each(|endpoint| drop(router.insert(endpoint.path, endpoint.path)));
    router
});

/// The names of requests in metrics: those of the endpoints, and then `NOTHING`.
static KINDS: LazyLock<Vec<RequestKind>> = LazyLock::new(|| {
    let names = ENDPOINTS.iter().map(|endpoint| format!("{} {}", endpoint.method, endpoint.name));
    names.chain([format!("other {NOTHING}")]).map(|name| RequestKind::new(Protocol::Http.name(), name)).collect()
});

pub(super) fn kind_of(action: Option<Action>) -> RequestKind {
    KINDS[ENDPOINTS.iter().take_while(|endpoint| Some(endpoint.action) != action).count()]
}

pub(in crate::api::http) struct Route(Found);

enum Found {
    Target(Target),
    /// The path exists, but not with this method.
    Path(&'static str),
    Nothing,
}

/// An endpoint, and the names in the path.
pub(super) struct Target {
    pub(super) endpoint: &'static Endpoint,
    pub(super) name: ObjectName,
    pub(super) member: Bytes,
}

fn endpoints_at(path: &'static str) -> impl Iterator<Item = &'static Endpoint> {
    ENDPOINTS.iter().filter(move |endpoint| endpoint.path == path)
}

impl Route {
    pub(super) fn of(head: &Head) -> Self {
        let Ok(found) = ROUTER.at(head.uri.path()) else { return Self(Found::Nothing) };
        if found.params.iter().any(|(_, segment)| segment.is_empty()) {
            return Self(Found::Nothing);
        }
        let method = if head.is_read() { &Method::GET } else { &head.method };
        let Some(endpoint) = endpoints_at(found.value).find(|endpoint| endpoint.method == method) else {
            return Self(Found::Path(found.value));
        };
        let named = |name: &str| found.params.get(name).map(url_name::parse).unwrap_or_default();
        let bucket = BucketName { bucket_type: named("type"), bucket: named("bucket") };
        Self(Found::Target(Target {
            endpoint,
            name: ObjectName { bucket, key: named("key") },
            member: named(match endpoint.action {
                Action::Index => "index",
                Action::Search | Action::SearchProblems | Action::CreateSearchIndex | Action::DeleteSearchIndex => {
                    "search_index"
                }
                _ => "member",
            }),
        }))
    }

    pub(super) fn target(&self) -> Result<&Target, Problem> {
        match &self.0 {
            Found::Target(target) => Ok(target),
            Found::Path(path) => Err(Problem::wrong_method(endpoints_at(path).map(|endpoint| &endpoint.method))),
            Found::Nothing => Err(Problem::no_such_route()),
        }
    }

    pub(super) fn label(&self) -> Label<'_> {
        let Found::Target(Target { endpoint, name, .. }) = &self.0 else {
            return Label { kind: kind_of(None), route: NOTHING, bucket: None, key: None, is_of_server: false };
        };
        let (kind, bucket) = (kind_of(Some(endpoint.action)), Some(&name.bucket));
        let key = Some(&name.key[..]).filter(|key| !key.is_empty());
        Label { kind, route: endpoint.name, bucket, key, is_of_server: endpoint.is_of_server() }
    }
}
