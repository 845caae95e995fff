//! Tries everything that can be refused without the store. Opening the store may convert the data directory, and after
//! that the earlier release cannot use it.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::Path;

use super::archive::Archives;
use super::cassandra::cluster;
use super::declared_types::DeclaredTypes;
use super::descriptors::ConnectionLimits;
use super::error::ServerError;
use super::group::etcd_options;
use super::guard::{GuardFiles, named};
use super::options::engine_options;
use super::sockets::Sockets;
use crate::admin::config::{ArchiveUrl, Config, Settings, StoreKind};
use crate::admin::control::ControlServer;
use crate::domain::printable;
use crate::domain::props::PropsError;
use crate::store::embedded::OpenError;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// What Riak and Basho's image read from `/etc/riak`.
const RIAK_SETTINGS: [&str; 5] = ["riak.conf", "user.conf", "advanced.config", "app.config", "conf.d"];
const RIAK_SCRIPTS: [&str; 2] = ["prestart.d", "poststart.d"];

/// What a server holds before it opens its store.
pub(super) struct Preflight {
    pub(super) files: GuardFiles,
    pub(super) sockets: Sockets,
    pub(super) limits: ConnectionLimits,
}

impl Preflight {
    /// This changes nothing in the data directory.
    pub(super) async fn run(settings: &Settings) -> Result<Self, ServerError> {
        let config = &settings.config;
        let data_dir = &config.data_dir;
        for check in [check_riak_files, Settings::check_service_user, check_mounts] {
            check(settings).map_err(ServerError::Installation)?;
        }
        // The store's lock would tell this too. But the other server often has the same addresses, which fail earlier.
        if ControlServer::is_served(data_dir).await? && config.store == StoreKind::Embedded {
            return Err(OpenError::Locked { dir: data_dir.clone() }.into());
        }
        check_default_props(config)?.iter().for_each(|warning| tracing::warn!("{warning}"));
        let files = GuardFiles::read(config).await?;
        let sockets = Sockets::bind(settings).await?;
        let limits = ConnectionLimits::new(settings, &sockets)?;
        Ok(Self { files, sockets, limits })
    }
}

/// Reads the files that a configuration names. It binds nothing, connects to nothing and writes nothing. Returns
/// the warnings that a first start would log.
pub(crate) async fn check_config(settings: &Settings) -> Result<Vec<String>, ServerError> {
    let config = &settings.config;
    check_riak_files(settings).map_err(ServerError::Installation)?;
    let mut warnings = check_default_props(config)?;
    let types = DeclaredTypes::read(settings, &mut warnings)?;
    warnings.extend(types.index_warnings(settings.config.search));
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
            Err(ServerError::DataDir { data_dir: config.data_dir.clone(), cause })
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

/// Refuses to ignore a Riak configuration that is mounted into the container.
fn check_riak_files(settings: &Settings) -> Result<(), String> {
    let Some(dir) = named(&settings.config.refused_riak_config_dir) else { return Ok(()) };
    let has_content = |path: &Path| path.read_dir().map_or_else(|_| path.exists(), |mut files| files.next().is_some());
    let convert = "Run `ombak config convert` on Riak's configuration, and pass the settings as OMBAK_ variables";
    let declare = "Declare bucket types in OMBAK_BUCKET_TYPES, and users in OMBAK_SECURITY_FILE";
    for (names, advice) in [(&RIAK_SETTINGS[..], convert), (&RIAK_SCRIPTS[..], declare)] {
        if let Some(path) = names.iter().map(|name| dir.join(name)).find(|path| has_content(path)) {
            return Err(format!("Ombak cannot apply {}. {advice}. Then remove that mount", path.display()));
        }
    }
    Ok(())
}

/// Refuses a data directory or an archive that the sandbox of the server keeps it from writing or keeping.
fn check_mounts(settings: &Settings) -> Result<(), String> {
    let archive = match ArchiveUrl::parse(&settings.config.archive_url) {
        Ok(ArchiveUrl::Directory(dir)) => Some(("archive_url", dir)),
        _ => None,
    };
    for (key, dir) in [("data_dir", settings.config.data_dir.clone())].into_iter().chain(archive) {
        let (Some((root, options)), dir) = (mount_of(&dir), dir.display()) else { continue };
        if options.split(',').any(|option| option == "ro") {
            return Err(format!(
                "cannot write to {dir} ({key}): Read-only file system. Under systemd, create the directory for the \
                 service's user, run `systemctl edit ombak`, and add `ReadWritePaths={dir}` to the section [Service]"
            ));
        }
        if root.contains("/systemd-private-") {
            return Err(format!(
                "systemd would delete {dir} ({key}) when the server stops, because the unit sets PrivateTmp: choose a \
                 directory outside /tmp and /var/tmp"
            ));
        }
    }
    Ok(())
}

/// The source directory and the options of the mount that has a directory, or would have it. Only Linux shows them.
///
/// A disk that has become read-only after an error keeps these options, so it counts as an outage and not as a mistake.
fn mount_of(dir: &Path) -> Option<(String, String)> {
    let dir = std::path::absolute(dir).ok()?;
    let existing = File::open(dir.ancestors().find(|dir| dir.is_dir())?).ok()?;
    let description = fs::read_to_string(format!("/proc/self/fdinfo/{}", existing.as_raw_fd())).ok()?;
    let id = description.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim();
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    mounts.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
        [found, _, _, root, _, options, ..] if found == id => Some((root.to_owned(), options.to_owned())),
        _ => None,
    })
}
