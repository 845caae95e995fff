//! Sets up TLS, users and permissions for all front ends, according to the configuration.

use std::fs::DirBuilder;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::error::ServerError;
use crate::admin::config::{Config, Origin, PasswordHash, Settings, StoreKind};
use crate::admin::control::administer_script;
use crate::api::http::MetricsToken;
use crate::security::{Algorithm, LoginLimits, Logins, Network, Security, TlsSupport, TrustedProxies};
use crate::store::RecordStore;
use crate::support::net::ProxyProtocol;
use crate::support::text_file;
use crate::support::tls::{Entrance, TlsFiles, TlsServer};

/// The interval between checks whether the files for TLS have changed.
const FILES_INTERVAL: Duration = Duration::from_secs(10);

/// The contents of the files that a [`Guard`] needs.
pub(super) struct GuardFiles {
    tls: Option<TlsServer>,
    hangup: Signal,
    metrics_token: Option<MetricsToken>,
    /// The commands of `security_file`, if they were read. It may be a pipe, which can be read only once.
    commands: Option<String>,
}

impl GuardFiles {
    /// Reads the files, and tries the commands of `security_file` without storing their result.
    pub(super) async fn read(config: &Config) -> Result<Self, ServerError> {
        let hangup = signal(SignalKind::hangup()).map_err(ServerError::Signals)?;
        let tls = tls_files(config).map(|files| TlsServer::new(files, config.handshakes_max)).transpose()?;
        let metrics_token = named(&config.metrics_token_file)
            .map(|path| MetricsToken::new(path.clone()).map_err(|cause| ServerError::MetricsToken { path, cause }))
            .transpose()?;
        let commands = match may_have_users(config) {
            true => None,
            false => run_security_file(config, &empty_draft(config), None).await?.0,
        };
        Ok(Self { tls, hangup, metrics_token, commands })
    }

    /// Reads the files, and tries `security_file` whenever it exists. Returns the warnings.
    pub(super) async fn check(config: &Config) -> Result<Vec<String>, ServerError> {
        let Self { tls, commands, .. } = Self::read(config).await?;
        let mut warnings = Vec::from_iter(expiry_warning(tls.as_ref()));
        let draft = empty_draft(config);
        if commands.is_some() || config.security_file.exists() {
            warnings.extend(run_security_file(config, &draft, commands).await?.1);
        }
        // A restore from the archive may bring users too.
        let starts_without_users = !may_have_users(config) && config.archive_url.is_empty();
        if starts_without_users && !config.allow_anonymous && !draft.is_enabled() {
            return Err(ServerError::Anonymous);
        }
        Ok(warnings)
    }
}

fn expiry_warning(tls: Option<&TlsServer>) -> Option<String> {
    let has_expired = tls?.expires_at()? < UNIX_EPOCH.elapsed().ok()?.as_secs();
    has_expired.then(|| "the certificate in tls_certificate_file has expired, so clients will reject it".to_owned())
}

/// Security without users, whose changes are not stored.
fn empty_draft(config: &Config) -> Security {
    Security::empty_draft(algorithm(config), tls_support(config))
}

/// The protection that all front ends share.
pub(super) struct Guard {
    pub(super) entrance: Entrance,
    pub(super) security: Security,
    pub(super) logins: Logins,
    pub(super) metrics_token: Option<MetricsToken>,
    /// SIGHUP, after which the server reads its certificates again. It is caught from the start, because it would end
    /// the server otherwise.
    hangup: Signal,
}

impl Guard {
    pub(super) async fn new(
        settings: &Settings,
        files: GuardFiles,
        store: Arc<dyn RecordStore>,
    ) -> Result<Self, ServerError> {
        let config = &settings.config;
        let GuardFiles { tls, hangup, metrics_token, mut commands } = files;
        let is_fenced = store.fence().cause().is_some();
        let security = Security::load(store, algorithm(config), tls_support(config))
            .await
            .map_err(|cause| failed(config, cause))?;
        if !settings.config.allow_anonymous {
            // A file without `enable` must store nothing, because the corrected file would no longer be read.
            let draft = security.draft();
            if !is_fenced {
                commands = run_security_file(config, &draft, commands).await?.0;
            }
            if !draft.is_enabled() {
                return Err(ServerError::Anonymous);
            }
            security.require();
        }
        let warnings = match is_fenced && security.is_new() && named(&config.security_file).is_some() {
            true => vec![
                "security is off: the primary has no users to replicate, and a standby does not apply security_file. \
                 The file will be applied after you promote and restart this standby"
                    .to_owned(),
            ],
            false => run_security_file(config, &security, commands).await?.1,
        };
        for warning in warnings.into_iter().chain(expiry_warning(tls.as_ref())) {
            tracing::warn!("{warning}");
        }
        let limits = LoginLimits {
            checks_max: match config.password_checks_max {
                0 => std::thread::available_parallelism().map_or(1, |processors| processors.get() - 1).max(1),
                checks_max => checks_max,
            },
            failures_per_minute_max: config.auth_failures_per_minute_max,
        };
        let logins =
            Logins::new(trusted_proxies(settings), security.clone(), limits).map_err(|cause| failed(config, cause))?;
        let login_timeout = Duration::from_millis(config.authentication_timeout_ms.into());
        let entrance = Entrance { tls, tls_required: config.tls_required, login_timeout };
        Ok(Self { entrance, security, logins, metrics_token, hangup })
    }

