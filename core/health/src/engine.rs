//! Reports problems that keep containers of this host's Docker engine off the cluster's networks.
//!
//! swarmd asks the engine at least every minute. Its answers are certain, so each problem is reported at once.

use crate::commands::{leave_docker_swarm, remove_docker_network};
use crate::host::NEEDS_MODULES;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use core::fmt;

/// The instructions for an operator about an engine in swarm mode.
pub const IN_SWARM_MODE: &str = "the Docker engine on this host is in its own swarm mode, which uses the same ports as swarmd (2377, 7946 \
                                 and 4789). It has to leave that swarm, which ends its services here";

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
    /// The label by which a container publishes ports on every node has no effect.
    LabelIgnored {
        label: String,
        container: String,
        reason: String,
    },
}

impl EngineTrouble {
    pub fn finding(&self, node: &NodeRef) -> Finding {
        let host = &node.hostname;
        let finding = |code, object: &str| Finding {
            object: object.into(),
            ..Finding::on(node, code, Severity::Broken)
        };
        let cannot_join = |network: &str| {
            format!("Docker containers on {host} cannot join the cluster's network {network}.")
        };
        match self {
            Self::NoAnswer => Finding {
                what: format!("The Docker engine on {host} does not answer."),
                breaks: format!(
                    "No container starts or stops on {host}. Those of services move if another node can run them."
                ),
                cure: "Start the engine, or restart it if it hangs.".into(),
                ..finding("docker-no-answer", "")
            },
            Self::InSwarmMode { is_manager } => Finding {
                what: format!(
                    "The Docker engine on {host} is in its own swarm mode, which uses the same ports as swarmd."
                ),
                breaks: format!("Docker containers on {host} cannot join the cluster's networks."),
                cure: match (leave_docker_swarm(*is_manager), is_manager) {
                    (command, false) => command,
                    (command, true) => format!(
                        "If nobody needs the services, secrets and configs of Docker's own swarm, which are gone with its last manager: \
                         `{command}`"
                    ),
                },
                ..finding("docker-swarm-mode", "")
            },
            Self::NoPlugin { reason } => Finding {
                what: format!("The Docker engine on {host} cannot use swarmd's plugin: {reason}."),
                breaks: format!("Docker containers on {host} cannot join the cluster's networks."),
                cure: "Correct what the message names. swarmd tries again by itself.".into(),
                ..finding("docker-plugin", "")
            },
            Self::NameTaken { network } => Finding {
                what: format!("The Docker engine on {host} has a network {network} of its own."),
                breaks: cannot_join(network),
                cure: format!(
                    "If no container needs Docker's own network, also no stopped one: `{}`. Otherwise give the cluster's network another \
                     name: create a new one",
                    remove_docker_network(network)
                ),
                ..finding("docker-network-name", network)
            },
            Self::CannotEncrypt { network, lacks } => Finding {
                what: format!(
                    "The Docker engine on {host} does not get network {network}, which is encrypted: {lacks}."
                ),
                breaks: cannot_join(network),
                cure: NEEDS_MODULES.into(),
                severity: Severity::Risk,
                ..finding("no-encryption", network)
            },
            Self::NetworkRefused { network, reason } => Finding {
                what: format!("The Docker engine on {host} did not take network {network}: {reason}."),
                breaks: cannot_join(network),
                cure: "Correct what the message names. swarmd tries again by itself.".into(),
                ..finding("docker-network-refused", network)
            },
            Self::LabelIgnored { label, container, reason } => Finding {
                what: format!(
                    "The label {label} of container {container} on {host} has no effect: {reason}."
                ),
                breaks: format!("The ports of {container} are not published on every node."),
                cure: format!("Create {container} again with a correct label."),
                ..finding("docker-label", container)
            },
        }
    }
}

/// The sentence that `info` shows.
impl fmt::Display for EngineTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAnswer => write!(
                f,
                "the Docker engine on this host does not answer: start it, or restart it if it hangs"
            ),
            Self::InSwarmMode { is_manager } => write!(
                f,
                "{IN_SWARM_MODE}: `{}`. Until then its containers cannot join the cluster's networks",
                leave_docker_swarm(*is_manager)
            ),
            Self::NoPlugin { reason } => {
                write!(
                    f,
                    "containers of the Docker engine on this host cannot join the cluster's networks: {reason}"
                )
            }
            Self::NameTaken { network } => write!(
                f,
                "the Docker engine on this host has a network {network} of its own, so its containers cannot \
                 join the cluster's: remove it with `{}`, or give the cluster's another name",
                remove_docker_network(network)
            ),
            Self::CannotEncrypt { network, lacks } => write!(
                f,
                "the Docker engine on this host does not get network {network}, which is encrypted: {lacks}"
            ),
            Self::NetworkRefused { network, reason } => {
                write!(f, "the Docker engine on this host did not take network {network}: {reason}")
            }
            Self::LabelIgnored { label, container, reason } => {
                write!(f, "the label {label} of container {container} has no effect: {reason}")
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
        assert!(taken("a").cure.contains("docker.sock network rm a`"));
    }

    #[test]
    fn only_a_manager_of_dockers_swarm_has_to_leave_by_force() {
        let cure = |is_manager| EngineTrouble::InSwarmMode { is_manager }.finding(&node()).cure;
        assert!(cure(false).ends_with("docker.sock swarm leave"));
        assert!(cure(true).contains("services") && cure(true).ends_with("docker.sock swarm leave --force`"));
    }
}
