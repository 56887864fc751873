//! Tells a deployer that something is outside its stack. Managers leave such objects out of lists, so they would seem not to exist.

use super::cluster::Cluster;
use crate::client::{Client, call};
use crate::error::CliError;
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

/// Fails if a deployer cannot see an external network, secret or config of the stack.
pub fn check_externals(name: &str, stack: &Stack, cluster: &Cluster) -> Result<(), CliError> {
    let outside = |kind: &str, object: &str| {
        CliError::NotPermitted(format!("external {kind} \"{object}\" does not exist or is not in your stack"))
    };
    let mut networks = stack.networks.iter().filter(|network| network.spec.is_none());
    if let Some(network) = networks.find(|network| !cluster.networks.contains_key(&network.name)) {
        let help = format!("ask an admin for an identity with `--allow-network {}`", network.name);
        return Err(outside("network", &network.name).with_help(help));
    }
    let mut files = stack.files.iter().filter(|file| file.contents.is_none());
    if let Some(file) = files.find(|file| !cluster.files.contains_key(&(file.kind, file.name.clone()))) {
        let help = format!("ask an admin to create it with `--label {}={name}`", swarm_model::STACK_LABEL);
        return Err(outside(file.kind.as_str(), &file.name).with_help(help));
    }
    Ok(())
}
