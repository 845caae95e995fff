//! The arguments that say how a command reaches a server: address, TLS and login.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use zeroize::Zeroizing;

use super::CliError;
use super::listeners::{Listener, connectable};
use crate::admin::config::{Config, MapOpLayout, OFF, Settings};
use crate::admin::control::TIMEOUT_DEFAULT;
use crate::api::pbc::client::{Client, ClientError, Entry, Login, with_timeout};
use crate::support::text_file;
use crate::support::tls::{TlsClient, TlsClientFiles};
use crate::support::units::parse_duration;

/// The server that a command talks to.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(super) struct ServerArgs {
    /// Server address. By default, the command connects to the server that is running on the data directory. It uses the
    /// configured listen address if no server is running there, or if the configuration file sets an address and no data
    /// directory is given
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) host: Option<String>,
    /// Fail if the server does not respond within this time [default: 60]
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    pub(super) timeout: Option<Duration>,
    #[command(flatten)]
    security: SecurityArgs,
    /// Connect in plain text and then upgrade to TLS, as Riak clients do (Protocol Buffers connections only)
    #[arg(long, help_heading = "Security")]
    starttls: bool,
}

// The options of TLS and of a login, for any peer. A doc comment would become the help of commands.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(crate) struct SecurityArgs {
    /// Connect with TLS. Any other TLS or login option also enables TLS
    #[arg(long, help_heading = "Security")]
    tls: bool,
    /// CA certificates for verifying the server [default: tls_ca_file, otherwise the system's CAs]
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    tls_ca: Option<PathBuf>,
    /// File containing the client's TLS certificate
    #[arg(long, value_name = "FILE", requires = "tls_key", help_heading = "Security")]
    tls_cert: Option<PathBuf>,
    /// File containing the private key for the client certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = "Security")]
    tls_key: Option<PathBuf>,
    /// User name to log in with
    #[arg(long, value_name = "NAME", help_heading = "Security")]
    user: Option<String>,
    /// Read the password from the first line of this file
    #[arg(long, value_name = "FILE", requires = "user", help_heading = "Security")]
    password_file: Option<PathBuf>,
}

impl SecurityArgs {
    /// The files for TLS, if it is asked for. Their paths are absolute, since a server may be the one to read them.
    pub(crate) fn tls_files(&self) -> Option<TlsClientFiles> {
        let [authorities, certificate, key] = [&self.tls_ca, &self.tls_cert, &self.tls_key]
            .map(|file| file.clone().map(|file| std::path::absolute(&file).unwrap_or(file)));
        let speaks_tls = self.tls || authorities.is_some() || certificate.is_some() || self.user.is_some();
        speaks_tls.then(|| TlsClientFiles { authorities, certificate: certificate.zip(key) })
    }

    /// The same with the CAs of the configuration as the default, and also if the peer `needs_tls`.
    pub(super) fn tls_files_for(&self, config: &Config, needs_tls: bool) -> Option<TlsClientFiles> {
        let files = self.tls_files().or_else(|| needs_tls.then(TlsClientFiles::default))?;
        let configured = Some(config.tls_ca_file.clone()).filter(|path| !path.as_os_str().is_empty());
        Some(TlsClientFiles { authorities: files.authorities.or(configured), ..files })
    }

    /// Without a file the password is empty, for users who need none.
    pub(crate) fn login(&self) -> Result<Option<Login>, CliError> {
        let Some(user) = self.user.clone() else { return Ok(None) };
        let password = self.password_file.as_deref().map(read_password).transpose()?.unwrap_or_default();
        Ok(Some(Login { user, password }))
    }
}

/// A server with its TLS and login options.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) address: String,
    pub(super) entry: Entry,
    pub(super) timeout: Duration,
    is_preview_listener: bool,
}

impl ServerArgs {
    pub(super) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    /// Whether an address, TLS or a login was requested.
    pub(super) fn selects_listener(&self) -> bool {
        self.host.is_some() || self.starttls || self.security != SecurityArgs::default()
    }

    /// Selects a PBC listener.
    pub(super) async fn server(&self, settings: &Settings) -> Result<Server, CliError> {
        self.select(Listener::PBC, first_pbc_address(&settings.config), settings).await
    }

