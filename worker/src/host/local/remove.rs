//! Removes networks of this host that no sandbox uses. The kernel has no objects for such a network, so only its record is removed.

use crate::WorkerError;
use crate::store::{Contents, Networks, Sandbox, Store, find_network};
use swarm_model::{DnsName, HOST_NETWORKS, NetworkId};
use swarm_overlay::local::LocalRefusal;

/// Removes a network and returns its id.
pub(crate) async fn remove(store: &Store, reference: &str) -> Result<String, WorkerError> {
    if HOST_NETWORKS.contains(&reference) {
        return Err(WorkerError::Precondition(format!(
            "network \"{reference}\" is predefined and cannot be removed"
        )));
    }
    let (removed, change) = store.change(|contents| {
        let network = find_network(&contents.networks, reference).ok_or_else(|| not_found(reference))?;
        let (id, name) = (network.id, network.name().clone());
        if network.is_predefined() {
            return Err(LocalRefusal::Predefined(name).into());
        }
        let by = sandboxes_on(contents, id);
        if !by.is_empty() {
            return Err(LocalRefusal::InUse { network: name, by }.into());
        }
        contents.networks.remove(&id);
        Ok::<_, WorkerError>(id)
    });
    let id = removed?;
    store.saved(change).await?;
    Ok(id.to_string())
}

/// The name and id of a local network. The id is empty for a predefined network that has not been created.
pub(crate) fn name_and_id(networks: &Networks, reference: &str) -> Result<(String, String), WorkerError> {
    match find_network(networks, reference) {
        Some(network) => Ok((network.name().to_string(), network.id.to_string())),
        None if HOST_NETWORKS.contains(&reference) => Ok((reference.to_owned(), String::new())),
        None => Err(not_found(reference)),
    }
}

fn not_found(reference: &str) -> WorkerError {
    WorkerError::NetworkNotFound(reference.chars().take(80).collect())
}

/// Removes all unused networks and returns their names.
pub(crate) async fn prune(store: &Store) -> Result<Vec<String>, WorkerError> {
    let (names, change) = store.change(|contents| {
        let unused = |id: &NetworkId| sandboxes_on(contents, *id).is_empty();
        let networks = contents.networks.values().filter(|n| !n.is_predefined() && unused(&n.id));
        let gone: Vec<(NetworkId, DnsName)> = networks.map(|n| (n.id, n.name().clone())).collect();
        contents.networks.retain(|id, _| !gone.iter().any(|(pruned, _)| pruned == id));
        gone.into_iter().map(|(_, name)| name.to_string()).collect::<Vec<_>>()
    });
    store.saved(change).await?;
    Ok(names)
}

fn sandboxes_on(contents: &Contents, network: NetworkId) -> Vec<DnsName> {
    let is_attached = |sandbox: &&Sandbox| sandbox.networks().contains(&network);
    let mut names: Vec<DnsName> =
        contents.sandboxes.values().filter(is_attached).map(|sandbox| sandbox.name.clone()).collect();
    names.sort();
    names
}
