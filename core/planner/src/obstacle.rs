//! The reasons why a task cannot be placed, and their messages.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    Availability, BOUND_PORTS_LEVEL, Constraint, DnsName, HostBinding, IMAGES_LEVEL, Node, NodeState,
    POLICY_LEVEL, PROJECT_FILES_LEVEL, PROJECT_VOLUMES_LEVEL, READ_SOCKET_LEVEL, RELEASES_LEVEL,
    ROUTES_LEVEL, STREAMS_LEVEL, Service, SlotId, StoredSpec, Task, TaskId, has_read_socket, is_one_off,
    needs_policy_level,
};
use swarm_state::State;

/// How many nodes a sentence names for each reason.
const MAX_NAMED: usize = 3;
const UNLINK_HELP: &str = "; if it has no data and works apart, give it the label swarm.leave-volumes=true";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    State(NodeState),
    /// The node is Down, but its daemon has announced a restart.
    Restarting,
    Availability(Availability),
    NoEngine,
    EngineAway,
    /// The node runs only unprivileged tasks. Contains the offending fields, if they were looked up.
    HostRights(Option<String>),
    Constraint(String),
    Platform,
    Cpus,
    Memory,
    Port(HostBinding),
    /// The node would open a port on all addresses instead of one.
    CannotBindPorts,
    NoReadSocket,
    NoOneOffs,
    NoNetworkLabels,
    NoRoutes,
    NoClusterImages,
    NoHooks,
    NoProjectFiles,
    /// The engine lacks this config-only network.
    NoConfigNetwork(String),
    /// The node already has the maximum number of the service's tasks.
    Full(u32),
    /// The node has the maximum number of endpoints on this network.
    Endpoints(DnsName),
    /// A task on this node would start on data that a move has left behind.
    OutdatedCopy(String),
}

/// A task that cannot be placed or started now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// `None` for a global service that no node can run.
    pub slot: Option<SlotId>,
    /// Set if the task is on a node already.
    pub task: Option<TaskId>,
    pub cause: WaitCause,
    pub prospect: Prospect,
    /// One sentence for operators.
    pub reason: String,
    pub unsuitable: UnsuitableNodes,
    pub since_ms: u64,
}

impl Waiting {
    /// Without a slot and a task.
    pub(crate) fn new(Blocked { cause, prospect, reason, unsuitable }: Blocked, since_ms: u64) -> Self {
        Self { slot: None, task: None, cause, prospect, reason, unsuitable, since_ms }
    }
}

/// How many nodes cannot run a task, by the kinds of reasons that Docker's scheduler has. All are 0 if the task waits for something else.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnsuitableNodes {
    pub unavailable: u32,
    pub resources: u32,
    pub constraints: u32,
    pub platform: u32,
    pub host_port: u32,
    pub max_replicas: u32,
}

impl UnsuitableNodes {
    fn count(obstacles: &[(&str, Obstacle)]) -> Self {
        let mut nodes = Self::default();
        for (_, obstacle) in obstacles {
            let count = match obstacle {
                Obstacle::State(_)
                | Obstacle::Restarting
                | Obstacle::Availability(_)
                | Obstacle::NoEngine
                | Obstacle::EngineAway => &mut nodes.unavailable,
                Obstacle::Cpus | Obstacle::Memory | Obstacle::Endpoints(_) => &mut nodes.resources,
                Obstacle::Constraint(_)
                | Obstacle::HostRights(_)
                | Obstacle::CannotBindPorts
                | Obstacle::NoReadSocket
                | Obstacle::NoOneOffs
                | Obstacle::NoNetworkLabels
                | Obstacle::NoRoutes
                | Obstacle::NoClusterImages
                | Obstacle::NoHooks
                | Obstacle::NoProjectFiles
                | Obstacle::NoConfigNetwork(_)
                | Obstacle::OutdatedCopy(_) => &mut nodes.constraints,
                Obstacle::Platform => &mut nodes.platform,
                Obstacle::Port(_) => &mut nodes.host_port,
                Obstacle::Full(_) => &mut nodes.max_replicas,
            };
            *count += 1;
        }
        nodes
    }
}

