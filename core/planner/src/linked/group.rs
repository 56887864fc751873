//! Collects the services that are linked to one service, directly or through others, and finds out where they are.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{
    DnsName, Node, NodeId, PlacementRules, Resources, SHARES_LEVEL, Service, ServiceMode, StoredSpec, Task,
    Volume, is_derived_job,
};
use swarm_services::{Link, Linkable};
use swarm_state::State;

/// A search looks at this many services, so that its cost does not grow with the cluster. The nearest ones come first.
const MAX_EXAMINED: usize = 128;

type FindLink<'a> = fn(&Linkable<'a>, &Linkable<'a>) -> Option<Link>;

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
        Self::search(state, spec, Linkable::link_to)
    }

    /// Like [`Self::of`], but only the services without which this one does not work.
    pub fn inseparable(state: &'a State, spec: &'a StoredSpec) -> Option<Self> {
        Self::search(state, spec, Linkable::essential_link_to)
    }

    /// A service that uses the Docker socket, and those that it looks for. `None` if it belongs to the group of another proxy, which
    /// decides where it runs.
    pub fn of_finder(state: &'a State, finder: &'a Service) -> Option<Self> {
        match Self::inseparable(state, &finder.spec) {
            Some(group) if group.is_of_proxy() => Some(group),
            Some(group) if group.proxies().next().is_some() => None,
            _ if linkable(state, &finder.spec)?.is_proxy() => None,
            _ => Self::of(state, &finder.spec),
        }
    }

    /// The groups that `find` returns for these services, each once.
    pub fn distinct(
        state: &'a State,
        specs: impl Iterator<Item = &'a StoredSpec>,
        find: fn(&'a State, &'a StoredSpec) -> Option<Self>,
    ) -> Vec<Self> {
        let mut covered = BTreeSet::new();
        let mut groups = Vec::new();
        for spec in specs.filter(|spec| !is_derived_job(&spec.labels)) {
            if !covered.contains(&spec.name)
                && let Some(group) = find(state, spec)
            {
                covered.extend(group.specs().map(|member| &member.name));
                groups.push(group);
            }
        }
        groups
    }

    fn search(state: &'a State, spec: &'a StoredSpec, link: FindLink<'a>) -> Option<Self> {
        let first = linkable(state, spec)?;
        let pending = first.stack().into_iter().flat_map(|stack| state.pending_specs(stack));
        let pending: BTreeMap<_, _> = pending.map(|spec| (&spec.name, spec)).collect();
        let mut search = Search {
            state,
            link,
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

    pub fn is_of_proxy(&self) -> bool {
        self.members.first().is_some_and(|member| member.service.is_proxy())
    }

    pub fn proxies(&self) -> impl Iterator<Item = &'a Service> + use<'a, '_> {
        let proxies = self.members.iter().filter(|member| member.service.is_proxy());
        proxies.filter_map(|proxy| proxy.replicated(self.state))
    }

    /// True if the node could run the whole group, if it ran nothing else.
    pub fn fits(&self, node: &Node) -> bool {
        node.engine.as_ref().is_some_and(|engine| engine.resources.contains(&self.reserved()))
    }

    pub fn fits_beside_others(&self, node: &Node) -> bool {
        let state = self.state;
        let is_other =
            |task: &&Task| task.is_live() && self.specs().all(|spec| spec.name != task.service_name);
        let others = state.tasks_on(&node.id).filter(is_other);
        let specs = others.filter_map(|task| state.service(&task.service)?.spec_of(task.version));
        let needed = specs.fold(self.reserved(), |sum, spec| sum.plus(spec.reserved));
        node.engine.as_ref().is_none_or(|engine| engine.resources.contains(&needed))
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
            let tasks = u64::from(spec.mode.concurrent_tasks().unwrap_or(1));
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

    /// Goes by the spec, because nodes report neither read-only directories nor, below level 13, any others.
    pub fn has_host_files(&self) -> bool {
        self.service.mounts.container.mounts.iter().any(|mount| mount.is_storage_bind())
    }

    pub fn uses_host(&self) -> bool {
        self.has_host_files() || self.service.spec.host_ports().next().is_some()
    }

    /// Returns the member's service if it exists and is replicated.
    pub fn replicated<'s>(&self, state: &'s State) -> Option<&'s Service> {
        let service = state.service_named(&self.service.spec.name)?;
        matches!(service.spec.mode, ServiceMode::Replicated { .. }).then_some(service)
    }

    /// Returns the live tasks, or else the last task that had a container. That task may have prepared files for the others.
    pub fn current_tasks(&self, state: &'a State) -> Vec<&'a Task> {
        let (live, ended): (Vec<_>, Vec<_>) = self.tasks(state).into_iter().partition(|task| task.is_live());
        let last =
            ended.into_iter().filter(|task| task.status.has_had_container()).max_by_key(|task| task.revision);
        if live.is_empty() { Vec::from_iter(last) } else { live }
    }

    /// The tasks of the versions that mount its directories, including tasks that have ended.
    pub fn tasks(&self, state: &'a State) -> Vec<&'a Task> {
        let Some(service) = state.service_named(&self.service.spec.name) else { return Vec::new() };
        let versions = service.versions().filter(|(_, spec)| self.service.continues(spec));
        let versions: BTreeSet<_> = versions.map(|(version, _)| version).collect();
        state.tasks_of(&service.id).filter(|task| versions.contains(&task.version)).collect()
    }
}

/// The nodes on which the service's proxies run. Of two tasks in one slot, the one that has run longer keeps it.
pub fn proxy_nodes(state: &State, service: &Service) -> BTreeSet<NodeId> {
    let group = Group::inseparable(state, &service.spec).filter(|group| !group.is_of_proxy());
    let tasks = group.iter().flat_map(Group::proxies).flat_map(|proxy| state.tasks_of(&proxy.id));
    let has_older_rival = |task: &Task| {
        state.rivals_of(task).any(|rival| rival.is_running() && rival.status.since_ms < task.status.since_ms)
    };
    let serving = tasks.filter(|task| task.is_live() && task.is_running() && !has_older_rival(task));
    serving.map(|task| task.node).collect()
}

pub fn has_files(task: &Task) -> bool {
    !task.status.data.local_binds.is_empty()
}

pub fn needs_several_nodes(spec: &StoredSpec) -> bool {
    let most_on_node = spec.fixed_host_ports().next().map(|_| 1).or(spec.placement.most_on_node);
    most_on_node.is_some_and(|most| most < spec.mode.concurrent_tasks().unwrap_or(1))
}

/// Below `SHARES_LEVEL`, any directory may be on a share.
pub fn linkable<'a>(state: &State, spec: &'a StoredSpec) -> Option<Linkable<'a>> {
    Linkable::of(spec, |path| state.feature_level() >= SHARES_LEVEL && !state.is_on_share(path))
}

struct Search<'a> {
    state: &'a State,
    link: FindLink<'a>,
    seen: BTreeSet<&'a DnsName>,
    /// Those that were seen, and are linked to no member so far.
    unlinked: Vec<Linkable<'a>>,
    examined: usize,
}

impl<'a> Search<'a> {
    fn take_linked(&mut self, member: &Linkable<'a>, is_neighbor: bool) -> Vec<Member<'a>> {
        let Self { state, link, .. } = *self;
        for candidate in state.link_candidates(&member.mounts, member.stack()).take(MAX_EXAMINED) {
            if self.examined < MAX_EXAMINED && self.seen.insert(&candidate.spec.name) {
                self.examined += 1;
                self.unlinked.extend(linkable(state, &candidate.spec));
            }
        }
        let linked = self.unlinked.extract_if(.., |other| link(member, other).is_some());
        linked.map(|service| Member { link: link(member, &service), service, is_neighbor }).collect()
    }
}
