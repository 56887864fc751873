//! Checks the invariants of the state. Called by tests, and for each snapshot before its state is used.

use crate::State;
use crate::limits::{
    MAX_ENDPOINTS, MAX_ENDPOINTS_PER_HOST, MAX_HISTORIES, MAX_IMAGES, MAX_NETWORKS, MAX_NODES,
    MAX_SECRETS_AND_CONFIGS, MAX_SERVICES, MAX_SLOTS, MAX_TASKS, MAX_TOKENS, MAX_USERS, MAX_VOLUMES,
};
use crate::pool::{KeptAddress, Leases, Retirement, UNTIL_RELEASED, is_reserved};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::net::IpAddr;
use swarm_model::{
    DnsName, Endpoint, IssuedToken, Network, NodeState, StackHistory, Subnet, VirtualAddress, overlaps,
};

type Problems = Vec<String>;

impl State {
    /// Returns all violated invariants. Takes at least as long as rebuilding the indices.
    pub fn check_invariants(&self) -> Result<(), Vec<String>> {
        if self.indices != self.tables.build_indices() || self.edge != self.derive_edge() {
            return Err(vec!["the indices do not match the tables".into()]);
        }
        self.check_tables()
    }

    /// As `check_invariants`, for a state whose indices have just been built from the tables.
    pub(crate) fn check_tables(&self) -> Result<(), Vec<String>> {
        let mut problems = Problems::new();
        self.check_limits(&mut problems);
        self.check_nodes(&mut problems);
        self.check_networks(&mut problems);
        self.check_endpoints(&mut problems);
        self.check_ports(&mut problems);
        self.check_virtuals(&mut problems);
        self.check_access(&mut problems);
        self.check_services(&mut problems);
        self.check_tasks(&mut problems);
        self.check_slots(&mut problems);
        self.check_files(&mut problems);
        self.histories().for_each(|history| self.check_history(history, &mut problems));
        self.networks().for_each(|network| self.check_leases(network, &mut problems));
        problems.extend(self.tables.requests.problems().map(String::from));
        if problems.is_empty() { Ok(()) } else { Err(problems) }
    }

    fn check_limits(&self, problems: &mut Problems) {
        let tables = &self.tables;
        let counts = [
            ("nodes", tables.nodes.len(), MAX_NODES),
            ("networks", tables.networks.len(), MAX_NETWORKS),
            ("endpoints", tables.endpoints.len(), MAX_ENDPOINTS),
            ("join tokens", tables.tokens.len(), MAX_TOKENS),
            ("users", tables.users.len(), MAX_USERS),
            ("services", tables.services.len(), MAX_SERVICES),
            ("tasks", tables.tasks.len(), MAX_TASKS),
            ("slots", tables.slots.len(), MAX_SLOTS),
            ("volumes", tables.volumes.len(), MAX_VOLUMES),
            ("volumes of global services", tables.global_volumes.len(), MAX_VOLUMES),
            ("secrets and configs", tables.files.len(), MAX_SECRETS_AND_CONFIGS),
            ("images", tables.images.len(), MAX_IMAGES),
            ("histories of stacks", tables.histories.len(), MAX_HISTORIES),
        ];
        for (what, count, limit) in counts.into_iter().filter(|(_, count, limit)| count > limit) {
            problems.push(format!("{count} {what}, more than {limit}"));
        }
        let mut per_host = self.indices.presence.values().flat_map(|nodes| nodes.values());
        if per_host.any(|endpoints| endpoints.len() > MAX_ENDPOINTS_PER_HOST) {
            problems.push("a network has too many endpoints on one host".into());
        }
    }

    fn check_nodes(&self, problems: &mut Problems) {
        let is_empty = self.tables.nodes.is_empty() && self.tables.networks.is_empty();
        if self.tables.cluster.is_none() && !is_empty {
            problems.push("there are nodes or networks, but no cluster".into());
        }
        let mut raft_ids = BTreeSet::new();
        for node in self.nodes() {
            let has_left = node.status.state == NodeState::Disconnected;
            if has_left && (self.session(&node.id).is_some() || node.manager.is_some()) {
                problems.push(format!("node {} left, but has a session or is still in Raft", node.id));
            }
            if let Some(manager) = &node.manager
                && !raft_ids.insert(manager.raft_id)
            {
                problems.push(format!("node {} has the same Raft id as another node", node.id));
            }
        }
        for id in self.tables.sessions.keys().filter(|id| self.node(id).is_none()) {
            problems.push(format!("there is a session of node {id}, which does not exist"));
        }
    }

