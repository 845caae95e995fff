//! Handshakes with an OpenSSL client that can be old, weak or an impostor.

use std::fs;
use std::pin::Pin;
use std::process::Command;
use std::sync::{Arc, Weak};

use openssl::ssl::{Ssl, SslContextBuilder, SslFiletype, SslMethod, SslVersion};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

use super::*;

/// The certificates that `tests/suites/security/make_certs.sh` makes. That takes seconds, so tests that run at the same time
/// share them.
#[derive(Clone)]
struct Certificates(Arc<TempDir>);

static MADE: Mutex<Weak<TempDir>> = Mutex::new(Weak::new());

impl Certificates {
    fn get() -> Self {
        let mut made = MADE.lock();
        let dir = made.upgrade().unwrap_or_else(|| {
            let dir = Arc::new(tempfile::tempdir().unwrap());
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suites/security/make_certs.sh");
            let output = Command::new("sh").arg(script).arg(dir.path()).output().unwrap();
            assert!(output.status.success(), "this test needs openssl: {output:?}");
            dir
        });
        *made = Arc::downgrade(&dir);
        Self(dir)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The files of a server that accepts the clients of one authority.
    fn server(&self) -> TlsFiles {
        let (certificate, key) = (self.file("server.pem"), self.file("server-key.pem"));
        TlsFiles { certificate, key, authorities: Some(self.file("ca.pem")), revocations: vec![] }
    }

    fn client(&self, name: &str) -> SslContextBuilder {
        let mut client = client();
        client.set_certificate_chain_file(self.file(&format!("{name}.pem"))).unwrap();
        client.set_private_key_file(self.file(&format!("{name}-key.pem")), SslFiletype::PEM).unwrap();
        client
    }

    /// The common names of clients after the handshake, or `None` for those that are refused.
    async fn called(&self, server: &TlsServer, clients: &[&str]) -> Vec<Option<Option<String>>> {
        let mut names = Vec::new();
        for client in clients {
            names.push(shake(server, self.client(client)).await.ok().map(|agreed| agreed.client));
        }
        names
    }
}

/// A client that accepts everything.
fn client() -> SslContextBuilder {
    let mut client = SslContextBuilder::new(SslMethod::tls_client()).unwrap();
    client.set_security_level(0);
    client.set_cipher_list("ALL:COMPLEMENTOFALL").unwrap();
    client
}

/// The result of a handshake, with the names that client and server have seen.
#[derive(Debug)]
struct Agreed {
    version: String,
    suite: String,
    client: Option<String>,
    server: Option<String>,
}

async fn shake(server: &TlsServer, client: SslContextBuilder) -> Result<Agreed, TlsError> {
    let (near, far) = duplex(64 * 1024);
    let connecting = async {
        let mut stream = TlsStream::new(Ssl::new(&client.build()).unwrap(), far).unwrap();
        Pin::new(&mut stream).connect().await.ok()?;
        stream.write_all(b"x").await.ok()?;
        let server = common_name(&stream);
        // With TLS 1.3, a client learns only now whether its certificate was accepted.
        stream.read_u8().await.ok().map(|_| server)
    };
    let accepting = async {
        let mut stream = server.accept(near, Protocols::HTTP_2).await?;
        assert_eq!(stream.read_u8().await.unwrap(), b'x');
        stream.write_u8(b'y').await.unwrap();
        let cipher = stream.ssl().current_cipher().unwrap();
        let (version, suite) = (stream.ssl().version_str().to_owned(), cipher.name().to_owned());
        Ok(Agreed { version, suite, client: common_name(&stream), server: None })
    };
    let (accepted, connected) = tokio::join!(accepting, connecting);
    accepted.map(|agreed| Agreed { server: connected.flatten(), ..agreed })
}

#[tokio::test]
async fn the_versions_from_1_2_on_are_spoken() {
    let certificates = Certificates::get();
    let server = TlsServer::new(certificates.server(), 1).unwrap();
    for (version, expected) in [
        (SslVersion::TLS1_3, Some("TLSv1.3")),
        (SslVersion::TLS1_2, Some("TLSv1.2")),
        (SslVersion::TLS1_1, None),
        (SslVersion::TLS1, None),
    ] {
        let mut client = client();
        client.set_min_proto_version(Some(version)).unwrap();
        client.set_max_proto_version(Some(version)).unwrap();
        let agreed = shake(&server, client).await.ok().map(|agreed| agreed.version);
        assert_eq!(agreed.as_deref(), expected);
    }
}

#[tokio::test]
async fn the_suites_of_the_list_are_taken_and_no_others() {
    let certificates = Certificates::get();
    let server = TlsServer::new(certificates.server(), 1).unwrap();
    let others = [
        "AES128-GCM-SHA256",
        "AES128-SHA",
        "DHE-RSA-AES128-SHA",
        "DHE-RSA-CHACHA20-POLY1305",
        "ECDHE-RSA-AES128-SHA256",
        "ECDHE-RSA-AES256-SHA",
        "ADH-AES128-SHA256",
    ];
    // The server has an RSA key.
    let taken = TLS_1_2_SUITES.into_iter().filter(|suite| !suite.contains("ECDSA"));
    for (suite, is_taken) in taken.map(|suite| (suite, true)).chain(others.map(|suite| (suite, false))) {
        let mut client = client();
        client.set_max_proto_version(Some(SslVersion::TLS1_2)).unwrap();
        if client.set_cipher_list(suite).is_err() {
            // Some systems remove suites from OpenSSL, usually those with DHE. No server on such a system has them.
            assert!(suite.starts_with("DHE-") || suite.starts_with("ADH-"), "OpenSSL does not know {suite}");
            // The test harness hides the output of `println!` when a test passes.
            let line = format!("\nskipped: {suite}, which the OpenSSL of this system does not have\n");
            std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
            continue;
        }
        let agreed = shake(&server, client).await.ok().map(|agreed| agreed.suite);
        assert_eq!(agreed.as_deref(), is_taken.then_some(suite));
    }
}

#[tokio::test]
async fn client_certificates_are_checked_and_not_required() {
    let certificates = Certificates::get();
    let server = TlsServer::new(certificates.server(), 1).unwrap();
    assert_eq!(shake(&server, client()).await.unwrap().client, None);
    for (client, name) in [
        ("alice", Some("alice")),
        ("upper", Some("ALICE")),
        ("utf8", Some("jörg")),
        ("ec", Some("alice")),
        ("chain", Some("alice")),
        ("nosan", Some("alice")),
        ("nocn", None),
        ("twocn", None),
    ] {
        assert_eq!(certificates.called(&server, &[client]).await, [Some(name.map(str::to_owned))], "{client}");
    }
    for client in ["serverauth", "selfsigned", "otherca", "expired", "sha1"] {
        assert_eq!(certificates.called(&server, &[client]).await, [None], "{client}");
    }
}

#[tokio::test(start_paused = true)]
async fn who_never_finishes_keeps_nobody_out() {
    let certificates = Certificates::get();
    let server = TlsServer::new(certificates.server(), 2).unwrap();
    let mut silent = Vec::new();
    let mut stalled = tokio::task::JoinSet::new();
    for _ in 0..5 {
        let (near, far) = duplex(64);
        let server = server.clone();
        stalled.spawn(async move { server.accept(near, Protocols::UNNAMED).await.map(drop) });
        silent.push(far);
    }
    // These connections all arrive before the client.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let began = tokio::time::Instant::now();
    shake(&server, client()).await.unwrap();
    assert!(began.elapsed() < std::time::Duration::from_secs(10));
    // Nobody waits now, so the last handshake may take long.
    tokio::time::sleep(std::time::Duration::from_secs(100)).await;
    while let Some(given_way) = stalled.try_join_next() {
        assert!(matches!(given_way, Ok(Err(TlsError::Crowded))));
    }
    assert_eq!(stalled.len(), 1);
}

#[tokio::test]
async fn a_certificate_may_be_revoked() {
    let certificates = Certificates::get();
    let revocations = vec![certificates.file("crl.pem")];
    let server = TlsServer::new(TlsFiles { revocations: revocations.clone(), ..certificates.server() }, 1).unwrap();
    let alice = || Some(Some("alice".to_owned()));
    assert_eq!(certificates.called(&server, &["alice", "revoked"]).await, [alice(), None]);

    // The second authority has no revocation list.
    let authorities = tempfile::NamedTempFile::new().unwrap();
    let both = ["ca.pem", "otherca-ca.pem"].map(|name| fs::read_to_string(certificates.file(name)).unwrap());
    fs::write(&authorities, both.concat()).unwrap();
    let files = TlsFiles { authorities: Some(authorities.path().to_owned()), ..certificates.server() };
    let server = TlsServer::new(files.clone(), 1).unwrap();
    assert_eq!(certificates.called(&server, &["alice", "otherca"]).await, [alice(), alice()]);
    let server = TlsServer::new(TlsFiles { revocations, ..files }, 1).unwrap();
    assert_eq!(certificates.called(&server, &["alice", "otherca"]).await, [alice(), None]);
}

#[tokio::test]
async fn a_new_certificate_is_taken_and_a_bad_one_kept_out() {
    let certificates = Certificates::get();
    let dir = tempfile::tempdir().unwrap();
    let (certificate, key) = (dir.path().join("certificate"), dir.path().join("key"));
    let write = |name: &str, key_of: &str| {
        fs::copy(certificates.file(&format!("{name}.pem")), &certificate).unwrap();
        fs::copy(certificates.file(&format!("{key_of}-key.pem")), &key).unwrap();
    };
    write("server", "server");
    let files = TlsFiles { certificate: certificate.clone(), key: key.clone(), ..TlsFiles::default() };
    let server = TlsServer::new(files.clone(), 1).unwrap();
    let name = async || shake(&server, client()).await.unwrap().server;
    assert_eq!(name().await.as_deref(), Some("riak-test"));
    assert!(!server.is_outdated());
    write("alice", "alice");
    assert_eq!(name().await.as_deref(), Some("riak-test"));
    assert!(server.is_outdated());
    server.reload().unwrap();
    assert!(!server.is_outdated());
    assert_eq!(name().await.as_deref(), Some("alice"));

    write("server", "alice");
    let reason = server.reload().unwrap_err().to_string();
    assert!(reason.contains("holds no key of the certificate"), "{reason}");
    // The files are read again only when they change.
    assert!(!server.is_outdated());
    for (path, what) in [(&certificate, "no certificate"), (&key, "no key")] {
        write("server", "server");
        fs::write(path, "nothing").unwrap();
        let reason = server.reload().unwrap_err().to_string();
        assert!(reason.contains(what) && reason.contains(path.to_str().unwrap()), "{reason}");
        fs::remove_file(path).unwrap();
        assert!(matches!(server.reload(), Err(TlsError::Unreadable { .. })));
        assert!(TlsServer::new(files.clone(), 1).is_err());
    }
    assert_eq!(name().await.as_deref(), Some("alice"));
}

#[tokio::test]
async fn our_own_client_trusts_whom_it_is_told_to_and_says_who_it_is() {
    let certificates = Certificates::get();
    let server = TlsServer::new(certificates.server(), 1).unwrap();
    let own = Some((certificates.file("alice.pem"), certificates.file("alice-key.pem")));
    let meet = async |authorities: &str, host: &str| {
        let files = TlsClientFiles { authorities: Some(certificates.file(authorities)), certificate: own.clone() };
        let client = TlsClient::new(&files).unwrap();
        let (near, far) = duplex(64 * 1024);
        let connecting = client.connect(host, far, Protocols::HTTP_2);
        let (accepted, connected) = tokio::join!(server.accept(near, Protocols::HTTP_2), connecting);
        let connected = connected.map_err(|error| error.to_string())?;
        assert_eq!(connected.ssl().selected_alpn_protocol(), Some(&b"h2"[..]));
        Ok::<_, String>(common_name(&accepted.unwrap()))
    };
    for host in ["localhost", "riak-test", "127.0.0.1"] {
        assert_eq!(meet("ca.pem", host).await, Ok(Some("alice".to_owned())));
    }
    for (authorities, host, reason) in [
        ("otherca-ca.pem", "localhost", "unable to get local issuer certificate"),
        ("ca.pem", "example.org", "hostname mismatch"),
        ("ca.pem", "127.0.0.2", "IP address mismatch"),
    ] {
        let refused = meet(authorities, host).await.unwrap_err();
        assert_eq!(refused, format!("the certificate of {host} is not trusted: {reason}"));
    }
}

#[tokio::test]
async fn what_is_spoken_inside_is_agreed_on_where_the_client_asks() {
    let certificates = Certificates::get();
    let server = TlsServer::new(certificates.server(), 1).unwrap();
    for (offered, taken, agreed) in [
        (Protocols(b"\x08http/1.1\x02h2"), Protocols::HTTP_2, Some(&b"h2"[..])),
        (Protocols(b"\x02h2\x08http/1.1"), Protocols::HTTP_1, Some(b"http/1.1")),
        (Protocols::HTTP_1, Protocols::HTTP_2, None),
        (Protocols::HTTP_1, Protocols::UNNAMED, None),
        (Protocols::UNNAMED, Protocols::HTTP_2, None),
    ] {
        let files = TlsClientFiles { authorities: Some(certificates.file("ca.pem")), certificate: None };
        let client = TlsClient::new(&files).unwrap();
        let (near, far) = duplex(64 * 1024);
        let (accepted, connected) = tokio::join!(server.accept(near, taken), client.connect("localhost", far, offered));
        connected.unwrap();
        assert_eq!(accepted.unwrap().ssl().selected_alpn_protocol(), agreed, "{offered:?} {taken:?}");
    }
}
