//! Compares the resolvers of tasks whose queries swarmd does not see with the host's.

use crate::context::WorkerContext;
use crate::context::copied_resolvers::named_servers;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use swarm_health::{Finding, TaskResolvers};

/// If the host names only the stub of systemd-resolved, the engine copies the servers behind it from [`STUB_UPSTREAMS`].
const STUB: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 53));
const STUB_UPSTREAMS: &str = "/run/systemd/resolve/resolv.conf";

/// Returns at most one finding per service.
pub(super) fn findings(host: &WorkerContext) -> Vec<Finding> {
    let mut tasks = host.task_board.resolv_confs();
    tasks.retain(|task, _| {
        !host.sandboxes.store.read(|contents| contents.sandboxes.contains(&task.sandbox()))
    });
    if tasks.is_empty() {
        return Vec::new();
    }
    let named = named_servers(&host.config.resolv_conf);
    let current = if named == [STUB] { named_servers(Path::new(STUB_UPSTREAMS)) } else { named };
    let mut found = BTreeMap::new();
    for file in tasks.into_values() {
        let Some(copied) = host.copied_resolvers(&file.path) else { continue };
        let finding = TaskResolvers { service: file.service, copied }.finding(&host.health.node, &current);
        found.extend(finding.map(|finding| (finding.object.clone(), finding)));
    }
    found.into_values().collect()
}
