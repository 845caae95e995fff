//! A source with the TLS of Riak 2: it ends the connection if the hello has a curve or a signature algorithm that is new.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use bytes::Buf;
use openssl::ssl::{SslAcceptor, SslFiletype, SslMethod, SslVersion};

use super::any_store::imported;
use super::any_store::source::{Source, read_frame};
use crate::support::{Server, frame};

fn take<'a>(from: &mut &'a [u8], length_bytes: usize) -> &'a [u8] {
    let length = from.get_uint(length_bytes) as usize;
    from.split_off(..length).unwrap()
}

/// Whether Erlang R16 knows all that the record of a hello offers.
fn is_known(record: &[u8]) -> bool {
    let mut hello = &record[5 + 4 + 2 + 32..];
    let [_session, _suites, _compression, mut extensions] = [1, 2, 1, 2].map(|bytes| take(&mut hello, bytes));
    let mut is_known = true;
    while !extensions.is_empty() {
        let (kind, content) = (extensions.get_u16(), take(&mut extensions, 2));
        let mut pairs = content.get(2..).unwrap_or_default().chunks(2);
        is_known &= match kind {
            10 => pairs.all(|curve| curve[0] == 0 && curve[1] <= 25),
            13 => pairs.all(|algorithm| algorithm[0] <= 6 && algorithm[1] <= 3),
            _ => true,
        };
    }
    is_known
}

/// Takes STARTTLS and a login, and passes all other requests on to the source.
fn converse(mut stream: TcpStream, tls: &SslAcceptor, source: SocketAddr, crashes: &AtomicUsize) -> io::Result<()> {
    assert_eq!(read_frame(&mut stream)?.0, 255);
    stream.write_all(&frame(255, b""))?;
    let mut hello = [0; 8192];
    let length = stream.peek(&mut hello)?;
    if !is_known(&hello[..length]) {
        crashes.fetch_add(1, Ordering::SeqCst);
        return stream.read(&mut hello).map(drop);
    }
    let (mut stream, mut source) = (tls.accept(stream).unwrap(), TcpStream::connect(source)?);
    assert_eq!(read_frame(&mut stream)?.0, 253);
    stream.write_all(&frame(254, b""))?;
    loop {
        let (code, payload) = read_frame(&mut stream)?;
        source.write_all(&frame(code, &payload))?;
        let (code, payload) = read_frame(&mut source)?;
        stream.write_all(&frame(code, &payload))?;
    }
}

#[test]
fn a_riak_2_with_security_is_imported() {
    let (source, server, dir) = (Source::start(), Server::start(), tempfile::tempdir().unwrap());
    let arguments =
        "req -x509 -newkey rsa:2048 -nodes -keyout key -out ca -subj /CN=riak -addext subjectAltName=IP:127.0.0.1";
    assert!(Command::new("openssl").args(arguments.split(' ')).current_dir(&dir).output().unwrap().status.success());
    let mut tls = SslAcceptor::mozilla_intermediate(SslMethod::tls_server()).unwrap();
    tls.set_certificate_chain_file(dir.path().join("ca")).unwrap();
    tls.set_private_key_file(dir.path().join("key"), SslFiletype::PEM).unwrap();
    tls.set_max_proto_version(Some(SslVersion::TLS1_2)).unwrap();
    tls.set_cipher_list("ECDHE-RSA-AES128-SHA256").unwrap();
    let (tls, crashes, listener) =
        (tls.build(), Arc::new(AtomicUsize::new(0)), TcpListener::bind("127.0.0.1:0").unwrap());
    let (address, behind, counted) = (listener.local_addr().unwrap(), source.address, crashes.clone());
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (tls, crashes) = (tls.clone(), counted.clone());
            thread::spawn(move || converse(stream, &tls, behind, &crashes));
        }
    });

    source.put("default/b/k", "v");
    std::fs::write(dir.path().join("password"), "secret").unwrap();
    std::fs::write(dir.path().join("keys"), "default/b/k").unwrap();
    let options = "--user ann --password-file DIR/password --tls-ca DIR/ca --keys-from DIR/keys";
    let (_, last) = imported(&server, address, &options.replace("DIR", dir.path().to_str().unwrap()), 0);
    assert_eq!((&last[..], crashes.load(Ordering::SeqCst)), ("1 key, 1 copied; no problems", 1));
}
