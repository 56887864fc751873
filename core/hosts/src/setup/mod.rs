//! Plans `host init` and `host add`, which differ only in who becomes a manager.
//!
//! Every host but the founder joins as a paused worker, so that one that the others cannot reach gets no task and no vote.

mod steps;
mod upkeep;

pub use steps::{Entry, HostPlan, INSTALL_WIREGUARD, Plan, Preparation};
pub(crate) use upkeep::neglect_warnings;

use crate::cluster::{Cluster, Member};
use crate::host::{Host, Membership};
use crate::network;
use crate::notes::Inheritance;
use crate::outline::{Obstacle, listed};
use crate::package_choice::{self, PackageChoice, PackageSource};
use crate::requirements;
use crate::version::Version;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{Availability, Role, is_dns_name, is_localhost};

/// Earlier daemons would tell the managers that the original leaves.
const FIRST_WITH_COPY_MARK: Version = Version(0, 13, 0);

pub struct Request<'a> {
    pub hosts: &'a [Host],
    pub cluster: &'a Cluster,
    /// Those of the client.
    pub packages: &'a [PackageChoice],
    pub roles: Roles,
    pub interface: Option<&'a str>,
    /// From `--encryption`.
    pub encrypts: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Roles {
    /// The first hosts become managers until there are three. Of two nodes only one does, because two survive no failure either.
    Automatic,
    /// Without a role, a new host is a worker, and one that replaces a node gets that node's role.
    Given(Option<Role>),
}

/// The cluster that some of the hosts are in.
pub fn common_cluster(hosts: &[Host]) -> Result<Option<&str>, Obstacle> {
    let mut ids: BTreeSet<&str> = hosts.iter().filter_map(Host::cluster_id).collect();
    if ids.len() <= 1 {
        return Ok(ids.pop_first());
    }
    let members = hosts
        .iter()
        .filter_map(|host| Some(format!("{} (cluster {})", host.destination, host.cluster_id()?)));
    Err(Obstacle::new(
        listed(members),
        "these hosts are in different clusters",
        "name only hosts of one cluster, and empty ones",
    ))
}

pub fn plan(request: &Request<'_>) -> Result<Plan, Vec<Obstacle>> {
    let mut obstacles = Vec::new();
    let mut hosts = BTreeMap::new();
    let mut new = Vec::new();
    for (position, host) in request.hosts.iter().enumerate() {
        if let Some(member) = request.cluster.member_on(host) {
            obstacles.extend(request.member_obstacle(host, member));
            hosts.insert(position, request.plan_member(host, member, &mut obstacles));
        } else if !host.is_given {
            continue;
        } else if let Some(obstacle) = request.foreign_membership(host) {
            obstacles.push(obstacle);
        } else {
            let entry =
                if new.is_empty() && request.cluster.members.is_empty() { Entry::Found } else { Entry::Join };
            hosts.insert(position, request.plan_new_host(host, entry, &mut obstacles));
            new.push((position, host));
        }
    }
    let mut staying = request.cluster.clone();
    staying.members.retain(|member| !hosts.values().any(|plan| plan.replaces.contains(member)));
    move_members(&mut staying, request.hosts, &hosts);
    obstacles.extend(name_obstacles(&new, &staying));
    request.choose_managers(&mut hosts, &staying);
    staying.is_encrypted = staying.is_encrypted.or(request.encrypts);
    obstacles.extend(
        request.encrypts.filter(|wanted| Some(*wanted) != staying.is_encrypted).map(other_encryption),
    );
    let networks = network::candidates(&new, &staying, request.interface);
    if networks.iter().flatten().next().is_some_and(|best| best.is_encrypted(&staying)) {
        obstacles.extend(new.iter().flat_map(|(_, host)| requirements::of_encryption(host, staying.ports)));
    }
    let nodes = networks.iter().flatten().next().map(|best| best.all_addresses(&staying)).unwrap_or_default();
    obstacles.extend(new.iter().filter_map(|(_, host)| requirements::of_bridge(host, &nodes)));
    match networks {
        Ok(networks) if obstacles.is_empty() => Ok(Plan { hosts, networks, staying }),
        networks => Err(obstacles.into_iter().chain(networks.err()).collect()),
    }
}

/// Gives the members their new addresses, so that the firewalls follow.
fn move_members(cluster: &mut Cluster, hosts: &[Host], plans: &BTreeMap<usize, HostPlan>) {
    for (position, plan) in plans {
        let id = hosts.get(*position).and_then(|host| host.node.as_ref()).map(|node| &node.id);
        let member = cluster.members.iter_mut().find(|member| Some(&member.id) == id);
        if let Some((member, address)) = member.zip(plan.new_address) {
            member.address = address;
            member.data_address = address;
            member.voter.iter_mut().for_each(|voter| voter.address.set_ip(address));
        }
    }
}

fn other_encryption(wanted: bool) -> Obstacle {
    let help = format!("run `swarmctl update --encryption {}`", if wanted { "on" } else { "off" });
    Obstacle::new("--encryption", "the cluster exists already, with the other setting", help)
}

