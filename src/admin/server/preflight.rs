//! Tries everything that can be refused without the store. Opening the store may convert the data directory, and after
//! that the earlier release cannot use it.

use std::io::ErrorKind;

use super::archive::Archives;
use super::cassandra::cluster;
use super::declared_types::DeclaredTypes;
use super::descriptors::ConnectionLimits;
use super::error::{ServerError, StartError};
use super::group::etcd_options;
use super::guard::{GuardFiles, named};
use super::options::engine_options;
use super::sockets::Sockets;
use crate::admin::config::{Config, Settings, StoreKind};
use crate::admin::control::ControlServer;
use crate::domain::printable;
use crate::domain::props::PropsError;
use crate::store::embedded::OpenError;
use crate::support::tls::{TlsClient, TlsClientFiles};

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
        check_default_props(config)?
            .iter()
            .for_each(|warning| tracing::warn!(target: "ombak::server::preflight", "{warning}"));
        let files = GuardFiles::read(config).await?;
        let sockets = Sockets::bind(effective).await?;
        let limits = ConnectionLimits::new(effective, &sockets)?;
        Ok(Self { files, sockets, limits })
    }
}

/// Reads the files that a configuration names. It binds nothing, connects to nothing and writes nothing. Returns
/// the warnings that a first start would log.
///
/// # Errors
/// The first fault.
pub async fn check_config(settings: &Settings) -> Result<Vec<String>, StartError> {
    let config = &settings.config;
    let mut warnings = check_default_props(config)?;
    let types = DeclaredTypes::read(settings, &mut warnings)?;
    warnings.extend(types.index_warnings(settings.extra.search));
    Sockets::check(settings)?;
    etcd_options(settings)?;
    Archives::of(settings)?;
    warnings.extend(GuardFiles::check(config).await?);
    // Standbys and collectors need it even without a certificate.
    if let authorities @ Some(_) = named(&config.tls_ca_file) {
        TlsClient::new(&TlsClientFiles { authorities, certificate: None })?;
    }
    if config.store == StoreKind::Cassandra {
        cluster(config)?;
    }
    match config.data_dir.read_dir() {
        Err(cause) if cause.kind() != ErrorKind::NotFound => {
            Err(ServerError::DataDir { data_dir: config.data_dir.clone(), cause }.into())
        }
        _ => Ok(warnings),
    }
}

/// Returns warnings if they make writes fail.
fn check_default_props(config: &Config) -> Result<Vec<String>, ServerError> {
    let refused = |cause: PropsError| ServerError::Engine { data_dir: config.data_dir.clone(), cause: cause.into() };
    let props = engine_options(config).default_props().map_err(refused)?;
    let warnings = props.needed_precommit_hook().map(|_| props.hook_warnings()).unwrap_or_default();
    Ok(warnings.iter().map(|warning| format!("bucket_defaults: {}", printable::line(warning))).collect())
}
