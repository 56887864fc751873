//! The endpoints of sandboxes: chooses interface names, and gets endpoints from a manager or from this host.

use super::request::WantedEndpoint;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::host::local;
use crate::store::{Link, Origin, Phase, Sandbox, allocate_local, find_network};
use std::time::Duration;
use swarm_model::{Endpoint, EndpointId, Revision, SandboxId};
use swarm_netns::NetNs;
use swarm_overlay::local::LocalRefusal;
use swarm_proto::v1;

/// How long to wait for the assignment that a manager's response refers to. This is long enough for a new session if
/// the manager is lost.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(5);
/// How long an answer waits until managers have released the endpoints, so that `network rm` works right after it. If no manager is
/// reached, the sandbox is removed from this host anyway, and its endpoints are released later.
pub(super) const RELEASE_WAIT: Duration = Duration::from_secs(3);
/// The maximum number of endpoints that managers create in one request.
const ENDPOINTS_PER_REQUEST: usize = 32;
/// How many numbers are tried for `ethN`.
const MAX_NUMBERS: usize = 1_000;

impl Link {
    pub(crate) fn new(wanted: WantedEndpoint, ifname: String) -> Self {
        Self {
            endpoint: swarm_identity::random::new_id(),
            network: None,
            reference: wanted.network,
            ifname,
            aliases: wanted.aliases,
            ip: wanted.ip,
            second_ip: wanted.second_ip,
            mac: wanted.mac,
            given: None,
            engine: None,
            ports: wanted.ports,
            configuration: wanted.configuration,
            is_of_task: false,
            exposed: wanted.exposed,
            is_route_target: false,
        }
    }
}

/// The result of an allocation.
pub(crate) struct Allocated {
    /// The first revision of the assignment that has the endpoints; 0: no manager was asked.
    pub(crate) revision: Revision,
    /// The number to pass to [`Store::saved`](crate::store::Store::saved).
    pub(crate) change: u64,
}

/// Chooses an interface name for each network: the requested one, or the first free `ethN`. `present` are the names in use.
pub(crate) fn pick_ifnames(
    wanted: &[WantedEndpoint],
    present: &[String],
) -> Result<Vec<String>, WorkerError> {
    let requested_names: Vec<String> = wanted.iter().filter_map(|endpoint| endpoint.ifname.clone()).collect();
    let is_taken = |taken: &[String], name: &str| present.iter().chain(taken).any(|other| other == name);
    let mut picked: Vec<String> = Vec::new();
    for endpoint in wanted {
        let name = match &endpoint.ifname {
            Some(name) if is_taken(&picked, name) => {
                return Err(WorkerError::Exists(format!(
                    "the interface name \"{name}\" is taken in the sandbox; choose another with `--ifname`"
                )));
            }
            Some(name) => name.clone(),
            None => {
                let mut names = (0..MAX_NUMBERS).map(|number| format!("eth{number}"));
                let free = names.find(|name| !is_taken(&picked, name) && !requested_names.contains(name));
                free.ok_or_else(|| WorkerError::Exists("the sandbox has no free interface name".into()))?
            }
        };
        picked.push(name);
    }
    Ok(picked)
}

/// Renames a sandbox's new links if their names are taken in its namespace. A namespace made just now (`None`) is empty. `wanted` are the
/// requests that the new links were made from.
///
/// The daemon's own namespace is not searched: it can have thousands of interfaces, and only taps are made there, whose names are checked
/// before.
pub(crate) async fn avoid_taken_ifnames(
    host: &WorkerContext,
    id: SandboxId,
    wanted: &[WantedEndpoint],
    netns: Option<&NetNs>,
) -> Result<(), WorkerError> {
    let is_own = |netns: &&NetNs| netns.id() == host.sandboxes.live.own_netns;
    let Some(netns) = netns.filter(|netns| !is_own(netns)) else { return Ok(()) };
    let mut present = netns.run_async(interface_names).await?;
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let (old, new): (Vec<_>, Vec<_>) = sandbox.links.iter().partition(|link| link.network.is_some());
    present.extend(old.iter().map(|link| link.ifname.clone()));
    let names = pick_ifnames(wanted, &present)?;
    if new.iter().map(|link| &link.ifname).eq(&names) {
        return Ok(());
    }
    host.sandboxes.store.note(|contents| {
        let Some(stored) = contents.sandboxes.get_mut(&id) else { return };
        let new_links = stored.links.iter_mut().filter(|link| link.network.is_none());
        for (link, name) in new_links.zip(names) {
            link.ifname = name;
        }
    });
    Ok(())
}

/// The interfaces in the calling thread's namespace.
fn interface_names() -> Vec<String> {
    let Ok(interfaces) = nix::net::if_::if_nameindex() else { return Vec::new() };
    interfaces.iter().map(|interface| interface.name().to_string_lossy().into_owned()).collect()
}

