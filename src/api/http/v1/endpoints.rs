//! The table of all requests.

use hyper::Method;

use super::parameters::Parameter::{
    self, After, AfterField, Bucket, Consistent, Context, DefaultField, Document, Etags, Events, Facet, FacetLimit,
    Field, Filter, Final, From, IgnoreAbsent, KeepConcurrent, Limit, LimitOrZero, PlainJson, Prefix, Query, ReturnBody,
    Reverse, Since, Solr, Sort, Start, StoredFields, Term, To, Type, ValueBytesMax, Values, Wait, Words,
};
use crate::security::Permission;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Document,
    Status,
    Top,
    Types,
    Buckets,
    Keys,
    Index,
    Query,
    Changes,
    SearchIndexes,
    Search,
    CreateSearchIndex,
    DeleteSearchIndex,
    SearchProblems,
    Props,
    SetProps,
    ResetProps,
    GetMany,
    WriteMany,
    Get,
    Put,
    Update,
    Delete,
    Value,
    Fields,
    Members,
    Member,
    Count,
    Watch,
}

/// The rights that a request needs if clients must log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    Login,
    OnType(Permission),
    OnBucket(Permission),
    /// On a search index.
    OnIndex(Permission),
    /// On all search indexes.
    OnIndexes(Permission),
    /// To put or to delete in the bucket. Each item then needs its own.
    AnyWrite,
    /// All of these permissions, granted on `any`.
    OnAny(&'static [Permission]),
}

pub(super) const LIST: Need = Need::OnBucket(Permission::LIST_KEYS);
pub(super) const READ: Need = Need::OnBucket(Permission::GET);

#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) action: Action,
    /// Its name in logs and metrics, and its `operationId`.
    pub(super) name: &'static str,
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) need: Need,
    pub(super) parameters: &'static [Parameter],
    /// The names of the schemas of the request's body and of the answer.
    pub(super) body: Option<&'static str>,
    pub(super) answer: Option<&'static str>,
    pub(super) summary: &'static str,
}

impl Endpoint {
    /// Whether it changes bucket properties or search indexes.
    pub(super) fn configures(&self) -> bool {
        matches!(
            self.action,
            Action::SetProps | Action::ResetProps | Action::CreateSearchIndex | Action::DeleteSearchIndex
        )
    }

    /// Whether it writes objects.
    pub(super) fn writes(&self) -> bool {
        matches!(self.action, Action::Put | Action::Update | Action::Delete | Action::WriteMany)
    }

    /// Whether its conditions are about one object.
    pub(super) fn is_of_object(&self) -> bool {
        self.path.contains("{key}")
    }

    /// Whether it is answered even if the server has no room for more requests of clients.
    pub(super) fn is_of_server(&self) -> bool {
        matches!(self.action, Action::Document | Action::Status | Action::Top)
    }
}

macro_rules! of_key {
    ($rest:literal) => {
        concat!("/v1/types/{type}/buckets/{bucket}/keys/{key}", $rest)
    };
}

