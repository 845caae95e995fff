//! Reads certificates, keys and revocation lists in PEM or DER, and says what a file holds instead.

use std::fs;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use openssl::pkcs7::Pkcs7;
use openssl::pkcs12::Pkcs12;
use openssl::pkey::{PKey, Private};
use openssl::ssl::SslFiletype;
use openssl::x509::store::{X509Lookup, X509StoreBuilder};
use openssl::x509::{X509, X509Crl};
use zeroize::Zeroizing;

use super::TlsError;
use crate::support::sorting::DynSort;
use crate::support::text_file::Lines;

/// The error for a file with the wrong content. It is a macro because the error takes only constant text.
macro_rules! unfit {
    ($path:expr, $what:literal, $($why:literal),+) => {
        TlsError::Unfit {
            path: $path.to_path_buf(),
            what: concat!($what, " that can be used: ", $($why),+),
            cause: openssl::error::ErrorStack::get(),
        }
    };
}
pub(super) use unfit;

/// The error for a file that holds something else.
macro_rules! mistaken {
    ($file:ident, $what:literal) => {
        mistaken!($file, $what,
            $file.bytes.is_empty() || $file.pem.as_ref().is_some_and(|pem| pem.is_empty()) => "an empty file",
            $file.has("OPENSSH PRIVATE KEY-") => "an SSH key",
            $file.has("PRIVATE KEY-") || PKey::private_key_from_der(&$file.bytes).is_ok() => "a private key",
            $file.has("PUBLIC KEY-") => "a public key",
            $file.has("CERTIFICATE REQUEST-") => "a certificate request, which must first be signed by a CA",
            $file.has("TRUSTED CERTIFICATE-") => "a certificate with trust settings (remove them with `openssl x509`)",
            $file.has(CERTIFICATE) || X509::from_der(&$file.bytes).is_ok() => "a certificate",
            $file.has(REVOCATIONS) || X509Crl::from_der(&$file.bytes).is_ok() => "a revocation list",
            $file.has("PKCS7-") || Pkcs7::from_der(&$file.bytes).is_ok() => "PKCS #7 (convert it with `openssl pkcs7 -print_certs`)",
            Pkcs12::from_der(&$file.bytes).is_ok() => "PKCS #12 (convert it with `openssl pkcs12 -nodes`)")
    };
    ($file:ident, $what:literal, $($test:expr => $found:literal),+) => {
        $(if $test { unfit!($file.path, $what, "expected PEM or DER, found ", $found) } else)+ {
            unfit!($file.path, $what, "the file is not valid DER and has no recognized PEM header (-----BEGIN ...)")
        }
    };
}

const CERTIFICATE: &str = "-BEGIN CERTIFICATE-";
const REVOCATIONS: &str = "-BEGIN X509 CRL-";

/// A file with certificates, a key or revocation lists.
pub(super) struct TlsFile<'a> {
    path: &'a Path,
    bytes: Zeroizing<Vec<u8>>,
    /// The text in the strict form that OpenSSL reads. `None` if it cannot be decoded.
    pem: Option<Zeroizing<String>>,
}

impl<'a> TlsFile<'a> {
    pub(super) fn read(path: &'a Path) -> Result<Self, TlsError> {
        let bytes = Zeroizing::new(fs::read(path).map_err(unreadable(path))?);
        Ok(Self { path, pem: strict_pem(&bytes).ok(), bytes })
    }

    fn pem(&self) -> &str {
        self.pem.as_ref().map_or("", |pem| pem)
    }

    fn has(&self, text: &str) -> bool {
        self.pem().contains(text)
    }

    /// At least one certificate.
    pub(super) fn certificates(&self) -> Result<Vec<X509>, TlsError> {
        Some(self.any_certificates()?).filter(|found| !found.is_empty()).ok_or_else(|| mistaken!(self, "certificate"))
    }

