//! Asks hosts which firewalls they have, while a fix depends on that.

use crate::rpc::ManagerContext;
use crate::rpc::node_requests::ask;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use swarm_health::ClusterFinding;
use swarm_health::firewall::{Firewalls, choose_commands, hosts_to_ask};
use swarm_model::{Firewall, NodeId};
use swarm_proto::v1::{self, answer, question};

/// The fixes for further hosts keep the commands of all firewalls.
const MAX_ASKED: usize = 64;
const DEADLINE_MS: u64 = 1_000;

/// For the list of problems, which is rebuilt more often than hosts are asked.
#[derive(Default)]
pub(super) struct KnownFirewalls {
    wanted: Mutex<BTreeSet<NodeId>>,
    known: Mutex<Firewalls>,
}

impl KnownFirewalls {
    pub(super) fn apply(&self, findings: &mut [ClusterFinding]) {
        *self.wanted.lock() = hosts_of(findings);
        choose_all(findings, &self.known.lock());
    }

    pub(super) async fn renew(&self, ctx: &ManagerContext) {
        let wanted = self.wanted.lock().clone();
        let firewalls = ask_hosts(ctx, wanted).await;
        *self.known.lock() = firewalls;
    }
}

/// Asks the hosts now.
pub async fn choose_firewall_commands(ctx: &ManagerContext, findings: &mut [ClusterFinding]) {
    let firewalls = ask_hosts(ctx, hosts_of(findings)).await;
    choose_all(findings, &firewalls);
}

fn hosts_of(findings: &[ClusterFinding]) -> BTreeSet<NodeId> {
    findings.iter().flat_map(hosts_to_ask).collect()
}

fn choose_all(findings: &mut [ClusterFinding], firewalls: &Firewalls) {
    for merged in findings {
        choose_commands(merged, firewalls);
    }
}

async fn ask_hosts(ctx: &ManagerContext, hosts: BTreeSet<NodeId>) -> Firewalls {
    let requests: Vec<_> = hosts.into_iter().take(MAX_ASKED).map(|node| ask_host(ctx, node)).collect();
    join_all(requests).await.into_iter().flatten().collect()
}

/// `None` if the host does not say, or has a firewall that this release does not know.
async fn ask_host(ctx: &ManagerContext, node: NodeId) -> Option<(NodeId, BTreeSet<Firewall>)> {
    let kind = Some(question::Kind::ReadFirewalls(v1::ReadFirewalls {}));
    let response = ask(ctx, node, v1::Question { number: 0, deadline_ms: DEADLINE_MS, kind }).await;
    let Ok(answer::Kind::ActiveFirewalls(active)) = response else { return None };
    Some((node, active.names.iter().map(|name| Firewall::named(name)).collect::<Option<_>>()?))
}