/// Allocates those of a sandbox's endpoints that have no network yet. This host allocates endpoints on its own networks, and a manager
/// allocates the others. The same change puts a sandbox that is being created into the phase `final_phase`.
pub(crate) async fn allocate(
    host: &WorkerContext,
    id: SandboxId,
    final_phase: Phase,
) -> Result<Allocated, WorkerError> {
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let waiting = || sandbox.links.iter().filter(|link| link.network.is_none());
    let references: Vec<&str> = waiting().map(|link| link.reference.as_str()).collect();
    local::make_host_bridge(host, &references).await?;
    let of_cluster = |link: &&Link| {
        host.sandboxes.store.read(|contents| find_network(&contents.networks, &link.reference).is_none())
    };
    let request = |link: &Link| {
        let existed = host.sandboxes.store.read(|contents| contents.existed(&sandbox, link));
        let readiness = v1::Readiness::from(host.readiness.of(id)).into();
        v1::NewEndpoint { existed, readiness, ..endpoint_request(&sandbox, link) }
    };
    let requests: Vec<v1::NewEndpoint> = waiting().filter(of_cluster).map(request).collect();
    let (endpoints, revision) = create_endpoints(host, id, &requests).await?;
    host.sandboxes.lost.note(&endpoints);
    host.cluster.unassigned.note(&endpoints, revision);
    let (result, change) = host.sandboxes.store.change(|contents| {
        allocate_local(contents, id)?;
        let Some(sandbox) = contents.sandboxes.get_mut(&id) else { return Ok(()) };
        for endpoint in &endpoints {
            let link = sandbox.links.iter_mut().find(|link| link.endpoint == endpoint.id);
            if let Some(link) = link {
                link.network = Some(endpoint.network);
            }
        }
        if sandbox.phase == Phase::Creating {
            sandbox.phase = final_phase;
        }
        Ok::<_, LocalRefusal>(())
    });
    result?;
    Ok(Allocated { revision, change })
}

/// Asks managers for a sandbox's endpoints, in as many requests as that takes. Also returns the revision that has them all.
async fn create_endpoints(
    host: &WorkerContext,
    id: SandboxId,
    requests: &[v1::NewEndpoint],
) -> Result<(Vec<Endpoint>, Revision), WorkerError> {
    let (mut endpoints, mut revision) = (Vec::<Endpoint>::new(), 0);
    for part in requests.chunks(ENDPOINTS_PER_REQUEST) {
        let result = host.cluster.calls.create_endpoints(part.to_vec()).await;
        // A refused request creates nothing. So only links whose endpoints exist are kept, and only those are released later.
        if matches!(result, Err(WorkerError::Refused(_))) {
            let exists = |link: &Link| {
                link.network.is_some() || endpoints.iter().any(|created| created.id == link.endpoint)
            };
            host.sandboxes.store.update(id, |sandbox| sandbox.links.retain(exists));
        }
        let (made, part_revision) = result?;
        endpoints.extend(made);
        revision = revision.max(part_revision);
    }
    Ok((endpoints, revision))
}

pub(super) fn endpoint_request(sandbox: &Sandbox, link: &Link) -> v1::NewEndpoint {
    v1::NewEndpoint {
        id: link.endpoint.to_string(),
        network: link.wanted_network(),
        sandbox: sandbox.id.to_string(),
        name: if link.ports.is_empty() { sandbox.name.to_string() } else { ingress_name(sandbox) },
        ports: link.ports.iter().map(Into::into).collect(),
        is_router: sandbox.origin == Origin::Router,
        aliases: link.aliases.iter().map(ToString::to_string).collect(),
        ip: link.ip.map(|ip| ip.to_string()).unwrap_or_default(),
        second_ip: link.second_ip.map(|ip| ip.to_string()).unwrap_or_default(),
        mac: link.mac.map(|mac| mac.to_string()).unwrap_or_default(),
        existed: false,
        readiness: v1::Readiness::Ready.into(),
        labels: sandbox.labels.as_deref().map(Into::into),
    }
}

/// Sandboxes on different networks or hosts may have the same name, but endpoint names on `ingress` must be unique. So a sandbox's endpoint
/// there gets a name that contains the sandbox's id, and the sandbox's own name as an alias.
fn ingress_name(sandbox: &Sandbox) -> String {
    /// Leaves room for the id within the 63 characters of a DNS label.
    const MAX_NAME_CHARACTERS: usize = 50;
    let name: String = sandbox.name.as_str().chars().take(MAX_NAME_CHARACTERS).collect();
    format!("{name}-{}", sandbox.id.short())
}

/// Waits until the assignment has reached the revision in a manager's response.
pub(crate) async fn await_revision(host: &WorkerContext, revision: Revision) -> Result<(), WorkerError> {
    if revision == 0 || host.cluster.assignments.reached(revision, ASSIGNMENT_WAIT).await {
        return Ok(());
    }
    Err(WorkerError::Unavailable(missing_revision(revision, &host.cluster.managers.no_session_reason())))
}

/// `no_session_reason` says why there is no session; it is empty while there is one.
fn missing_revision(revision: Revision, no_session_reason: &str) -> String {
    let why = match no_session_reason {
        "" => "the manager of this node's session lags behind the one that allocated them",
        why => why,
    };
    let within = ASSIGNMENT_WAIT.as_secs();
    format!("the addresses are allocated, but no manager sent revision {revision} within {within} s: {why}")
}

#[cfg(test)]
#[test]
fn missing_revision_error_always_has_a_reason() {
    for trouble in ["", "nobody answers"] {
        let said = missing_revision(7, trouble);
        assert!(said.contains("revision 7") && !said.trim_end().ends_with(':'), "{said}");
    }
}

/// Removes an endpoint from a sandbox, if it is there, and marks it as to be released.
pub(crate) fn unlink(host: &WorkerContext, id: SandboxId, endpoint: EndpointId) {
    host.sandboxes.store.change(|contents| {
        let Some(sandbox) = contents.sandboxes.get_mut(&id) else { return };
        let found = sandbox.links.iter().position(|link| link.endpoint == endpoint);
        let Some(link) = found.map(|at| sandbox.links.remove(at)) else { return };
        let owner = sandbox.owner.clone();
        contents.release(&owner, &[link]);
    });
}
