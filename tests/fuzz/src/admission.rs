//! Fuzz targets for input from joining nodes: join tokens and signing requests.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::sync::OnceLock;
use swarm_identity::{JoinToken, Peer, RootCa, Subject, Validity};
use swarm_model::pasted::JOIN_TOKEN;
use swarm_model::text::decode;
use swarm_model::{ClusterId, Id, Role};

const YEAR_MS: u64 = 365 * 24 * 3_600_000;
const NOW_MS: u64 = 1_800_000_000_000;

/// # Panics
/// If a token changes when it is printed and parsed again, or if its Debug output contains the secret.
pub fn token(bytes: &[u8]) {
    let Ok(text) = decode(bytes) else { return };
    let Ok(found) = JOIN_TOKEN.find(&text) else { return };
    let Ok(token) = found.parse::<JoinToken>() else { return };
    let again = token.to_string().parse::<JoinToken>();
    let same = again.is_ok_and(|a| a.digest() == token.digest() && a.secret() == token.secret());
    assert!(same, "the token changes when it is printed and parsed again");
    // `Debug` prints the digest, and the digest of a random token may contain the same characters as the
    // secret. So the digest is removed first.
    let shown = format!("{token:?}").replace(&token.digest().to_string(), "");
    assert!(!shown.contains(token.secret()), "the token's Debug output contains the secret");
}

/// # Panics
/// If a certificate has another node id, role or cluster than the CA was told to write.
pub fn csr(bytes: &[u8]) {
    static CA: OnceLock<(RootCa, Subject)> = OnceLock::new();
    let (ca, subject) = CA.get_or_init(|| {
        let cluster: ClusterId = Id::from_random([3; 16]);
        let ca = RootCa::generate(cluster, NOW_MS).expect("a CA");
        (ca, Subject { node: Id::from_random([4; 16]), role: Role::Worker, cluster })
    });
    let Ok(chain) = ca.sign(bytes, subject, Validity::starting(NOW_MS, YEAR_MS)) else { return };
    let first = chain.split("-----END").next().unwrap_or_default();
    let text: String = first.lines().filter(|line| !line.starts_with("---")).collect();
    let der = BASE64_STANDARD.decode(text).expect("PEM");
    let peer = Peer::from_der(&der).expect("a certificate of ours");
    assert_eq!((peer.node, peer.role, peer.cluster), (subject.node, subject.role, subject.cluster));
}
