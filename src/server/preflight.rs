//! Tries everything that can be refused without the store. Opening the store may convert the data directory, and after
//! that the earlier release cannot use it.

use super::descriptors::ConnectionLimits;
use super::error::ServerError;
use super::guard::GuardFiles;
use super::options::engine_options;
use super::sockets::Sockets;
use crate::config::{Settings, StoreKind};
use crate::control::ControlServer;
use crate::store::embedded::OpenError;

/// What a server holds before it opens its store.
pub(super) struct Preflight {
    pub(super) files: GuardFiles,
    pub(super) sockets: Sockets,
    pub(super) limits: ConnectionLimits,
}

impl Preflight {
    /// This changes nothing in the data directory.
    pub(super) async fn run(effective: &Settings) -> Result<Self, ServerError> {
        let config = &effective.config;
        let data_dir = &config.data_dir;
        // The store's lock would tell this too. But the other server often has the same addresses, which fail earlier.
        if ControlServer::is_served(data_dir).await? && config.store == StoreKind::Embedded {
            return Err(OpenError::Locked { dir: data_dir.clone() }.into());
        }
        let default_props = engine_options(config).default_props();
        default_props.map_err(|cause| ServerError::Engine { data_dir: data_dir.clone(), cause: cause.into() })?;
        let files = GuardFiles::read(config).await?;
        let sockets = Sockets::bind(effective).await?;
        let limits = ConnectionLimits::new(config, &sockets)?;
        Ok(Self { files, sockets, limits })
    }
}
