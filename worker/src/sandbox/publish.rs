//! Publishes ports of sandboxes, either on all nodes (*ports of all nodes*) or on this host only (*ports of this host*). A port of all
//! nodes belongs to an endpoint on `ingress`, and a port of this host to the sandbox.
//!
//! A container runtime repeats a container's ports with each of the container's networks, which it names in any order. It also listens on
//! the ports itself, sometimes before it asks for a network. So if a runtime owns the sandbox, ports may be repeated, the first network may
//! be internal, and a port on which a program listens is not refused. If the runtime's own network has `portmap` rules for the same port,
//! swarmd's rules come first and lead to the same container.

use super::request::WantedEndpoint;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Contents, Sandbox};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};
use swarm_model::{DnsName, MAX_PORTS, Protocol, Publication, PublishMode, SandboxId};
use swarm_proto::v1;

/// The predefined network of the routing mesh.
pub(super) const INGRESS: &str = "ingress";

/// Checks what a sandbox publishes. Ports of all nodes become one more endpoint on `ingress`, added to `wanted`; ports of this host are
/// returned.
pub(crate) fn split_publications(
    given: Vec<v1::Publication>,
    name: &DnsName,
    wanted: &mut Vec<WantedEndpoint>,
) -> Result<Vec<Publication>, WorkerError> {
    let all = parse_publications(given)?;
    for (at, publication) in all.iter().enumerate() {
        if all.iter().skip(at + 1).any(|other| share_port(publication, other)) {
            return Err(WorkerError::Invalid(format!(
                "port {} is published twice",
                publication.port.host_port()
            )));
        }
    }
    let (ingress, host): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|publication| publication.mode == PublishMode::Ingress);
    if !host.is_empty() && wanted.is_empty() {
        return Err(WorkerError::Invalid(
            "a published port needs a network; specify one with `--network`".into(),
        ));
    }
    if !ingress.is_empty() {
        let mut aliases = vec![name.clone()];
        for alias in wanted.iter().flat_map(|endpoint| &endpoint.aliases) {
            if !aliases.contains(alias) {
                aliases.push(alias.clone());
            }
        }
        let ports = ingress.iter().map(|publication| publication.port).collect();
        wanted.push(WantedEndpoint { network: INGRESS.into(), aliases, ports, ..WantedEndpoint::default() });
    }
    Ok(host)
}

fn parse_publications(given: Vec<v1::Publication>) -> Result<Vec<Publication>, WorkerError> {
    if given.len() > MAX_PORTS {
        return Err(WorkerError::Invalid(format!("more than {MAX_PORTS} published ports")));
    }
    let all = given.into_iter().map(|publication| {
        let publication =
            Publication::try_from(publication).map_err(|e| WorkerError::Invalid(e.to_string()))?;
        // Docker and others write 0.0.0.0 for all addresses.
        Ok(Publication { ip: publication.ip.filter(|ip| !ip.is_unspecified()), ..publication })
    });
    all.collect()
}

/// Runtimes name a container's ports again with each further network. Other callers can publish ports with the first network only.
pub(super) fn check_already_published(
    given: Vec<v1::Publication>,
    sandbox: &Sandbox,
) -> Result<(), WorkerError> {
    let published = publications(sandbox);
    match parse_publications(given)?.iter().find(|publication| !published.contains(publication)) {
        None => Ok(()),
        Some(new) => Err(WorkerError::Precondition(format!(
            "this namespace is already attached as sandbox \"{}\", which does not publish port {}; ports can be \
             published only on the first attach, so detach it and attach it again with all ports",
            sandbox.name,
            new.port.host_port()
        ))),
    }
}

/// True if both use the same port of this host at a common address. Without an address, a port is used at all of them.
fn share_port(first: &Publication, second: &Publication) -> bool {
    let same_address = first.ip.is_none() || second.ip.is_none() || first.ip == second.ip;
    first.port.host_port() == second.port.host_port() && same_address
}

/// True if two sandboxes cannot have these publications at the same time.
fn conflict(first: &Publication, second: &Publication) -> bool {
    let are_both_ingress = first.mode == PublishMode::Ingress && second.mode == PublishMode::Ingress;
    share_port(first, second) && !are_both_ingress
}

/// All ports that a sandbox publishes.
pub(crate) fn publications(sandbox: &Sandbox) -> Vec<Publication> {
    let ingress = sandbox.links.iter().flat_map(|link| &link.ports);
    let ingress = ingress.map(|port| Publication { port: *port, mode: PublishMode::Ingress, ip: None });
    ingress.chain(sandbox.ports.iter().copied()).collect()
}

/// Refuses ports that another sandbox of this host publishes. Two sandboxes may share a port of all nodes if managers allow it; a port of
/// this host belongs to one sandbox.
pub(crate) fn check_other_sandboxes(contents: &Contents, new: &Sandbox) -> Result<(), WorkerError> {
    let own = publications(new);
    for other in contents.sandboxes.values().filter(|other| other.phase.is_desired()) {
        let other_ports = publications(other);
        let clash = own
            .iter()
            .find(|publication| other_ports.iter().any(|other_port| conflict(publication, other_port)));
        if let Some(publication) = clash {
            return Err(WorkerError::Exists(format!(
                "port {} of this host is already published by sandbox \"{}\"; choose another port",
                publication.port.host_port(),
                other.name
            )));
        }
    }
    Ok(())
}

