//! Attaches namespaces that somebody else has made, and virtual machines, which have a tap device instead.

use super::connect::connect_wanted;
use super::create::{NewSandbox, create_sandbox};
use super::end::{end, remove_without_waiting};
use super::labels;
use super::links::RELEASE_WAIT;
use super::podman::serve_podman_names;
use super::publish::{check_already_published, split_publications};
use super::request::{self, WantedEndpoint};
use super::virtual_machine;
use super::watch::{is_netns_at, watch_process};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Origin, Phase, Sandbox, find_network};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::{DnsName, SandboxId};
use swarm_netns::{NetNs, Process};
use swarm_proto::v1;

/// Taps are made in the daemon's own namespace.
pub(super) const OWN_NETNS: &str = "/proc/thread-self/ns/net";

/// Attaches a namespace that somebody else has made.
pub(crate) async fn attach(
    host: Arc<WorkerContext>,
    request: v1::AttachRequest,
) -> Result<SandboxId, WorkerError> {
    if !request.tap.is_empty() {
        return attach_tap(&host, request).await;
    }
    let attachment = request.attachment.clone().unwrap_or_default();
    request::refuse_unconnectable(&attachment.network)?;
    let wanted = WantedEndpoint::try_from(attachment)?;
    let name = request::name(&request.name)?;
    let (netns, origin) = open_requested_netns(&host, &request)?;
    if let Some(existing) = sandbox_using(&host, &netns) {
        check_already_published(request.publish, &existing)?;
        // Earlier releases derived other names from a runtime's container id, so the same owner is enough.
        let is_same = existing.name == name || (!request.owner.is_empty() && existing.owner == request.owner);
        if is_same {
            if request.labels.is_some()
                && swarm_proto::network_labels(request.labels.as_ref())? != existing.labels
            {
                return Err(WorkerError::Exists(format!(
                    "sandbox \"{}\" is attached with other labels; detach it first",
                    existing.name
                )));
            }
            connect_wanted(host, existing.id, wanted).await?;
            return Ok(existing.id);
        }
        return Err(WorkerError::Exists(format!(
            "this namespace is already attached as sandbox \"{0}\"; use `swarmctl network connect {1} {0}`",
            existing.name, wanted.network
        )));
    }
    end_if_replaced(&host, &name, &request.owner).await;
    let mut wanted = vec![wanted];
    let labels = labels::requested(&host, request.labels.as_ref(), &wanted)?;
    let ports = split_publications(request.publish, &name, &mut wanted)?;
    let new_sandbox = NewSandbox {
        id: swarm_identity::random::new_id(),
        hostname: name.to_string(),
        name,
        origin,
        command: Vec::new(),
        wanted,
        ports,
        netns: Some(netns),
        labels,
        owner: request::owner(request.owner)?,
    };
    let id = new_sandbox.id;
    create_sandbox(&host, new_sandbox, Phase::Running(None)).await?;
    serve_podman_names(&host, id);
    let Some(process) = host.sandboxes.store.get(id).and_then(|sandbox| sandbox.process()) else {
        return Ok(id);
    };
    match Process::reopen(process) {
        Ok(process) => {
            watch_process(&host, id, process);
            Ok(id)
        }
        // The process exited while it was being attached.
        Err(e) => {
            remove_without_waiting(&host, id).await;
            Err(e.into())
        }
    }
}

/// Ends the sandbox of this name if its namespace is gone, or another one has its path now. The periodic check would notice that too late for a
/// script that recreates its namespace and attaches it at once.
///
/// Also ends it if its `owner` comes with another namespace: the container has started again, and its runtime has crashed before it could
/// remove the old one.
async fn end_if_replaced(host: &Arc<WorkerContext>, name: &DnsName, owner: &str) {
    let named = |sandbox: &&Sandbox| sandbox.name == *name;
    let existing = host.sandboxes.store.read(|contents| contents.sandboxes.values().find(named).cloned());
    let Some(existing) = existing else { return };
    let is_netns_gone = match &existing.origin {
        Origin::Path(path) => {
            !host.sandboxes.live.get(existing.id).is_some_and(|live| is_netns_at(path, live.netns.id()))
        }
        _ => false,
    };
    let has_same_owner = !owner.is_empty() && existing.owner == owner;
    if is_netns_gone || has_same_owner {
        let endpoints = end(host, existing.id).await;
        // The name stays taken on the network until the managers have released the endpoints.
        host.sandboxes.released(&endpoints, RELEASE_WAIT).await;
    }
}