    /// Invariant I10. In the indices, each VNI and name must map to its network. Neighboring subnets must not overlap, and no
    /// two subnets may begin with the same address.
    fn check_networks(&self, problems: &mut Problems) {
        for network in self.networks() {
            if self.indices.vnis.get(&network.vni) != Some(&network.id) {
                problems.push(format!("VNI {} is used twice", network.vni));
            }
            if self.network_named(network.name()).map(|found| found.id) != Some(network.id) {
                problems.push(format!("network name {} is used twice", network.name()));
            }
        }
        let subnets: Vec<_> = self.indices.subnets.values().collect();
        if subnets.len() != self.networks().map(|network| network.subnets.len()).sum::<usize>() {
            problems.push("two subnets begin with the same address".into());
        }
        for ((lower, _), (upper, _)) in subnets.iter().zip(subnets.iter().skip(1)) {
            if overlaps(lower, upper) {
                problems.push(format!("subnets {lower} and {upper} overlap"));
            }
        }
        if !self.tables.closing_networks.iter().all(|id| self.indices.presence.contains_key(id)) {
            problems.push("a closing network has no endpoint".into());
        }
        if self.tables.leases.keys().ne(self.tables.networks.keys()) {
            problems.push("the networks and their leases do not match".into());
        }
    }

    /// Invariant I9. The indices contain each address, MAC and name of a network once. So if one of them does not map to
    /// its endpoint, another endpoint has it too.
    fn check_endpoints(&self, problems: &mut Problems) {
        for endpoint in self.endpoints() {
            let Some(network) = self.network(&endpoint.network) else {
                problems.push(format!("endpoint {} is on a network that does not exist", endpoint.id));
                continue;
            };
            if self.node(&endpoint.node).is_none_or(|node| node.status.state == NodeState::Disconnected) {
                problems
                    .push(format!("endpoint {} is on a node that does not exist or has left", endpoint.id));
            }
            if !self.is_indexed(endpoint) {
                problems.push(format!("endpoint {} shares its name, MAC or address", endpoint.id));
            }
            if !has_right_addresses(network, endpoint) {
                problems
                    .push(format!("endpoint {} has wrong addresses {:?}", endpoint.id, endpoint.addresses));
            }
        }
    }

    /// The endpoints that publish the same port must be on `ingress`, and share a name unless their task has to stop.
    fn check_ports(&self, problems: &mut Problems) {
        for (port, holders) in &self.indices.ports {
            let holders: Vec<&Endpoint> = holders.iter().filter_map(|id| self.endpoint(id)).collect();
            let serving =
                || holders.iter().filter(|holder| self.task_with(holder).is_none_or(|task| task.wanted));
            let share_name = serving().all(|holder| serving().all(|other| holder.shares_name(other)));
            // `ingress` is the only predefined network.
            let is_on_ingress = |endpoint: &&Endpoint| self.indices.predefined.contains(&endpoint.network);
            if !share_name || !holders.iter().all(is_on_ingress) {
                problems.push(format!("port {port} is published by two services, or outside of ingress"));
            }
        }
    }

    /// An alias has the same virtual IP in all its endpoints. No endpoint and no other alias has that address.
    fn check_virtuals(&self, problems: &mut Problems) {
        for endpoint in self.endpoints() {
            for vip in &endpoint.virtuals {
                if !self.is_valid_virtual(endpoint, vip) {
                    problems.push(format!("alias {} has a wrong virtual address {}", vip.alias, vip.ip));
                }
            }
            let gives_virtuals =
                self.network(&endpoint.network).is_some_and(|n| n.spec.gives_virtual_addresses());
            let has_virtual = |alias: &DnsName| endpoint.virtuals.iter().any(|vip| vip.alias == *alias);
            // Tasks are exempt: their names have virtual IPs whatever the network's options say.
            let is_of_task = self.task_with(endpoint).is_some();
            let is_as_network_says = if gives_virtuals {
                endpoint.aliases.iter().all(has_virtual)
            } else {
                !endpoint.aliases.iter().any(has_virtual)
            };
            if !is_of_task && !is_as_network_says {
                problems.push(format!(
                    "endpoint {} lacks virtual addresses, or has some that it should not have",
                    endpoint.id
                ));
            }
        }
    }

