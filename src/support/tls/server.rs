//! The server's side of TLS. All front ends have the same certificate, the same authorities and the same cipher suites.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use openssl::asn1::Asn1Time;
use openssl::error::ErrorStack;
use openssl::ex_data::Index;
use openssl::ssl::{
    self, AlpnError, Ssl, SslAcceptor, SslContext, SslMethod, SslOptions, SslSessionCacheMode, SslVersion,
};
use openssl::x509::X509VerifyResult;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite};

use super::authorities::trust_clients;
use super::files::{certificates_at, files_in};
use super::identity::Identity;
use super::turns::Turns;
use super::{Protocols, TlsError, TlsStream};
use crate::support::net::SharedSocket;
use crate::support::telemetry::traffic::Handshake;

/// The cipher suites for TLS 1.2. Old Riak clients have only the last ones.
pub(crate) const TLS_1_2_SUITES: [&str; 10] = [
    "ECDHE-ECDSA-AES128-GCM-SHA256",
    "ECDHE-RSA-AES128-GCM-SHA256",
    "ECDHE-ECDSA-AES256-GCM-SHA384",
    "ECDHE-RSA-AES256-GCM-SHA384",
    "ECDHE-ECDSA-CHACHA20-POLY1305",
    "ECDHE-RSA-CHACHA20-POLY1305",
    "DHE-RSA-AES128-GCM-SHA256",
    "DHE-RSA-AES256-GCM-SHA384",
    "DHE-RSA-AES128-SHA256",
    "DHE-RSA-AES256-SHA256",
];

/// A security level of OpenSSL. It refuses all keys and signatures that can be broken in less than 2^112 steps.
const SECURITY_LEVEL: u32 = 2;

/// The place where each connection keeps its possible protocols for the ALPN callback.
static PROTOCOLS: LazyLock<Result<Index<Ssl, Protocols>, ErrorStack>> = LazyLock::new(Ssl::new_ex_index);

/// The files of the server. All are in PEM or DER. The authorities may be a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate with its intermediate ones.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// The authorities that may sign client certificates. Without them, clients are not asked for a certificate.
    pub authorities: Option<PathBuf>,
    /// The revocation lists of these authorities. If there are any, each authority needs a current list, or else its
    /// clients are refused.
    pub revocations: Vec<PathBuf>,
}

impl TlsFiles {
    /// The time and size of each file, to detect changes. `None` for a file that cannot be read.
    fn stamps(&self) -> Vec<Option<(SystemTime, u64)>> {
        let paths = [&self.certificate, &self.key].into_iter().chain(&self.authorities).chain(&self.revocations);
        let stamp = |path: &PathBuf| {
            let file = path.metadata().ok()?;
            Some((file.modified().ok()?, file.len()))
        };
        let in_directory = self.authorities.as_deref().and_then(|path| files_in(path).ok()).unwrap_or_default();
        paths.chain(&in_directory).map(stamp).collect()
    }
}

/// Does TLS handshakes as the server. Clones share the files.
#[derive(Clone)]
pub struct TlsServer(Arc<Inner>);

struct Inner {
    files: TlsFiles,
    turns: Turns,
    context: RwLock<SslContext>,
    /// The stamps of the files at the last attempt to read them.
    stamps: RwLock<Vec<Option<(SystemTime, u64)>>>,
}

impl TlsServer {
    /// Reads the files. `handshakes_max` limits the simultaneous handshakes of all front ends.
    ///
    /// # Errors
    /// When a file is missing or invalid.
    pub fn new(files: TlsFiles, handshakes_max: usize) -> Result<Self, TlsError> {
        let stamps = RwLock::new(files.stamps());
        let context = RwLock::new(context(&files)?);
        Ok(Self(Arc::new(Inner { files, turns: Turns::new(handshakes_max), context, stamps })))
    }

