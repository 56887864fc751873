//! Tells a deployer that something is outside its stack. Managers leave such objects out of lists, so they would seem not to exist.

use super::cluster::Cluster;
use crate::client::{Client, call};
use crate::error::CliError;
use swarm_model::{STACK_LABEL, SecretOrConfigKind};
use swarm_proto::v1;
use swarm_stack::Stack;

/// Fails for the deployer of another stack. Returns whether the caller is a deployer.
pub async fn check_stack(client: &Client, stack: &str) -> Result<bool, CliError> {
    if client.manager().is_none() {
        return Ok(false);
    }
    match call(client.control().get_cluster(v1::GetClusterRequest {})).await?.deployer_stack.as_str() {
        "" => Ok(false),
        own if own == stack => Ok(true),
        own => Err(CliError::NotPermitted(format!(
            "this identity is limited to stack \"{own}\", and may not use stack \"{stack}\""
        ))),
    }
}

/// An external object of a stack file that a deployer cannot see.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HiddenExternal<'s> {
    Network(&'s str),
    File(SecretOrConfigKind, &'s str),
}

impl<'s> HiddenExternal<'s> {
    pub fn find(stack: &'s Stack, cluster: &Cluster) -> Option<Self> {
        let mut networks = stack.networks.iter().filter(|network| network.spec.is_none());
        if let Some(network) = networks.find(|network| !cluster.networks.contains_key(&network.name)) {
            return Some(Self::Network(&network.name));
        }
        let mut files = stack.files.iter().filter(|file| file.contents.is_none());
        let file = files.find(|file| !cluster.files.contains_key(&(file.kind, file.name.clone())))?;
        Some(Self::File(file.kind, &file.name))
    }

    pub fn error(self, stack: &str) -> CliError {
        let (kind, name, help) = match self {
            Self::Network(name) => {
                ("network", name, format!("ask an admin for an identity with `--allow-network {name}`"))
            }
            Self::File(kind, name) => (
                kind.as_str(),
                name,
                format!("ask an admin to create it with `--label {STACK_LABEL}={stack}`"),
            ),
        };
        CliError::NotPermitted(format!("external {kind} \"{name}\" does not exist or is not in your stack"))
            .with_next_steps(&help)
    }
}