    /// Reads the certificates again whenever their files change, and after SIGHUP. It ends with `stopping`.
    pub(super) async fn renew_certificates(self, stopping: CancellationToken) {
        let (tls, mut hangup) = (self.entrance.tls, self.hangup);
        loop {
            let is_asked = tokio::select! {
                () = stopping.cancelled() => return,
                _ = hangup.recv() => true,
                () = tokio::time::sleep(FILES_INTERVAL), if tls.is_some() => false,
            };
            let Some(tls) = &tls else {
                tracing::info!("SIGHUP ignored: there is no certificate to reload");
                continue;
            };
            if is_asked || tls.is_outdated() {
                match tls.reload() {
                    Ok(()) => tracing::info!("certificates reloaded"),
                    Err(error) => {
                        tracing::error!(%error, "cannot reload the certificates; the previous ones remain in use")
                    }
                }
            }
        }
    }

    /// Logs a warning if the operator may believe that the certificate alone keeps plain text away from gRPC.
    pub(super) fn warn_of_plain_grpc(&self, settings: &Settings) {
        let is_undecided = settings.origin("tls_required") == Origin::Default;
        if self.entrance.tls.is_some() && is_undecided && !self.logins.are_asked_for() {
            tracing::warn!(
                "gRPC accepts unencrypted connections as well as TLS: set `tls_required = true` to require TLS on \
                 all listeners, or `tls_required = false` to silence this warning"
            );
        }
    }

    /// Logs a warning if everybody on the network can use the server without a login.
    pub(super) fn warn_of_open_listeners(&self, mut addresses: impl Iterator<Item = SocketAddr>) {
        let is_guarded = self.entrance.tls.is_some() && self.logins.are_asked_for();
        if let Some(address) = addresses.find(|address| !address.ip().is_loopback() && !is_guarded) {
            tracing::warn!(%address,
                "other machines can reach this server, but TLS or authentication is disabled: set \
                 tls_certificate_file, then run `ombak security add-user` and `ombak security enable`"
            );
        }
    }
}

/// Excludes passwords and keys from core dumps, and prevents other processes of the same user from reading the memory.
pub(super) fn hide_memory() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable) {
        tracing::warn!(%error,
            "cannot protect the server's memory from other processes running as the same user"
        );
    }
}

/// Creates a missing data directory that only its owner can read. The embedded store restricts an existing one.
pub(super) fn create_data_dir(path: &Path) {
    // If this fails, the store fails later and reports the reason.
    let _ = DirBuilder::new().recursive(true).mode(0o700).create(path);
}

fn failed(config: &Config, cause: crate::security::SecurityError) -> ServerError {
    ServerError::Security { data_dir: config.data_dir.clone(), cause }
}

fn algorithm(config: &Config) -> Algorithm {
    match config.password_hash {
        PasswordHash::Pbkdf2 => Algorithm::PBKDF2,
        PasswordHash::Argon2id => Algorithm::ARGON2ID,
    }
}

fn tls_support(config: &Config) -> TlsSupport {
    match tls_files(config) {
        None => TlsSupport::None,
        Some(TlsFiles { authorities: None, .. }) => TlsSupport::ServerOnly,
        Some(_) => TlsSupport::Mutual,
    }
}

fn trusted_proxies(settings: &Settings) -> TrustedProxies {
    TrustedProxies(settings.config.trusted_networks().map(Network::from).collect())
}

/// The PROXY protocol, for the listeners that have it.
pub(super) fn proxy_protocol(settings: &Settings) -> ProxyProtocol {
    let proxies = trusted_proxies(settings);
    let timeout = Duration::from_millis(settings.config.authentication_timeout_ms.into());
    ProxyProtocol::new(move |peer| proxies.contains(peer), timeout)
}

/// Whether the store may have users. Then `security_file` may be gone, since it has done its work.
fn may_have_users(config: &Config) -> bool {
    const FORMATS_WITHOUT_USERS: [&str; 2] = ["ombak 1\n", "ombak 2\n"];
    config.store != StoreKind::Embedded
        || std::fs::read_to_string(config.data_dir.join("FORMAT"))
            .is_ok_and(|format| !FORMATS_WITHOUT_USERS.contains(&&*format))
}

/// Carries out `security_file` if the store has no users yet, and returns its commands and their warnings. The commands
/// are read unless given.
async fn run_security_file(
    config: &Config,
    security: &Security,
    commands: Option<String>,
) -> Result<(Option<String>, Vec<String>), ServerError> {
    let Some(path) = named(&config.security_file).filter(|_| security.is_new()) else { return Ok((None, Vec::new())) };
    let refused = |reason| ServerError::SecurityFile { path: path.clone(), reason };
    let commands = commands.map_or_else(|| text_file::read(&path), Ok);
    let commands = commands.map_err(|error| refused(error.to_string()))?;
    let warnings = administer_script(security, &commands, "security_file").await.map_err(refused)?;
    Ok((Some(commands), warnings.iter().map(|warning| format!("security_file: {warning}")).collect()))
}

fn tls_files(config: &Config) -> Option<TlsFiles> {
    Some(TlsFiles {
        certificate: named(&config.tls_certificate_file)?,
        key: named(&config.tls_key_file)?,
        authorities: named(&config.tls_ca_file),
        revocations: config.tls_crl_files.iter().map(PathBuf::from).collect(),
    })
}

/// The path of a file in the configuration. An empty path means that there is no file.
pub(super) fn named(path: &Path) -> Option<PathBuf> {
    (!path.as_os_str().is_empty()).then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn nobody_may_look_into_the_process() {
        use rustix::process::{DumpableBehavior, dumpable_behavior, set_dumpable_behavior};

        hide_memory();
        assert_eq!(dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
        // This restores the setting, because other tests run in the same process.
        set_dumpable_behavior(DumpableBehavior::Dumpable).unwrap();
    }
}
