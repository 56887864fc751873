//! Checks that this crate's own verifiers accept certificates of a root CA, now and just before the
//! certificates expire.

use super::{CaError, RootCa, Subject, UserSubject};
use crate::key::new_key_and_csr;
use crate::node::NodeIdentity;
use crate::user::UserIdentity;
use crate::validity::Validity;
use crate::{random, tls};
use rustls::pki_types::UnixTime;
use std::time::Duration;
use swarm_model::Role;

/// The second check is this long before the certificates expire.
const BEFORE_EXPIRY_MS: u64 = 1_000;

/// Issues certificates for an invented node and user, and verifies them as a manager and a node would.
pub(super) fn check_issued_certificates(ca: &RootCa, now_ms: u64, lifetime_ms: u64) -> Result<(), CaError> {
    let (node, user) = issue_test_identities(ca, Validity::starting(now_ms, lifetime_ms))?;
    let last_ms = node.validity().until_ms.saturating_sub(BEFORE_EXPIRY_MS);
    for (when, at_ms) in [("now", now_ms), ("just before it expires", last_ms)] {
        let at = UnixTime::since_unix_epoch(Duration::from_millis(at_ms));
        let rejected = |whose, why: rustls::Error| CaError::NotTaken { whose, when, why: why.to_string() };
        tls::check_server_identity(&node, at).map_err(|e| rejected("a manager", e))?;
        tls::check_client_chain(&node.client_chain(), &node, at).map_err(|e| rejected("a node", e))?;
        tls::check_client_chain(user.chain.get(..1).unwrap_or_default(), &node, at)
            .map_err(|e| rejected("a user", e))?;
    }
    Ok(())
}

fn issue_test_identities(ca: &RootCa, validity: Validity) -> Result<(NodeIdentity, UserIdentity), CaError> {
    let cluster = random::new_id();
    let failed = |e: String| CaError::Sign(e);
    let (key, csr) = new_key_and_csr()?;
    let chain = ca.sign(&csr, &Subject { node: random::new_id(), role: Role::Manager, cluster }, validity)?;
    let node = NodeIdentity::new(key, &chain, ca.cert_pem()).map_err(|e| failed(e.to_string()))?;
    let (key, csr) = new_key_and_csr()?;
    let chain = ca.sign_user(&csr, &UserSubject { user: random::new_id(), cluster }, validity)?;
    let user = UserIdentity::new(key, &chain).map_err(|e| failed(e.to_string()))?;
    Ok((node, user))
}
