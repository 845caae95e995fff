//! The arguments that say how a command reaches a server: address, TLS and login.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use zeroize::Zeroizing;

use super::CliError;
use crate::admin::config::{Config, MapOpLayout, OFF, Settings};
use crate::api::pbc::client::{Client, ClientError, Entry, Login};
use crate::support::text_file;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// The server that a command talks to.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(super) struct ServerArgs {
    /// Server to talk to [default: the first address of pbc_listen]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) host: Option<String>,
    #[command(flatten)]
    security: SecurityArgs,
    /// Begin in plain text and then ask for TLS, as Riak's clients do
    #[arg(long, help_heading = "Security")]
    starttls: bool,
}

// The options of TLS and of a login, for any peer. A doc comment would become the help of commands.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(crate) struct SecurityArgs {
    /// Use TLS; each of the other options implies it
    #[arg(long, help_heading = "Security")]
    tls: bool,
    /// CAs that may sign the peer's certificate [default: tls_ca_file, or those of the system]
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    tls_ca: Option<PathBuf>,
    /// Client certificate
    #[arg(long, value_name = "FILE", requires = "tls_key", help_heading = "Security")]
    tls_cert: Option<PathBuf>,
    /// Key of the client certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = "Security")]
    tls_key: Option<PathBuf>,
    /// User to log in as at the peer
    #[arg(long, value_name = "NAME", help_heading = "Security")]
    user: Option<String>,
    /// File with the user's password in its first line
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
}

impl ServerArgs {
    pub(super) fn server(&self, config: &Config) -> Result<Server, CliError> {
        self.server_or(config, |_| Ok(config.pbc_listen.first().map_or("", String::as_str)))
    }

    /// The same, but the default is a listener for HTTP.
    pub(super) fn http_server(&self, config: &Config) -> Result<Server, CliError> {
        self.server_or(config, |speaks_tls| {
            let (key, listen) =
                if speaks_tls { ("https_listen", &config.https_listen) } else { ("http_listen", &config.http_listen) };
            let reason = format!("is needed, because {key} is off");
            if listen == OFF { Err(CliError::Argument { argument: "--host", reason }) } else { Ok(listen) }
        })
    }

    /// `default` tells the listener to use without `--host`, with TLS or without.
    pub(super) fn server_or<'a>(
        &self,
        config: &Config,
        default: impl FnOnce(bool) -> Result<&'a str, CliError>,
    ) -> Result<Server, CliError> {
        let login = self.security.login()?;
        let files = self.security.tls_files_for(config, self.starttls);
        let tls = files.as_ref().map(TlsClient::new).transpose()?;
        let address = match &self.host {
            Some(host) => host.clone(),
            None => connectable(default(tls.is_some())?),
        };
        Ok(Server { address, entry: Entry { tls, asks_for_tls: self.starttls, login } })
    }
}

impl Server {
    /// Whether the configuration says that it reads every `MapOp` in the preview layout.
    pub(super) fn reads_preview(&self, settings: &Settings) -> bool {
        settings.config.map_op_layout == MapOpLayout::Preview
            || self.address == connectable(&settings.extra.pbc_preview_listen)
    }

    pub(super) async fn connect(&self) -> Result<Client, ClientError> {
        Client::connect_with(&self.address, &self.entry).await
    }
}

#[cfg(test)]
impl From<String> for Server {
    fn from(address: String) -> Self {
        Self { address, entry: Entry::default() }
    }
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

/// Replaces the address of a listener on all interfaces by the loopback address.
fn connectable(listen: &str) -> String {
    match listen.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => listen.to_owned(),
    }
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
