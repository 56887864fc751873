//! Chooses the cryptography of all TLS connections.

use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, SupportedKxGroup, ring};
use std::sync::Arc;

/// Supports all curves. A client with it begins with the fastest.
pub fn provider() -> Arc<CryptoProvider> {
    with_groups(vec![X25519, SECP256R1, SECP384R1])
}

/// For servers. They choose P-384 whenever both sides support it, which takes several times the CPU time. Few clients send a key for that curve
/// at once, so it also takes another round trip.
pub fn without_p384() -> Arc<CryptoProvider> {
    with_groups(vec![X25519, SECP256R1])
}

#[expect(deprecated, reason = "ring has no post-quantum key exchange; dependencies.md says why it stays")]
fn with_groups(kx_groups: Vec<&'static dyn SupportedKxGroup>) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}
