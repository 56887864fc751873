//! The content of `join.json`: a join that is not complete.

use crate::host::address::TypedAddresses;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use swarm_identity::{KeyError, NodeKey};
use swarm_model::{Availability, RequestId};
use zeroize::Zeroize;

/// A join that is not complete. It is tried again, also after a restart, until it succeeds, is rejected, or is canceled by `leave`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingJoin {
    /// Secret. The file has mode 0600 in a 0700 directory, and is removed when the join ends.
    pub token: String,
    pub remotes: Vec<String>,
    pub advertise: SocketAddr,
    pub listen: SocketAddr,
    pub data_path: IpAddr,
    #[serde(default)]
    pub advertised_data_path: Option<IpAddr>,
    pub availability: Availability,
    pub labels: BTreeMap<String, String>,
    #[serde(default, rename = "wishes")]
    pub typed_addresses: Option<TypedAddresses>,
    pub request: RequestId,
    /// The node's private key (PEM, secret). If the response to a request was lost, a manager sends it again only for the same key.
    /// Empty in a file of an older release.
    #[serde(default)]
    pub key: String,
}

impl Drop for PendingJoin {
    fn drop(&mut self) {
        self.token.zeroize();
        self.key.zeroize();
    }
}

impl PendingJoin {
    /// The key for which the certificate is requested.
    pub fn key(&self) -> Result<NodeKey, KeyError> {
        match self.key.as_str() {
            "" => NodeKey::generate(),
            pem => NodeKey::from_pem(pem.as_bytes()),
        }
    }
}
