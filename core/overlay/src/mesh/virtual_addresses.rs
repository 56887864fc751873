//! The table inside a sandbox that load-balances connections to virtual IPs across the endpoints behind them.
//!
//! A connection gets its target where it begins, in the caller's namespace. So no other namespace on the way has to
//! remember the target, and a sandbox can be its own target.
//!
//! The retired addresses of a service's tasks are redirected like its virtual IP. Only the first packet of a connection passes
//! these rules, so connections that a stopping task already has stay with it.

use super::eligible::{Standing, choose};
use super::{Destination, INSIDE_TABLE, TARGET_PROBE_MARK, Table};
use crate::rules::false_resets;
use crate::table::{Action, Condition, Hook, Retired, Rule, Stage};
use crate::{IndexedAssignment, LocalSandbox, SandboxKind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::{AvoidedNodes, DnsName, Endpoint, NetworkId, NodeAssignment, SandboxId};

const OWN: Hook = Hook::nat(Stage::Output, -100);
const ANSWERS: Hook = Hook::filter(Stage::Output, 0);

/// One virtual IP, and the endpoints it stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VirtualService {
    pub ip: Ipv4Addr,
    pub endpoints: Vec<(Standing, Ipv4Addr)>,
    /// The addresses of its tasks that stop or have stopped.
    pub retired: Vec<Ipv4Addr>,
}

/// The virtual IPs that each sandbox of this host can call: those of its networks. Sandboxes on the same networks share one list.
pub fn derive(
    assigned: &IndexedAssignment,
    sandboxes: &[Arc<LocalSandbox>],
) -> BTreeMap<SandboxId, Arc<[VirtualService]>> {
    let networks = services_by_network(assigned);
    if networks.is_empty() {
        return BTreeMap::new();
    }
    let mut lists: BTreeMap<BTreeSet<NetworkId>, Arc<[VirtualService]>> = BTreeMap::new();
    let mut by_sandbox = BTreeMap::new();
    for sandbox in sandboxes {
        // A virtual machine has no namespace of its own in which its connections could be redirected. The router has another table.
        if matches!(sandbox.kind, SandboxKind::VirtualMachine | SandboxKind::Router) {
            continue;
        }
        let endpoints = sandbox.interfaces.keys().filter_map(|id| assigned.endpoints.get(id));
        let network_ids = endpoints.map(|endpoint| endpoint.network).collect();
        let list = lists.entry(network_ids).or_insert_with_key(|ids| {
            ids.iter().filter_map(|id| networks.get(id)).flat_map(BTreeMap::values).cloned().collect()
        });
        if !list.is_empty() {
            by_sandbox.insert(sandbox.id, list.clone());
        }
    }
    by_sandbox
}

/// The virtual IPs of each network that has any.
fn services_by_network(
    assigned: &IndexedAssignment,
) -> BTreeMap<NetworkId, BTreeMap<Ipv4Addr, VirtualService>> {
    let mut networks: BTreeMap<NetworkId, BTreeMap<Ipv4Addr, VirtualService>> = BTreeMap::new();
    let mut by_alias: BTreeMap<(NetworkId, &DnsName), Ipv4Addr> = BTreeMap::new();
    // Only routers can connect to endpoints on `ingress`, and they use no virtual IPs.
    let is_on_ingress = |endpoint: &Endpoint| {
        assigned.networks.get(&endpoint.network).is_some_and(|network| network.predefined)
    };
    for endpoint in assigned.balanced_endpoints().filter(|endpoint| !is_on_ingress(endpoint)) {
        for virtual_ip in &endpoint.virtuals {
            let services = networks.entry(endpoint.network).or_default();
            let ip = virtual_ip.ip;
            if !services.contains_key(&ip) {
                by_alias.insert((endpoint.network, &virtual_ip.alias), ip);
            }
            let new = VirtualService { ip, endpoints: Vec::new(), retired: Vec::new() };
            services.entry(ip).or_insert(new).endpoints.extend(balanced_endpoint(assigned, endpoint));
        }
    }
    for (network, services) in &mut networks {
        for (retired_ip, alias) in assigned.retired.get(network).into_iter().flatten() {
            let virtual_ip = by_alias.get(&(*network, alias));
            if let Some(service) = virtual_ip.and_then(|ip| services.get_mut(ip)) {
                service.retired.push(*retired_ip);
            }
        }
    }
    networks
}

