//! Decides whether a node that has lost its session keeps its tasks, from probes of its host.
//!
//! Containers outlive their daemon. So while the host responds, a crash counts as an announced stop, and the node keeps its tasks. Silence
//! ends either kind of grace. A grace begins only before the node is Down, so a host that comes back from a reboot gets none. A probe
//! also brings word of the containers that have exited since, for which the grace has nothing to preserve.

use crate::presence::{GRACE_MS, Presence, RECOVERY_MS, grace_end_ms, has_running_engine, is_probed};
use crate::timers::Now;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{ExitReport, Node, NodeId, NodeState, Task, TaskId};
use swarm_services::restarts_after_unknown_exit;
use swarm_state::{AnnounceStop, Command, MAX_TASKS_PER_COMMAND, State};

/// A host has failed when it has missed this many probes in a row.
const MAX_MISSED_PROBES: u32 = 2;
/// After the grace, the pause between probes is the time since then, divided by this. A frozen daemon accepts none of the
/// connections, and a full queue would make its host silent.
const PAUSE_DIVISOR: u64 = 100;
/// A silent host takes a second and a round, so the probes of 10,000 such hosts end within their time as Unknown.
const MAX_PARALLEL_PROBES: usize = 2_048;

/// What one manager knows about the hosts of the nodes that take tasks.
#[derive(Debug, Default)]
pub struct HostWatch {
    hosts: BTreeMap<NodeId, WatchedHost>,
}

#[derive(Debug, Default)]
struct WatchedHost {
    last_probe_ms: Option<u64>,
    is_being_probed: bool,
    /// Until then, silence shortens no grace, because a firewall may drop all probes. So every manager probes every host once in advance.
    has_ever_responded: bool,
    /// The time since the two minutes of its grace have passed.
    overdue_ms: Option<u64>,
    /// Only the leader has doubts.
    doubt: Option<Doubt>,
    outage: Option<Outage>,
    /// From the last probe, until the next round has acted on it.
    exits: ExitReport,
}

/// The results of the probes since a node lost its session or was reported as unreachable.
#[derive(Debug, Clone, Copy, Default)]
struct Doubt {
    has_responded: bool,
    missed_probes: u32,
}

impl Doubt {
    fn is_undecided(self) -> bool {
        !self.has_responded && self.missed_probes == 0
    }

    fn has_failed(self) -> bool {
        self.missed_probes >= MAX_MISSED_PROBES
    }
}

/// When a node was first and last seen without a session. The short sessions of a crash loop do not end an outage.
#[derive(Debug, Clone, Copy)]
struct Outage {
    first_ms: u64,
    last_ms: u64,
}

impl HostWatch {
    /// Call this in each round. `suspects`: the nodes that any other node cannot reach. They are probed before their sessions time
    /// out, so that the probe does not delay a failover.
    pub fn observe(&mut self, state: &State, suspects: &BTreeSet<NodeId>, leads: bool, now: Now) {
        self.hosts.retain(|id, _| state.node(id).is_some_and(|node| is_probed(state, node)));
        for node in state.nodes().filter(|node| is_probed(state, node)) {
            let host = self.hosts.entry(node.id).or_default();
            host.track_outage(node, now.steady_ms);
            let presence = Presence::of(state, node, now.wall_ms);
            host.overdue_ms =
                (presence == Presence::Unattended).then(|| now.wall_ms.saturating_sub(grace_end_ms(node)));
            let is_doubted = !is_ready(node) || suspects.contains(&node.id);
            let needs_probes = leads && is_doubted && presence != Presence::Lost;
            host.doubt = needs_probes.then_some(host.doubt.unwrap_or_default());
        }
    }

    /// Returns the nodes to probe now. Each needs a call of [`Self::finish_probe`].
    pub fn begin_probes(&mut self, now: Now) -> Vec<NodeId> {
        let running = self.hosts.values().filter(|host| host.is_being_probed).count();
        let mut due: Vec<_> = self.hosts.iter_mut().filter(|(_, host)| host.is_probe_due(now)).collect();
        due.sort_by_key(|(_, host)| (host.doubt.is_none(), host.last_probe_ms));
        due.truncate(MAX_PARALLEL_PROBES.saturating_sub(running));
        for (_, host) in &mut due {
            host.is_being_probed = true;
            host.last_probe_ms = Some(now.steady_ms);
        }
        due.into_iter().map(|(id, _)| *id).collect()
    }

    pub fn finish_probe(&mut self, node: &Node, has_responded: bool) {
        let Some(host) = self.hosts.get_mut(&node.id) else { return };
        host.is_being_probed = false;
        host.has_ever_responded |= has_responded;
        let Some(doubt) = &mut host.doubt else { return };
        let may_have_rebooted = doubt.has_failed() && !is_ready(node);
        if !has_responded {
            doubt.missed_probes = doubt.missed_probes.saturating_add(1);
        } else if !may_have_rebooted {
            *doubt = Doubt { has_responded, missed_probes: 0 };
        }
    }

