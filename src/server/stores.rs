//! The store that the configuration asks for.

use std::sync::Arc;
use std::time::Duration;

use super::cassandra::open_cassandra;
use super::error::ServerError;
use super::machine::random;
use super::options::{map_options, store_options};
use crate::config::{Config, Settings, StoreKind};
use crate::domain::dot::ActorId;
use crate::fault;
use crate::store::cassandra::CassandraStore;
use crate::store::embedded::{Durability, EmbeddedStore, Idleness};
use crate::store::maps::MapStore;
use crate::store::{Store, StoreBase};

/// An open store.
pub(super) enum OpenStore {
    Embedded(Arc<EmbeddedStore>),
    Cassandra(Arc<CassandraStore>),
}

impl OpenStore {
    /// `serves` tells a server from a command.
    pub(super) async fn open(settings: &Settings, idleness: Arc<Idleness>, serves: bool) -> Result<Self, ServerError> {
        let config = &settings.config;
        match config.store {
            StoreKind::Embedded => Ok(Self::Embedded(Arc::new(open_embedded(config, idleness)?))),
            StoreKind::Cassandra => Ok(Self::Cassandra(Arc::new(open_cassandra(settings, serves).await?))),
        }
    }

    pub(super) fn objects(&self) -> Arc<dyn Store> {
        match self {
            Self::Embedded(store) => store.clone(),
            Self::Cassandra(store) => store.clone(),
        }
    }

    /// The store of the Atomix maps. A partition of them needs one writer, so a store of many servers keeps none.
    pub(super) fn maps(&self) -> Option<Arc<dyn MapStore>> {
        match self {
            Self::Embedded(store) => Some(store.clone()),
            Self::Cassandra(_) => None,
        }
    }

    pub(super) async fn close(&self) {
        match self {
            // This blocks until all writes are durable. No other work needs the thread any more.
            Self::Embedded(store) => store.close(),
            Self::Cassandra(store) => {
                if let Err(error) = store.leave().await {
                    tracing::warn!(%error, "the next server must wait until the lease of this one ends");
                }
            }
        }
    }
}

/// Opens the store on its data directory. A new directory gets a random identity.
fn open_embedded(config: &Config, idleness: Arc<Idleness>) -> Result<EmbeddedStore, ServerError> {
    let mut options = store_options(config, ActorId(random()? as u64), idleness);
    if fault::is_planted("ack-before-disk") {
        options.durability = Durability::Relaxed(Duration::from_secs(60));
    }
    Ok(EmbeddedStore::open_for(options, Some(map_options(config).partitions))?)
}
