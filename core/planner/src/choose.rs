//! Chooses nodes for new tasks: it leaves out the nodes that cannot run the task, and takes the best of the others.
//!
//! An impaired node is cut off, or has a full disk. It ranks last, but is not left out, so neither check stops a task or keeps one
//! from starting.

use crate::classify::MANY_FAILURES;
use crate::copies::Copies;
use crate::linked::Affinity;
use crate::load::Loads;
use crate::local_data::{Tie, preferred_node};
use crate::obstacle::{Blocked, Obstacle, Prospect, mismatch, unavailability};
use crate::presence::Presence;
use crate::slots::ServiceView;
use crate::volumes;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Node, NodeId, NodeState, Revision, SlotId, StoredSpec, Task, volume_name};
use swarm_services::{data_left_behind, describe_host_access};

/// How long new tasks avoid a node on which a task of the service has kept failing.
const AVOID_MS: u64 = 5 * 60_000;

/// A task that needs a node.
pub struct Request<'r, 'a> {
    pub slot: SlotId,
    pub version: Revision,
    pub spec: &'a StoredSpec,
    /// The tasks that it replaces. Their ports and resources become free if they exit first.
    pub replaces: &'r [&'a Task],
    /// True if they exit first in any case.
    pub stops_first: bool,
    /// The only node to consider.
    pub destination: Option<&'a Node>,
}

pub struct Choice<'a> {
    pub node: &'a Node,
    /// True if the task only fits once those that it replaces have exited.
    pub needs_their_room: bool,
}

/// The nested groups to which a node belongs. If tasks are spread over region and then zone, they are `[[eu], [eu, a]]`.
pub type Groups = Vec<Vec<String>>;

/// The worse one comes last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Impairment {
    DiskFull,
    CutOff,
}

/// Nodes of the same groups are compared by these fields, in this order. The lowest one gets the task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NodeRank {
    impairment: Option<Impairment>,
    has_failures: bool,
    tasks_of_service: u32,
    all_tasks: usize,
    node: NodeId,
}

/// The nodes for one version, in the order in which they get tasks.
#[derive(Default)]
struct Ranking {
    /// The service's tasks in each group.
    spread: BTreeMap<Vec<String>, usize>,
    /// The nodes that can run another task, by their groups.
    suitable: BTreeMap<Groups, BTreeSet<NodeRank>>,
    /// Why no node is suitable. Further tasks get the same answer without a search.
    exhausted: Option<Blocked>,
}

pub struct Candidates<'v, 'a> {
    view: &'v ServiceView<'a>,
    loads: Loads<'a>,
    /// The service's live tasks on each node that this plan replaces. They do not lower the node's rank.
    leaving: BTreeMap<NodeId, u32>,
    failing: BTreeSet<NodeId>,
    needs_data_path: bool,
    copies: Option<&'v Copies>,
    /// Made when a version first needs a node. From then on, only the nodes that this plan changes are examined again.
    rankings: BTreeMap<Revision, Ranking>,
    /// Found when a version first needs a node. `None` if it is linked to no other service.
    affinities: BTreeMap<Revision, Option<Affinity<'a>>>,
    /// By task template, so that each is parsed once.
    host_access: BTreeMap<Arc<str>, Option<String>>,
}

impl<'v, 'a> Candidates<'v, 'a> {
    pub fn new(view: &'v ServiceView<'a>, loads: Loads<'a>) -> Self {
        let has_kept_failing = |task: &&Task| {
            task.status.failures >= MANY_FAILURES && view.now_ms.abs_diff(task.reported_ms) < AVOID_MS
        };
        let failing =
            view.state.tasks_of(&view.service.id).filter(has_kept_failing).map(|task| task.node).collect();
        Self {
            view,
            loads,
            leaving: BTreeMap::new(),
            failing,
            needs_data_path: view.state.uses_plain_overlay(&view.service.spec),
            copies: None,
            rankings: BTreeMap::new(),
            affinities: BTreeMap::new(),
            host_access: BTreeMap::new(),
        }
    }

    pub fn with_copies(self, copies: &'v Copies) -> Self {
        Self { copies: Some(copies), ..self }
    }