    pub fn note_exits(&mut self, node: &NodeId, exits: ExitReport) {
        if let Some(host) = self.hosts.get_mut(node) {
            host.exits = exits;
        }
    }

    /// The commands that begin and end graces, and record exits. A command that is lost is repeated after the next probe.
    pub fn take_commands(&mut self, state: &State) -> Vec<Command> {
        self.hosts.iter_mut().filter_map(|(id, host)| host.take_command(state, state.node(id)?)).collect()
    }

    /// True if the probes stand in for a second report that the node is unreachable, because no third node could make one. With more
    /// nodes they do not count: a leader that is cut off for a moment would give up all of them.
    pub fn confirms_failure(&self, state: &State, node: &NodeId) -> bool {
        let may_report = |node: &&Node| matches!(node.status.state, NodeState::Ready | NodeState::Unknown);
        self.hosts.get(node).is_some_and(WatchedHost::has_died)
            && state.nodes().filter(may_report).count() <= 2
    }

    /// True if the node must not become Down yet, because it may still get a grace.
    pub fn delays_down(&self, state: &State, node: &NodeId) -> bool {
        let Some((host, node)) = self.hosts.get(node).zip(state.node(node)) else { return false };
        host.may_get_grace(node) && (host.doubt.is_none_or(Doubt::is_undecided) || host.is_alive())
    }
}

impl WatchedHost {
    fn track_outage(&mut self, node: &Node, now_ms: u64) {
        if !is_ready(node) {
            let first_ms = self.outage.map_or(now_ms, |outage| outage.first_ms);
            self.outage = Some(Outage { first_ms, last_ms: now_ms });
        } else if self.outage.is_some_and(|outage| now_ms.saturating_sub(outage.last_ms) >= RECOVERY_MS) {
            self.outage = None;
            // The probe in advance may have fallen into the outage.
            self.last_probe_ms = None;
        }
    }

    fn is_probe_due(&self, now: Now) -> bool {
        let Some(last_ms) = self.last_probe_ms else { return !self.is_being_probed };
        let has_paused =
            now.steady_ms.saturating_sub(last_ms) >= self.overdue_ms.unwrap_or(0) / PAUSE_DIVISOR;
        !self.is_being_probed && self.doubt.is_some_and(|doubt| has_paused || doubt.missed_probes > 0)
    }

    fn is_alive(&self) -> bool {
        self.doubt.is_some_and(|doubt| doubt.has_responded && !doubt.has_failed())
    }

    fn has_died(&self) -> bool {
        (self.has_ever_responded || self.overdue_ms.is_some()) && self.doubt.is_some_and(Doubt::has_failed)
    }

    fn may_get_grace(&self, node: &Node) -> bool {
        let outage_ms = self.outage.map_or(0, |outage| outage.last_ms.saturating_sub(outage.first_ms));
        node.status.state == NodeState::Unknown
            && !node.announced_stop
            && has_running_engine(node)
            && outage_ms < GRACE_MS
    }

    fn take_command(&mut self, state: &State, node: &Node) -> Option<Command> {
        let exits = core::mem::take(&mut self.exits);
        let session = state.session(&node.id)?.id;
        if self.has_died() && node.announced_stop && !is_ready(node) {
            return Some(Command::EndGrace { node: node.id, session });
        }
        if self.is_alive() && self.may_get_grace(node) {
            return Some(Command::AnnounceStop(AnnounceStop { node: node.id, session }));
        }
        let tasks = new_exits(state, node, &exits);
        (Presence::recorded(state, node).lacks_daemon() && !tasks.is_empty()).then_some(Command::NoteExits {
            node: node.id,
            session,
            tasks,
        })
    }
}

/// The tasks that count as running although their container has exited, and that have to run again.
fn new_exits(state: &State, node: &Node, exits: &ExitReport) -> Vec<TaskId> {
    let restarts = |task: &&Task| {
        let spec = state.service(&task.service).and_then(|service| service.spec_of(task.version));
        spec.is_some_and(|spec| restarts_after_unknown_exit(spec, task, exits.has_engine_exited))
    };
    let exited = exits.tasks.iter().filter_map(|id| state.task(id));
    exited
        .filter(|task| task.node == node.id && task.wanted && task.status.has_running_container())
        .filter(restarts)
        .map(|task| task.id)
        .take(MAX_TASKS_PER_COMMAND)
        .collect()
}

fn is_ready(node: &Node) -> bool {
    node.status.state == NodeState::Ready
}
