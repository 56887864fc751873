//! Creates sandboxes for a command, in two steps: before and after the caller has started it.
//!
//! `swarmctl run` is the parent of the command, not the daemon (see `cli/src/verbs/sandbox/run.rs`). The daemon makes the namespace,
//! watches the process by a pidfd, and releases the endpoints when the process exits.

use super::create::{NewSandbox, create_sandbox};
use super::end::remove_without_waiting;
use super::publish::split_publications;
use super::show::view;
use super::watch::watch_process;
use super::{command, labels, request};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Origin, Phase, Sandbox};
use std::io;
use std::sync::Arc;
use swarm_model::SandboxId;
use swarm_netns::{NetNs, NsError, Process};
use swarm_proto::v1;

/// The first step: makes everything that the command needs.
pub(crate) async fn prepare(
    host: &Arc<WorkerContext>,
    create: v1::RunCreate,
) -> Result<SandboxId, WorkerError> {
    let id: SandboxId = swarm_identity::random::new_id();
    let name = if create.name.is_empty() { id.short() } else { &create.name };
    let name = request::name(name)?;
    let on_host_network = request::is_host(&create.attachments)?;
    // The hostname defaults to the name. On the host's network it stays empty instead, so the command keeps the host's.
    let uses_name = create.hostname.is_empty() && !on_host_network;
    let hostname = if uses_name { name.to_string() } else { create.hostname };
    if !hostname.is_empty() {
        request::check_hostname(&hostname)?;
    }
    if on_host_network && !create.publish.is_empty() {
        return Err(WorkerError::Invalid(
            "every port is already reachable on the host network; remove `--publish`".into(),
        ));
    }
    let mut wanted = if on_host_network { Vec::new() } else { request::wanted(create.attachments)? };
    let ports = split_publications(create.publish, &name, &mut wanted)?;
    let new_sandbox = NewSandbox {
        id,
        name,
        origin: if on_host_network { Origin::Host } else { Origin::Run },
        hostname,
        command: create.command,
        labels: labels::requested(host, create.labels.as_ref(), &wanted)?,
        wanted,
        ports,
        netns: on_host_network.then(NetNs::current).transpose()?,
        owner: String::new(),
    };
    let (files, command) = (host.config.files_of(id), new_sandbox.command.clone());
    create_sandbox(host, new_sandbox, Phase::Ready).await?;
    let saved = tokio::task::spawn_blocking(move || command::save(&files, &command)).await;
    if let Err(e) = saved.unwrap_or_else(|e| Err(io::Error::other(e))) {
        tracing::warn!("the command of sandbox \"{}\" will not be shown after a restart: {e}", id.short());
    }
    Ok(id)
}

/// The second step: the command runs as `pid`. If it has ended already, the sandbox is removed, and that is not an error.
pub(crate) async fn started(
    host: &Arc<WorkerContext>,
    id: SandboxId,
    pid: i32,
) -> Result<v1::Sandbox, WorkerError> {
    let live = host.sandboxes.live.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let process = match Process::open(pid) {
        Ok(process) => process,
        Err(NsError::NoSuchProcess { .. }) => return ended_already(host, id).await,
        Err(e) => return Err(e.into()),
    };
    // The process must be in the sandbox's namespace. Otherwise anybody with access to the local socket could have any process killed
    // together with the sandbox.
    match NetNs::of_pid(pid) {
        Ok(netns) if netns.id() == live.netns.id() => {}
        Ok(_) => {
            return Err(WorkerError::Invalid(format!(
                "process {pid} is not in the sandbox's network namespace"
            )));
        }
        Err(_) => return ended_already(host, id).await,
    }
    store_phase(host, id, Phase::Running(Some(process.id().into()))).await?;
    watch_process(host, id, process);
    view(host, id).ok_or_else(WorkerError::sandbox_ended)
}

/// Stores the new phase and waits until it is on disk: after a restart the phase decides which sandboxes are kept.
async fn store_phase(host: &Arc<WorkerContext>, id: SandboxId, phase: Phase) -> Result<(), WorkerError> {
    let advance = |sandbox: &mut Sandbox| match sandbox.phase {
        Phase::Removing => false,
        Phase::Creating | Phase::Ready | Phase::Running(_) => {
            sandbox.phase = phase;
            true
        }
    };
    let (advanced, change) = host.sandboxes.store.update(id, advance);
    if advanced != Some(true) {
        return Err(WorkerError::sandbox_ended());
    }
    if let Err(e) = host.sandboxes.store.saved(change).await {
        remove_without_waiting(host, id).await;
        return Err(e);
    }
    Ok(())
}

async fn ended_already(host: &Arc<WorkerContext>, id: SandboxId) -> Result<v1::Sandbox, WorkerError> {
    let view = view(host, id).ok_or_else(WorkerError::sandbox_ended)?;
    remove_without_waiting(host, id).await;
    Ok(v1::Sandbox { state: v1::SandboxState::Exited.into(), ..view })
}