pub(super) static ENDPOINTS: [Endpoint; 29] = [
    Endpoint {
        action: Action::Document,
        name: "v1_openapi",
        method: Method::GET,
        path: "/v1/openapi.json",
        need: Need::Nothing,
        parameters: &[],
        body: None,
        answer: Some("Document"),
        summary: "Get this OpenAPI document",
    },
    Endpoint {
        action: Action::Status,
        name: "v1_status",
        method: Method::GET,
        path: "/v1/status",
        need: Need::Login,
        parameters: &[],
        body: None,
        answer: Some("Status"),
        summary: "Get the server's health and its request statistics since startup",
    },
    Endpoint {
        action: Action::Top,
        name: "v1_top",
        method: Method::GET,
        path: "/v1/top",
        // No permission covers the addresses and names of other users, so they need that of an administrator.
        need: Need::OnAny(&[Permission::LIST_BUCKETS, Permission::LIST_KEYS, Permission::SET_BUCKET_TYPE]),
        parameters: &[],
        body: None,
        answer: Some("Top"),
        summary: "Get one sample of `ombak top`",
    },
    Endpoint {
        action: Action::Types,
        name: "v1_types",
        method: Method::GET,
        path: "/v1/types",
        need: Need::Login,
        parameters: &[Prefix, After, Limit],
        body: None,
        answer: Some("Types"),
        summary: "List active bucket types; a type is included only if the user has permission to list its buckets",
    },
    Endpoint {
        action: Action::Buckets,
        name: "v1_buckets",
        method: Method::GET,
        path: "/v1/types/{type}/buckets",
        need: Need::OnType(Permission::LIST_BUCKETS),
        parameters: &[Prefix, After, Limit],
        body: None,
        answer: Some("Buckets"),
        summary: "List non-empty buckets",
    },
    Endpoint {
        action: Action::Keys,
        name: "v1_keys",
        method: Method::GET,
        path: "/v1/types/{type}/buckets/{bucket}/keys",
        need: LIST,
        parameters: &[Prefix, After, Reverse, Limit, Values, ValueBytesMax, Etags, PlainJson, Document],
        body: None,
        answer: Some("Keys"),
        summary: "List keys in byte order",
    },
    Endpoint {
        action: Action::Index,
        name: "v1_index",
        method: Method::GET,
        path: "/v1/types/{type}/buckets/{bucket}/indexes/{index}",
        need: Need::OnBucket(Permission::INDEX),
        parameters: &[Term, From, To, After, Limit, Values, ValueBytesMax, Etags, PlainJson, Document],
        body: None,
        answer: Some("Hits"),
        summary: "Query a secondary index; results are sorted by term, then by key",
    },
    Endpoint {
        action: Action::Query,
        name: "v1_query",
        method: Method::POST,
        path: "/v1/types/{type}/buckets/{bucket}/query",
        need: Need::OnBucket(Permission::INDEX),
        parameters: &[ValueBytesMax, Etags],
        body: Some("Query"),
        answer: Some("Matches"),
        summary: "Find documents by their fields; also requires riak_kv.get",
    },
    Endpoint {
        action: Action::Changes,
        name: "v1_changes",
        method: Method::GET,
        path: "/v1/types/{type}/buckets/{bucket}/changes",
        need: LIST,
        parameters: &[Since, Prefix, Limit, Wait, Values, ValueBytesMax, Etags, PlainJson, Document],
        body: None,
        answer: Some("ChangePage"),
        summary: "Read a bucket's change feed; the bucket must have the changes_retention_ms property set",
    },
    Endpoint {
        action: Action::SearchIndexes,
        name: "v1_search_indexes",
        method: Method::GET,
        path: "/v1/search",
        need: Need::Login,
        parameters: &[],
        body: None,
        answer: Some("SearchIndexes"),
        summary: "List the search indexes that the user may query or administer",
    },
    Endpoint {
        action: Action::Search,
        name: "v1_search",
        method: Method::GET,
        path: "/v1/search/{search_index}",
        need: Need::OnIndex(Permission::SEARCH_QUERY),
        parameters: &[
            Query,
            Words,
            Filter,
            DefaultField,
            Sort,
            StoredFields,
            Start,
            LimitOrZero,
            Facet,
            FacetLimit,
            Consistent,
            Type,
            Bucket,
            Solr,
            Values,
            ValueBytesMax,
            Etags,
            PlainJson,
            Document,
        ],
        body: None,
        answer: Some("SearchPage"),
        summary: "Query a search index",
    },
    Endpoint {
        action: Action::CreateSearchIndex,
        name: "v1_create_search_index",
        method: Method::PUT,
        path: "/v1/search/{search_index}",
        need: Need::OnIndexes(Permission::SEARCH_ADMIN),
        parameters: &[],
        body: Some("SearchIndexOptions"),
        answer: None,
        summary: "Create a search index, unless an identical one exists",
    },
    Endpoint {
        action: Action::DeleteSearchIndex,
        name: "v1_delete_search_index",
        method: Method::DELETE,
        path: "/v1/search/{search_index}",
        need: Need::OnIndexes(Permission::SEARCH_ADMIN),
        parameters: &[],
        body: None,
        answer: None,
        summary: "Delete a search index; its buckets must be detached first",
    },
    Endpoint {
        action: Action::SearchProblems,
        name: "v1_search_problems",
        method: Method::GET,
        path: "/v1/search/{search_index}/problems",
        need: Need::OnIndex(Permission::SEARCH_QUERY),
        parameters: &[After, LimitOrZero, Consistent, Type, Bucket],
        body: None,
        answer: Some("IndexingProblems"),
        summary: "List the objects that are missing from a search index or only partly indexed",
    },
    Endpoint {
        action: Action::Props,
        name: "v1_props",
        method: Method::GET,
        path: "/v1/types/{type}/buckets/{bucket}/props",
        need: Need::OnBucket(Permission::GET_BUCKET),
        parameters: &[Document],
        body: None,
        answer: Some("Props"),
        summary: "Read the properties of a bucket",
    },
    Endpoint {
        action: Action::SetProps,
        name: "v1_set_props",
        method: Method::PATCH,
        path: "/v1/types/{type}/buckets/{bucket}/props",
        need: Need::OnBucket(Permission::SET_BUCKET),
        parameters: &[Document],
        body: Some("PropsChange"),
        answer: None,
        summary: "Change the named properties of a bucket",
    },
    Endpoint {
        action: Action::ResetProps,
        name: "v1_reset_props",
        method: Method::DELETE,
        path: "/v1/types/{type}/buckets/{bucket}/props",
        need: Need::OnBucket(Permission::SET_BUCKET),
        parameters: &[],
        body: None,
        answer: None,
        summary: "Reset a bucket so that it inherits all properties from its bucket type",
    },
    Endpoint {
        action: Action::GetMany,
        name: "v1_get_many",
        method: Method::POST,
        path: "/v1/types/{type}/buckets/{bucket}/get",
        need: READ,
        parameters: &[ValueBytesMax, Etags, PlainJson, Document],
        body: Some("GetMany"),
        answer: Some("Objects"),
        summary: "Read multiple objects, independently or as one snapshot",
    },
    Endpoint {
        action: Action::WriteMany,
        name: "v1_write_many",
        method: Method::POST,
        path: "/v1/types/{type}/buckets/{bucket}/write",
        need: Need::AnyWrite,
        parameters: &[ReturnBody, IgnoreAbsent, Final, KeepConcurrent, ValueBytesMax, Etags, PlainJson, Document],
        body: Some("WriteMany"),
        answer: Some("Results"),
        summary: "Write multiple objects, independently, in order or as a transaction",
    },
    Endpoint {
        action: Action::Get,
        name: "v1_get",
        method: Method::GET,
        path: of_key!(""),
        need: READ,
        parameters: &[Etags, PlainJson, Document],
        body: None,
        answer: Some("Object"),
        summary: "Read a whole object",
    },
    Endpoint {
        action: Action::Put,
        name: "v1_put",
        method: Method::PUT,
        path: of_key!(""),
        need: Need::OnBucket(Permission::PUT),
        parameters: &[ReturnBody, Final, KeepConcurrent, Etags, PlainJson, Document],
        body: Some("Put"),
        answer: Some("WrittenObject"),
        summary: "Store a plain value or replace a map; send the context from an earlier read to replace what was read",
    },
    Endpoint {
        action: Action::Update,
        name: "v1_update",
        method: Method::POST,
        path: of_key!(""),
        need: Need::OnBucket(Permission::PUT),
        parameters: &[ReturnBody, IgnoreAbsent, Final, Etags, Document],
        body: Some("Update"),
        answer: Some("WrittenObject"),
        summary: "Update a counter, set, gset, hll or map",
    },
    Endpoint {
        action: Action::Delete,
        name: "v1_delete",
        method: Method::DELETE,
        path: of_key!(""),
        need: Need::OnBucket(Permission::DELETE),
        parameters: &[Context, Final, Document],
        body: Some("Delete"),
        answer: None,
        summary: "Delete an object",
    },
    Endpoint {
        action: Action::Value,
        name: "v1_value",
        method: Method::GET,
        path: of_key!("/value"),
        need: READ,
        parameters: &[Field, Document],
        body: None,
        answer: Some("FieldValue"),
        summary: "Read one map field, including its nested content",
    },
    Endpoint {
        action: Action::Fields,
        name: "v1_fields",
        method: Method::GET,
        path: of_key!("/fields"),
        need: READ,
        parameters: &[Field, AfterField, Limit, Document],
        body: None,
        answer: Some("Fields"),
        summary: "List the fields of a map, with the values of counters, registers and flags",
    },
    Endpoint {
        action: Action::Members,
        name: "v1_members",
        method: Method::GET,
        path: of_key!("/members"),
        need: READ,
        parameters: &[Field, After, Limit, Document],
        body: None,
        answer: Some("Members"),
        summary: "List the members of a set in byte order",
    },
    Endpoint {
        action: Action::Member,
        name: "v1_member",
        method: Method::GET,
        path: of_key!("/members/{member}"),
        need: READ,
        parameters: &[Field, Document],
        body: None,
        answer: Some("Member"),
        summary: "Check whether a set contains a member; returns 200 or 404",
    },
    Endpoint {
        action: Action::Count,
        name: "v1_count",
        method: Method::GET,
        path: of_key!("/count"),
        need: READ,
        parameters: &[Field, Document],
        body: None,
        answer: Some("Count"),
        summary: "Count the members of a set or the fields of a map; this scans the entire set or map",
    },
    Endpoint {
        action: Action::Watch,
        name: "v1_watch",
        method: Method::GET,
        path: of_key!("/watch"),
        need: READ,
        parameters: &[Events, Document],
        body: None,
        answer: Some("State"),
        summary: "Stream an object's current state and later changes as server-sent events",
    },
];
