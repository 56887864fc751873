//! Plans `host rm`.

use crate::cluster::{Cluster, Member};
use crate::destination::SshDestination;
use crate::host::{Host, Membership};
use crate::outline::{Obstacle, Outline, firewall_warning, listed, lost_volumes_warning};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{Availability, majority};

/// The host to remove. It may be dead, and an interrupted command may have removed its node already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaver {
    pub name: String,
    pub member: Option<Member>,
    pub destination: Option<SshDestination>,
    /// The host's position. `None` if ssh does not reach the host, or if it has joined another cluster.
    pub host: Option<usize>,
}

/// Every host that `reference` can mean. `context` has each destination with the last known name of its node.
pub fn find(
    reference: &str,
    context: &BTreeMap<SshDestination, String>,
    hosts: &[Host],
    cluster: &Cluster,
) -> Vec<Leaver> {
    let mut all: Vec<Leaver> =
        context.iter().map(|(destination, name)| at_destination(destination, name, hosts, cluster)).collect();
    for member in &cluster.members {
        if !all.iter().any(|known| known.member.as_ref() == Some(member)) {
            all.push(Leaver {
                name: member.name.clone(),
                member: Some(member.clone()),
                destination: None,
                host: None,
            });
        }
    }
    all.retain(|leaver| leaver.is_called(reference));
    all
}

fn at_destination(destination: &SshDestination, name: &str, hosts: &[Host], cluster: &Cluster) -> Leaver {
    let reached = hosts.iter().enumerate().find(|(_, host)| host.destination == *destination);
    let running = reached.and_then(|(_, host)| cluster.member_on(host));
    let is_here = |member: &Member| {
        member.name == name
            || reached.is_some_and(|(_, host)| member.is_gone() && host.has_address(member.address))
    };
    let mut unclaimed = cluster.members.iter().filter(|member| cluster.host_of(member, hosts).is_none());
    let member = running.or_else(|| unclaimed.find(|member| is_here(member)));
    let is_foreign =
        |host: &Host| host.is_stopped_node() || host.cluster_id().is_some_and(|id| id != cluster.id);
    Leaver {
        name: member.map_or(name, |member| &member.name).into(),
        member: member.cloned(),
        destination: Some(destination.clone()),
        host: reached
            .filter(|(_, host)| running.is_some() || !is_foreign(host))
            .map(|(position, _)| position),
    }
}

impl Leaver {
    fn is_called(&self, reference: &str) -> bool {
        self.name.eq_ignore_ascii_case(reference)
            || self.member.as_ref().is_some_and(|member| member.id == reference)
            || self.destination.as_ref().is_some_and(|destination| destination.is_called(reference))
    }
}

pub struct Request<'a> {
    pub leaver: &'a Leaver,
    pub hosts: &'a [Host],
    pub cluster: &'a Cluster,
    /// The managers' forecast. Each sentence names a loss other than that of a volume.
    pub other_losses: &'a [String],
    /// The names of the sites, and the addresses that they resolve to.
    pub sites: &'a BTreeMap<String, BTreeSet<IpAddr>>,
    /// What its ssh destination resolves to. Behind NAT, the host does not know that address.
    pub ssh_addresses: &'a BTreeSet<IpAddr>,
    pub is_forced: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// A worker that becomes a manager in its place.
    pub successor: Option<Member>,
    pub drains: bool,
    /// Its daemon can be told to leave.
    pub leaves: bool,
    /// The nodes that each host's firewall admits afterward, by the host's position.
    pub firewalls: BTreeMap<usize, BTreeSet<IpAddr>>,
    pub outline: Outline,
}

pub fn plan(request: &Request<'_>) -> Result<Plan, Vec<Obstacle>> {
    let member = request.leaver.member.as_ref();
    let mut staying = request.cluster.clone();
    staying.members.retain(|other| Some(other) != member);
    let successor = request.successor(&staying);
    let mut obstacles = Vec::from_iter(request.manager_obstacle(&staying, successor));
    if !request.is_forced {
        obstacles.extend(request.losses());
    }
    if !obstacles.is_empty() {
        return Err(obstacles);
    }
    let others = staying.members.iter().filter_map(|member| staying.host_of(member, request.hosts));
    let closed = request.leaver.host.map(|position| (position, BTreeSet::new()));
    let mut plan = Plan {
        successor: successor.cloned(),
        drains: member.is_some_and(Member::is_ready),
        leaves: request.can_leave(),
        firewalls: others.map(|position| (position, staying.addresses())).chain(closed).collect(),
        outline: Outline::default(),
    };
    plan.outline = Outline { warnings: request.warnings(&staying, &plan), ..request.steps(&plan) };
    Ok(plan)
}

