//! Tests with a real Cassandra cluster: the contract of every store, recorded histories, servers that are killed and
//! stopped, and the setup of a cluster. Run them with `tests/cassandra/with.sh cargo test --test cassandra`.

#[path = "../server/pbc/ambiguous_layout.rs"]
mod ambiguous_layout;
#[path = "../support/archives.rs"]
mod archives;
mod backup;
#[path = "../server/changes/any_store.rs"]
mod changes;
mod cluster;
#[path = "../server/conditions/any_store.rs"]
mod conditions;
#[path = "../server/conditions/shop.rs"]
mod conditions_shop;
#[path = "../server/consistent.rs"]
mod consistent;
mod contract;
#[path = "../server/deadlines.rs"]
mod deadlines;
mod disasters;
#[path = "../support/dumps.rs"]
mod dumps;
#[path = "../support/examples.rs"]
mod examples;
#[path = "../server/export/any_store.rs"]
mod export;
#[path = "../server/export/skipping.rs"]
mod export_skipping;
#[path = "../support/gaps.rs"]
mod gaps;
mod history;
mod hopping;
#[path = "../server/idempotency/any_store.rs"]
mod idempotency;
#[path = "../server/indexing/any_store.rs"]
mod indexing;
#[path = "../support/large.rs"]
mod large;
mod limits;
mod load;
mod logs;
#[path = "../server/map_documents/any_store.rs"]
mod map_documents;
mod marks;
#[path = "../server/queries/any_store.rs"]
mod queries;
#[path = "../server/queries/query_model.rs"]
mod query_model;
#[path = "../support/released.rs"]
mod released;
mod releases;
#[path = "../support/requests.rs"]
mod requests;
mod setup;
#[path = "../support/mod.rs"]
mod support;
mod sweep;
mod two_servers;
#[path = "../support/v1.rs"]
mod v1;
#[path = "../server/http/v1/applications.rs"]
mod v1_applications;
#[path = "../server/http/v1/mistakes.rs"]
mod v1_mistakes;
#[path = "../server/http/v1/any_store.rs"]
mod v1_requests;
#[path = "../server/pbc/vectors.rs"]
mod vectors;
mod watch;
