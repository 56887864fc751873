//! Names a container's endpoints, once the engine has reported the container's names.

use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::Contents;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{DnsName, Endpoint, EndpointId, SandboxId, check_new_name};
use swarm_proto::v1;
use tonic::Code;

/// How long a container that is not healthy yet waits for its names, so that only the other endpoints with the same name get connections.
const READINESS_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContainerNames {
    pub(crate) name: DnsName,
    pub(crate) aliases: Vec<DnsName>,
    /// The id as `docker ps` shows it. It takes the place of a name that is taken or reserved.
    pub(crate) short_id: DnsName,
}

/// Gives the endpoint the container's names. If another endpoint of the network already has the name, on any
/// host, both endpoints answer to it, as in Docker.
pub(crate) async fn name_container(
    host: &Arc<WorkerContext>,
    id: SandboxId,
    endpoint_id: EndpointId,
    new: ContainerNames,
) -> Result<(), WorkerError> {
    // The engine may have released the endpoint since the caller found it.
    let sandbox = host.sandboxes.store.get(id);
    let Some(is_of_task) = sandbox.and_then(|sandbox| sandbox.link(endpoint_id).map(|link| link.is_of_task))
    else {
        return Ok(());
    };
    let Some(endpoint) = host.cluster.assignments.read(|a| a.endpoints.get(&endpoint_id).cloned()) else {
        return Ok(());
    };
    let new = without_reserved(new);
    if is_of_task {
        return name_task(host, &endpoint, &new).await;
    }
    if keeps_earlier_name(&endpoint, id, &new) {
        return Ok(());
    }
    rename_sandbox(host, id, &new);
    // An endpoint's name must be unique on its network, but aliases may be shared. This is the fallback if the name is taken.
    let with_aliases = as_aliases(&new);
    if has_names(&endpoint, id, &new) || has_names(&endpoint, id, &with_aliases) {
        return Ok(());
    }
    // The managers must know that the container is not ready before it gets a shared name, or it would get connections.
    if !host.readiness.of(id).is_ready() && is_shared(host, &endpoint, &new) {
        let records = (&*host.sandboxes.store, &*host.cluster.assignments);
        host.readiness.wait_recorded(records, id, READINESS_WAIT).await;
    }
    match host.cluster.calls.name_endpoint(request(&endpoint, id, &new)).await {
        Err(WorkerError::Refused(status)) if status.code() == Code::AlreadyExists => {
            host.cluster.calls.name_endpoint(request(&endpoint, id, &with_aliases)).await.map(drop)
        }
        named => named.map(drop),
    }
}

/// True if the managers have allocated this endpoint for a task.
pub(crate) fn is_task_endpoint(host: &WorkerContext, id: SandboxId, endpoint: EndpointId) -> bool {
    let sandbox = host.sandboxes.store.get(id);
    sandbox.is_some_and(|sandbox| sandbox.link(endpoint).is_some_and(|link| link.is_of_task))
}

/// The endpoint of a task keeps the names that it has from its service. The managers add those of the container, except on `ingress`.
async fn name_task(
    host: &WorkerContext,
    endpoint: &Endpoint,
    new: &ContainerNames,
) -> Result<(), WorkerError> {
    // `ingress` is the only predefined network of the cluster.
    let is_ingress = host
        .cluster
        .assignments
        .read(|assigned| assigned.networks.get(&endpoint.network).is_some_and(|network| network.predefined));
    let is_known = |name| endpoint.names().any(|known| known == name);
    if is_ingress || [&new.name].into_iter().chain(&new.aliases).all(is_known) {
        return Ok(());
    }
    host.cluster.calls.name_endpoint(request(endpoint, endpoint.sandbox, new)).await.map(drop)
}

/// True if another endpoint on the same network has one of the names.
pub(crate) fn shares_name(host: &WorkerContext, id: EndpointId, new: &ContainerNames) -> bool {
    let endpoint = host.cluster.assignments.read(|assigned| assigned.endpoints.get(&id).cloned());
    endpoint.is_some_and(|endpoint| is_shared(host, &endpoint, new))
}

fn is_shared(host: &WorkerContext, endpoint: &Endpoint, new: &ContainerNames) -> bool {
    let has_same_name =
        |other: &Endpoint| other.names().any(|name| *name == new.name || new.aliases.contains(name));
    host.cluster.assignments.read(|assigned| {
        let mut all = assigned.endpoints.values();
        all.any(|other| other.id != endpoint.id && other.network == endpoint.network && has_same_name(other))
    })
}

/// Makes the short id the endpoint's name, and all other names its aliases.
fn as_aliases(new: &ContainerNames) -> ContainerNames {
    let aliases = [&new.name].into_iter().chain(&new.aliases);
    ContainerNames {
        name: new.short_id.clone(),
        aliases: aliases.filter(|name| **name != new.short_id).cloned().collect(),
        short_id: new.short_id.clone(),
    }
}

