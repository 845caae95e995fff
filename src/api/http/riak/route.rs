//! Finds the resource for a URL.

use bytes::Bytes;
use hyper::Method;

use super::fold::Fold;
use crate::api::http::request::{Head, decoded};
use crate::domain::key::{BucketName, ObjectName};

/// The form of a URL. Links in the answer have the same form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api::http) enum Form {
    /// `/riak/BUCKET/KEY`
    Old,
    /// `/buckets/BUCKET/keys/KEY`
    New,
    /// `/types/TYPE/buckets/BUCKET/keys/KEY`
    Typed,
}

/// The resource for a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api::http) enum Route {
    Root,
    Ping,
    Stats,
    /// Whether the process can answer.
    Livez,
    /// Whether the server is ready for requests.
    Readyz {
        is_verbose: bool,
        needs_fresh_data: bool,
    },
    /// Whether the server is ready and accepts writes.
    Writez,
    Metrics,
    MapReduce,
    /// The buckets of a type.
    Buckets(Bytes),
    /// A bucket's keys.
    Keys(BucketName, Form),
    /// A bucket's properties.
    Props(BucketName, Form),
    TypeProps(Bytes),
    /// An object. Without a key, it is a new object, which gets a generated key.
    Object(BucketName, Option<Bytes>, Form),
    /// The objects that an object links to, step by step. The steps are not decoded yet.
    Walk(ObjectName, Vec<String>, Form),
    /// An index, and the requested values.
    Index(BucketName, Bytes, Vec<Bytes>),
    Counter(ObjectName),
    DataType(BucketName, Option<Bytes>),
    Membership,
    Queue,
    Fold(Fold),
    Search(SearchRoute),
}

/// The resources of Riak Search, with the name of their index or schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api::http) enum SearchRoute {
    Query(Bytes),
    Indexes,
    Index(Bytes),
    Schema(Bytes),
    Extract,
}

impl Route {
    /// The resource for a URL. `None` if there is none.
    pub(super) fn of(head: &Head) -> Option<Self> {
        let segments = head.segments();
        let in_default = |bucket: &str| BucketName::new(None, decoded(bucket));
        Some(match segments[..] {
            [] => Self::Root,
            ["ping"] => Self::Ping,
            ["stats"] => Self::Stats,
            ["livez"] => Self::Livez,
            ["writez"] => Self::Writez,
            ["readyz"] => Self::Readyz {
                is_verbose: head.parameter("verbose").is_some(),
                needs_fresh_data: head.parameter("fresh").is_some(),
            },
            ["metrics"] => Self::Metrics,
            ["mapred"] => Self::MapReduce,
            ["membership_request"] => Self::Membership,
            ["queuename", _] => Self::Queue,
            ["search", "query", index] | ["solr", index, "select"] => Self::Search(SearchRoute::Query(decoded(index))),
            ["search", "index"] => Self::Search(SearchRoute::Indexes),
            ["search", "index", index] => Self::Search(SearchRoute::Index(decoded(index))),
            ["search", "schema", schema] => Self::Search(SearchRoute::Schema(decoded(schema))),
            ["search", "extract"] => Self::Search(SearchRoute::Extract),
            ["riak"] => Self::Buckets(BucketName::new(None, Bytes::new()).bucket_type),
            ["riak", bucket] => Self::of_old_bucket(head, in_default(bucket))?,
            ["riak", bucket, ref object @ ..] => Self::of_object(in_default(bucket), object, Form::Old),
            ["types", name, "props"] => Self::TypeProps(decoded(name)),
            ["types", name, "buckets", ref rest @ ..] => Self::in_type(head, decoded(name), rest, Form::Typed)?,
            ["buckets", ref rest @ ..] => {
                Self::in_type(head, BucketName::new(None, Bytes::new()).bucket_type, rest, Form::New)?
            }
            ref fold => Self::Fold(Fold::of(fold)?),
        })
    }

