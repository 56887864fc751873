//! Creates sandboxes: a record, addresses from a manager, a namespace, interfaces and DNS. If a step fails, the earlier ones are undone.
//!
//! The worker chooses the ids of new endpoints, and lists them in memory before it asks a manager. The ids are on disk before the caller
//! gets its answer. After a crash before that, managers may have an endpoint that the worker does not know. The managers release it if the
//! worker does not report it when it registers. If it is assigned to the worker later, the worker releases it. So no address is lost, a repeated
//! request refers to the same endpoint, and an attach waits for the disk only once.
//!
//! The replicated state does not say whether an endpoint's interface exists: that would double the writes of every attach. Only the worker
//! knows that, and it answers `attach` when the interfaces on its host are ready.

use super::end::remove_without_waiting;
use super::files::write_files;
use super::links::{Allocated, allocate, avoid_taken_ifnames, await_revision, pick_ifnames};
use super::publish::{check_other_sandboxes, check_ports_free, check_reachable_from_host};
use super::request::WantedEndpoint;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::live::Live;
use crate::store::{Link, Origin, Phase, Sandbox, find_network};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{DnsName, EndpointId, NetworkLabels, Publication, SandboxId};
use swarm_netns::{NetNs, Process};
use swarm_os::now_ms;
use swarm_overlay::gateway;

/// How long the creation of a sandbox waits until an ended sandbox of the same name is removed.
const NAME_WAIT: Duration = Duration::from_secs(2);

/// A sandbox that is to be created.
pub(crate) struct NewSandbox {
    pub(crate) id: SandboxId,
    pub(crate) name: DnsName,
    pub(crate) origin: Origin,
    pub(crate) hostname: String,
    pub(crate) command: Vec<String>,
    pub(crate) wanted: Vec<WantedEndpoint>,
    /// Ports published on this host only.
    pub(crate) ports: Vec<Publication>,
    /// The namespace to use; `None`: a new one is made.
    pub(crate) netns: Option<NetNs>,
    pub(crate) owner: String,
    pub(crate) labels: Option<Arc<NetworkLabels>>,
}

/// Creates a sandbox and brings it to the phase `final_phase`. On an error nothing is left.
///
/// The phase is written to disk together with the sandbox's networks, while the kernel is being changed. If the daemon crashes before that
/// write, the sandbox is not on disk, or it is there as unfinished because another change was written. The next start then removes what was
/// made for the sandbox, and the endpoints are released because no node reports them. If the daemon crashes after the write, the sandbox is
/// Running, and the next start programs its interfaces.
pub(crate) async fn create_sandbox(
    host: &Arc<WorkerContext>,
    new_sandbox: NewSandbox,
    final_phase: Phase,
) -> Result<(), WorkerError> {
    let (id, wanted) = (new_sandbox.id, new_sandbox.wanted.clone());
    wait_until_name_is_free(host, &new_sandbox.name).await;
    let _permit = host.sandboxes.start_permit().await?;
    let given = new_sandbox.netns.clone().map(|netns| claim(host, id, netns)).transpose()?;
    let requested_endpoints = reserve(host, new_sandbox).inspect_err(|_| host.sandboxes.live.remove(id))?;
    let creating = async {
        check_ports_free(host, id).await?;
        let allocating = async {
            avoid_taken_ifnames(host, id, &wanted, given.as_ref().map(|live| &live.netns)).await?;
            allocate(host, id, final_phase).await
        };
        let (live, allocated) = tokio::join!(prepare_netns(host, id, given.clone()), allocating);
        let (live, allocated) = (live?, allocated?);
        finish(host, id, &live, &allocated).await
    };
    let Err(e) = creating.await else { return Ok(()) };
    remove_without_waiting(host, id).await;
    // If the sandbox was removed while a manager was asked, its endpoints were released before they existed. Release them again.
    // A refused request has created no endpoints, so it needs no second release.
    if !matches!(e, WorkerError::Refused(_)) {
        host.sandboxes.store.change(|contents| contents.releasing.extend(requested_endpoints));
    }
    Err(e)
}

/// Makes a namespace if none is given, and gives it a name in swarmd's run directory. In a given namespace, the DNS server is started at the same
/// time. In a new one, it is started later, while the interfaces are made.
async fn prepare_netns(
    host: &Arc<WorkerContext>,
    id: SandboxId,
    given: Option<Arc<Live>>,
) -> Result<Arc<Live>, WorkerError> {
    let Some(live) = given else { return claim(host, id, name_netns(host, id, None).await?) };
    let naming = name_netns(host, id, Some(live.netns.clone()));
    // The sandbox works without DNS too. A failure is reported and retried.
    let (netns, _) = tokio::join!(naming, live.serve_names(&host.tasks));
    netns.map(|_| live)
}

