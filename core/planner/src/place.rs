//! Finds nodes and room for new tasks, and builds the changes that place and release them. `replace` decides when a slot gets one.

use crate::choose::{Candidates, Request};
use crate::classify::{Replacement, is_replaced_server};
use crate::copies::Copies;
use crate::load::Loads;
use crate::local_data::has_files_beside;
use crate::lost::is_kept;
use crate::obstacle::Blocked;
use crate::patience::awaited_task;
use crate::reunion::way_home;
use crate::room::{ForTask, Room};
use crate::slots::ServiceView;
use crate::target::Target;
use crate::volumes::{self, former_writer};
use crate::writers::earlier_server;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::OnceCell;
use swarm_model::{EndpointId, Id, Node, NodeId, SLOTS_LEVEL, StoredSpec, Task};
use swarm_state::{NewTask, State, TaskChange, endpoints_of_task};

/// A plan places at most this many tasks, so that other services get their turn.
const MAX_PLACED: usize = 1024;

pub fn can_hold(state: &State, node: &Node) -> bool {
    state.has_slots() && node.features >= SLOTS_LEVEL
}

/// A node for a new task, and what the task has to wait for there.
pub struct Spot<'a> {
    pub node: &'a Node,
    /// It fits only once the tasks that it replaces have exited.
    pub needs_their_room: bool,
    /// One of its volumes is moving, or has a user that is on its way out.
    pub awaits_volume: bool,
}

pub struct Placer<'v, 'a> {
    view: &'v ServiceView<'a>,
    random: &'v mut dyn FnMut() -> [u8; 16],
    candidates: Candidates<'v, 'a>,
    room: Room<'a>,
    former_writer: OnceCell<Option<&'a Task>>,
    earlier_server: OnceCell<Option<Blocked>>,
    placed: usize,
}

impl<'v, 'a> Placer<'v, 'a> {
    pub fn new(
        view: &'v ServiceView<'a>,
        loads: Loads<'a>,
        copies: &'v Copies,
        random: &'v mut dyn FnMut() -> [u8; 16],
    ) -> Self {
        let candidates = Candidates::new(view, loads).with_copies(copies);
        let room = Room::new(view);
        Self {
            view,
            random,
            candidates,
            room,
            former_writer: OnceCell::new(),
            earlier_server: OnceCell::new(),
            placed: 0,
        }
    }

    pub fn is_exhausted(&self) -> bool {
        self.placed >= MAX_PLACED
    }

