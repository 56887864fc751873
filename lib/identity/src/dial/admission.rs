//! Connects to a manager before this host is a member, with only the root CA's digest from the join token.

use super::DialError;
use super::connect::{ClientMode, ExpectedPeer};
use crate::tls;
use crate::token::CaDigest;
use std::sync::Arc;
use tonic::transport::Channel;

/// Connects to a manager at `addr` (`HOST:PORT`) whose chain contains the root CA with this digest. Nothing
/// is sent to any other server. Fails with `DialError::DigestMismatch` if another cluster responds.
pub async fn channel(addr: &str, digest: &CaDigest) -> Result<Channel, DialError> {
    let config = tls::joiner(*digest).map_err(|e| DialError::Tls { why: e.to_string() })?;
    let mode = ClientMode::Joiner { digest: *digest, config: Arc::new(config) };
    super::channel(addr.parse()?, mode, ExpectedPeer::Manager).await
}

/// Like [`channel`], for a manager whose certificate is not valid by this host's clock. Only for asking the
/// manager's time, so that an error can say how much the clocks differ. Someone may have stolen the key of
/// an expired certificate, so send no secret and trust no other response.
pub async fn channel_ignoring_validity(addr: &str, digest: &CaDigest) -> Result<Channel, DialError> {
    let config = tls::joiner_ignoring_validity(*digest).map_err(|e| DialError::Tls { why: e.to_string() })?;
    let mode = ClientMode::Joiner { digest: *digest, config: Arc::new(config) };
    super::channel(addr.parse()?, mode, ExpectedPeer::Manager).await
}