/// Does the steps that need the sandbox's addresses. If the phase is Running, waits until it is on disk, because the caller may rely on the
/// sandbox after a restart. Other phases need not be on disk, because a restart removes the sandbox anyway.
async fn finish(
    host: &Arc<WorkerContext>,
    id: SandboxId,
    live: &Live,
    allocated: &Allocated,
) -> Result<(), WorkerError> {
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    live.names.set_networks(sandbox.networks());
    await_revision(host, allocated.revision).await?;
    check_reachable_from_host(host, &sandbox)?;
    let program = async { if sandbox.links.is_empty() { Ok(()) } else { host.program(id).await } };
    let saved = async {
        match sandbox.phase {
            Phase::Running(_) => host.sandboxes.store.saved(allocated.change).await,
            Phase::Creating | Phase::Ready | Phase::Removing => Ok(()),
        }
    };
    let names = async {
        match sandbox.origin {
            Origin::Run | Origin::Host => live.serve_names(&host.tasks).await,
            Origin::Path(_) | Origin::Process(_) | Origin::Handle => {
                live.serve_runtime(&sandbox, &host.tasks).await;
                Ok(())
            }
            Origin::Tap | Origin::Engine(_) | Origin::Router => Ok(()),
        }
    };
    let files = async {
        let _busy = live.busy.lock().await;
        match host.sandboxes.store.get(id) {
            Some(latest) if latest.phase.is_desired() => write_files(host, &latest).await,
            Some(_) | None => Err(WorkerError::sandbox_ended()),
        }
    };
    let (programmed, saved, named, written) = tokio::join!(program, saved, names, files);
    programmed.and(saved).and(named).and(written)?;
    host.served.delivered().await;
    let still_exists = host.sandboxes.store.get(id).is_some_and(|latest| latest.phase.is_desired());
    if still_exists { Ok(()) } else { Err(WorkerError::sandbox_ended()) }
}

/// Waits until a sandbox of this name that has ended is removed. Without this, a caller who has just seen a command end could not use its
/// name again.
async fn wait_until_name_is_free(host: &WorkerContext, name: &DnsName) {
    let ending =
        || host.sandboxes.store.read(|c| c.sandboxes.values().any(|s| s.name == *name && has_ended(s)));
    let mut changes = host.sandboxes.store.watch();
    // If it is still there after the timeout, `reserve` refuses the name.
    let _ = tokio::time::timeout(NAME_WAIT, changes.wait_for(|_| !ending())).await;
}

fn has_ended(sandbox: &Sandbox) -> bool {
    match sandbox.phase {
        Phase::Removing => true,
        Phase::Running(_) => sandbox.process().is_some_and(|process| Process::reopen(process).is_err()),
        Phase::Creating | Phase::Ready => false,
    }
}

fn claim(host: &WorkerContext, id: SandboxId, netns: NetNs) -> Result<Arc<Live>, WorkerError> {
    host.sandboxes.live.claim(id, netns).map_err(|other| {
        WorkerError::Exists(format!("this network namespace is being used by sandbox \"{}\"", other.short()))
    })
}

/// Adds the sandbox to the list. Returns the endpoints that a manager will be asked for. The interfaces are named as in an empty namespace
/// for now.
fn reserve(host: &WorkerContext, new_sandbox: NewSandbox) -> Result<Vec<EndpointId>, WorkerError> {
    let ifnames = pick_ifnames(&new_sandbox.wanted, &[])?;
    let gateway_net = host.kernel.facts.facts.borrow().gateway_cidr;
    host.sandboxes.store.note(|contents| {
        if let Some(other) = contents.sandboxes.values().find(|other| other.name == new_sandbox.name) {
            return Err(WorkerError::Exists(format!(
                "the name \"{}\" is taken on this host by sandbox {}; choose another name, or remove that sandbox first",
                new_sandbox.name,
                other.id.short()
            )));
        }
        let used = contents.sandboxes.values().filter_map(|other| other.gateway).collect();
        let address: Option<Ipv4Addr> =
            gateway_net.and_then(|net| gateway::choose(net, new_sandbox.id, &used));
        let links = new_sandbox.wanted.into_iter().zip(ifnames);
        let links: Vec<Link> = links.map(|(wanted, ifname)| Link::new(wanted, ifname)).collect();
        let of_cluster = |link: &&Link| find_network(&contents.networks, &link.reference).is_none();
        let requested_endpoints = links.iter().filter(of_cluster).map(|link| link.endpoint).collect();
        let sandbox = Sandbox {
            id: new_sandbox.id,
            name: new_sandbox.name,
            origin: new_sandbox.origin,
            phase: Phase::Creating,
            hostname: new_sandbox.hostname,
            command: new_sandbox.command,
            created_ms: now_ms(),
            gateway: address,
            links,
            ports: new_sandbox.ports,
            owner: new_sandbox.owner,
            labels: new_sandbox.labels,
        };
        check_other_sandboxes(contents, &sandbox)?;
        contents.sandboxes.insert(sandbox.id, sandbox);
        Ok(requested_endpoints)
    })
}

/// Creates a namespace, or mounts the existing one in swarmd's run directory.
async fn name_netns(host: &WorkerContext, id: SandboxId, given: Option<NetNs>) -> Result<NetNs, WorkerError> {
    let path = host.config.netns_of(id);
    let make = move || match given {
        None => NetNs::create(&path),
        Some(netns) => netns.bind_at(&path).map(|()| netns),
    };
    let made = tokio::task::spawn_blocking(make).await;
    Ok(made.map_err(|e| WorkerError::Internal(e.to_string()))??)
}
