//! Collects the services that are linked to one service, directly or through others, and finds out where they are.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{
    DnsName, Node, NodeId, PlacementRules, Resources, SHARES_LEVEL, ServiceMode, ServicePort, StoredSpec,
    Task, Volume,
};
use swarm_services::{Link, Linkable};
use swarm_state::State;

/// A search looks at this many services, so that its cost does not grow with the cluster. The nearest ones come first.
const MAX_EXAMINED: usize = 128;

pub struct Member<'a> {
    pub service: Linkable<'a>,
    /// The link through which the search has found it. `None` for the service at which the search began.
    pub link: Option<Link>,
    /// True if that link leads to the service at which the search began.
    pub is_neighbor: bool,
}

pub struct Group<'a> {
    pub state: &'a State,
    /// The search began at the first.
    pub members: Vec<Member<'a>>,
}

impl<'a> Group<'a> {
    /// `None` if the service is linked to no other, unless it has a directory of a project, which its own replicas share. The services
    /// of its stack count as its open release is going to leave them.
    pub fn of(state: &'a State, spec: &'a StoredSpec) -> Option<Self> {
        let first = linkable(state, spec)?;
        let pending = first.stack().into_iter().flat_map(|stack| state.pending_specs(stack));
        let pending: BTreeMap<_, _> = pending.map(|spec| (&spec.name, spec)).collect();
        let mut search = Search {
            state,
            seen: pending.keys().copied().chain([&spec.name]).collect(),
            unlinked: pending
                .into_values()
                .filter(|other| other.name != spec.name)
                .filter_map(|other| linkable(state, other))
                .collect(),
            examined: 0,
        };
        let mut members = Vec::from([Member { service: first, link: None, is_neighbor: false }]);
        let mut next = 0;
        while let Some(member) = members.get(next).filter(|_| members.len() < MAX_EXAMINED) {
            let found = search.take_linked(&member.service, next == 0);
            members.extend(found);
            next += 1;
        }
        (members.len() > 1 || spec.has_project_volumes).then_some(Self { state, members })
    }

    pub fn specs(&self) -> impl Iterator<Item = &'a StoredSpec> + use<'a, '_> {
        self.members.iter().map(|member| member.service.spec)
    }

    pub fn has_common_directory(&self) -> bool {
        self.members.iter().any(|member| matches!(member.link, Some(Link::Directory(_))))
    }

    /// True if a member finds the others through the Docker socket, and serves their visitors.
    pub fn has_proxy(&self) -> bool {
        let is_for_web = |port: &ServicePort| matches!(port.published, Some(80 | 443));
        let mut watchers = self.members.iter().filter(|member| member.service.mounts.finds_peers);
        watchers.any(|member| member.service.spec.ports.iter().any(is_for_web))
    }

    /// True if the node could run the whole group, if it ran nothing else.
    pub fn fits(&self, node: &Node) -> bool {
        node.engine.as_ref().is_some_and(|engine| engine.resources.contains(&self.reserved()))
    }

    /// The spec of one task that needs the reservations and host ports of the whole group.
    pub fn demand(&self) -> Option<StoredSpec> {
        Some(StoredSpec {
            networks: Vec::new(),
            placement: PlacementRules::default(),
            reserved: self.reserved(),
            ports: self.specs().flat_map(StoredSpec::host_ports).copied().collect(),
            ..self.specs().next()?.clone()
        })
    }

    fn reserved(&self) -> Resources {
        let mut reserved = Resources::default();
        for spec in self.specs() {
            let tasks = u64::from(concurrent_tasks(spec));
            reserved = reserved.plus(Resources {
                nano_cpus: spec.reserved.nano_cpus.saturating_mul(tasks),
                memory_bytes: spec.reserved.memory_bytes.saturating_mul(tasks),
            });
        }
        reserved
    }
}

impl<'a> Member<'a> {
    /// The records of its local volumes, each with the node that has the volume or is getting it.
    pub fn volumes<'m>(&'m self, state: &'m State) -> impl Iterator<Item = (&'m Volume, NodeId)> {
        let records = self.service.mounts.volumes.iter().flat_map(|name| state.volumes_named(name));
        let in_use = records.filter(|volume| volume.scaled_down.is_none());
        in_use.map(|volume| (volume, state.move_target(volume.node, &volume.name).unwrap_or(volume.node)))
    }

    /// The nodes on which its running tasks have files in host paths.
    pub fn nodes_with_files(&self, state: &'a State) -> impl Iterator<Item = NodeId> + use<'a> {
        self.tasks(state).into_iter().filter(|task| task.is_live() && has_files(task)).map(|task| task.node)
    }

    /// The tasks of the versions that mount its directories, including tasks that have ended.
    pub fn tasks(&self, state: &'a State) -> Vec<&'a Task> {
        let Some(service) = state.service_named(&self.service.spec.name) else { return Vec::new() };
        let versions = service.versions().filter(|(_, spec)| self.service.continues(spec));
        let versions: BTreeSet<_> = versions.map(|(version, _)| version).collect();
        state.tasks_of(&service.id).filter(|task| versions.contains(&task.version)).collect()
    }
}

pub fn has_files(task: &Task) -> bool {
    !task.status.data.local_binds.is_empty()
}

pub fn concurrent_tasks(spec: &StoredSpec) -> u32 {
    match spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { concurrent, completions } => concurrent.min(completions),
        ServiceMode::Global | ServiceMode::GlobalJob => 1,
    }
}

/// Below `SHARES_LEVEL`, any directory may be on a share.
pub fn linkable<'a>(state: &State, spec: &'a StoredSpec) -> Option<Linkable<'a>> {
    Linkable::of(spec, |path| state.feature_level() >= SHARES_LEVEL && !state.is_on_share(path))
}

struct Search<'a> {
    state: &'a State,
    seen: BTreeSet<&'a DnsName>,
    /// Those that were seen, and are linked to no member so far.
    unlinked: Vec<Linkable<'a>>,
    examined: usize,
}

impl<'a> Search<'a> {
    fn take_linked(&mut self, member: &Linkable<'a>, is_neighbor: bool) -> Vec<Member<'a>> {
        let state = self.state;
        for candidate in state.link_candidates(&member.mounts, member.stack()).take(MAX_EXAMINED) {
            if self.examined < MAX_EXAMINED && self.seen.insert(&candidate.spec.name) {
                self.examined += 1;
                self.unlinked.extend(linkable(state, &candidate.spec));
            }
        }
        let linked = self.unlinked.extract_if(.., |other| member.link_to(other).is_some());
        linked.map(|service| Member { link: member.link_to(&service), service, is_neighbor }).collect()
    }
}
