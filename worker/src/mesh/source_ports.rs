//! Keeps the source ports of sandboxes' outgoing traffic apart from the ports that are in use on the host.
//!
//! `Mesh::source_ports_table` writes the rules, and `core/overlay/src/mesh/source_ports.rs` gives the reasons.

use super::Balancer;
use crate::files::open_sockets::OpenSockets;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::{KernelError, delete_flows_from, ensure_table};
use swarm_model::{HostPort, Protocol};
use swarm_overlay::mesh::{Mesh, SOURCE_PORTS_TABLE};
use tokio_util::sync::CancellationToken;

/// How often the table and the host's sockets are checked: other programs may flush the table. A check takes less than a millisecond.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long the table is kept after the last sandbox has ended. The next sandbox often starts soon, and needs it again.
const KEEP_UNUSED: Duration = Duration::from_secs(5);

/// Updates the table until the worker stops. The kernel then keeps it.
pub(crate) async fn keep_source_ports_apart(balancer: Arc<Balancer>, stop: CancellationToken) {
    let mut targets = balancer.target.subscribe();
    // An earlier run of the daemon may have left a table.
    let (mut known, mut may_be_loaded) = (UsedPorts::default(), true);
    loop {
        let target = targets.borrow_and_update().clone();
        let is_needed = target.number > 0 && target.mesh.has_way_out;
        if is_needed {
            let (mut updated, mesh) = (known.clone(), target.mesh);
            let result = tokio::task::spawn_blocking(move || updated.apply(&mesh).map(|()| updated)).await;
            may_be_loaded = true;
            let result = result.map_err(|e| e.to_string()).and_then(|done| done.map_err(|e| e.to_string()));
            balancer.failures.record(RulePurpose::SourcePorts, &result);
            if let Ok(updated) = result {
                known = updated;
            }
        } else {
            balancer.failures.clear(RulePurpose::SourcePorts);
        }
        tokio::select! {
            Ok(()) = targets.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL), if is_needed => {}
            () = tokio::time::sleep(KEEP_UNUSED), if may_be_loaded && !is_needed => {
                let removed = tokio::task::spawn_blocking(|| ensure_table(SOURCE_PORTS_TABLE, None)).await;
                if matches!(removed, Ok(Ok(_))) {
                    may_be_loaded = false;
                }
                known = UsedPorts::default();
            }
            () = stop.cancelled() => return,
        }
    }
}

#[derive(Default, Clone)]
struct UsedPorts {
    /// Ports on which programs listened at the last check; `None` before the first one.
    listening: Option<BTreeSet<HostPort>>,
    /// The ports that were in use when the table was last applied.
    applied: BTreeSet<HostPort>,
}

impl UsedPorts {
    fn apply(&mut self, mesh: &Mesh) -> Result<(), KernelError> {
        let Some(gateway_cidr) = mesh.gateway_cidr else { return Ok(()) };
        let now = listening();
        // Many sockets are open for a moment only. So a port counts from the second check on.
        let lasting: BTreeSet<HostPort> = match &self.listening {
            Some(before) => before.intersection(&now).copied().collect(),
            None => now.clone(),
        };
        ensure_table(SOURCE_PORTS_TABLE, mesh.source_ports_table(&lasting).as_ref())?;
        let used = mesh.used_ports(&lasting);
        // A sandbox may already send from a UDP port that has just come into use. Its conntrack entry is deleted, so that it gets another.
        let new = used.difference(&self.applied).filter(|port| port.protocol == Protocol::Udp);
        delete_flows_from(gateway_cidr, &new.map(|port| port.port).collect())?;
        self.listening = Some(now);
        self.applied = used;
        Ok(())
    }
}

/// The ports on which programs of this host take IPv4 packets from other hosts.
fn listening() -> BTreeSet<HostPort> {
    let open = OpenSockets::read();
    let port = |protocol, port| HostPort { protocol, port };
    let from_outside = open.listeners.iter().filter(|listener| {
        let ip = listener.address.ip();
        !ip.is_loopback() && (ip.is_ipv4() || ip.is_unspecified())
    });
    let all = from_outside.map(|listener| port(listener.protocol, listener.address.port()));
    all.filter(|port| !open.ipv6_only.contains(port)).collect()
}