/// Opens the namespace that a request names. Also returns the sandbox's origin, which decides what ends the sandbox.
fn open_requested_netns(
    host: &WorkerContext,
    request: &v1::AttachRequest,
) -> Result<(NetNs, Origin), WorkerError> {
    let path = PathBuf::from(&request.netns);
    // A field that is not set is 0 or empty.
    let (netns, origin) = match (request.pid, request.netns.as_str(), request.netns_fd.as_str()) {
        (0, "", "") => {
            return Err(WorkerError::Invalid(
                "no network namespace specified; use `--netns PATH` or `--pid PID`".into(),
            ));
        }
        (0, _, "") => (NetNs::open(&path)?, Origin::Path(path)),
        (0, _, handle) => {
            // The caller's path may show another namespace to the daemon, or none. Then the open file is all that is known.
            let netns = NetNs::open(Path::new(handle))?;
            let origin = if is_netns_at(&path, netns.id()) { Origin::Path(path) } else { Origin::Handle };
            (netns, origin)
        }
        (pid, "", _) => {
            let process = Process::open(pid)?;
            let netns = NetNs::of_pid(pid)?;
            // The process id may have been reused: check that the process is still the same.
            Process::reopen(process.id())?;
            (netns, Origin::Process(process.id().into()))
        }
        (_, _, _) => {
            return Err(WorkerError::Invalid("specify either `--netns` or `--pid`, not both".into()));
        }
    };
    if netns.id() == host.sandboxes.live.own_netns {
        return Err(WorkerError::Precondition(
            "this is the host's own network namespace; create one for the sandbox first, for example with `ip netns add NAME`".into(),
        ));
    }
    Ok((netns, origin))
}

/// The sandbox that uses this namespace already.
fn sandbox_using(host: &WorkerContext, netns: &NetNs) -> Option<Sandbox> {
    let id = host
        .sandboxes
        .live
        .lock()
        .iter()
        .find(|(_, live)| live.netns.id() == netns.id())
        .map(|(id, _)| *id)?;
    host.sandboxes.store.get(id).filter(|sandbox| sandbox.phase.is_desired())
}

/// Attaches a virtual machine. The name of its tap is stored as the interface's name.
async fn attach_tap(host: &Arc<WorkerContext>, request: v1::AttachRequest) -> Result<SandboxId, WorkerError> {
    if !request.netns.is_empty() || request.pid != 0 {
        return Err(WorkerError::Invalid("specify either a network namespace or `--tap`, not both".into()));
    }
    if !request.publish.is_empty() {
        return Err(WorkerError::Precondition(
            "a virtual machine cannot publish ports because it has no interface to its host; remove `--publish`".into(),
        ));
    }
    let attachment = v1::Attachment { ifname: request.tap.clone(), ..request.attachment.unwrap_or_default() };
    request::refuse_unconnectable(&attachment.network)?;
    let wanted = WantedEndpoint::try_from(attachment)?;
    refuse_macvlan(host, &wanted.network)?;
    if nix::net::if_::if_nametoindex(request.tap.as_str()).is_ok() {
        return Err(WorkerError::Exists(format!(
            "interface \"{}\" already exists on this host; choose another name with `--tap`, or remove that interface",
            request.tap
        )));
    }
    let name = request::name(&request.name)?;
    let id: SandboxId = swarm_identity::random::new_id();
    let new_sandbox = NewSandbox {
        id,
        hostname: name.to_string(),
        name,
        origin: Origin::Tap,
        command: Vec::new(),
        labels: labels::requested(host, request.labels.as_ref(), std::slice::from_ref(&wanted))?,
        wanted: vec![wanted],
        ports: Vec::new(),
        netns: Some(NetNs::open(Path::new(OWN_NETNS))?),
        owner: request::owner(request.owner)?,
    };
    create_sandbox(host, new_sandbox, Phase::Running(None)).await?;
    virtual_machine::serve_tap(host, id);
    Ok(id)
}

/// A macvlan network has no bridge that a tap could be connected to.
fn refuse_macvlan(host: &WorkerContext, network: &str) -> Result<(), WorkerError> {
    let parent =
        host.sandboxes.store.read(|contents| find_network(&contents.networks, network)?.parent.clone());
    match parent {
        None => Ok(()),
        Some(parent) => Err(WorkerError::Precondition(format!(
            "network \"{network}\" is macvlan, which does not support taps; create a macvtap on {} for the virtual machine instead",
            parent.ifname
        ))),
    }
}