    fn in_type(head: &Head, bucket_type: Bytes, rest: &[&str], form: Form) -> Option<Self> {
        let Some((bucket, rest)) = rest.split_first() else { return Some(Self::Buckets(bucket_type)) };
        let bucket = BucketName { bucket_type, bucket: decoded(bucket) };
        Some(match rest {
            ["props"] => Self::Props(bucket, form),
            ["keys"] if head.method == Method::POST => Self::Object(bucket, None, form),
            ["keys"] => Self::Keys(bucket, form),
            ["keys", object @ ..] => Self::of_object(bucket, object, form),
            ["index", index, values @ ..] => {
                Self::Index(bucket, decoded(index), values.iter().map(|value| decoded(value)).collect())
            }
            ["datatypes"] if form == Form::Typed && head.method == Method::POST => Self::DataType(bucket, None),
            ["datatypes", key] if form == Form::Typed => Self::DataType(bucket, Some(decoded(key))),
            ["counters", key] if form == Form::New => Self::Counter(ObjectName { bucket, key: decoded(key) }),
            _ => return None,
        })
    }

    /// An object, or a walk from it. The path has a key at least.
    fn of_object(bucket: BucketName, object: &[&str], form: Form) -> Self {
        match object {
            [key, steps @ ..] if !steps.is_empty() => {
                let steps = steps.iter().map(|step| (*step).to_owned()).collect();
                Self::Walk(ObjectName { bucket, key: decoded(key) }, steps, form)
            }
            _ => Self::Object(bucket, object.first().map(|key| decoded(key)), form),
        }
    }

    /// The old form uses one URL for a bucket's keys, for its properties, and for new objects.
    fn of_old_bucket(head: &Head, bucket: BucketName) -> Option<Self> {
        let lists_keys = head.says("keys", "true") || head.says("keys", "stream");
        Some(match () {
            () if head.method == Method::POST => Self::Object(bucket, None, Form::Old),
            () if lists_keys => Self::Keys(bucket, Form::Old),
            () if head.says("props", "false") => return None,
            () => Self::Props(bucket, Form::Old),
        })
    }

    /// Whether the resource is the state of the server, for operators and their tools.
    pub(super) fn is_of_server(&self) -> bool {
        matches!(self, Self::Livez | Self::Readyz { .. } | Self::Writez | Self::Metrics)
    }

    /// The names of all resources in logs, spans and metrics.
    pub(super) const NAMES: [&str; 24] = [
        "root",
        "ping",
        "stats",
        "livez",
        "readyz",
        "writez",
        "metrics",
        "mapred",
        "buckets",
        "keys",
        "props",
        "type props",
        "object",
        "link walk",
        "index",
        "counter",
        "data type",
        "membership",
        "queue",
        "fold",
        "search query",
        "search index",
        "search schema",
        "search extract",
    ];

