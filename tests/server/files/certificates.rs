//! Certificates, keys, authorities and revocation lists, for the server and for its client.

use std::process::Command;

use ombak::internals::tls::{TlsFiles, TlsServer};

use super::{FORMS, Folder, expect_cause, powershell, windows};
use crate::support::Server;

/// `issue NAME ISSUER IS_AUTHORITY [OPTION]` makes a certificate, and `revoke ISSUER NAME` adds to `ISSUER.crl`.
const FUNCTIONS: &str = r#"
new() { n=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $n.key -subj /CN=$n "$@"; }
issue() {
    new $1 -out $1.csr; printf 'basicConstraints=CA:%s\nsubjectAltName=IP:127.0.0.1\n' $3 > extensions
    openssl x509 -req -in $1.csr -CA $2.pem -CAkey $2.key -CAcreateserial -extfile extensions -out $1.pem $4
}
revoke() {
    touch $1.db; printf '[ca]\ndefault_ca=c\n[c]\ndatabase=%s.db\ndefault_md=sha256\ndefault_crl_days=9\n' $1 > ca.cnf
    for task in "-revoke $2.pem" "-gencrl -out $1.crl"; do openssl ca -config ca.cnf -cert $1.pem -keyfile $1.key $task; done
}
"#;

fn shell(folder: &Folder, script: &str) {
    let output =
        Command::new("sh").current_dir(&folder.0).args(["-ec", &format!("{FUNCTIONS}{script}")]).output().unwrap();
    assert!(output.status.success(), "this test needs openssl: {output:?}");
}

/// `root` signs `issuing`, which signs `server` and `alice`.
pub(super) fn pki() -> Folder {
    let folder = Folder::new();
    shell(
        &folder,
        "new root -x509 -out root.pem; issue issuing root true; issue server issuing false; issue alice issuing false",
    );
    shell(&folder, "cat root.pem issuing.pem > both.pem; cat server.pem issuing.pem > chain.pem");
    folder
}

pub(super) fn config(certificate: &str, key: &str, authorities: &str) -> String {
    format!("tls_certificate_file = '{certificate}'\ntls_key_file = '{key}'\ntls_ca_file = '{authorities}'\n")
}

/// Sends a request with the certificate of `client`.
fn put(folder: &Folder, server: &Server, authorities: &str, client: &str) -> Result<String, String> {
    let tls = format!("--tls-ca {authorities} --tls-cert {client}.pem --tls-key {client}.key");
    folder.run(&format!("put b k v --host {} {tls}", server.address), &[])
}

#[test]
fn every_form_of_pem_is_read() {
    let folder = pki();
    for (name, form) in FORMS {
        for file in ["chain.pem", "server.key", "root.pem", "alice.pem", "alice.key"] {
            folder.write(&format!("as/{file}"), form(&folder.read(file)));
        }
        folder.write("as/both.pem", ["root.pem", "issuing.pem"].map(|file| form(&folder.read(file))).concat());
        let server = folder.serve(&config("as/chain.pem", "as/server.key", "as/both.pem"));
        put(&folder, &server, "as/root.pem", "as/alice").expect(name);
    }
}