    fn any_certificates(&self) -> Result<Vec<X509>, TlsError> {
        if !self.has(CERTIFICATE) {
            return Ok(X509::from_der(&self.bytes).into_iter().collect());
        }
        let found = X509::stack_from_pem(self.pem().as_bytes()).ok().filter(|found| !found.is_empty());
        found.ok_or_else(|| {
            unfit!(self.path, "certificate", "the PEM data is damaged, truncated or missing line breaks")
        })
    }

    pub(super) fn key(&self) -> Result<PKey<Private>, TlsError> {
        if !self.has("PRIVATE KEY-") || self.has("OPENSSH PRIVATE KEY-") {
            return PKey::private_key_from_der(&self.bytes).map_err(|_| mistaken!(self, "key"));
        }
        if self.has("ENCRYPTED PRIVATE KEY-") || self.has("4,ENCRYPTED") {
            // On a terminal, OpenSSL asks for the passphrase.
            let key =
                io::stdin().is_terminal().then(|| PKey::private_key_from_pem(self.pem().as_bytes()).ok()).flatten();
            return key
                .ok_or_else(|| unfit!(self.path, "key", "the key has a passphrase (remove it with `openssl pkey`)"));
        }
        let key = PKey::private_key_from_pem(self.pem().as_bytes());
        key.map_err(|_| unfit!(self.path, "key", "the PEM data is damaged, truncated or missing line breaks"))
    }

    /// Adds all revocation lists to a store. The library takes them only by path, so the file itself must be strict.
    pub(super) fn add_revocations(&self, store: &mut X509StoreBuilder) -> Result<(), TlsError> {
        let lookup = store.add_lookup(X509Lookup::file())?;
        match self.pem().matches(REVOCATIONS).count() {
            0 => lookup
                .load_crl_file(self.path, SslFiletype::ASN1)
                .map(drop)
                .map_err(|_| mistaken!(self, "revocation list")),
            lists if lookup.load_crl_file(self.path, SslFiletype::PEM).is_ok_and(|read| read as usize == lists) => {
                Ok(())
            }
            _ => Err(unfit!(
                self.path,
                "revocation list",
                "the PEM data must be complete and encoded in UTF-8, with LF or CRLF line endings. Remove any \
                 indentation and empty lines"
            )),
        }
    }
}

/// The certificates in a file, or in all files of a directory. There is at least one.
pub(super) fn certificates_at(path: &Path) -> Result<Vec<X509>, TlsError> {
    if !path.is_dir() {
        return TlsFile::read(path)?.certificates();
    }
    let mut found = Vec::new();
    for file in files_in(path).map_err(unreadable(path))? {
        found.extend(TlsFile::read(&file)?.any_certificates()?);
    }
    // `openssl rehash` adds a link to each file.
    found.dyn_sort();
    found.dedup();
    if found.is_empty() {
        Err(unfit!(path, "certificate", "no file in this directory contains a certificate"))
    } else {
        Ok(found)
    }
}

/// The files of a directory that are not hidden, in order.
pub(super) fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    let shown = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let mut files: Vec<_> = shown.map(fs::DirEntry::path).filter(|path| path.is_file()).collect();
    files.dyn_sort();
    Ok(files)
}

/// Drops indentation, empty lines and comments, and separates files that were joined without a line end.
fn strict_pem(bytes: &[u8]) -> io::Result<Zeroizing<String>> {
    let (mut lines, mut pem) = (Lines::new(bytes, usize::MAX)?, Zeroizing::new(String::with_capacity(bytes.len() + 1)));
    while let Some(line) = lines.next_bytes()?.map(Zeroizing::new) {
        let line =
            Zeroizing::new(String::from_utf8_lossy(&line).trim().replace("----------BEGIN", "-----\n-----BEGIN"));
        if !line.is_empty() && !line.starts_with('#') {
            // The headers of an encrypted key end with an empty line.
            pem.extend([line.as_str(), if line.starts_with("DEK-Info:") { "\n\n" } else { "\n" }]);
        }
    }
    Ok(pem)
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> TlsError {
    move |cause| TlsError::Unreadable { path: path.to_owned(), cause }
}