fn access(host: &Host) -> Option<Preparation> {
    let login = &host.facts.login;
    (!login.can_use_socket).then(|| Preparation::GrantAccess { user: login.user.clone() })
}

impl Request<'_> {
    fn member_obstacle(&self, host: &Host, member: &Member) -> Option<Obstacle> {
        let (cause, help) = if !host.is_given {
            return None;
        } else if host.is_stopped_node() {
            return Some(stopped(host));
        } else if host.membership() == Some(Membership::Locked) {
            ("the manager is locked".into(), format!("run `swarmctl -H {} unlock`", host.destination.url()))
        } else if host.given_name.as_ref().is_some_and(|name| *name != member.name) {
            (format!("it is already the node \"{}\"", member.name), "leave out the name".into())
        } else if self.roles == Roles::Given(Some(Role::Worker)) && member.role == Role::Manager {
            ("it is already a manager".into(), format!("run `swarmctl node demote {}`", member.name))
        } else if self.roles == Roles::Given(Some(Role::Manager)) && is_bound_to_role(member) {
            (
                "a service may need it as a worker".into(),
                format!("check the constraints, and run `swarmctl node promote {}`", member.name),
            )
        } else {
            return None;
        };
        Some(Obstacle::new(&host.destination, cause, help))
    }

    /// A reset cannot be undone, so the original must be alive.
    fn copy_obstacle(&self, host: &Host) -> Option<Obstacle> {
        let leave = format!("run `swarmctl -H {} leave --force`", host.destination.url());
        let original = host.node.as_ref().and_then(|node| self.cluster.member(&node.id));
        if let Some(lost) =
            original.filter(|member| !member.is_ready() && self.cluster.host_of(member, self.hosts).is_none())
        {
            let help = format!(
                "to let it take that node's place with the snapshot's data, delete worker/copy in its /var/lib/swarmd, and restart swarmd; \
                 to make it a new node, {leave}. Then repeat this command"
            );
            return Some(Obstacle::new(
                &host.destination,
                format!("it is a copy of the node \"{}\", which is down", lost.name),
                help,
            ));
        }
        let is_old = host.facts.swarmd.version < Some(FIRST_WITH_COPY_MARK);
        is_old.then(|| {
            Obstacle::new(
                &host.destination,
                "it is a copy of another node",
                format!("{leave} while the original is running"),
            )
        })
    }

    /// For a host that the cluster does not list.
    fn foreign_membership(&self, host: &Host) -> Option<Obstacle> {
        if host.is_copy {
            return self.copy_obstacle(host);
        }
        if host.is_stopped_node() {
            return Some(stopped(host));
        }
        let cause = match host.cluster_id()? == self.cluster.id {
            true => "it was removed from the cluster, but has not left",
            false => "it is in another cluster",
        };
        let help =
            format!("to stop its tasks and free it, run `swarmctl -H {} leave`", host.destination.url());
        Some(Obstacle::new(&host.destination, cause, help))
    }

    /// `None` unless the host has lost the member's address, and the user has named it.
    fn new_address(&self, host: &Host, member: &Member) -> Result<Option<IpAddr>, Obstacle> {
        let Some(lost) = host.lost_address().filter(|_| host.is_given) else { return Ok(None) };
        let obstacle = |cause: String, help: &str| Obstacle::new(&host.destination, cause, help);
        let has_session = host.node.as_ref().is_some_and(|node| !node.session_manager.is_empty());
        if member.is_ready() && !has_session {
            let cause = format!(
                "it lacks the address {lost} of node \"{}\", which is Ready, so it may be a copy",
                member.name
            );
            return Err(obstacle(cause, "name the original too, or try again when that node is Down"));
        }
        let is_plain = member.address == lost && member.data_address == lost;
        let is_free = |ip: &IpAddr| !self.cluster.addresses().contains(ip);
        let found = network::closest(host, lost, self.interface).filter(|ip| is_plain && is_free(ip));
        let help = "restore that address, choose an interface with `--interface NAME`, or run `swarmctl rejoin --advertise-addr` there";
        found.map(Some).ok_or_else(|| {
            obstacle(format!("it has lost its address {lost}, and has no other one like it"), help)
        })
    }

    fn plan_member(&self, host: &Host, member: &Member, obstacles: &mut Vec<Obstacle>) -> HostPlan {
        let mut preparations =
            if host.is_given { upkeep::repairs(host, member, self.cluster) } else { Vec::new() };
        preparations.extend(access(host));
        let new_address = self.new_address(host, member);
        obstacles.extend(new_address.clone().err());
        HostPlan {
            preparations,
            new_address: new_address.ok().flatten(),
            inheritance: self.inheritance(host, &[]),
            is_activated: host.is_given
                && host.notes.joins_paused
                && member.availability == Availability::Pause,
            ..HostPlan::default()
        }
    }

    fn plan_new_host(&self, host: &Host, entry: Entry, obstacles: &mut Vec<Obstacle>) -> HostPlan {
        obstacles.extend(requirements::of_new_host(host, self.cluster.ports));
        obstacles.extend(requirements::of_clock(host, self.hosts, self.cluster));
        let mut preparations = Vec::new();
        preparations
            .extend((host.membership() == Some(Membership::Pending)).then_some(Preparation::CancelJoin));
        preparations.extend(upkeep::programs(host));
        preparations.extend(host.is_copy.then_some(Preparation::ResetCopy));
        match self.choose_package(host) {
            Ok(choice) if choice.package.runs_on(host) && host.kept_package.is_some() => {}
            Ok(choice) => preparations.push(Preparation::Install(choice)),
            Err(obstacle) => obstacles.push(obstacle),
        }
        preparations.extend(
            host.given_name.clone().filter(|name| name != host.present_name()).map(Preparation::SetName),
        );
        preparations.extend(access(host));
        preparations.extend(upkeep::web_rule(host, self.cluster));
        let former =
            self.cluster.members.iter().filter(|member| member.is_gone() && host.has_address(member.address));
        let replaces: Vec<Member> = former.cloned().collect();
        HostPlan {
            preparations,
            entry: Some(entry),
            inheritance: self.inheritance(host, &replaces),
            replaces,
            is_activated: entry == Entry::Join,
            is_promoted: false,
            new_address: None,
        }
    }

    /// A note comes first, because an interrupted command may have demoted the former node.
    fn inheritance(&self, host: &Host, replaced: &[Member]) -> Option<Inheritance> {
        let noted = host.notes.inheritance.clone().filter(|noted| noted.cluster == self.cluster.id);
        let is_manager = replaced.iter().any(Member::is_manager);
        let labels = replaced.iter().flat_map(|former| former.labels.clone()).collect();
        let found = Inheritance { cluster: self.cluster.id.clone(), is_manager, labels };
        noted.or((!replaced.is_empty()).then_some(found))
    }

    /// Prefers the build that the members run, and then the client's copy of it.
    fn choose_package(&self, host: &Host) -> Result<PackageChoice, Obstacle> {
        let members =
            self.hosts.iter().enumerate().filter(|(_, host)| self.cluster.member_on(host).is_some());
        let mut offered: Vec<_> = self
            .packages
            .iter()
            .cloned()
            .chain(members.clone().filter_map(|(position, member)| kept_on(position, member)))
            .collect();
        offered.sort_by_key(|choice| !members.clone().any(|(_, member)| choice.package.runs_on(member)));
        package_choice::choose(
            &offered,
            self.cluster.version().or(package_choice::newest(self.packages)),
            host,
        )
    }

    fn choose_managers(&self, plans: &mut BTreeMap<usize, HostPlan>, staying: &Cluster) {
        let nodes = staying.present().filter(|member| !is_bound_to_role(member)).count()
            + plans.values().filter(|plan| plan.entry.is_some()).count();
        let wanted: usize = if nodes >= 3 { 3 } else { 1 };
        let mut vacancies = wanted.saturating_sub(staying.managers().count().max(1));
        for (position, host) in self.hosts.iter().enumerate().filter(|(_, host)| host.is_given) {
            let Some(plan) = plans.get_mut(&position) else { continue };
            if plan.entry == Some(Entry::Found)
                || staying
                    .member_on(host)
                    .is_some_and(|member| member.is_manager() || is_bound_to_role(member))
            {
                continue;
            }
            let was_manager = plan.inheritance.as_ref().is_some_and(|former| former.is_manager);
            plan.is_promoted = match self.roles {
                Roles::Automatic => was_manager || vacancies > 0,
                Roles::Given(role) => role.map_or(was_manager, |role| role == Role::Manager),
            };
            vacancies = vacancies.saturating_sub(plan.is_promoted.into());
        }
    }
}