    /// The name of the resource. It is one of [`NAMES`](Self::NAMES).
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Root => "root",
            Self::Ping => "ping",
            Self::Stats => "stats",
            Self::Livez => "livez",
            Self::Readyz { .. } => "readyz",
            Self::Writez => "writez",
            Self::Metrics => "metrics",
            Self::MapReduce => "mapred",
            Self::Buckets(_) => "buckets",
            Self::Keys(..) => "keys",
            Self::Props(..) => "props",
            Self::TypeProps(_) => "type props",
            Self::Object(..) => "object",
            Self::Walk(..) => "link walk",
            Self::Index(..) => "index",
            Self::Counter(_) => "counter",
            Self::DataType(..) => "data type",
            Self::Membership => "membership",
            Self::Queue => "queue",
            Self::Fold(_) => "fold",
            Self::Search(SearchRoute::Query(_)) => "search query",
            Self::Search(SearchRoute::Indexes | SearchRoute::Index(_)) => "search index",
            Self::Search(SearchRoute::Schema(_)) => "search schema",
            Self::Search(SearchRoute::Extract) => "search extract",
        }
    }

    /// The bucket of the resource, if it has one.
    pub(super) fn bucket(&self) -> Option<&BucketName> {
        match self {
            Self::Keys(bucket, _)
            | Self::Props(bucket, _)
            | Self::Object(bucket, ..)
            | Self::Index(bucket, ..)
            | Self::DataType(bucket, _) => Some(bucket),
            Self::Walk(name, ..) | Self::Counter(name) => Some(&name.bucket),
            Self::Fold(fold) => fold.bucket.as_ref(),
            _ => None,
        }
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Object(_, key, _) | Self::DataType(_, key) => key.as_deref(),
            Self::Walk(name, ..) | Self::Counter(name) => Some(&name.key),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(method: Method, target: &str) -> Option<Route> {
        Route::of(&Head::of(method.as_str(), target, &[]))
    }

    fn bucket(bucket_type: &'static str) -> BucketName {
        BucketName { bucket_type: bucket_type.into(), bucket: "b".into() }
    }

    #[test]
    fn every_form_of_a_url_names_its_resource() {
        let get = |target| route(Method::GET, target).unwrap();
        let (default, typed) = (|| bucket("default"), || bucket("t"));
        assert_eq!(get("/"), Route::Root);
        assert_eq!(get("/buckets"), Route::Buckets("default".into()));
        assert_eq!(get("/riak/?buckets=true"), Route::Buckets("default".into()));
        assert_eq!(get("/types/t/buckets"), Route::Buckets("t".into()));
        assert_eq!(get("/buckets/b/keys/"), Route::Keys(default(), Form::New));
        assert_eq!(get("/riak/b?keys=stream"), Route::Keys(default(), Form::Old));
        assert_eq!(get("/riak/b?keys=TRUE"), Route::Props(default(), Form::Old));
        assert_eq!(route(Method::POST, "/riak/b?keys=true"), Some(Route::Object(default(), None, Form::Old)));
        assert_eq!(route(Method::POST, "/types/t/buckets/b/keys"), Some(Route::Object(typed(), None, Form::Typed)));
        assert_eq!(get("/buckets/b/keys/k%2F"), Route::Object(default(), Some("k/".into()), Form::New));
        let name = ObjectName { bucket: default(), key: "k".into() };
        assert_eq!(get("/riak/b/k/_,_,1"), Route::Walk(name.clone(), vec!["_,_,1".into()], Form::Old));
        assert_eq!(get("/buckets/b/counters/k"), Route::Counter(name));
        assert_eq!(
            get("/buckets/b/index/f_bin/a/b"),
            Route::Index(default(), "f_bin".into(), vec!["a".into(), "b".into()])
        );
        assert_eq!(get("/types/t/buckets/b/datatypes/k"), Route::DataType(typed(), Some("k".into())));
        assert!(matches!(get("/cachedtrees/nvals/3/root"), Route::Fold(_)));
        assert_eq!(get("/readyz"), Route::Readyz { is_verbose: false, needs_fresh_data: false });
        assert_eq!(get("/readyz?verbose"), Route::Readyz { is_verbose: true, needs_fresh_data: false });
    }

    #[test]
    fn every_route_has_one_of_the_names() {
        let targets = "/ /ping /stats /livez /readyz /writez /metrics /mapred \
            /buckets /buckets/b/keys /buckets/b/props /types/t/props \
            /buckets/b/keys/k /riak/b/k/_,_,1 /buckets/b/index/i/1 /buckets/b/counters/k /types/t/buckets/b/datatypes/k \
            /membership_request /queuename/q /tombs/buckets/b /solr/i/select /search/index /search/schema/s /search/extract";
        let names = targets.split_whitespace().map(|target| route(Method::GET, target).unwrap().name());
        assert_eq!(names.collect::<Vec<_>>(), Route::NAMES);
    }

    #[test]
    fn other_urls_name_nothing() {
        for target in [
            "/nothing",
            "/types",
            "/types/t",
            "/types/t/nothing",
            "/buckets//keys/k",
            "/buckets/b/index",
            "/buckets/b/datatypes/k",
            "/types/t/buckets/b/counters/k",
            "/types/t/buckets/b/datatypes",
            "/riak/b?props=false",
            "/mapred/x",
            "/solr/i/update",
        ] {
            assert_eq!(route(Method::GET, target), None, "{target}");
        }
    }
}
