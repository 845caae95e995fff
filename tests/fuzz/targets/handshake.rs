//! Sends bytes to a TLS server. They are any bytes, or those of a real client with changes.
#![no_main]

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fs, io};

use libfuzzer_sys::fuzz_target;
use ombak::internals::tls::{Protocols, TlsClient, TlsClientFiles, TlsFiles, TlsServer};
use ombak_fuzz::conversation::paused;
use openssl::asn1::Asn1Time;
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::PKey;
use openssl::x509::extension::SubjectAlternativeName;
use openssl::x509::{X509, X509Name};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex};
use tokio::time::timeout;

/// A server and a client. The client trusts the server, and uses the same certificate.
static PEERS: LazyLock<(TlsServer, TlsClient)> = LazyLock::new(|| peers().expect("OpenSSL makes a certificate"));

fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    let (server, client) = &*PEERS;
    paused(async {
        let (near, mut far) = duplex(64 * 1024);
        let accepting = server.accept(near, Protocols::HTTP_2);
        if kind % 2 == 0 {
            let sending = async {
                let _ = far.write_all(bytes).await;
                let _ = far.shutdown().await;
                let _ = tokio::io::copy(&mut far, &mut tokio::io::sink()).await;
            };
            let (accepted, ()) = tokio::join!(accepting, sending);
            assert!(accepted.is_err(), "nobody can know the answer to a handshake ahead");
        } else {
            let changed = Changed { stream: far, changes: bytes.to_vec().into_iter(), left: 0, with: 0 };
            let connecting = client.connect("localhost", changed, Protocols::HTTP_2);
            // If one side fails, this also ends the other one. Otherwise both could wait forever for bytes that were
            // changed.
            let both = async { tokio::try_join!(accepting, connecting) };
            let agreed = timeout(Duration::from_secs(30), both).await;
            assert!(matches!(agreed, Ok(Ok(_))) || !bytes.is_empty());
        }
    });
});

/// A stream that changes some of the written bytes. `changes` has two numbers for each change: how many bytes stay as
/// they are before it, and the bits that change in the next byte.
struct Changed {
    stream: DuplexStream,
    changes: std::vec::IntoIter<u8>,
    left: usize,
    with: u8,
}

impl Changed {
    fn change(&mut self, byte: u8) -> u8 {
        if self.left > 0 {
            self.left -= 1;
            return byte;
        }
        let changed = byte ^ self.with;
        self.left = self.changes.next().map_or(usize::MAX, usize::from);
        self.with = self.changes.next().unwrap_or(0);
        changed
    }
}

impl AsyncRead for Changed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Changed {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // The stream always has room for a whole handshake.
        let changed: Vec<u8> = bytes.iter().map(|byte| self.change(*byte)).collect();
        Pin::new(&mut self.stream).poll_write(context, &changed)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

fn peers() -> Result<(TlsServer, TlsClient), Box<dyn std::error::Error>> {
    let key = EcKey::generate(&*EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?)?;
    let key = PKey::from_ec_key(key)?;
    let mut name = X509Name::builder()?;
    name.append_entry_by_nid(Nid::COMMONNAME, "localhost")?;
    let name = name.build();
    let mut certificate = X509::builder()?;
    certificate.set_version(2)?;
    certificate.set_subject_name(&name)?;
    certificate.set_issuer_name(&name)?;
    certificate.set_pubkey(&key)?;
    certificate.set_not_before(&*Asn1Time::days_from_now(0)?)?;
    certificate.set_not_after(&*Asn1Time::days_from_now(30)?)?;
    let names = SubjectAlternativeName::new().dns("localhost").build(&certificate.x509v3_context(None, None))?;
    certificate.append_extension(names)?;
    certificate.sign(&key, MessageDigest::sha256())?;

    let dir = std::env::temp_dir().join(format!("ombak-fuzz-{}", std::process::id()));
    fs::create_dir_all(&dir)?;
    let write = |name: &str, content: Vec<u8>| -> io::Result<PathBuf> {
        let path = dir.join(name);
        fs::write(&path, content)?;
        Ok(path)
    };
    let (certificate, key) =
        (write("certificate", certificate.build().to_pem()?)?, write("key", key.private_key_to_pem_pkcs8()?)?);
    let authorities = Some(certificate.clone());
    let own = Some((certificate.clone(), key.clone()));
    let server =
        TlsServer::new(TlsFiles { certificate, key, authorities: authorities.clone(), revocations: vec![] }, 1)?;
    let client = TlsClient::new(&TlsClientFiles { authorities, certificate: own })?;
    fs::remove_dir_all(&dir)?;
    Ok((server, client))
}
