//! Chooses the cryptography of all TLS connections.

use rustls::crypto::{CryptoProvider, ring};
use std::sync::Arc;

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; dependencies.md says why swarmd keeps it"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
