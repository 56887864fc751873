//! Remembers on which networks the exited containers of container runtimes were, because a paused or drained node
//! accepts only containers that it had before.
//!
//! A runtime makes a new namespace each time it starts a container, and does not say whether the container is new.

use super::{Contents, Link, Sandbox};
use serde::{Deserialize, Serialize};
use swarm_model::EndpointId;

/// How many are remembered. Runtimes do not report when a container is removed permanently, so the oldest are forgotten.
const MAX_REMEMBERED: usize = 500;

/// A network that a container was on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerEndpoint {
    /// The `owner` of the container's sandbox.
    owner: String,
    /// As the runtime gave it.
    network: String,
}

impl Contents {
    /// Marks the endpoints of removed links as to be released, and remembers whose they were. Returns their ids.
    /// A task's endpoints are left out, because the managers release those.
    pub(crate) fn release(&mut self, owner: &str, links: &[Link]) -> Vec<EndpointId> {
        // Only a sandbox of a container runtime has an owner.
        let is_of_runtime = !owner.is_empty();
        for link in links.iter().filter(|link| is_of_runtime && link.network.is_some()) {
            let former = FormerEndpoint { owner: owner.to_owned(), network: link.reference.clone() };
            // An existing entry moves to the end, so that it is forgotten last.
            self.former.retain(|other| *other != former);
            self.former.push(former);
        }
        let surplus = self.former.len().saturating_sub(MAX_REMEMBERED);
        self.former.drain(..surplus);
        let released = links.iter().filter(|link| !link.is_of_task);
        let endpoints: Vec<EndpointId> = released.filter_map(Link::cluster_endpoint).collect();
        self.releasing.extend(&endpoints);
        endpoints
    }

    /// True if the sandbox's container was on the link's network before, or counts as if it was.
    pub(crate) fn existed(&self, sandbox: &Sandbox, link: &Link) -> bool {
        match &link.engine {
            // Docker asks for an address before it is known which container wants it. With `refused_if_new` set, the
            // container is assumed to have run before. `join` in `docker/handler.rs` refuses it later if it is new.
            Some(engine) => engine.refused_if_new.is_some(),
            // This endpoint is on `ingress`, for published ports. The container has joined another network before, so it is not new.
            None if sandbox.origin.is_managed_by_engine() => true,
            None => self.former.iter().any(|f| f.owner == sandbox.owner && f.network == link.reference),
        }
    }
}

/// A running container on one network.
#[cfg(test)]
pub(super) fn container(owner: &str, network: &str) -> Sandbox {
    let link = Link {
        endpoint: swarm_identity::random::new_id(),
        network: Some(swarm_identity::random::new_id()),
        reference: network.into(),
        ifname: "eth0".into(),
        aliases: Vec::new(),
        ip: None,
        second_ip: None,
        mac: None,
        ports: Vec::new(),
        given: None,
        engine: None,
        configuration: String::new(),
        is_of_task: false,
        exposed: false,
        is_route_target: false,
    };
    Sandbox {
        id: swarm_identity::random::new_id(),
        name: "web".parse().unwrap(),
        origin: super::Origin::Handle,
        phase: super::Phase::Running(None),
        hostname: "web".into(),
        command: Vec::new(),
        created_ms: 0,
        gateway: None,
        links: vec![link],
        owner: owner.into(),
        ports: Vec::new(),
        labels: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_known(contents: &Contents, sandbox: &Sandbox) -> bool {
        contents.existed(sandbox, &sandbox.links[0])
    }

    #[test]
    fn only_ended_containers_are_known_and_only_on_their_networks() {
        let (mut contents, web) = (Contents::default(), container("cni 1", "a"));
        assert!(!is_known(&contents, &web));
        for _ in 0..2 {
            assert_eq!(contents.release(&web.owner, &web.links), [web.links[0].endpoint]);
        }
        assert!(contents.releasing.contains(&web.links[0].endpoint));
        assert!(is_known(&contents, &container("cni 1", "a")) && contents.former.len() == 1);
        for other in [container("cni 1", "b"), container("cni 2", "a")] {
            assert!(!is_known(&contents, &other), "{other:?}");
        }
    }

    #[test]
    fn sandboxes_without_a_runtime_are_always_new() {
        let (mut contents, run) = (Contents::default(), container("", "a"));
        assert_eq!(contents.release("", &run.links).len(), 1);
        assert!(!is_known(&contents, &run));
    }

    #[test]
    fn refused_container_is_not_remembered() {
        let (mut contents, mut refused) = (Contents::default(), container("cni 1", "a"));
        refused.links[0].network = None;
        contents.release(&refused.owner, &refused.links);
        assert!(!is_known(&contents, &refused));
    }

    #[test]
    fn oldest_containers_are_forgotten() {
        let mut contents = Contents::default();
        let all: Vec<Sandbox> = (0..=MAX_REMEMBERED).map(|n| container(&format!("cni {n}"), "a")).collect();
        for one in &all {
            contents.release(&one.owner, &one.links);
        }
        let known = all.iter().filter(|one| is_known(&contents, one)).count();
        assert!(known == MAX_REMEMBERED && !is_known(&contents, &all[0]));
    }
}