fn kept_on(position: usize, member: &Host) -> Option<PackageChoice> {
    Some(PackageChoice { package: member.kept_package.clone()?, source: PackageSource::Host(position) })
}

fn is_bound_to_role(member: &Member) -> bool {
    !member.is_manager() && member.duties.must_stay_worker
}

fn stopped(host: &Host) -> Obstacle {
    Obstacle::new(
        &host.destination,
        "it has a node's state, but swarmd is not running",
        "run `systemctl start swarmd` there",
    )
}

fn name_obstacles(new: &[(usize, &Host)], staying: &Cluster) -> Vec<Obstacle> {
    let mut taken: BTreeSet<String> =
        staying.members.iter().map(|member| member.name.to_lowercase()).collect();
    let mut obstacles = Vec::new();
    for (_, host) in new {
        let name = host.name();
        let mut help = format!("give it a name, as in `NAME={}`", host.destination);
        if staying.members.iter().any(|member| member.is_gone() && member.name.eq_ignore_ascii_case(name)) {
            help += &format!(", or remove the node that is down with `swarmctl host rm {name}`");
        }
        if !is_dns_name(name) || is_localhost(name) || name.starts_with("localhost.") {
            obstacles.push(Obstacle::new(
                &host.destination,
                format!("its hostname {name:?} cannot name a node"),
                help,
            ));
        } else if !taken.insert(name.to_lowercase()) {
            obstacles.push(Obstacle::new(
                &host.destination,
                format!("another node is also called \"{name}\""),
                help,
            ));
        }
    }
    obstacles
}