/// The reason why a task is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitCause {
    NoSuitableNode,
    /// The node that holds its local volume cannot run it, or is gone.
    Volume,
    /// A network has no free address.
    NetworkFull,
    /// The task cannot get its endpoints, for example because an alias or a published port belongs to something else.
    NameOrPort,
    /// The cluster has the maximum number of tasks, endpoints, slots or volumes.
    Limit,
    /// The restart policy allows no further attempt, and the failed task is gone with its node or the history.
    GaveUp,
    SchedulingPaused,
    /// Another task has to exit first, or a volume has to arrive. That is part of a normal replacement.
    Predecessor,
    /// The task waits until its linked services have started on another node, or until its proxy has exited.
    Linked,
    /// A node's daemon has to return first, or its host has to fail.
    Daemon,
    /// The slot's task is on a Down node that has time left to return.
    DownNode,
    /// A site that has to stop first waits for the rest of its release.
    Backend,
    /// The `pre_start` steps have not succeeded, or the canaries are not promoted, and the slot has no other version to run.
    Gate,
}

impl WaitCause {
    /// True if the slot only has to wait its turn, so that no time limit and no fallback applies.
    pub(crate) fn is_delay(self) -> bool {
        matches!(self, Self::Predecessor | Self::Linked | Self::Daemon | Self::Backend)
    }
}

/// Whether waiting can help a task that cannot be placed. The best prospect among all nodes counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prospect {
    /// A node is restarting, or has only been out of contact for a moment.
    Soon,
    /// A node that matches the placement rules is paused, drained or lost.
    NodeUnavailable,
    NoRoom,
    /// No node matches the placement rules.
    NoMatch,
}

/// Why a task cannot be placed or started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocked {
    pub cause: WaitCause,
    pub prospect: Prospect,
    /// One sentence for operators.
    pub reason: String,
    pub unsuitable: UnsuitableNodes,
}

impl Blocked {
    pub fn new(cause: WaitCause, prospect: Prospect, reason: impl Into<String>) -> Self {
        Self { cause, prospect, reason: reason.into(), unsuitable: UnsuitableNodes::default() }
    }

    pub fn by_gate(service: &Service) -> Self {
        let reason = match service.hook_failure() {
            Some(failure) => &failure.error,
            None if service.awaits_start() => "waiting for a release of its stack to start it",
            None if service.awaits_hook() => "waiting for the pre_start steps",
            None => "waiting for promotion of the canaries",
        };
        Self::new(WaitCause::Gate, Prospect::Soon, reason)
    }

    /// As in `no suitable node (h1 is drained; h2, h3 already have 2 tasks of the service)`. Scripts look for the first words.
    pub fn by_nodes(obstacles: &[(&str, Obstacle)]) -> Self {
        let prospect = obstacles.iter().map(|(_, obstacle)| obstacle.prospect()).min();
        Self {
            cause: WaitCause::NoSuitableNode,
            prospect: prospect.unwrap_or(Prospect::NoMatch),
            reason: no_node_message(obstacles),
            unsuitable: UnsuitableNodes::count(obstacles),
        }
    }

    pub fn by_predecessor(task: &Task) -> Self {
        let reason = format!("waiting for task {} of service {} to exit", task.id.short(), task.service_name);
        Self::new(WaitCause::Predecessor, Prospect::Soon, reason)
    }

    pub fn by_restore(volume: &str) -> Self {
        Self::new(
            WaitCause::Predecessor,
            Prospect::Soon,
            format!("waiting for volume {volume} to be restored"),
        )
    }

    /// The node with the task's volume cannot run it.
    pub fn by_volume(volume: &str, host: &str, obstacle: &Obstacle) -> Self {
        let (singular, _) = obstacle.phrases();
        let move_help = format!(
            "; `swarmctl volume move {volume} NODE` moves the data, or the service label swarm.leave-volumes=true lets the task \
             start elsewhere without it"
        );
        let help = match obstacle.prospect() {
            Prospect::NoMatch if matches!(obstacle, Obstacle::CannotBindPorts) => {
                "; upgrade swarmd there and deploy again. Until then the old task keeps its ports"
            }
            Prospect::NoMatch
                if matches!(
                    obstacle,
                    Obstacle::NoReadSocket
                        | Obstacle::NoOneOffs
                        | Obstacle::NoNetworkLabels
                        | Obstacle::NoRoutes
                        | Obstacle::NoClusterImages
                        | Obstacle::NoHooks
                        | Obstacle::NoProjectFiles
                ) =>
            {
                "; upgrade swarmd there"
            }
            Prospect::NoMatch if matches!(obstacle, Obstacle::NoConfigNetwork(_)) => {
                "; create that network there"
            }
            Prospect::NoMatch => &move_help,
            Prospect::Soon | Prospect::NodeUnavailable | Prospect::NoRoom => "",
        };
        let reason = format!("no suitable node (its volume {volume} is on {host}, which {singular}){help}");
        Self::new(WaitCause::Volume, obstacle.prospect(), reason)
    }