/// Refuses ports that a program on this host listens on, or that are published on all nodes.
pub(crate) async fn check_ports_free(host: &WorkerContext, id: SandboxId) -> Result<(), WorkerError> {
    let Some(sandbox) = host.sandboxes.store.get(id).filter(Sandbox::publishes) else { return Ok(()) };
    for publication in &sandbox.ports {
        let port = publication.port.host_port();
        let holder = host.cluster.assignments.read(|assigned| {
            let mut all = assigned.endpoints.values();
            let found = all.find(|e| e.ports.iter().any(|published| published.host_port() == port));
            // On `ingress`, the first alias is the name of the sandbox, or of the task's service.
            found.map(|endpoint| endpoint.aliases.first().unwrap_or(&endpoint.name).clone())
        });
        if let Some(holder) = holder {
            return Err(WorkerError::Exists(format!(
                "port {port} is published on every node, by {holder}; choose another port"
            )));
        }
    }
    // Runtimes listen on a container's ports themselves, to reserve them, and some do so before they ask here.
    if is_owned_by_runtime(&sandbox) {
        return Ok(());
    }
    let all = publications(&sandbox);
    let checked = tokio::task::spawn_blocking(move || all.iter().try_for_each(check_port_free)).await;
    checked.map_err(|e| WorkerError::Internal(e.to_string()))?
}

fn is_owned_by_runtime(sandbox: &Sandbox) -> bool {
    !sandbox.owner.is_empty()
}

/// Binds the port for a moment: the kernel refuses that if another program has it.
fn check_port_free(publication: &Publication) -> Result<(), WorkerError> {
    let at = SocketAddrV4::new(publication.ip.unwrap_or(Ipv4Addr::UNSPECIFIED), publication.port.published);
    let bound = match publication.port.protocol {
        Protocol::Tcp => TcpListener::bind(at).map(drop),
        Protocol::Udp => UdpSocket::bind(at).map(drop),
    };
    let port = publication.port.host_port();
    match bound {
        Err(e) if e.kind() == ErrorKind::AddrInUse => Err(WorkerError::Exists(format!(
            "a process on this host already listens on port {port}; find it with `ss -lntup` and stop it, or choose another port"
        ))),
        Err(e) if e.kind() == ErrorKind::AddrNotAvailable => {
            Err(WorkerError::Invalid(format!("{} is not an address of this host", at.ip())))
        }
        // Other errors do not matter, because swarmd forwards the port with rules and does not listen on it.
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Refuses ports of this host for a sandbox that the host cannot reach through `swarm_gwbridge`.
pub(crate) fn check_reachable_from_host(host: &WorkerContext, sandbox: &Sandbox) -> Result<(), WorkerError> {
    let Some(publication) = sandbox.ports.first() else { return Ok(()) };
    let port = publication.port.host_port();
    if host.kernel.facts.facts.borrow().gateway_cidr.is_none() {
        return Err(WorkerError::Precondition(format!(
            "port {port} cannot be published: no subnet of 172.18.0.0/16 to 172.31.0.0/16 is free for swarm_gwbridge on this host"
        )));
    }
    let leads_outside = host.known(|known| {
        let of_cluster = |id| known.assigned.networks.get(id).is_some_and(|network| !network.spec.internal);
        // A sandbox on a macvlan network is reached at its own address.
        let of_host = |id| known.own.get(id).is_some_and(|n| !n.spec.internal && n.parent.is_none());
        sandbox.networks().iter().any(|id| of_cluster(id) || of_host(id))
    });
    // A runtime connects its container to one network after the other, in any order.
    if leads_outside || is_owned_by_runtime(sandbox) {
        return Ok(());
    }
    Err(WorkerError::Precondition(format!(
        "port {port} cannot be published on this host alone: the sandbox is on internal or macvlan networks only; \
         publish it on every node (`mode=ingress`), or add a network of another kind"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(given: &[&str], networks: usize) -> Result<(Vec<Publication>, Vec<WantedEndpoint>), String> {
        let one = WantedEndpoint {
            network: "a".into(),
            aliases: vec!["web".parse().unwrap()],
            ..WantedEndpoint::default()
        };
        let mut wanted = vec![one; networks];
        let given = given.iter().map(|text| (&text.parse::<Publication>().unwrap()).into()).collect();
        let host =
            split_publications(given, &"web1".parse().unwrap(), &mut wanted).map_err(|e| e.to_string())?;
        Ok((host, wanted))
    }

    #[test]
    fn ports_of_all_nodes_add_an_endpoint_on_ingress() {
        let (host, wanted) = read(&["8080:80", "published=53,target=53,mode=host"], 1).unwrap();
        assert_eq!((host.len(), wanted.len()), (1, 2));
        let names: Vec<String> = wanted[1].aliases.iter().map(ToString::to_string).collect();
        assert_eq!(
            (wanted[1].network.as_str(), names),
            ("ingress", vec!["web1".to_owned(), "web".to_owned()])
        );
        assert_eq!(read(&["8080:80"], 0).unwrap().1.len(), 1, "`ingress` must suffice as the only network");
    }

    #[test]
    fn conflicting_ports_are_refused() {
        for (given, networks, said) in [
            (&["80:80", "80:81"][..], 1, "80/tcp is published twice"),
            (&["127.0.0.1:80:80", "80:81"], 1, "twice"),
            (&["0.0.0.0:80:80", "127.0.0.1:80:81"], 1, "twice"),
            (&["127.0.0.1:80:80"], 0, "--network"),
        ] {
            let error = read(given, networks).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
        assert!(read(&["127.0.0.1:80:80", "127.0.0.2:80:81", "80:80/udp"], 1).is_ok());
    }
}
