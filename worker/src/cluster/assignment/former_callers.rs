//! Remembers the names of removed endpoints, so that `policy ls` can name a caller such as a finished job.

use parking_lot::Mutex;
use std::collections::VecDeque;
use swarm_model::{Change, DnsName, MacAddr, NetworkId};
use swarm_overlay::IndexedAssignment;

const MAX_FORMER_CALLERS: usize = 4_096;

/// Covers only the networks on which this host enforces a policy. The newest entry comes first.
#[derive(Default)]
pub(crate) struct FormerCallers(Mutex<VecDeque<(NetworkId, MacAddr, DnsName)>>);

impl FormerCallers {
    /// Call this before the changes are applied.
    pub(super) fn note(&self, assigned: &IndexedAssignment, changes: &[Change]) {
        let removed = |change: &Change| {
            if let Change::DropEndpoint(id) = change { assigned.endpoints.get(id) } else { None }
        };
        let mut callers = self.0.lock();
        for endpoint in
            changes.iter().filter_map(removed).filter(|endpoint| assigned.has_own_policy(&endpoint.network))
        {
            callers.push_front((endpoint.network, endpoint.mac, endpoint.name.clone()));
        }
        callers.truncate(MAX_FORMER_CALLERS);
    }

    pub(crate) fn name(&self, network: NetworkId, mac: MacAddr) -> Option<DnsName> {
        let callers = self.0.lock();
        callers.iter().find(|caller| (caller.0, caller.1) == (network, mac)).map(|(.., name)| name.clone())
    }
}
