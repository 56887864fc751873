//! Reports problems that keep containers of this host's Docker engine off the cluster's networks.
//!
//! swarmd asks the engine at least every minute. Its responses are definitive, so each problem is reported at once.

use crate::commands::{leave_docker_swarm, remove_docker_network, unpause_container};
use crate::host::NEEDS_MODULES;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use core::fmt;
use swarm_model::{GATEWAY_NETWORK, Node};

/// The instructions for an operator about an engine in swarm mode.
pub const IN_SWARM_MODE: &str = "the Docker engine on this host is in its own swarm mode, which uses the same ports as swarmd (2377, 7946 and \
    4789). It must leave that swarm, which stops the swarm's tasks on this host";

/// A note and no finding, because a cluster may serve only Podman, virtual machines or host processes.
pub fn no_engine_note<'a>(mut nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let note = "no node offers a Docker engine, so services cannot run; install and start Docker, and check the setting \"services\" in swarmd.toml";
    nodes.all(|node| node.engine.is_none()).then(|| note.into())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EngineTrouble {
    /// The engine hangs, or has stopped and left tasks behind.
    NoAnswer,
    InSwarmMode {
        /// The engine is a manager of its swarm.
        is_manager: bool,
    },
    /// The engine cannot use swarmd's plugin.
    NoPlugin {
        reason: String,
    },
    /// The engine has a network of its own with the name of one of the cluster's.
    NameTaken {
        network: String,
    },
    /// The network is encrypted, and the kernel cannot encrypt.
    CannotEncrypt {
        network: String,
        lacks: String,
    },
    NetworkRefused {
        network: String,
        reason: String,
    },
    /// The rules for the engine's gateway bridge could not be loaded.
    NotIsolated {
        reason: String,
    },
    /// The label by which a container publishes ports on every node has no effect.
    LabelIgnored {
        label: String,
        container: String,
        reason: String,
    },
}

/// A task whose container is paused. It counts as running, so no other finding reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PausedTask {
    pub service: String,
    pub container: String,
}

impl PausedTask {
    pub fn finding(&self, node: &NodeRef) -> Finding {
        let (Self { service, container }, host) = (self, &node.hostname);
        Finding {
            object: container.clone(),
            what: format!("Container \"{container}\" of service \"{service}\" is paused on {host}."),
            breaks: "The task does not respond, and is not replaced.".into(),
            fix: format!("Unless a backup has paused it, run `{}`", unpause_container(container)),
            ..Finding::on(node, "task-paused", Severity::Risk)
        }
    }
}

impl EngineTrouble {
    /// The name of the network that the engine could not create.
    pub fn missing_network(&self) -> Option<&str> {
        match self {
            Self::NameTaken { network } | Self::NetworkRefused { network, .. } => Some(network),
            _ => None,
        }
    }