    fn is_valid_virtual(&self, endpoint: &Endpoint, vip: &VirtualAddress) -> bool {
        let (network, ip) = (endpoint.network, IpAddr::V4(vip.ip));
        let of_alias = self.indices.virtuals.get(&(network, vip.alias.clone())).map(|shared| shared.ip);
        let is_exclusive = !self.indices.addresses.contains_key(&(network, ip))
            && self.indices.virtual_ips.get(&(network, ip)) == Some(&vip.alias);
        let fits = |subnet: &Subnet| subnet.cidr.contains(&ip) && !is_reserved(subnet, ip);
        let is_inside = self.network(&network).is_some_and(|network| network.subnets.iter().any(fits));
        of_alias == Some(vip.ip) && is_exclusive && is_inside
    }

    /// Service names are unique, and no two services have the same port on all nodes.
    fn check_services(&self, problems: &mut Problems) {
        let mut ports = BTreeSet::new();
        for service in self.services() {
            if self.indices.service_names.get(&service.spec.name) != Some(&service.id) {
                problems.push(format!("service name {} is used twice", service.spec.name));
            }
            for port in service.ports.iter().map(|open| open.port.host_port()) {
                if !ports.insert(port) {
                    problems.push(format!("port {port} belongs to two services"));
                }
            }
            for network in service.spec.networks.iter().map(|attachment| attachment.network) {
                if self.network(&network).is_none() {
                    problems.push(format!("service {} needs network {network}, which is gone", service.id));
                }
            }
            for image in self.needed_images(service).into_iter().filter(|image| self.image(image).is_none()) {
                problems.push(format!("service {} needs image {image}, which has no record", service.id));
            }
        }
    }

    /// A task has its endpoints on its node until it has ended. Its service, if that still exists, has the spec that it was made from.
    fn check_tasks(&self, problems: &mut Problems) {
        for task in self.tasks() {
            let is_own_endpoint = |id: &swarm_model::EndpointId| {
                self.endpoint(id).is_some_and(|endpoint| {
                    endpoint.node == task.node && endpoint.sandbox == task.id.sandbox()
                })
            };
            let has_ended_with_endpoints = task.status.state.is_final() && !task.endpoints.is_empty();
            if !task.endpoints.iter().all(is_own_endpoint) || has_ended_with_endpoints {
                problems.push(format!("task {} has wrong endpoints", task.id));
            }
            match self.service(&task.service) {
                Some(service) if service.spec_of(task.version).is_none() => {
                    problems.push(format!("the spec of task {} is gone", task.id));
                }
                None if task.is_live() => problems.push(format!("task {} has lost its service", task.id)),
                _ => {}
            }
        }
    }

    /// Every live task has a slot, and every slot has a service that knows the slot's version.
    fn check_slots(&self, problems: &mut Problems) {
        for slot in self.tables.slots.values() {
            if self.service(&slot.service).and_then(|service| service.spec_of(slot.version)).is_none() {
                problems.push(format!("the spec of slot {:?} of service {} is gone", slot.id, slot.service));
            }
        }
        for task in self.tasks().filter(|task| task.is_live() && self.has_slots()) {
            if self.slot(task.service, task.slot_id()).is_none() {
                problems.push(format!("task {} has no slot", task.id));
            }
        }
    }

    /// The names of secrets and of configs are unique, and all those that a service uses exist.
    fn check_files(&self, problems: &mut Problems) {
        for file in self.files() {
            if self.indices.file_names.get(&(file.kind, file.name.clone())) != Some(&file.id) {
                problems.push(format!("the name of {} {} is used twice", file.kind, file.name));
            }
        }
        for service in self.services() {
            // The secrets and configs of unfinished tasks of earlier versions must exist too.
            let tasks = self.tasks_of(&service.id).filter(|task| !task.status.state.is_final());
            let specs = tasks.filter_map(|task| service.spec_of(task.version)).chain([&service.spec]);
            for used in specs.flat_map(|spec| spec.files.iter()) {
                let file = self.file(&used.file);
                if file.is_none_or(|file| file.data_of(used.version).is_none()) {
                    let (id, kind, file, version) = (service.id, used.kind, used.file, used.version);
                    problems.push(format!(
                        "service {id} needs {kind} {file} of version {version}, which is gone"
                    ));
                }
            }
        }
    }