    /// Chooses a node. Call `place` to count the task there.
    pub fn choose(&mut self, request: &Request<'_, 'a>) -> Result<Choice<'a>, Blocked> {
        let view = self.view;
        if let Some(node) = request.slot.node().and_then(|id| view.state.node(&id)).or(request.destination) {
            return self
                .try_node(request, node)
                .map_err(|obstacle| Blocked::by_nodes(&[(&node.hostname, obstacle)]));
        }
        if let Some(home) = volumes::home(view, request.slot, request.version)?
            && let Some(node) = view.state.node(&home.node.id)
        {
            let at_home = self.try_node(request, node);
            if home.is_binding {
                return at_home.map_err(|obstacle| {
                    if home.volume.node == node.id {
                        Blocked::by_volume(&home.volume.name, &node.hostname, &obstacle)
                    } else {
                        // The volume is still on its way there.
                        Blocked::by_nodes(&[(&node.hostname, obstacle)])
                    }
                });
            }
            if let Ok(choice) = at_home
                && !self.failing.contains(&node.id)
            {
                return Ok(choice);
            }
        }
        if let Some(choice) = self.with_local_data(request)? {
            return Ok(choice);
        }
        if let Some(node) = self.best_with_copies(request) {
            return Ok(Choice { node, needs_their_room: false });
        }
        if let Some(choice) = self.with_linked_services(request)? {
            return Ok(choice);
        }
        let best = self.best(request.version, request.spec);
        let mut old_nodes = request.replaces.iter().filter_map(|task| view.state.node(&task.node));
        let on_old_node = old_nodes.find_map(|node| self.try_node(request, node).ok());
        match (on_old_node, best) {
            (Some(choice), Some(best)) if self.should_stay(request, &choice, best) => Ok(choice),
            (_, Some(node)) => Ok(Choice { node, needs_their_room: false }),
            (Some(choice), None) => Ok(choice),
            (None, None) => Err(self.why_none(request.version, request.spec)),
        }
    }

    /// `None` if any node will do. `patience` decides about a node that is lost.
    fn with_local_data(&mut self, request: &Request<'_, 'a>) -> Result<Option<Choice<'a>>, Blocked> {
        let view = self.view;
        let Some((node, tie)) = preferred_node(view, request.slot) else {
            return Ok(None);
        };
        let has_data = tie > Tie::EmptyVolumes;
        let is_essential = tie == Tie::EssentialData;
        // A task that starts beside its predecessor finds its bind mounts, but gets no volumes from it.
        let finds_data = is_essential || request.stops_first || request.replaces.is_empty();
        if !finds_data || (!has_data && self.is_avoided(node.id)) {
            return Ok(None);
        }
        let must_stay =
            is_essential && view.suits(node) && !Presence::of(view.state, node, view.now_ms).is_lost();
        match self.try_node(request, node) {
            Err(obstacle) if must_stay || (has_data && obstacle.prospect() == Prospect::Soon) => {
                Err(Blocked::by_nodes(&[(&node.hostname, obstacle)]))
            }
            result => Ok(result.ok()),
        }
    }

    /// The node that lacks the least of what the slot has on a lost node.
    fn best_with_copies(&mut self, request: &Request<'_, 'a>) -> Option<&'a Node> {
        let mut nodes = self.copies?.nodes_for(self.view, request.slot);
        nodes.sort_by_cached_key(|(node, missing)| (missing.clone(), self.rank(node.id)));
        nodes.into_iter().map(|(node, _)| node).find(|node| self.obstacle(request.spec, node, &[]).is_none())
    }

    fn affinity(&mut self, version: Revision, spec: &'a StoredSpec) -> Option<&Affinity<'a>> {
        let state = self.view.state;
        self.affinities.entry(version).or_insert_with(|| Affinity::of(state, spec)).as_ref()
    }

    pub fn is_linked(&mut self, version: Revision, spec: &'a StoredSpec) -> bool {
        self.affinity(version, spec).is_some()
    }

    /// `None` if any node will do.
    fn with_linked_services(&mut self, request: &Request<'_, 'a>) -> Result<Option<Choice<'a>>, Blocked> {
        let last = self.view.last_started(request.slot);
        let Some(affinity) = self.affinity(request.version, request.spec) else { return Ok(None) };
        for node in affinity.preferred_nodes(last) {
            let obstacle = match self.try_node(request, node) {
                Ok(choice) => return Ok(Some(choice)),
                Err(obstacle) => obstacle,
            };
            let affinity = self.affinity(request.version, request.spec);
            if affinity.is_some_and(|affinity| affinity.waits_for(node, &obstacle, last)) {
                return Err(Blocked::by_linked_node(&node.hostname, obstacle));
            }
        }
        self.affinity(request.version, request.spec).map_or(Ok(()), Affinity::check_volumes)?;
        Ok(self.first_of_group(request))
    }

    /// The others will follow the first task, so it takes a node that suits them too, as far as there is one.
    fn first_of_group(&mut self, request: &Request<'_, 'a>) -> Option<Choice<'a>> {
        let state = self.view.state;
        let group = &self.affinity(request.version, request.spec)?.group;
        let demand = group.demand()?;
        let specs = Vec::from_iter(group.specs());
        let mut choices = Vec::from_iter(state.nodes().filter_map(|node| self.try_node(request, node).ok()));
        choices.sort_by_cached_key(|Choice { node, needs_their_room }| {
            let excluded = specs.iter().filter(|spec| mismatch(state, spec, node).is_some()).count();
            let lacks_room = self.loads.shortage(&demand, node, request.replaces).is_some();
            let is_new = request.replaces.iter().all(|task| task.node != node.id);
            (excluded, lacks_room, self.is_avoided(node.id), *needs_their_room, is_new, self.rank(node.id))
        });
        choices.into_iter().next()
    }

    /// The best node that is not impaired, and on which no task of the service has kept failing.
    pub fn choose_without_failures(&mut self, version: Revision, spec: &StoredSpec) -> Option<&'a Node> {
        self.best(version, spec).filter(|node| !self.is_avoided(node.id))
    }

    fn is_avoided(&self, node: NodeId) -> bool {
        self.failing.contains(&node) || self.impairment(node).is_some()
    }

    fn impairment(&self, node: NodeId) -> Option<Impairment> {
        let node = self.view.state.node(&node)?;
        if self.needs_data_path && node.is_cut_off {
            return Some(Impairment::CutOff);
        }
        node.engine.as_ref()?.is_disk_full.then_some(Impairment::DiskFull)
    }

    pub fn place(&mut self, spec: &StoredSpec, node: &Node, replaces: &[&Task]) {
        for old in replaces.iter().filter(|task| task.wanted) {
            let Some(old_node) = self.view.state.node(&old.node) else { continue };
            self.recount(old_node, |candidates| *candidates.leaving.entry(old_node.id).or_default() += 1);
        }
        self.affinities.values_mut().flatten().for_each(|affinity| affinity.note_placed(node.id));
        self.recount(node, |candidates| candidates.loads.place(spec, node.id));
    }

    /// True if the node of a held task has the ports and resources for it and for all its other tasks.
    pub fn has_room_for(&mut self, spec: &StoredSpec, held: &Task) -> bool {
        let node = self.view.state.node(&held.node);
        node.is_some_and(|node| self.loads.shortage(spec, node, &[held]).is_none())
    }

    /// Treats these nodes like those with failures. Call this before the first choice.
    pub fn avoid(&mut self, nodes: impl Iterator<Item = NodeId>) {
        self.failing.extend(nodes);
    }

    /// The service's tasks in each of the node's groups, and then on the node.
    pub fn crowding(&mut self, node: &Node) -> (Vec<usize>, u32) {
        let (service, on_node) = (self.view.service, self.rank(node.id).tasks_of_service);
        let ranking = self.ranking(service.version, &service.spec);
        (groups(&service.spec, node).iter().map(|group| ranking.tasks_in(group)).collect(), on_node)
    }

    /// Counts the task on the best node and returns that node, if this spreads the service more evenly.
    pub fn move_if_better(&mut self, task: &Task) -> Option<NodeId> {
        let (service, from) = (self.view.service, self.view.state.node(&task.node)?);
        self.recount(from, |candidates| *candidates.leaving.entry(from.id).or_default() += 1);
        let best = self.choose_without_failures(service.version, &service.spec);
        let better = best.filter(|best| self.crowding(best) < self.crowding(from));
        match better {
            Some(node) => self.place(&service.spec, node, &[]),
            None => self.recount(from, |candidates| *candidates.leaving.entry(from.id).or_default() -= 1),
        }
        better.map(|node| node.id)
    }

    fn try_node(&mut self, request: &Request<'_, 'a>, node: &'a Node) -> Result<Choice<'a>, Obstacle> {
        if self.obstacle(request.spec, node, &[]).is_none() {
            return Ok(Choice { node, needs_their_room: false });
        }
        match self.obstacle(request.spec, node, request.replaces) {
            None => Ok(Choice { node, needs_their_room: true }),
            Some(obstacle) => Err(obstacle),
        }
    }

    fn obstacle(&mut self, spec: &StoredSpec, node: &Node, freed: &[&Task]) -> Option<Obstacle> {
        self.rejected_host_access(spec, node)
            .or_else(|| mismatch(self.view.state, spec, node))
            .or_else(|| self.unavailability(node))
            .or_else(|| self.outdated_copy(spec, node))
            .or_else(|| self.loads.shortage(spec, node, freed))
    }

    fn unavailability(&self, node: &Node) -> Option<Obstacle> {
        match unavailability(node)? {
            Obstacle::State(_)
                if Presence::of(self.view.state, node, self.view.now_ms) == Presence::InGrace =>
            {
                Some(Obstacle::Restarting)
            }
            obstacle => Some(obstacle),
        }
    }

    /// Only a name that all slots share matters here: a slot with a name of its own has a record that leads to the current copy.
    fn outdated_copy(&self, spec: &StoredSpec, node: &Node) -> Option<Obstacle> {
        if spec.leaves_volumes {
            return None;
        }
        let (state, service, no_slot) = (self.view.state, self.view.service, 0);
        let mut names = spec
            .local_volumes
            .iter()
            .filter_map(|source| volume_name(source, &spec.name, service.id, no_slot));
        names
            .find(|name| state.is_outdated_copy(node.id, name) && state.move_at(node.id, name).is_none())
            .map(Obstacle::OutdatedCopy)
    }

    /// New tasks are checked against this release's allow-list, which the node applies too. Running tasks use the stored flag, so that
    /// an upgrade does not move them.
    fn rejected_host_access(&mut self, spec: &StoredSpec, node: &Node) -> Option<Obstacle> {
        if !node.engine.as_ref()?.refuses_host_rights {
            return None;
        }
        let known = self.host_access.entry(Arc::clone(&spec.template));
        let fields = known.or_insert_with(|| describe_host_access(&spec.template)).clone()?;
        Some(Obstacle::HostRights(Some(fields)))
    }

    /// True if the new task should run on the old task's node: that causes no extra downtime, and spreads the service as well as moving
    /// to `best` would. The less impaired node gets the task, but a full disk is no reason to leave data behind.
    fn should_stay(&self, request: &Request<'_, 'a>, old: &Choice<'a>, best: &Node) -> bool {
        let has_data = |task: &&Task| !data_left_behind(self.view.service, task).is_empty();
        let counts =
            |kind: &Impairment| *kind == Impairment::CutOff || !request.replaces.iter().any(has_data);
        let [here, there] = [old.node, best].map(|node| self.impairment(node.id));
        if here.filter(counts) != there {
            return here.filter(counts) < there;
        }
        if old.needs_their_room && !request.stops_first {
            return false;
        }
        let Some(ranking) = self.rankings.get(&request.version) else { return true };
        let is_old_counted = request.replaces.iter().any(|task| task.wanted && task.node == old.node.id);
        let old_groups = groups(request.spec, old.node);
        let rank_without_old_task = |node: &Node| {
            let tasks_in = |group: &Vec<String>| {
                let has_old_task = is_old_counted && old_groups.contains(group);
                ranking.tasks_in(group).saturating_sub(usize::from(has_old_task))
            };
            let tasks_in_groups: Vec<usize> = groups(request.spec, node).iter().map(tasks_in).collect();
            let rank = self.rank(node.id);
            let has_old_task = is_old_counted && node.id == old.node.id;
            let tasks_on_node = rank.tasks_of_service.saturating_sub(u32::from(has_old_task));
            (rank.has_failures, tasks_in_groups, tasks_on_node)
        };
        rank_without_old_task(old.node) <= rank_without_old_task(best)
    }

    fn ranking(&mut self, version: Revision, spec: &StoredSpec) -> &Ranking {
        if !self.rankings.contains_key(&version) {
            let mut ranking = Ranking::default();
            self.view.state.nodes().for_each(|node| self.add_to_ranking(&mut ranking, spec, node));
            self.rankings.insert(version, ranking);
        }
        self.rankings.entry(version).or_default()
    }

    /// The best of the nodes that can run a new task. Impairment weighs most, then failures, then the service's tasks in the node's groups.
    fn best(&mut self, version: Revision, spec: &StoredSpec) -> Option<&'a Node> {
        let ranking = self.ranking(version, spec);
        let best_of_each = ranking.suitable.iter().filter_map(|(groups, nodes)| {
            let best = *nodes.first()?;
            let tasks_in_groups: Vec<usize> = groups.iter().map(|group| ranking.tasks_in(group)).collect();
            Some((best.impairment, best.has_failures, tasks_in_groups, best))
        });
        let (.., best) = best_of_each.min()?;
        self.view.state.node(&best.node)
    }

    /// True if any node can run a new task. It stops at the first such node.
    pub fn has_suitable_node(&mut self, spec: &StoredSpec) -> bool {
        let state = self.view.state;
        state.nodes().any(|node| self.obstacle(spec, node, &[]).is_none())
    }

    pub fn why_none(&mut self, version: Revision, spec: &StoredSpec) -> Blocked {
        if let Some(known) = self.rankings.get(&version).and_then(|ranking| ranking.exhausted.clone()) {
            return known;
        }
        let members = self.view.state.nodes().filter(|node| node.status.state != NodeState::Disconnected);
        let obstacles: Vec<_> = members
            .filter_map(|node| Some((node.hostname.as_str(), self.obstacle(spec, node, &[])?)))
            .collect();
        let blocked = Blocked::by_nodes(&obstacles);
        self.rankings.entry(version).and_modify(|ranking| ranking.exhausted = Some(blocked.clone()));
        blocked
    }

    fn add_to_ranking(&mut self, ranking: &mut Ranking, spec: &StoredSpec, node: &Node) {
        let (groups, rank) = (groups(spec, node), self.rank(node.id));
        for group in &groups {
            *ranking.spread.entry(group.clone()).or_default() += rank.tasks_of_service as usize;
        }
        if self.obstacle(spec, node, &[]).is_none() {
            ranking.suitable.entry(groups).or_default().insert(rank);
        }
    }

    /// Changes what is counted for a node, and keeps the rankings up to date.
    fn recount(&mut self, node: &Node, change: impl FnOnce(&mut Self)) {
        let before = self.rank(node.id);
        let mut rankings = core::mem::take(&mut self.rankings);
        change(self);
        for (version, ranking) in &mut rankings {
            let Some(spec) = self.view.service.spec_of(*version) else { continue };
            ranking.remove(&groups(spec, node), before);
            self.add_to_ranking(ranking, spec, node);
        }
        self.rankings = rankings;
    }

    fn rank(&self, node: NodeId) -> NodeRank {
        let leaving = self.leaving.get(&node).copied().unwrap_or_default();
        NodeRank {
            impairment: self.impairment(node),
            has_failures: self.failing.contains(&node),
            tasks_of_service: self.loads.tasks_of_service(node).saturating_sub(leaving),
            all_tasks: self.loads.all_tasks(node),
            node,
        }
    }
}

impl Ranking {
    fn tasks_in(&self, group: &[String]) -> usize {
        self.spread.get(group).copied().unwrap_or_default()
    }

    fn remove(&mut self, groups: &Groups, rank: NodeRank) {
        for group in groups {
            if let Some(tasks) = self.spread.get_mut(group) {
                *tasks = tasks.saturating_sub(rank.tasks_of_service as usize);
            }
        }
        if let Some(nodes) = self.suitable.get_mut(groups) {
            nodes.remove(&rank);
        }
    }
}

pub fn groups(spec: &StoredSpec, node: &Node) -> Groups {
    let mut group: Vec<String> = Vec::new();
    let mut groups = Groups::new();
    for property in spec.placement.spread_over.iter() {
        group.push(property.of(node).to_string());
        groups.push(group.clone());
    }
    groups
}