    pub fn finding(&self, node: &NodeRef) -> Finding {
        let host = &node.hostname;
        let finding = |code, object: &str| Finding {
            object: object.into(),
            ..Finding::on(node, code, Severity::Broken)
        };
        let cannot_join =
            |network: &str| format!("Docker containers on {host} cannot join cluster network \"{network}\".");
        match self {
            Self::NoAnswer => Finding {
                what: format!("The Docker engine on {host} is not responding."),
                breaks: format!(
                    "No containers can start or stop on {host}. Service tasks are rescheduled if another node can run them."
                ),
                fix: "Start the engine, or restart it if it hangs.".into(),
                ..finding("docker-no-answer", "")
            },
            Self::InSwarmMode { is_manager } => Finding {
                what: format!(
                    "The Docker engine on {host} is in its own swarm mode, which uses the same ports as swarmd."
                ),
                breaks: format!("Docker containers on {host} cannot join cluster networks."),
                fix: leave_swarm_fix(*is_manager),
                ..finding("docker-swarm-mode", "")
            },
            Self::NoPlugin { reason } => Finding {
                what: format!("The Docker engine on {host} cannot use swarmd's plugin: {reason}."),
                breaks: format!("Docker containers on {host} cannot join cluster networks."),
                fix: "Fix the reported error. swarmd retries automatically.".into(),
                ..finding("docker-plugin", "")
            },
            Self::NameTaken { network } => Finding {
                what: format!("The Docker engine on {host} already has a local network named \"{network}\"."),
                breaks: cannot_join(network),
                fix: format!(
                    "If no running or stopped container needs the local network, run `{}`. Otherwise create a cluster network with a different \
                     name",
                    remove_docker_network(network)
                ),
                ..finding("docker-network-name", network)
            },
            Self::CannotEncrypt { network, lacks } => Finding {
                what: format!(
                    "The Docker engine on {host} cannot use encrypted network \"{network}\": {lacks}."
                ),
                breaks: cannot_join(network),
                fix: NEEDS_MODULES.into(),
                severity: Severity::Risk,
                ..finding("no-encryption", network)
            },
            Self::NetworkRefused { network, reason } => Finding {
                what: format!("The Docker engine on {host} rejected network \"{network}\": {reason}."),
                breaks: cannot_join(network),
                fix: "Fix the reported error. swarmd retries automatically.".into(),
                ..finding("docker-network-refused", network)
            },
            Self::NotIsolated { reason } => Finding {
                what: format!("swarmd cannot isolate {GATEWAY_NETWORK} on {host}: {reason}."),
                breaks: format!("Docker containers on {host} may bypass policies and network isolation."),
                fix: "Fix the reported error. swarmd retries automatically.".into(),
                ..finding("docker-not-isolated", GATEWAY_NETWORK)
            },
            Self::LabelIgnored { label, container, reason } => Finding {
                what: format!(
                    "The label {label} of container \"{container}\" on {host} has no effect: {reason}."
                ),
                breaks: format!("The ports of \"{container}\" are not published on every node."),
                fix: format!("Recreate container \"{container}\" with a valid label."),
                ..finding("docker-label", container)
            },
        }
    }
}

fn leave_swarm_fix(is_manager: bool) -> String {
    let command = leave_docker_swarm(is_manager);
    if !is_manager {
        return command;
    }
    format!(
        "The services, secrets and configs of Docker's own swarm are lost when its last manager leaves. If you no longer need \
         them, run `{command}`"
    )
}

/// The sentence that `info` shows.
impl fmt::Display for EngineTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAnswer => write!(
                f,
                "the Docker engine on this host is not responding; start it, or restart it if it hangs"
            ),
            Self::InSwarmMode { is_manager } => write!(
                f,
                "{IN_SWARM_MODE}: `{}`. Until then its containers cannot join cluster networks",
                leave_docker_swarm(*is_manager)
            ),
            Self::NoPlugin { reason } => {
                write!(f, "Docker containers on this host cannot join cluster networks: {reason}")
            }
            Self::NameTaken { network } => write!(
                f,
                "the Docker engine on this host already has a local network named \"{network}\", so its containers cannot join the cluster \
                 network of that name; remove the local network with `{}`, or use a different name for the cluster network",
                remove_docker_network(network)
            ),
            Self::CannotEncrypt { network, lacks } => write!(
                f,
                "the Docker engine on this host cannot use encrypted network \"{network}\": {lacks}"
            ),
            Self::NetworkRefused { network, reason } => {
                write!(f, "the Docker engine on this host rejected network \"{network}\": {reason}")
            }
            Self::NotIsolated { reason } => {
                write!(f, "cannot isolate the containers on {GATEWAY_NETWORK}: {reason}")
            }
            Self::LabelIgnored { label, container, reason } => {
                write!(f, "the label {label} of container \"{container}\" has no effect: {reason}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    #[test]
    fn each_network_of_an_engine_has_a_finding_of_its_own() {
        let taken = |network: &str| EngineTrouble::NameTaken { network: network.into() }.finding(&node());
        assert!(!taken("a").is_same_as(&taken("b")));
        assert!(taken("a").fix.contains("docker.sock network rm a`"));
    }

    #[test]
    fn only_a_manager_of_dockers_swarm_has_to_leave_by_force() {
        let fix = |is_manager| EngineTrouble::InSwarmMode { is_manager }.finding(&node()).fix;
        assert!(fix(false).ends_with("docker.sock swarm leave"));
        assert!(fix(true).contains("services") && fix(true).ends_with("docker.sock swarm leave --force`"));
    }
}