    /// Reads the files again. New connections use them.
    ///
    /// # Errors
    /// When a file is missing or invalid. The previous content stays in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        *self.0.stamps.write() = self.0.files.stamps();
        let context = context(&self.0.files)?;
        *self.0.context.write() = context;
        Ok(())
    }

    /// Whether the files have changed since the last attempt to read them.
    pub fn is_outdated(&self) -> bool {
        *self.0.stamps.read() != self.0.files.stamps()
    }

    /// The time at which the server's certificate expires, in seconds since 1970.
    pub fn expires_at(&self) -> Option<u64> {
        let context = self.0.context.read();
        let left = Asn1Time::from_unix(0).ok()?.diff(context.certificate()?.not_after()).ok()?;
        u64::try_from(i64::from(left.days) * 24 * 60 * 60 + i64::from(left.secs)).ok()
    }

    /// Does the handshake with a client, and checks its certificate if it sends one. If there are too many handshakes,
    /// this one waits, and slow ones are ended. So nobody can keep others out with handshakes that never end. The
    /// caller limits the time for the client.
    ///
    /// # Errors
    /// When the handshake fails, the certificate is refused, or the handshake is slow while others wait.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        protocols: Protocols,
    ) -> Result<TlsStream<S>, TlsError> {
        self.handshake(stream, protocols, &mut None).await
    }

    /// Does the same. If the client's certificate is refused, the error says why, which that of OpenSSL does not.
    pub(crate) async fn open(&self, socket: SharedSocket, protocols: Protocols) -> io::Result<TlsStream<SharedSocket>> {
        let mut flaw = None;
        self.handshake(socket, protocols, &mut flaw).await.map_err(|error| match flaw {
            Some(flaw) => io::Error::other(format!("no TLS: the client's certificate is refused: {flaw}")),
            None => io::Error::other(error),
        })
    }

    async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        protocols: Protocols,
        certificate_flaw: &mut Option<X509VerifyResult>,
    ) -> Result<TlsStream<S>, TlsError> {
        let _turn = self.0.turns.take().await;
        let handshake = Handshake::begin();
        let mut ssl = Ssl::new(&self.0.context.read())?;
        if let Ok(index) = &*PROTOCOLS {
            ssl.set_ex_data(*index, protocols);
        }
        let mut stream = TlsStream::new(ssl, stream)?;
        let accepting = Pin::new(&mut stream).accept();
        let accepted = tokio::select! {
            biased;
            accepted = accepting => accepted,
            () = self.0.turns.give_way() => return Err(TlsError::Crowded),
        };
        *certificate_flaw = Some(stream.ssl().verify_result()).filter(|result| *result != X509VerifyResult::OK);
        accepted?;
        handshake.succeed();
        Ok(stream)
    }
}

fn context(files: &TlsFiles) -> Result<SslContext, TlsError> {
    // This profile includes the key exchange groups, and TLS 1.3 with its suites.
    let mut builder = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls_server())?;
    builder.set_min_proto_version(Some(SslVersion::TLS1_2))?;
    builder.set_cipher_list(&TLS_1_2_SUITES.join(":"))?;
    builder.set_security_level(SECURITY_LEVEL);
    // There is no session resumption. Requests and replies have a length, so a connection may end without a closing
    // message.
    builder.set_options(SslOptions::NO_TICKET | SslOptions::NO_RENEGOTIATION | SslOptions::IGNORE_UNEXPECTED_EOF);
    builder.set_session_cache_mode(SslSessionCacheMode::OFF);
    builder.set_num_tickets(0)?;
    // Without this, OpenSSL reads the length of each record with a system call of its own.
    builder.set_read_ahead(true);
    builder.set_alpn_select_callback(|ssl, offered| {
        let protocols = PROTOCOLS.as_ref().ok().and_then(|index| ssl.ex_data(*index));
        protocols.and_then(|protocols| ssl::select_next_proto(protocols.0, offered)).ok_or(AlpnError::NOACK)
    });

    let authorities = files.authorities.as_deref().map(certificates_at).transpose()?.unwrap_or_default();
    let identity = Identity::read(&files.certificate, &files.key, &authorities)?;
    identity.check_strength()?;
    identity.install(&mut builder)?;
    if !authorities.is_empty() {
        trust_clients(&mut builder, &authorities, &files.revocations)?;
    }
    Ok(builder.build().into_context())
}
