//! Publishes ports of containers on all nodes, as the container's label asks.
//!
//! The engine has only `-p`, which it serves itself on its own host and shows in `docker ps`. So a label names the ports to publish on all
//! nodes. These ports lead to the container through `ingress` only, also on its own host, because connections must not be sent to the
//! engine's bridge.

use super::api::ContainerDetails;
use super::names::names;
use crate::context::WorkerContext;
use crate::sandbox::{self, ContainerNames};
use std::sync::Arc;
use swarm_health::EngineTrouble;
use swarm_model::{Publication, PublishMode, PublishedPort, SandboxId};
use swarm_services::TaskTemplate;

/// For example `docker run --label swarm.publish=8080:80,53:53/udp`.
pub(super) const LABEL: &str = "swarm.publish";

/// Publishes what a container's label asks for. If that fails, `swarmctl info` shows the reason as long as the container runs.
pub(super) async fn publish(
    host: &Arc<WorkerContext>,
    container: &ContainerDetails,
    sandbox: Option<SandboxId>,
) {
    let error = match labelled_ports(container) {
        Ok(None) => return,
        Ok(Some(_)) if is_from_task_image(host, container) => {
            Some("an image cannot publish the ports of a service; use `ports` in the stack file".to_owned())
        }
        Ok(Some((container_names, ports))) => match sandbox {
            Some(id) => sandbox::publish_container(host, id, container_names, ports)
                .await
                .err()
                .map(|e| e.to_string()),
            None => Some("it is not on any cluster network".to_owned()),
        },
        Err(why) => Some(why),
    };
    let name = container.name.trim_start_matches('/').to_owned();
    let problem =
        error.map(|reason| EngineTrouble::LabelIgnored { label: LABEL.into(), container: name, reason });
    host.engine.set_container_trouble(&container.id, problem);
}

/// A container inherits the labels of its image, which managers cannot check against the ports that a deployer may publish.
fn is_from_task_image(host: &WorkerContext, container: &ContainerDetails) -> bool {
    let Some(task) = host.task_board.containers.task_of(&container.id) else { return false };
    let template = host
        .cluster
        .assignments
        .read(|assigned| TaskTemplate::parse(&assigned.tasks.get(&task)?.template).ok());
    template.is_none_or(|template| !template.container.labels.contains_key(LABEL))
}

type LabelledPorts = (ContainerNames, Vec<PublishedPort>);

/// The ports, and the container's names on all of its networks; `None` while it has no address. Containers share a port if
/// they have a name in common, on whichever network.
fn labelled_ports(container: &ContainerDetails) -> Result<Option<LabelledPorts>, String> {
    let Some(given) = container.config.labels.get(LABEL) else { return Ok(None) };
    let ports = publications(given).into_iter().map(|text| match text.parse::<Publication>() {
        Ok(Publication { port, mode: PublishMode::Ingress, .. }) => Ok(port),
        Ok(_) => Err(format!("{text:?} publishes on one host only; use `docker run -p` for that")),
        Err(e) => Err(e.to_string()),
    });
    let ports = ports.collect::<Result<Vec<_>, _>>()?;
    Ok(names_on_all_networks(container).map(|container_names| (container_names, ports)))
}

/// Splits a list into its publications. Commas separate publications, and also the `key=value` parts of one in the long form. A repeated
/// key begins the next publication, and so does a semicolon.
fn publications(list: &str) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for group in list.split(';') {
        let mut current: Vec<&str> = Vec::new();
        for part in group.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            if !current.is_empty() && !continues(&current, part) {
                all.push(std::mem::take(&mut current).join(","));
            }
            current.push(part);
        }
        if !current.is_empty() {
            all.push(current.join(","));
        }
    }
    // An empty list is returned as one publication, so that parsing it gives an error.
    if all.is_empty() { vec![list.to_owned()] } else { all }
}

/// True if `part` belongs to the publication that begins with `parts`: all are `key=value`, and its key is new.
fn continues(parts: &[&str], part: &str) -> bool {
    let key = |part: &str| part.split_once('=').map(|(key, _)| key.trim().to_ascii_lowercase());
    let Some(new_key) = key(part) else { return false };
    parts.iter().all(|known| key(known).is_some_and(|known_key| known_key != new_key))
}

fn names_on_all_networks(container: &ContainerDetails) -> Option<ContainerNames> {
    let mut all = names(container);
    all.sort_by_key(|(address, _)| *address);
    let mut on_networks = all.into_iter().map(|(_, on_network)| on_network);
    let mut merged = on_networks.next()?;
    for alias in on_networks.flat_map(|other| other.aliases) {
        if !merged.aliases.contains(&alias) {
            merged.aliases.push(alias);
        }
    }
    Some(merged)
}

#[cfg(test)]
#[test]
fn label_publishes_ports_on_all_nodes() {
    let labelled = |value: &str| {
        let found = serde_json::json!({
            "Id": "0123456789abcdef", "Name": "/web", "Config": { "Labels": { LABEL: value } },
            "NetworkSettings": { "Networks": {
                "my_net": { "IPAddress": "10.0.1.5", "Aliases": ["front"] },
                "other": { "IPAddress": "10.0.2.5", "Aliases": ["back"] },
            } }
        });
        labelled_ports(&serde_json::from_value::<ContainerDetails>(found).unwrap())
    };
    let (called, ports) = labelled("8080:80, 53:53/udp").unwrap().unwrap();
    assert_eq!((ports.len(), ports[0].target), (2, 80));
    for alias in ["front", "back"] {
        assert!(called.aliases.iter().any(|name| name.as_str() == alias), "{called:?}");
    }
    for (given, ports) in [
        ("9001:80,", vec![9001]),
        ("published=8080,target=80,published=53,target=53,protocol=udp", vec![8080, 53]),
        ("target=80,published=8080;9001:80", vec![8080, 9001]),
        ("published=84,target=80;protocol=udp,published=85,target=53", vec![84, 85]),
    ] {
        let (_, found) = labelled(given).unwrap().unwrap();
        assert_eq!(found.iter().map(|port| port.published).collect::<Vec<_>>(), ports, "{given}");
    }
    for (wrong, said) in
        [("80", "HOST:CONTAINER"), ("127.0.0.1:80:80", "docker run -p"), ("", "HOST:CONTAINER")]
    {
        assert!(labelled(wrong).unwrap_err().contains(said), "{wrong}");
    }
}