fn has_names(endpoint: &Endpoint, id: SandboxId, new: &ContainerNames) -> bool {
    endpoint.sandbox == id && endpoint.name == new.name && endpoint.aliases == new.aliases
}

/// Drops names that an endpoint cannot have: an engine accepts `localhost` as a container's name.
fn without_reserved(new: ContainerNames) -> ContainerNames {
    let is_allowed = |name: &DnsName| check_new_name(name.as_str()).is_ok();
    let name = if is_allowed(&new.name) { new.name } else { new.short_id.clone() };
    let aliases = new.aliases.into_iter().filter(|alias| is_allowed(alias) && *alias != name).collect();
    ContainerNames { name, aliases, short_id: new.short_id }
}

/// Earlier releases also gave a container `db.prod` the name `db-prod`. An endpoint with such a name keeps it, as long as all other
/// names of the container are among its aliases.
fn keeps_earlier_name(endpoint: &Endpoint, id: SandboxId, new: &ContainerNames) -> bool {
    let is_dotted_form =
        |alias: &DnsName| alias.has_dots() && alias.as_str().replace('.', "-") == endpoint.name.as_str();
    let mut other_names = [&new.name].into_iter().chain(&new.aliases).filter(|name| **name != endpoint.name);
    endpoint.sandbox == id
        && endpoint.aliases.iter().any(is_dotted_form)
        && other_names.all(|name| endpoint.aliases.contains(name))
}

fn request(endpoint: &Endpoint, id: SandboxId, new: &ContainerNames) -> v1::NameEndpointRequest {
    v1::NameEndpointRequest {
        id: endpoint.id.to_string(),
        sandbox: id.to_string(),
        name: new.name.to_string(),
        aliases: new.aliases.iter().map(ToString::to_string).collect(),
        request_id: String::new(),
    }
}

/// Renames the sandbox on this host. If another sandbox has the name, it gets the short id.
fn rename_sandbox(host: &WorkerContext, id: SandboxId, new: &ContainerNames) {
    let changed_name = |contents: &Contents| {
        let is_free =
            |name: &&DnsName| contents.sandboxes.values().all(|other| other.id == id || other.name != **name);
        let name = [&new.name, &new.short_id].into_iter().find(is_free)?;
        (contents.sandboxes.get(&id)?.name != *name).then(|| name.clone())
    };
    // Read first, because every call of `change` causes a write to disk.
    if host.sandboxes.store.read(changed_name).is_some() {
        host.sandboxes.store.change(|contents| {
            if let (Some(name), Some(sandbox)) = (changed_name(contents), contents.sandboxes.get_mut(&id)) {
                sandbox.hostname = name.to_string();
                sandbox.name = name;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{Alias, Id, mac_for_ip};

    fn container_names(name: &str, aliases: &[&str]) -> ContainerNames {
        let aliases = aliases.iter().map(|alias| alias.parse::<Alias>().unwrap().0).collect();
        ContainerNames { name: name.parse().unwrap(), aliases, short_id: "0123456789ab".parse().unwrap() }
    }

    fn endpoint(ContainerNames { name, aliases, .. }: ContainerNames) -> Endpoint {
        Endpoint {
            id: Id::from_random([1; 16]),
            network: Id::from_random([2; 16]),
            node: Id::from_random([3; 16]),
            sandbox: Id::from_random([4; 16]),
            name,
            aliases,
            addresses: Vec::new(),
            mac: mac_for_ip([10, 0, 1, 5].into()),
            created_ms: 0,
            ports: Vec::new(),
            virtuals: Vec::new(),
            readiness: Default::default(),
            labels: None,
            is_ipv6_disabled: false,
            route_target: None,
            is_fallback: false,
        }
    }

    #[test]
    fn names_given_by_earlier_releases_are_kept() {
        let present = endpoint(container_names("db-prod", &["db.prod", "0123456789ab"]));
        let keeps = |now: &ContainerNames| keeps_earlier_name(&present, present.sandbox, now);
        assert!(keeps(&container_names("0123456789ab", &["db.prod"])));
        assert!(!keeps(&container_names("db-test", &["0123456789ab"])), "it was renamed");
        let other = endpoint(container_names("0123456789ab", &["db.prod"]));
        assert!(!keeps_earlier_name(&other, other.sandbox, &container_names("0123456789ab", &["db.prod"])));
    }

    #[test]
    fn container_cannot_be_named_localhost() {
        assert_eq!(
            without_reserved(container_names("localhost", &["web", "a.localhost", "0123456789ab"])),
            container_names("0123456789ab", &["web"])
        );
    }

    #[test]
    fn container_whose_name_is_taken_is_listed_by_its_short_id() {
        assert_eq!(
            as_aliases(&container_names("shop_web_1", &["web", "0123456789ab"])),
            container_names("0123456789ab", &["shop_web_1", "web"])
        );
    }
}