    /// The releases are in order, and have their images, secrets and configs. The history has no other secrets or configs.
    fn check_history(&self, history: &StackHistory, problems: &mut Problems) {
        let StackHistory { stack, releases, files, .. } = history;
        if !releases.is_sorted_by(|one, next| one.number < next.number) {
            problems.push(format!("the releases of stack {stack} are out of order"));
        }
        let needed: BTreeSet<_> = releases.iter().flat_map(|release| release.file_versions()).collect();
        if needed != files.iter().map(|file| file.key()).collect::<BTreeSet<_>>() {
            problems.push(format!("the history of stack {stack} has other secrets or configs than it needs"));
        }
        if releases.iter().flat_map(|release| release.images()).any(|image| self.image(image).is_none()) {
            problems.push(format!("a release of stack {stack} needs an image that is gone"));
        }
    }

    /// No token has admitted more nodes than allowed, and user names are unique.
    fn check_access(&self, problems: &mut Problems) {
        for token in self.tokens() {
            if token.uses.is_some_and(|uses| token.used > uses) {
                problems.push(format!("join token {} was used too often", token.id));
            }
            if token.used_by.len() > IssuedToken::MAX_LISTED_USES {
                problems.push(format!("join token {} lists too many uses", token.id));
            }
        }
        let names: BTreeSet<&str> = self.users().map(|user| user.name.as_str()).collect();
        if names.len() != self.users().len() {
            problems.push("two users have the same name".into());
        }
    }

    /// True if the indices map the endpoint's name, MAC and addresses to the endpoint itself.
    fn is_indexed(&self, endpoint: &Endpoint) -> bool {
        let (network, indices, id) = (endpoint.network, &self.indices, Some(&endpoint.id));
        indices.endpoint_names.get(&(network, endpoint.name.clone())) == id
            && indices.macs.get(&(network, endpoint.mac)) == id
            && endpoint.ips().all(|ip| indices.addresses.get(&(network, ip)) == id)
    }

    fn check_leases(&self, network: &Network, problems: &mut Problems) {
        let Some(leases) = self.tables.leases.get(&network.id) else { return };
        let Leases { last, resting, kept, retired } = &**leases;
        let mut cursors = last.iter().zip(&network.subnets);
        let are_cursors_inside = cursors.all(|(ip, subnet)| ip.is_none_or(|ip| subnet.cidr.contains(&ip)));
        if last.len() != network.subnets.len() || !are_cursors_inside {
            problems
                .push(format!("the search positions of network {} are outside of its subnets", network.id));
        }
        let is_held = |ip: IpAddr| self.indices.holder(network.id, ip).is_some();
        let is_outside = |ip: IpAddr| !network.subnets.iter().any(|subnet| subnet.cidr.contains(&ip));
        if !resting.is_consistent() || resting.iter().any(|ip| is_held(ip) || is_outside(ip)) {
            problems.push(format!(
                "network {} has resting addresses that are in use or outside of its subnets",
                network.id
            ));
        }
        let is_wrongly_kept = |address: &KeptAddress| {
            let ip = IpAddr::V4(address.ip);
            let alias_has_endpoints =
                self.indices.virtuals.contains_key(&(network.id, address.alias.clone()));
            // At time 0, every address in the list counts as resting.
            is_held(ip) || is_outside(ip) || alias_has_endpoints || resting.is_resting(ip, 0)
        };
        if !kept.is_consistent() || kept.iter().any(is_wrongly_kept) {
            problems.push(format!(
                "aliases of network {} keep addresses that are in use or outside of its subnets",
                network.id
            ));
        }
        let is_wrongly_retired = |retirement: &Retirement| {
            let ip = IpAddr::V4(retirement.ip);
            let awaits_release = retirement.until_ms == UNTIL_RELEASED;
            // An address waits for its release exactly as long as an endpoint has it.
            is_held(ip) != awaits_release || is_outside(ip) || kept.contains(ip)
        };
        if retired.iter().any(is_wrongly_retired) {
            problems.push(format!(
                "network {} has retired addresses that are in use or never expire",
                network.id
            ));
        }
    }
}

/// True if the endpoint has one address of each family the network has, each in a subnet, with its prefix length, and not
/// reserved.
fn has_right_addresses(network: &Network, endpoint: &Endpoint) -> bool {
    let has_right_count = |is_ipv4: bool| {
        let has_family = network.subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv4() == is_ipv4);
        let count = endpoint.ips().filter(|ip| ip.is_ipv4() == is_ipv4).count();
        count == usize::from(has_family)
    };
    let fits = |net: &ipnet::IpNet| {
        network.subnets.iter().any(|subnet| subnet.cidr == net.trunc() && !is_reserved(subnet, net.addr()))
    };
    let (ipv4, ipv6) = (true, false);
    has_right_count(ipv4) && has_right_count(ipv6) && endpoint.addresses.iter().all(fits)
}
