//! The reasons why a node cannot run a task, and the message that sums them up for many nodes.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{Availability, HostPort, Node, NodeState, ServiceSpec};

/// How many nodes a sentence names for each reason.
const MAX_NAMED: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    State(NodeState),
    Availability(Availability),
    NoEngine,
    EngineAway,
    HostRights,
    Constraint(String),
    Platform,
    Cpus,
    Memory,
    Port(HostPort),
    /// The node already has the maximum number of the service's tasks.
    Full(u32),
}

impl Obstacle {
    /// The reason as a phrase in the singular and in the plural.
    fn phrases(&self) -> (String, String) {
        let is = |text: &str| (format!("is {text}"), format!("are {text}"));
        let has = |text: &str| (format!("has {text}"), format!("have {text}"));
        match self {
            Self::State(state) => is(state.as_str()),
            Self::Availability(Availability::Pause) => is("paused"),
            Self::Availability(_) => is("drained"),
            Self::NoEngine => has("no Docker engine that takes tasks"),
            Self::EngineAway => has("a Docker engine that does not answer"),
            Self::HostRights => (
                "refuses tasks with rights on the host".to_string(),
                "refuse tasks with rights on the host".to_string(),
            ),
            Self::Constraint(text) => (format!("does not fulfil {text}"), format!("do not fulfil {text}")),
            Self::Platform => has("another platform than the image"),
            Self::Cpus => has("too few free processors"),
            Self::Memory => has("too little free memory"),
            Self::Port(port) => has(&format!("port {port} in use")),
            Self::Full(1) => has("one task of the service already"),
            Self::Full(tasks) => has(&format!("{tasks} tasks of the service already")),
        }
    }
}

/// The message for a task that can only run on the node that has its volume.
pub fn volume_message(host: &str, volume: &str, obstacle: &Obstacle) -> String {
    let (singular, _) = obstacle.phrases();
    format!("no suitable node (its volume {volume} is on {host}, which {singular})")
}

/// As in `no suitable node (h1 is drained; h2, h3 have 2 tasks of the service already)`. Scripts look for the first words.
pub fn no_node_message<'a>(obstacles: impl Iterator<Item = (&'a str, Obstacle)>) -> String {
    let mut nodes: BTreeMap<Obstacle, Vec<&str>> = BTreeMap::new();
    for (node, obstacle) in obstacles {
        nodes.entry(obstacle).or_default().push(node);
    }
    if nodes.is_empty() {
        return "no suitable node (there is none)".to_string();
    }
    nodes.values_mut().for_each(|names| names.sort_unstable());
    let reason = |(obstacle, nodes): (&Obstacle, &Vec<&str>)| {
        let (one, several) = obstacle.phrases();
        let named: Vec<&str> = nodes.iter().take(MAX_NAMED).copied().collect();
        let named = named.join(", ");
        match nodes.len() {
            1 => format!("{named} {one}"),
            count if count <= MAX_NAMED => format!("{named} {several}"),
            count => format!("{named} and {} more {several}", count - MAX_NAMED),
        }
    };
    let reasons: Vec<String> = nodes.iter().map(reason).collect();
    format!("no suitable node ({})", reasons.join("; "))
}

/// Why a task that runs on this node has to leave it; `None` if it can stay.
pub fn cannot_stay(spec: &ServiceSpec, node: &Node) -> Option<Obstacle> {
    if node.availability == Availability::Drain {
        return Some(Obstacle::Availability(node.availability));
    }
    // A node without an engine counts as lost. Its tasks may stay until it is known what the next engine can run.
    let engine = node.engine.as_ref()?;
    if spec.has_host_rights && engine.refuses_host_rights {
        return Some(Obstacle::HostRights);
    }
    if let Some(broken) = spec.placement.constraints.iter().find(|constraint| !constraint.allows(node)) {
        return Some(Obstacle::Constraint(broken.to_string()));
    }
    let platforms = &spec.placement.platforms;
    let runs = platforms.is_empty() || platforms.iter().any(|platform| platform.runs_on(&engine.platform));
    (!runs).then_some(Obstacle::Platform)
}