    /// `stops_first`: the tasks that the new one replaces exit first in any case.
    pub fn find(&mut self, target: &Target<'v, 'a>, stops_first: bool) -> Result<Spot<'a>, Blocked> {
        let (view, Target { slot, version, spec, .. }) = (self.view, target);
        if slot.record.is_none()
            && let Some(writer) = self.former_writer.get_or_init(|| former_writer(view))
        {
            return Err(Blocked::by_predecessor(writer));
        }
        if *version == view.service.version
            && let Some(blocked) = self.earlier_server.get_or_init(|| earlier_server(view))
        {
            return Err(blocked.clone());
        }
        let (version, replaces, volumes) = (*version, target.replaces(), target.volumes(view));
        let destination =
            target.old_if(Replacement::Rebalanced).and_then(|old| view.state.node(&old.moves_to?));
        let request = Request { slot: slot.id, version, spec, replaces: &replaces, destination, stops_first };
        let choice = self.candidates.choose(&request)?;
        self.room.check_tables(slot.record.is_none(), volumes.len())?;
        let needs_their_addresses = self.room.check_endpoints(version, spec, ForTask::New, &[]).is_err();
        self.room.check_endpoints(version, spec, ForTask::New, &replaces)?;
        let node = choice.node;
        Ok(Spot {
            node,
            needs_their_room: choice.needs_their_room || needs_their_addresses,
            awaits_volume: self.closing_user(node, &volumes).is_some()
                || volumes::check_not_moving(view, node.id, &volumes).is_err(),
        })
    }

    fn closing_user(&self, node: &Node, volumes: &[String]) -> Option<&'a Task> {
        volumes.iter().find_map(|name| self.view.state.closing_user(self.view.service, node.id, name))
    }

    pub fn place(
        &mut self,
        target: &Target<'v, 'a>,
        node: &Node,
        replaces: &[&Task],
        is_held: bool,
    ) -> TaskChange {
        let (service, record) = (self.view.service, target.slot.record.as_ref());
        self.candidates.place(target.spec, node, replaces);
        self.placed += 1;
        let task = NewTask {
            id: Id::from_random((self.random)()),
            service: service.id,
            version: target.version,
            slot: target.slot.id.number(),
            node: node.id,
            endpoints: if is_held { Vec::new() } else { self.endpoint_ids(target.spec) },
            earlier_failures: record
                .map_or(0, |record| record.runs_of(service.container_of(target.version)).failures),
        };
        let after = record.map_or(0, |record| record.placed);
        let instead_of =
            target.tasks.lost.iter().filter(|task| !is_kept(self.view, task)).map(|task| task.id).collect();
        let replaces_server =
            target.slot.live().any(|old| is_replaced_server(self.view, old, target.version));
        TaskChange::Place { task, is_held, after, instead_of, replaces_server }
    }

    fn endpoint_ids(&mut self, spec: &StoredSpec) -> Vec<EndpointId> {
        (0..endpoints_of_task(spec)).map(|_| Id::from_random((self.random)())).collect()
    }

    /// Fails unless a held task could get its endpoints once these tasks have exited.
    pub fn check_endpoints(&mut self, target: &Target<'v, 'a>, exited: &[&Task]) -> Result<(), Blocked> {
        self.room.check_endpoints(target.version, target.spec, ForTask::Held, exited)
    }

    /// True if a held task could start while all other tasks keep running.
    pub fn fits_beside_others(&mut self, target: &Target<'v, 'a>, held: &Task) -> bool {
        self.candidates.has_room_for(target.spec, held) && self.check_endpoints(target, &[]).is_ok()
    }

    /// Lets a held task start once the tasks before it, and the previous users of its volumes, have exited.
    pub fn release(&mut self, target: &Target<'v, 'a>, held: &Task) -> Result<TaskChange, Blocked> {
        volumes::check_not_moving(self.view, held.node, &held.volumes)?;
        let tasks = &target.tasks;
        if let Some(predecessor) = tasks.stopping.iter().chain(&tasks.superseded).find(|task| !task.is_held) {
            return Err(Blocked::by_predecessor(predecessor));
        }
        let only_reads = false;
        self.release_on_free_volumes(target, held, only_reads)
    }

    /// Lets a held task that writes no data start, whatever else runs in its slot.
    pub fn release_beside(&mut self, target: &Target<'v, 'a>, held: &Task) -> Result<TaskChange, Blocked> {
        volumes::check_not_moving(self.view, held.node, &held.volumes)?;
        self.release_on_free_volumes(target, held, !held.volumes.is_empty())
    }

    fn release_on_free_volumes(
        &mut self,
        target: &Target<'v, 'a>,
        held: &Task,
        only_reads: bool,
    ) -> Result<TaskChange, Blocked> {
        if let Some(user) =
            self.view.state.node(&held.node).and_then(|node| self.closing_user(node, &held.volumes))
        {
            return Err(Blocked::by_predecessor(user));
        }
        self.check_endpoints(target, &[])?;
        Ok(TaskChange::Release { task: held.id, endpoints: self.endpoint_ids(target.spec), only_reads })
    }

    /// Places a successor of a held task whose node lacks the memory for it. The `short` nodes are left out, and `None` tries no further
    /// node. The last resort is the node of the old task, because its exit frees memory only there.
    pub fn place_with_memory(
        &mut self,
        target: &Target<'v, 'a>,
        held: &'a Task,
        short: Option<Vec<NodeId>>,
    ) -> Option<TaskChange> {
        let (old, _) =
            target.tasks.old.filter(|_| target.slot.id.node().is_none() && held.volumes.is_empty())?;
        self.room.check_task_limit().ok()?;
        let other = short.and_then(|short| self.node_except(target, short));
        let node = other.or_else(|| self.node_of_old(target, old).filter(|node| node.id != held.node))?;
        let is_held = can_hold(self.view.state, node);
        is_held.then(|| self.place(target, node, &[held], is_held))
    }

    fn node_except(&mut self, target: &Target<'v, 'a>, nodes: Vec<NodeId>) -> Option<&'a Node> {
        if self.candidates.is_linked(target.version, target.spec) {
            return None;
        }
        self.candidates.avoid(nodes.into_iter());
        self.candidates.choose_without_failures(target.version, target.spec)
    }

    /// `None` if the new task could not run there, even after the exit of the old one.
    fn node_of_old(&mut self, target: &Target<'v, 'a>, old: &'a Task) -> Option<&'a Node> {
        let request = Request {
            slot: target.slot.id,
            version: target.version,
            spec: target.spec,
            replaces: &[old],
            stops_first: true,
            destination: Some(self.view.state.node(&old.node)?),
        };
        Some(self.candidates.choose(&request).ok()?.node)
    }

    /// Places a successor of a task that keeps failing on another node, if there is one.
    pub fn place_elsewhere(&mut self, target: &Target<'v, 'a>, failing: &'a Task) -> Option<TaskChange> {
        let has_room = self.room.check_task_limit().is_ok()
            && self.room.check_endpoints(target.version, target.spec, ForTask::New, &[failing]).is_ok();
        let node = self.node_without_failures(target, failing).filter(|_| has_room)?;
        Some(self.place(target, node, &[failing], can_hold(self.view.state, node)))
    }

    /// Another node for a task that keeps failing. `None` if the task is tied to its node, or tasks have kept failing on all others too.
    pub fn node_without_failures(&mut self, target: &Target<'v, 'a>, failing: &Task) -> Option<&'a Node> {
        let home = volumes::home(self.view, target.slot.id, target.version).ok()?;
        if has_files_beside(self.view, failing)
            || target.slot.id.node().is_some()
            || home.is_some_and(|home| home.is_binding)
        {
            return None;
        }
        // A task that was placed with a copy would find no files on a third node.
        if let Some(last) = awaited_task(self.view, target.slot.id) {
            return self.node_of_old(target, last);
        }
        if self.candidates.is_linked(target.version, target.spec) {
            return way_home(self.view, failing, target.version);
        }
        self.candidates
            .choose_without_failures(target.version, target.spec)
            .filter(|node| node.id != failing.node)
    }

    /// Why no node can run the current version.
    pub fn why_none(&mut self) -> Blocked {
        self.candidates.why_none(self.view.service.version, &self.view.service.spec)
    }
}