impl Request<'_> {
    fn host(&self) -> Option<&Host> {
        self.hosts.get(self.leaver.host?)
    }

    fn can_leave(&self) -> bool {
        self.host().and_then(Host::membership).is_some_and(|membership| membership != Membership::Inactive)
    }

    fn is_manager(&self) -> bool {
        self.leaver.member.as_ref().is_some_and(Member::is_manager)
    }

    fn is_way_in(&self, member: &Member) -> bool {
        let host = self.cluster.host_of(member, self.hosts).and_then(|position| self.hosts.get(position));
        host.is_some_and(|host| host.facts.login.can_use_socket)
    }

    /// Keeps the number of managers odd. A paused worker may have failed the checks of its join.
    fn successor<'c>(&self, staying: &'c Cluster) -> Option<&'c Member> {
        if !self.is_manager() || staying.managers().count() % 2 == 1 {
            return None;
        }
        let workers = staying.members.iter().filter(|member| member.is_ready() && !member.is_manager());
        workers
            .filter(|worker| self.is_way_in(worker) && !worker.duties.must_stay_worker)
            .filter(|worker| worker.availability == Availability::Active)
            .max_by_key(|worker| worker.version)
    }

    /// `--force` does not override these.
    fn manager_obstacle(&self, staying: &Cluster, successor: Option<&Member>) -> Option<Obstacle> {
        let (working, down): (Vec<_>, Vec<_>) =
            staying.managers().partition(|manager| manager.is_working_manager());
        let working: Vec<&Member> = working.into_iter().chain(successor).collect();
        let (cause, help) = if !self.is_manager() {
            return None;
        } else if working.is_empty() && down.is_empty() {
            (
                "it is the last manager".into(),
                "add another with `swarmctl host add --role manager`; to delete the cluster, run `swarmctl leave --force` on this one",
            )
        } else if working.len() < majority(working.len() + down.len()) {
            let down = listed(down.iter().map(|manager| &manager.name));
            (
                format!("the cluster would lose its quorum, because of managers that are down: {down}"),
                "start or remove those first",
            )
        } else if !working.iter().any(|manager| self.is_way_in(manager)) {
            (
                "it is the only manager that this context reaches".into(),
                "pass another manager to `swarmctl host add` first",
            )
        } else {
            return None;
        };
        Some(Obstacle::new(&self.leaver.name, cause, help))
    }

    /// What `--force` accepts.
    fn losses(&self) -> Vec<Obstacle> {
        let Some(member) = &self.leaver.member else { return Vec::new() };
        let loss = |cause: String, help: &str| {
            Obstacle::new(&member.name, cause, format!("{help}, or accept that with `--force`"))
        };
        let mut found = Vec::new();
        if !member.duties.volumes.is_empty() {
            let help = if member.is_ready() {
                "move each with `swarmctl volume move NAME NODE`, save it with `volume export`"
            } else {
                "bring the host back"
            };
            found.push(loss(
                format!("the cluster would lose the volumes {}", listed(&member.duties.volumes)),
                help,
            ));
        }
        found.extend(
            self.other_losses
                .iter()
                .map(|problem| loss(problem.clone(), "let another node take that over first")),
        );
        if !self.can_leave() && (!member.is_gone() || self.host().is_some_and(Host::is_stopped_node)) {
            let cause = "its daemon cannot be told to leave, so its containers may keep running".into();
            found.push(loss(cause, "start swarmd there and check ssh, or wait until a dead host is Down"));
        }
        for (site, _) in
            self.sites.iter().filter(|(_, addresses)| member.is_ready() && self.is_only_server(addresses))
        {
            found.push(loss(
                format!("{site} resolves only to this host, and would go down"),
                "point its DNS records at other nodes",
            ));
        }
        found
    }

    fn has_address(&self, ip: IpAddr) -> bool {
        self.ssh_addresses.contains(&ip)
            || self.host().is_some_and(|host| host.has_address(ip))
            || self.leaver.member.as_ref().is_some_and(|member| member.address == ip)
    }

    /// For the clients of either address family.
    fn is_only_server(&self, addresses: &BTreeSet<IpAddr>) -> bool {
        let (own, others): (Vec<IpAddr>, Vec<IpAddr>) =
            addresses.iter().partition(|ip| self.has_address(**ip));
        own.iter().any(|own| !others.iter().any(|other| other.is_ipv4() == own.is_ipv4()))
    }

    fn steps(&self, plan: &Plan) -> Outline {
        let mut outline = Outline::default();
        let name = &self.leaver.name;
        if plan.drains {
            outline.add(name, "move its tasks to other nodes");
        }
        if let Some(successor) = &plan.successor {
            outline.add(&successor.name, format!("become a manager in place of {name}"));
        }
        let has_web_rule = self
            .host()
            .and_then(|host| host.facts.firewall.as_ref())
            .is_some_and(|firewall| firewall.has_web_rule);
        let steps = [
            (self.is_manager(), "stop being a manager"),
            (plan.leaves, "leave the cluster, and keep Docker and all volumes"),
            (self.leaver.member.is_some(), "delete its node"),
            (has_web_rule, "close the ports for sites"),
        ];
        for (_, step) in steps.iter().filter(|(is_needed, _)| *is_needed) {
            outline.add(name, step);
        }
        for (host, nodes) in
            plan.firewalls.iter().filter_map(|(position, nodes)| Some((self.hosts.get(*position)?, nodes)))
        {
            outline.add_firewall(nodes, host);
        }
        if let Some(destination) = &self.leaver.destination {
            outline.add(name, format!("remove {destination} from the context"));
        }
        outline
    }

    fn warnings(&self, staying: &Cluster, plan: &Plan) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.leaver.member.as_ref().and_then(lost_volumes_warning));
        warnings.extend_from_slice(self.other_losses);
        for (site, addresses) in self.sites {
            let own = listed(addresses.iter().filter(|ip| self.has_address(**ip)));
            let is_direct = addresses.iter().any(|ip| self.hosts.iter().any(|host| host.has_address(*ip)));
            if !own.is_empty() {
                warnings.push(format!(
                    "delete the DNS record of {site} for {own}, or some of its requests will fail"
                ));
            } else if !is_direct {
                warnings.push(format!(
                    "check that no DNS record or load balancer sends {site} to {}",
                    self.leaver.name
                ));
            }
        }
        if self.is_manager() && plan.successor.is_none() && staying.managers().count() == 2 {
            warnings.push("the two remaining managers survive no failure; add one with `swarmctl host add --role manager`".into());
        }
        warnings.extend(
            staying
                .present()
                .filter(|member| staying.host_of(member, self.hosts).is_none())
                .map(firewall_warning),
        );
        warnings
    }
}
