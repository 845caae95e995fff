//! The hashes with which requests to S3 are signed.

use hmac::{Hmac, KeyInit, Mac};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};

/// Its SHA-256, which each uploaded byte passes, is the fastest at hand.
#[derive(Debug)]
pub(super) struct OpenSsl;

struct Digest(openssl::sha::Sha256, [u8; 32]);

struct Signature(Hmac<sha2::Sha256>, [u8; 32]);

impl CryptoProvider for OpenSsl {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        let DigestAlgorithm::Sha256 = algorithm else { return Err(unknown()) };
        Ok(Box::new(Digest(openssl::sha::Sha256::new(), [0; 32])))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        let DigestAlgorithm::Sha256 = algorithm else { return Err(unknown()) };
        Ok(Box::new(Signature(Hmac::new_from_slice(secret).map_err(|_| unknown())?, [0; 32])))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(unknown())
    }
}

impl DigestContext for Digest {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.1 = self.0.clone().finish();
        Ok(&self.1)
    }
}

impl HmacContext for Signature {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.1 = self.0.clone().finalize().into_bytes().into();
        Ok(&self.1)
    }
}

fn unknown() -> Error {
    Error::NotSupported { source: "only SHA-256 is supported".into() }
}