    /// The node of the services that the task has to run beside cannot run it.
    pub fn by_linked_node(host: &str, obstacle: Obstacle) -> Self {
        let mut blocked = Self::by_nodes(&[(host, obstacle)]);
        blocked.reason.push_str(", and it has to run beside its linked services there");
        if blocked.prospect != Prospect::Soon {
            blocked.reason.push_str(UNLINK_HELP);
        }
        blocked
    }

    /// Names neither the service nor its volume, which may belong to another stack.
    pub fn by_linked_volume(host: &str) -> Self {
        let reason = format!(
            "no suitable node (a linked service has a volume on {host}, which is no longer a member); restore or forget that \
             volume{UNLINK_HELP}"
        );
        Self::new(WaitCause::NoSuitableNode, Prospect::NodeUnavailable, reason)
    }

    /// The node with the task's volume has left the cluster, or was removed.
    pub fn by_lost_volume(volume: &str, host: &str) -> Self {
        let reason = format!(
            "no suitable node (its volume {volume} is on {host}, which is no longer a member); if that host has rejoined, run \
             `swarmctl volume adopt {host}`; to restore its backups, run `swarmctl node replace {host} NODE`; \
             to restore an export, run `swarmctl volume import --node NODE {volume} FILE`; \
             to start without the data, run `swarmctl volume forget --node {host} {volume}`"
        );
        Self::new(WaitCause::Volume, Prospect::NodeUnavailable, reason)
    }
}

impl Obstacle {
    /// As in `h1 is drained`.
    pub fn describe(&self, host: &str) -> String {
        format!("{host} {}", self.phrases().0)
    }

    pub fn prospect(&self) -> Prospect {
        match self {
            Self::State(NodeState::Unknown) | Self::Restarting | Self::EngineAway => Prospect::Soon,
            Self::State(_) | Self::Availability(_) | Self::NoEngine => Prospect::NodeUnavailable,
            Self::Cpus
            | Self::Memory
            | Self::Port(_)
            | Self::Full(_)
            | Self::Endpoints(_)
            | Self::OutdatedCopy(_) => Prospect::NoRoom,
            Self::HostRights(_)
            | Self::CannotBindPorts
            | Self::NoReadSocket
            | Self::NoNetworkLabels
            | Self::NoOneOffs
            | Self::NoRoutes
            | Self::NoClusterImages
            | Self::NoHooks
            | Self::NoProjectFiles
            | Self::NoConfigNetwork(_)
            | Self::Constraint(_)
            | Self::Platform => Prospect::NoMatch,
        }
    }

    /// The reason as a phrase in the singular and in the plural.
    fn phrases(&self) -> (String, String) {
        let is = |text: &str| (format!("is {text}"), format!("are {text}"));
        let has = |text: &str| (format!("has {text}"), format!("have {text}"));
        let does_not = |text: &str| (format!("does not {text}"), format!("do not {text}"));
        match self {
            Self::State(state) => is(state.as_str()),
            Self::Restarting => has("a swarmd that is restarting"),
            Self::Availability(Availability::Pause) => is("paused"),
            Self::Availability(_) => is("drained"),
            Self::NoEngine => has("no Docker engine that accepts tasks"),
            Self::EngineAway => has("a Docker engine that is not responding"),
            Self::HostRights(fields) => {
                let fields = fields.as_ref().map(|fields| format!(": {fields}")).unwrap_or_default();
                does_not(&format!("allow tasks that need host access{fields}"))
            }
            Self::Constraint(text) => does_not(&format!("satisfy {text}")),
            Self::Platform => does_not("match the image's platform"),
            Self::Cpus => does_not("have enough unreserved CPU"),
            Self::Memory => does_not("have enough unreserved memory"),
            Self::Port(port) => has(&format!("port {port} in use")),
            Self::CannotBindPorts => has("a swarmd that is too old to bind a port to one address"),
            Self::NoNetworkLabels => {
                has("a swarmd that is too old for the labels swarm.allow-from and swarm.keep-client-ip")
            }
            Self::NoConfigNetwork(name) => has(&format!("no config-only network {name}")),
            Self::NoReadSocket => has("a swarmd that is too old for the label swarm.socket"),
            Self::NoOneOffs => has("a swarmd that is too old for one-off containers"),
            Self::NoRoutes => has("a swarmd that is too old for HTTP routes"),
            Self::NoClusterImages => has("a swarmd that is too old to fetch images from the managers"),
            Self::NoHooks => has("a swarmd that is too old for pre_start steps"),
            Self::NoProjectFiles => has("a swarmd that is too old to mount project files"),
            Self::Full(count) => {
                let tasks = format!("{count} task{} of the service", if *count == 1 { "" } else { "s" });
                (format!("already has {tasks}"), format!("already have {tasks}"))
            }
            Self::OutdatedCopy(volume) => has(&format!("an outdated copy of volume {volume}")),
            Self::Endpoints(network) => has(&format!("the maximum number of endpoints on network {network}")),
        }
    }
}