#[test]
fn the_chain_is_built_from_any_order_and_from_the_authorities() {
    let folder = pki();
    folder.write("dir/README", b"caf\xe9\n");
    shell(&folder, "cat dir/README both.pem server.key server.pem > all.pem; cp root.pem root.key dir; ln -s root.pem dir/link.0
        openssl x509 -in issuing.pem -outform der -out dir/issuing.der
        openssl x509 -in server.pem -outform der -out server.der; openssl pkey -in server.key -outform der -out key.der");
    for config in [
        config("server.pem", "server.key", "both.pem"),
        config("all.pem", "all.pem", ""),
        config("server.der", "key.der", "dir"),
    ] {
        let server = folder.serve(&config);
        for authorities in ["root.pem", "dir"] {
            put(&folder, &server, authorities, "alice").expect(&config);
        }
    }
    let [certificate, key, dir] = ["server.pem", "server.key", "dir"].map(|name| folder.0.path().join(name));
    let tls = TlsServer::new(TlsFiles { certificate, key, authorities: Some(dir), revocations: vec![] }, 1).unwrap();
    assert!(!tls.is_outdated());
    folder.write("dir/root.pem", folder.read("both.pem"));
    assert!(tls.is_outdated());
}

#[test]
fn an_intermediate_authority_is_trusted_alone_and_revocation_still_counts() {
    let folder = pki();
    shell(&folder, "issue other root true; issue eve other false; cat other.pem root.pem >> eve.pem; issue bob issuing false
        revoke issuing bob; revoke other eve; revoke root other; openssl crl -in root.crl -outform der -out root.der; revoke root issuing
        sed 's/^/# /' root.pem | cat - issuing.pem > commented.pem");
    folder.write("windows.crl", windows(&folder.read("issuing.crl")));
    for (authorities, lists, accepted) in [
        ("issuing.pem", "", &["alice", "bob"][..]),
        ("commented.pem", "", &["alice", "bob"]),
        ("issuing.pem", "windows.crl", &["alice"]),
        ("issuing.pem", "issuing.crl, root.der", &["alice"]),
        ("issuing.pem", "other.crl", &[]),
        ("both.pem", "issuing.crl, root.der", &["alice"]),
        ("both.pem", "issuing.crl, root.crl", &[]),
        ("both.pem", "issuing.crl", &[]),
    ] {
        let lists = if lists.is_empty() { String::new() } else { format!("tls_crl_files = '{lists}'") };
        let mut server = folder.serve(&(config("chain.pem", "server.key", authorities) + &lists));
        assert_eq!(server.warnings(), [""; 0]);
        let mut clients = vec!["alice", "bob", "eve"];
        clients.retain(|client| put(&folder, &server, "issuing.pem", client).is_ok());
        assert_eq!(clients, accepted, "{authorities} {lists}");
        expect_cause(put(&folder, &server, "other.pem", "alice"), "is not trusted");
    }
}

#[test]
fn mistakes_are_named() {
    let folder = pki();
    shell(
        &folder,
        "touch empty; mkdir none; head -n 3 server.pem > cut; tr '\\n' ' ' < server.pem > line; revoke issuing alice
        openssl pkey -in server.key -aes128 -passout pass:secret -out locked
        openssl ec -in server.key -aes128 -passout pass:secret -out locked-old
        openssl pkcs12 -export -in server.pem -inkey server.key -passout pass: -out p12
        openssl req -x509 -newkey rsa:1024 -nodes -keyout short.key -out short.pem -subj /CN=short
        issue sha1 root true -sha1; issue below sha1 false; cat sha1.pem >> below.pem",
    );
    for (certificate, key, cause) in [
        (
            "empty",
            "server.key",
            "empty holds no certificate that can be used: expected PEM or DER, found an empty file",
        ),
        ("server.key", "server.pem", "found a private key"),
        ("server.pem", "server.pem", "no key that can be used: expected PEM or DER, found a certificate"),
        ("server.csr", "server.key", "found a certificate request"),
        ("p12", "p12", "found PKCS #12"),
        ("extensions", "server.key", "is not valid DER and has no recognized PEM header"),
        ("cut", "server.key", "truncated"),
        ("line", "server.key", "missing line breaks"),
        ("server.pem", "locked", "the key has a passphrase"),
        ("server.pem", "locked-old", "the key has a passphrase"),
        ("chain.pem", "alice.key", "the key belongs to another certificate"),
        ("short.pem", "short.key", "too short"),
        ("sha1.pem", "sha1.key", "signed with SHA-1"),
        ("below.pem", "below.key", "signed with SHA-1"),
    ] {
        expect_cause(folder.check(&config(certificate, key, "")), cause);
    }
    expect_cause(folder.check("tls_ca_file = 'none'"), "no file in this directory");
    folder.write("utf16.crl", powershell(&folder.read("issuing.crl")));
    for (list, cause) in [("root.pem", "found a certificate"), ("utf16.crl", "in UTF-8")] {
        expect_cause(
            folder.check(&format!("{}tls_crl_files = '{list}'", config("chain.pem", "server.key", "both.pem"))),
            cause,
        );
    }
}

#[test]
fn a_client_learns_that_its_certificate_is_refused() {
    let folder = pki();
    shell(&folder, "new eve -x509 -out eve.pem");
    let server = folder.serve(&config("chain.pem", "server.key", "both.pem"));
    // The reset of the connection may overtake the server's alert.
    let mut errors = (0..50).map(|_| put(&folder, &server, "root.pem", "eve").unwrap_err());
    assert!(errors.any(|error| error.contains("the server rejected the certificate in --tls-cert")));
}

#[test]
fn an_expired_certificate_gets_a_warning() {
    let folder = pki();
    shell(
        &folder,
        "touch root.db; echo 01 > serial
        printf '[ca]\ndefault_ca=c\n[c]\ndatabase=root.db\nserial=serial\ndefault_md=sha256\npolicy=p\n[p]\nCN=supplied\n' > old.cnf
        openssl ca -batch -config old.cnf -cert root.pem -keyfile root.key -outdir . -in server.csr -out old.pem \\
            -startdate 20200101000000Z -enddate 20200102000000Z",
    );
    let config = config("old.pem", "server.key", "");
    for warnings in [folder.serve(&config).warnings(), folder.warnings(&config)] {
        assert!(matches!(&warnings[..], [only] if only.contains("has expired")), "{warnings:?}");
    }
}
