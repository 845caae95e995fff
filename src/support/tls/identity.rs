//! The certificate that a server or a client presents, with its chain and its key.

use std::path::Path;

use openssl::asn1::Asn1Time;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::ssl::SslContextBuilder;
use openssl::x509::X509;

use super::TlsError;
use super::authorities::{has_issued, is_root};
use super::files::{TlsFile, unfit};

/// The strength that level 2 of OpenSSL asks of a key.
const SECURITY_BITS_MIN: u32 = 112;

pub(super) struct Identity<'a> {
    path: &'a Path,
    /// The certificate of the key, and then each one's issuer.
    chain: Vec<X509>,
    key: PKey<Private>,
}

impl<'a> Identity<'a> {
    /// The certificates may be in any order. Intermediate ones that the file lacks are taken from `authorities`.
    pub(super) fn read(path: &'a Path, key_path: &Path, authorities: &[X509]) -> Result<Self, TlsError> {
        let mut given = TlsFile::read(path)?.certificates()?;
        let key = TlsFile::read(key_path)?.key()?;
        let own = given.iter().position(|one| one.public_key().is_ok_and(|public| public.public_eq(&key)));
        let own =
            own.ok_or_else(|| unfit!(key_path, "key of the certificate", "the key belongs to another certificate"))?;
        let now = Asn1Time::days_from_now(0)?;
        let is_usable = |one: &&X509| !is_root(one) && one.not_after() > now && check_strength(one, path).is_ok();
        let mut chain = vec![given.remove(own)];
        while let Some(last) = chain.last().filter(|last| !is_root(last)) {
            let mut candidates = given.iter().chain(authorities.iter().filter(is_usable));
            let Some(issuer) = candidates.find(|one| has_issued(one, last) && !chain.contains(one)) else { break };
            chain.push(issuer.clone());
        }
        // The others may lead to a second root.
        given.retain(|one| !chain.contains(one));
        chain.extend(given);
        Ok(Self { path, chain, key })
    }

    /// OpenSSL takes a weak certificate in the chain, and then fails each handshake.
    pub(super) fn check_strength(&self) -> Result<(), TlsError> {
        self.chain.iter().try_for_each(|certificate| check_strength(certificate, self.path))
    }

    pub(super) fn install(&self, context: &mut SslContextBuilder) -> Result<(), TlsError> {
        if context.set_certificate(&self.chain[0]).is_err() {
            self.check_strength()?;
            return Err(unfit!(self.path, "certificate", "OpenSSL rejects the key type or signature algorithm"));
        }
        for certificate in &self.chain[1..] {
            context.add_extra_chain_cert(certificate.clone())?;
        }
        Ok(context.set_private_key(&self.key)?)
    }
}

fn check_strength(certificate: &X509, path: &Path) -> Result<(), TlsError> {
    let signature = certificate.signature_algorithm().object().nid().signature_algorithms();
    // Nobody relies on the signature of a root.
    if !is_root(certificate) && signature.is_some_and(|signature| [Nid::SHA1, Nid::MD5].contains(&signature.digest)) {
        return Err(unfit!(
            path,
            "certificate",
            "a certificate is signed with SHA-1 or MD5 and must be reissued with SHA-256"
        ));
    }
    if certificate.public_key()?.security_bits() < SECURITY_BITS_MIN {
        return Err(unfit!(
            path,
            "certificate",
            "a certificate's key is too short: RSA requires 2048 bits, and elliptic curves require 224 bits"
        ));
    }
    Ok(())
}
