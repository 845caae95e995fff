//! The authorities that the certificates of peers are checked against. Each is trusted, whether it is a root or not.

use std::path::PathBuf;

use openssl::error::ErrorStack;
use openssl::ssl::{SslContextBuilder, SslVerifyMode};
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::X509VerifyFlags;
use openssl::x509::{X509, X509StoreContextRef, X509VerifyResult};

use super::TlsError;
use super::files::TlsFile;

/// OpenSSL's errors for a revocation list whose issuer it lacks: `X509_V_ERR_UNABLE_TO_GET_CRL`,
/// `X509_V_ERR_CRL_SIGNATURE_FAILURE` and `X509_V_ERR_UNABLE_TO_GET_CRL_ISSUER`.
const NO_LIST_OF_ISSUER: [i32; 3] = [3, 8, 33];

/// Makes a client accept the servers of these authorities, and no others.
pub(super) fn trust_servers(context: &mut SslContextBuilder, authorities: &[X509]) -> Result<(), TlsError> {
    let mut store = store_of(authorities)?;
    store.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
    context.set_cert_store(store.build());
    Ok(())
}

/// Makes a server ask for client certificates, and accept those of these authorities unless they are revoked.
pub(super) fn trust_clients(
    context: &mut SslContextBuilder,
    authorities: &[X509],
    revocations: &[PathBuf],
) -> Result<(), TlsError> {
    let (mut store, mut names) = (store_of(authorities)?, Stack::new()?);
    for authority in authorities {
        names.push(authority.subject_name().to_owned()?)?;
    }
    for path in revocations {
        TlsFile::read(path)?.add_revocations(&mut store)?;
        store.set_flags(X509VerifyFlags::CRL_CHECK | X509VerifyFlags::CRL_CHECK_ALL)?;
    }
    let intermediates = authorities.iter().filter(|one| !is_root(one)).cloned();
    let (with_issuer, without_issuer): (Vec<_>, Vec<_>) =
        intermediates.partition(|one| authorities.iter().any(|issuer| has_issued(issuer, one)));
    if !without_issuer.is_empty() {
        // With this flag, a chain ends at its first trusted certificate, whose own revocation cannot be checked then.
        if revocations.is_empty() || with_issuer.is_empty() {
            store.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        } else {
            let authority = without_issuer[0].subject_name();
            tracing::warn!(
                ?authority,
                "client certificates from this CA are refused because the CA's root certificate is missing from \
                 tls_ca_file. The root certificate is required when tls_crl_files is set"
            );
        }
    }
    context.set_client_ca_list(names);
    context.set_verify_cert_store(store.build())?;
    context.set_verify_callback(SslVerifyMode::PEER, move |is_valid, check| {
        is_valid || waive_list(check, &without_issuer)
    });
    Ok(())
}

/// Clears the error if it only says that the end of a chain has no revocation list above it.
fn waive_list(check: &mut X509StoreContextRef, ends: &[X509]) -> bool {
    let is_end = check.error_depth() > 0 && check.current_cert().is_some_and(|one| ends.iter().any(|end| end == one));
    let is_waived = is_end && NO_LIST_OF_ISSUER.contains(&check.error().as_raw());
    if is_waived {
        check.set_error(X509VerifyResult::OK);
        // What stays in the thread's queue of errors would fail the next read.
        drop(ErrorStack::get());
    }
    is_waived
}

fn store_of(authorities: &[X509]) -> Result<X509StoreBuilder, TlsError> {
    let mut store = X509StoreBuilder::new()?;
    authorities.iter().try_for_each(|authority| store.add_cert(authority.clone()))?;
    Ok(store)
}

/// This compares names and key identifiers. Signatures are checked in the handshake.
pub(super) fn has_issued(issuer: &X509, subject: &X509) -> bool {
    issuer.issued(subject) == X509VerifyResult::OK
}

pub(super) fn is_root(certificate: &X509) -> bool {
    certificate.subject_name().try_cmp(certificate.issuer_name()).is_ok_and(|order| order.is_eq())
}
