//! Remembers which networks have rejected an endpoint because no address was free.
//!
//! A network can be full on purpose. It is a problem only if somebody needs another address. Every manager applies the
//! rejected command, so all of them know of it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use swarm_model::DnsName;
use swarm_state::{Refusal, Reply, State};

/// How long a rejection is remembered. A container that still needs the address is usually started again within this time.
const REMEMBERED_MS: u64 = 3_600_000;

/// When each network last rejected an endpoint.
#[derive(Default)]
pub struct AddressRefusals(Mutex<BTreeMap<DnsName, u64>>);

impl AddressRefusals {
    pub fn note(&self, state: &State, reply: &Reply, now_ms: u64) {
        if let Reply::Refused(Refusal::AddressesExhausted { network, .. }) = reply {
            let mut refused = self.0.lock();
            refused.retain(|name, _| state.network_named(name).is_some());
            refused.insert(network.clone(), now_ms);
        }
    }

    /// The networks that have rejected an endpoint in the last hour.
    pub fn recent(&self, now_ms: u64) -> Vec<DnsName> {
        let is_recent = |at: u64| now_ms.saturating_sub(at) < REMEMBERED_MS;
        let refused = self.0.lock();
        refused.iter().filter(|(_, at)| is_recent(**at)).map(|(name, _)| name.clone()).collect()
    }
}