fn no_node_message(obstacles: &[(&str, Obstacle)]) -> String {
    let mut by_obstacle: BTreeMap<&Obstacle, Vec<&str>> = BTreeMap::new();
    for (node, obstacle) in obstacles {
        by_obstacle.entry(obstacle).or_default().push(node);
    }
    if by_obstacle.is_empty() {
        return "no suitable node (the cluster has no nodes)".to_string();
    }
    by_obstacle.values_mut().for_each(|names| names.sort_unstable());
    let reason = |(obstacle, nodes): (&&Obstacle, &Vec<&str>)| {
        let (singular, plural) = obstacle.phrases();
        let named = nodes.iter().take(MAX_NAMED).copied().collect::<Vec<_>>().join(", ");
        match nodes.len() {
            1 => format!("{named} {singular}"),
            count if count <= MAX_NAMED => format!("{named} {plural}"),
            count => format!("{named} and {} more {plural}", count - MAX_NAMED),
        }
    };
    let reasons: Vec<String> = by_obstacle.iter().map(reason).collect();
    format!("no suitable node ({})", reasons.join("; "))
}

/// The placement rule that a node breaks; `None` if it matches them all.
pub fn mismatch(state: &State, spec: &StoredSpec, node: &Node) -> Option<Obstacle> {
    // Without an engine, its labels and platform are unknown. Such a node counts as lost, and may match again when it returns.
    let is_known = |constraint: &&Constraint| node.engine.is_some() || !constraint.property.is_of_engine();
    if let Some(broken) =
        spec.placement.constraints.iter().filter(is_known).find(|constraint| !constraint.allows(node))
    {
        return Some(Obstacle::Constraint(broken.to_string()));
    }
    if spec.has_bound_ports() && node.features < BOUND_PORTS_LEVEL {
        return Some(Obstacle::CannotBindPorts);
    }
    if node.features < READ_SOCKET_LEVEL && has_read_socket(&spec.labels) {
        return Some(Obstacle::NoReadSocket);
    }
    if node.features < POLICY_LEVEL && needs_policy_level(&spec.labels) {
        return Some(Obstacle::NoNetworkLabels);
    }
    if node.features < STREAMS_LEVEL && is_one_off(&spec.labels) {
        return Some(Obstacle::NoOneOffs);
    }
    if node.features < ROUTES_LEVEL && !spec.route_ports().is_empty() {
        return Some(Obstacle::NoRoutes);
    }
    if (node.features < PROJECT_FILES_LEVEL && spec.has_project_files)
        || (node.features < PROJECT_VOLUMES_LEVEL && spec.has_project_volumes)
    {
        return Some(Obstacle::NoProjectFiles);
    }
    if node.features < IMAGES_LEVEL && !spec.images.is_empty() {
        return Some(Obstacle::NoClusterImages);
    }
    if node.features < RELEASES_LEVEL && spec.hook_steps > 0 {
        return Some(Obstacle::NoHooks);
    }
    let engine = node.engine.as_ref()?;
    if spec.has_host_rights && engine.refuses_host_rights {
        return Some(Obstacle::HostRights(None));
    }
    if let Some(network) =
        spec.macvlans().find(|network| !engine.config_networks.contains(&network.config_from))
    {
        return Some(Obstacle::NoConfigNetwork(network.config_from.clone()));
    }
    let platforms = &spec.placement.platforms;
    let runs = platforms.is_empty() || platforms.iter().any(|platform| platform.runs_on(&engine.platform));
    let images = spec.images.iter().filter_map(|reference| state.image(reference));
    let mut images = images.filter(|image| !image.has_project_files());
    (!runs || images.any(|image| !image.platform.runs_on(&engine.platform))).then_some(Obstacle::Platform)
}

/// Why a node takes no new tasks now; `None` if it takes them. If several reasons apply, the first one here is shown.
pub fn unavailability(node: &Node) -> Option<Obstacle> {
    if node.is_drained() {
        return Some(Obstacle::Availability(node.availability));
    }
    let Some(engine) = &node.engine else { return Some(Obstacle::NoEngine) };
    if node.availability != Availability::Active {
        return Some(Obstacle::Availability(node.availability));
    }
    if node.status.state != NodeState::Ready {
        return Some(Obstacle::State(node.status.state));
    }
    engine.is_away.then_some(Obstacle::EngineAway)
}