    /// Selects the listener for the preview layout if there is one, and otherwise the ordinary PBC listener.
    pub(super) async fn preview_server(&self, settings: &Settings) -> Result<Server, CliError> {
        let (config, configured) = (&settings.config, &settings.config.pbc_preview_listen);
        let address = if self.host.is_some() {
            None
        } else if Listener::PBC.is_selected(first_pbc_address(config), settings) {
            (configured != OFF).then(|| connectable(configured))
        } else {
            Listener::PREVIEW.address(configured, settings, self.timeout()).await?
        };
        match address {
            Some(address) => Ok(Server { is_preview_listener: true, ..self.server_at(address, config)? }),
            None => self.server(settings).await,
        }
    }

    /// Selects an HTTP listener, or an HTTPS listener if TLS was requested.
    pub(super) async fn http_server(&self, settings: &Settings) -> Result<Server, CliError> {
        let config = &settings.config;
        match self.security.tls_files_for(config, self.starttls) {
            Some(_) => self.select(Listener::HTTPS, &config.https_listen, settings).await,
            None => self.select(Listener::HTTP, &config.http_listen, settings).await,
        }
    }

    async fn select(&self, listener: Listener, configured: &str, settings: &Settings) -> Result<Server, CliError> {
        let config = &settings.config;
        let address = match &self.host {
            Some(host) => host.clone(),
            None => listener.address(configured, settings, self.timeout()).await?.ok_or_else(|| {
                let (key, data_dir) = (listener.key, config.data_dir.display());
                let reason = format!(
                    "this option is required, because {key} is off for the server on data directory {data_dir}"
                );
                CliError::Argument { argument: "--host", reason }
            })?,
        };
        self.server_at(address, config)
    }

    fn server_at(&self, address: String, config: &Config) -> Result<Server, CliError> {
        let login = self.security.login()?;
        let files = self.security.tls_files_for(config, self.starttls);
        let entry = Entry { tls: files.as_ref().map(TlsClient::new).transpose()?, asks_for_tls: self.starttls, login };
        Ok(Server { address, entry, timeout: self.timeout(), is_preview_listener: false })
    }
}

fn first_pbc_address(config: &Config) -> &str {
    config.pbc_listen.first().map_or(OFF, String::as_str)
}

impl Server {
    /// Whether the server is known to read every `MapOp` in the preview layout.
    pub(super) fn reads_preview(&self, settings: &Settings) -> bool {
        self.is_preview_listener
            || settings.config.map_op_layout == MapOpLayout::Preview
            || self.address == connectable(&settings.config.pbc_preview_listen)
    }

    pub(super) async fn connect(&self) -> Result<Client, ClientError> {
        let connected = with_timeout(Some(self.timeout), Client::connect_with(&self.address, &self.entry)).await;
        let mut client = connected.map_err(|cause| ClientError::Connect { address: self.address.clone(), cause })??;
        client.set_timeout(self.timeout);
        Ok(client)
    }
}

#[cfg(test)]
impl From<String> for Server {
    fn from(address: String) -> Self {
        Self { address, entry: Entry::default(), timeout: TIMEOUT_DEFAULT, is_preview_listener: false }
    }
}

/// Parses a timeout. A number without a unit means seconds.
pub(crate) fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text, "s")?;
    if timeout.as_millis() == 0 { Err("must be at least 1ms".to_owned()) } else { Ok(timeout) }
}

/// Reads a password from the first line of a file.
pub(super) fn read_password(file: &Path) -> Result<Zeroizing<String>, CliError> {
    let password = text_file::read_secret(file).map_err(|cause| CliError::Argument {
        argument: "--password-file",
        reason: format!("cannot read {}: {cause}", file.display()),
    })?;
    if let Some(warning) = text_file::secret_warning(file, &password) {
        // A command that fails has no outcome to carry it.
        let _ = writeln!(io::stderr(), "ombak: {warning}");
    }
    Ok(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_listeners_are_reached_on_loopback() {
        assert_eq!(connectable("0.0.0.0:8087"), "127.0.0.1:8087");
        assert_eq!(connectable("[::]:1"), "[::1]:1");
        assert_eq!(connectable("db.example:8087"), "db.example:8087");
    }

    #[test]
    fn a_password_in_a_file_ends_with_the_line() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        for (content, password) in [("a b ", "a b "), ("é\n", "é"), ("x\r\n", "x"), ("x\n\n", "x"), ("", "")] {
            std::fs::write(&file, content).unwrap();
            assert_eq!(**read_password(&file).unwrap(), *password, "{content:?}");
        }
    }
}
