//! Checks that a root certificate from outside the cluster can issue certificates for it.

use super::CaError;
use crate::peer::to_ms;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate};

pub(super) fn check(cert: &CertificateDer<'_>, now_ms: u64) -> Result<(), CaError> {
    let (_, cert) = X509Certificate::from_der(cert).map_err(|_| CaError::Certificate)?;
    if cert.subject() != cert.issuer() || cert.verify_signature(None).is_err() {
        return Err(CaError::NotSelfSigned { issuer: cert.issuer().to_string().chars().take(128).collect() });
    }
    let until_ms = to_ms(cert.validity().not_after.timestamp());
    let from_ms = to_ms(cert.validity().not_before.timestamp());
    if until_ms <= now_ms {
        return Err(CaError::RootExpired { since_s: (now_ms - until_ms) / 1_000 });
    }
    if from_ms > now_ms {
        return Err(CaError::RootNotYetValid { in_s: (from_ms - now_ms).div_ceil(1_000) });
    }
    check_usages(&cert)
}

/// Checks the usages that the certificate allows. Some verifiers ignore the usages in a root certificate and
/// others check them, so a root must pass the check.
fn check_usages(cert: &X509Certificate<'_>) -> Result<(), CaError> {
    use ParsedExtension::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints};
    for extension in cert.extensions() {
        match extension.parsed_extension() {
            KeyUsage(usage) if !usage.key_cert_sign() => {
                return Err(CaError::Usage { what: "at all: its key usage does not allow it" });
            }
            ExtendedKeyUsage(usage) if usage.any || (usage.server_auth && usage.client_auth) => {}
            ExtendedKeyUsage(_) => {
                return Err(CaError::Usage {
                    what: "for servers and clients: its extended key usage does not allow both",
                });
            }
            // Name constraints are checked by `self_check`.
            BasicConstraints(_) | KeyUsage(_) | NameConstraints(_) => {}
            _ if extension.critical => return Err(CaError::Extension { oid: extension.oid.to_id_string() }),
            _ => {}
        }
    }
    Ok(())
}
