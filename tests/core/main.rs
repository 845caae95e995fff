//! Tests of the data types, the engine and the stores, against models and contracts. Most need no server.

mod cassandra_sim;
mod kv_model;
mod model;
mod size;
mod store;

#[path = "../support/large.rs"]
mod large;
#[path = "../support/requests.rs"]
mod requests;
#[path = "../support/service.rs"]
mod service;
#[path = "../support/mod.rs"]
mod support;
#[path = "../support/workbench.rs"]
mod workbench;

use self::support::sized;
