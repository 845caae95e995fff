//! The public paths of earlier releases, and the released items that the program no longer uses. `lib.rs` re-exports
//! this module at the root of the crate. No other module imports it.

pub mod cli;
pub mod control;
pub mod maintenance;
pub mod message;
mod methods;

pub use crate::admin::{config, server};
pub use crate::api::pbc::{client, frame, session};
pub use crate::api::{grpc, http, riak};
#[cfg(feature = "otlp")]
pub use crate::support::otlp;
pub use crate::support::{door, erlang, receipt, telemetry, tls};
#[doc(hidden)]
pub use crate::{admin::program, backup::dump};

/// Executes the requests of Riak's Protocol Buffers API.
pub mod service {
    pub use crate::api::pbc::service::*;
    crate::support::aliases! {
        IndexQueries = api::riak::IndexQueries;
        Listings = api::riak::Listings;
    }
}
