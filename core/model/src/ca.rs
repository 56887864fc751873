//! The cluster's root CA while it is being replaced: which roots are valid and which one issues certificates.
//!
//! During a rotation the new root issues certificates, and both roots are valid. Nodes can switch in any order, because the old
//! root has signed the new one: see `lib/identity/src/issue/root.rs`.

use crate::{NodeId, pem};
use alloc::collections::BTreeSet;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// A rotation under way. Until every node has a certificate of the new root, both roots are valid.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRotation {
    /// Identifies this rotation: the index of the log entry that began it. A second rotation can replace an unfinished one.
    pub number: u64,
    pub started_ms: u64,
    /// PEM, exactly as proposed: see [`Cluster::root_ca_cert`].
    pub root_ca_cert: String,
    /// PEM (PKCS#8). Secret.
    pub root_ca_key: String,
    /// PEM: the new root's key, signed by the old root.
    pub cross_cert: String,
    /// The nodes that have reported that they trust the new root and use a certificate of it.
    pub renewed: BTreeSet<NodeId>,
}

/// The certificate and key that sign new certificates.
#[derive(Clone, Copy)]
pub struct Issuer<'a> {
    /// PEM, exactly as proposed.
    pub cert: &'a str,
    pub key: &'a str,
    /// PEM: what to send with a node's certificate so that others can verify it. This is the cross certificate during a rotation,
    /// and otherwise empty.
    pub intermediate: &'a str,
}

impl RootRotation {
    /// PEM: only the new root's certificate.
    pub fn root_certificate(&self) -> String {
        pem::certificates(&self.root_ca_cert)
    }
}
