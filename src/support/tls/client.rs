//! The client's side of TLS, for `ombak` commands, standbys and Cassandra.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;

use hyper::Uri;
use hyper_util::rt::TokioIo;
use openssl::ssl::{SslConnector, SslConnectorBuilder, SslContext, SslMethod, SslVersion};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tower::{Service, service_fn};

use super::authorities::trust_servers;
use super::files::certificates_at;
use super::identity::Identity;
use super::{Protocols, TlsError, TlsStream};

/// The default port for URLs with `https`.
const HTTPS_PORT: u16 = 443;

/// The files of a client. All are in PEM or DER. The authorities may be a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsClientFiles {
    /// The authorities that may sign server certificates. `None` means those of the system.
    pub authorities: Option<PathBuf>,
    /// The client certificate with its intermediate ones, and its private key. It is sent only to servers that ask for
    /// one.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

/// Opens TLS connections.
#[derive(Clone, Debug)]
pub struct TlsClient(SslConnector);

impl TlsClient {
    /// Reads the files.
    ///
    /// # Errors
    /// When a file is missing or invalid.
    pub fn new(files: &TlsClientFiles) -> Result<Self, TlsError> {
        Ok(Self(Self::builder(files)?.build()))
    }

    /// A client for Erlang R16, which Riak 2 comes with. That server crashes on any curve or signature algorithm that it
    /// does not know.
    pub(crate) fn for_old_erlang(files: &TlsClientFiles) -> Result<Self, TlsError> {
        let mut builder = Self::builder(files)?;
        builder.set_max_proto_version(Some(SslVersion::TLS1_2))?;
        builder.set_groups_list("P-256:P-384")?;
        builder.set_sigalgs_list("RSA+SHA256:RSA+SHA384:RSA+SHA512:ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512")?;
        Ok(Self(builder.build()))
    }

    fn builder(files: &TlsClientFiles) -> Result<SslConnectorBuilder, TlsError> {
        let mut builder = SslConnector::builder(SslMethod::tls_client())?;
        builder.set_min_proto_version(Some(SslVersion::TLS1_2))?;
        builder.set_read_ahead(true);
        if let Some(authorities) = &files.authorities {
            trust_servers(&mut builder, &certificates_at(authorities)?)?;
        }
        if let Some((certificate, key)) = &files.certificate {
            // OpenSSL completes the chain of a client by itself.
            Identity::read(certificate, key, &[])?.install(&mut builder)?;
        }
        Ok(builder)
    }

    /// The OpenSSL context, for a database driver that does the handshake itself.
    pub fn context(&self) -> SslContext {
        self.0.clone().into_context()
    }

    /// Does the handshake with a server. The server's certificate must be for `host`, which is a name or an address.
    ///
    /// # Errors
    /// When the handshake fails or the certificate is not trusted.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
        protocols: Protocols,
    ) -> Result<TlsStream<S>, TlsError> {
        let mut ssl = self.0.configure()?.into_ssl(host)?;
        if !protocols.0.is_empty() {
            ssl.set_alpn_protos(protocols.0)?;
        }
        let mut stream = TlsStream::new(ssl, stream)?;
        Pin::new(&mut stream).connect().await.map_err(|error| {
            let verified = stream.ssl().verify_result();
            // OpenSSL's own error text does not give the reason.
            if verified == openssl::x509::X509VerifyResult::OK {
                error.into()
            } else {
                TlsError::Untrusted { host: host.to_owned(), reason: verified.error_string() }
            }
        })?;
        Ok(stream)
    }

    /// Returns what gRPC clients connect with to a URL.
    pub fn connector(
        &self,
    ) -> impl Service<Uri, Response = TokioIo<TlsStream<TcpStream>>, Error = io::Error, Future: Send> + Send + 'static
    {
        let tls = self.clone();
        service_fn(move |uri: Uri| {
            let tls = tls.clone();
            async move { tls.dial(&uri).await.map(TokioIo::new) }
        })
    }

    pub(crate) async fn dial(&self, uri: &Uri) -> io::Result<TlsStream<TcpStream>> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(HTTPS_PORT))).await?;
        stream.set_nodelay(true)?;
        self.connect(host, stream, Protocols::HTTP_2).await.map_err(io::Error::other)
    }
}