fn balanced_endpoint(assigned: &NodeAssignment, endpoint: &Endpoint) -> Option<(Standing, Ipv4Addr)> {
    endpoint.ipv4().map(|ip| (Standing::of(endpoint, assigned), ip))
}

/// The table of each sandbox. Sandboxes that share a list share a table.
pub fn tables(
    balanced: &BTreeMap<SandboxId, Arc<[VirtualService]>>,
    avoided: &AvoidedNodes,
) -> BTreeMap<SandboxId, Arc<Table>> {
    // The key is the address of a list, which is cheaper to compare than its contents.
    let mut built: BTreeMap<*const VirtualService, Arc<Table>> = BTreeMap::new();
    let mut by_sandbox = BTreeMap::new();
    for (sandbox, list) in balanced {
        let shared = built.entry(list.as_ptr()).or_insert_with(|| Arc::new(table(list, avoided)));
        by_sandbox.insert(*sandbox, shared.clone());
    }
    by_sandbox
}

fn table(balanced: &[VirtualService], avoided: &AvoidedNodes) -> Table {
    let chain_name = |ip: Ipv4Addr| format!("to{ip}");
    let chosen: Vec<_> = balanced
        .iter()
        .map(|virtual_service| (virtual_service, choose(&virtual_service.endpoints, avoided)))
        .collect();
    let retired: BTreeMap<Ipv4Addr, Retired> = chosen
        .iter()
        .flat_map(|(virtual_service, eligible)| virtual_service.redirected(&eligible.new))
        .collect();
    // A virtual IP goes to its own chain, and a retired address to the chain of its service's virtual IP.
    let virtuals =
        balanced.iter().map(|virtual_service| (virtual_service.ip, chain_name(virtual_service.ip)));
    let retired_ips = retired.iter().map(|(ip, retired)| (*ip, chain_name(retired.service)));
    let dispatch = Action::GotoByDestination(virtuals.chain(retired_ips).collect());
    let dispatch = Rule::Typed(Vec::from([Condition::MarkIsNot(TARGET_PROBE_MARK)]), dispatch);
    // A stopping task must still reach itself at its own address, for example from a shutdown script.
    let to_itself = Rule::Typed(Vec::from([Condition::OutputInterface("lo")]), Action::Accept);
    let mut table = Table::new(INSIDE_TABLE)
        .hooked_twice("own", OWN, [to_itself, dispatch])
        .hooked("answers", ANSWERS, [false_resets()])
        .with_retired(retired);
    for (virtual_service, eligible) in chosen {
        // The choice is random, because all sandboxes have this table. If each chose the targets in order, all would begin with the same.
        let rule = (!eligible.new.is_empty()).then(|| Action::DnatToAny(eligible.new.clone()));
        table = table
            .chain(chain_name(virtual_service.ip), rule)
            .with_new_connections(virtual_service.ip, &eligible.new)
            .with_redirect(
                Destination::Address(virtual_service.ip),
                // Port 0 stands for the port that the caller has used.
                eligible.kept.into_iter().map(|ip| SocketAddrV4::new(ip, 0)),
            );
    }
    table
}

impl VirtualService {
    /// The retired addresses to redirect. A stopping task is among the `targets` of new connections only if the service
    /// has no better task. Its address is not redirected then.
    fn redirected(&self, targets: &[Ipv4Addr]) -> Vec<(Ipv4Addr, Retired)> {
        if self.retired.is_empty() {
            return Vec::new();
        }
        let targets: BTreeSet<&Ipv4Addr> = targets.iter().collect();
        let existing: BTreeSet<&Ipv4Addr> = self.endpoints.iter().map(|(_, ip)| ip).collect();
        let redirected = self.retired.iter().filter(|ip| !targets.contains(ip));
        redirected.map(|ip| (*ip, Retired { service: self.ip, has_exited: !existing.contains(ip) })).collect()
    }
}
