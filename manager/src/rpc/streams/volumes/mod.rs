//! Serves the clients' requests about the data of local volumes.

mod archives;
mod moves;
mod node;
mod remove;
mod sizes;

pub use node::NodeVolume;
pub(super) use node::{Presence, unless_idle};
pub use sizes::add_sizes;

use crate::access::Authorized;
use crate::consensus::NotFresh;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use std::collections::BTreeMap;
use swarm_identity::random;
use swarm_model::{NodeId, Purpose, VOLUME_MOVES_LEVEL, Volume};
use swarm_proto::stream::Stream;
use swarm_proto::v1::{self, volume_request::Action};
use swarm_state::{Command, Refusal, State};
use tonic::Status;

/// The arguments that all actions of a `VolumeRequest` share.
#[derive(Clone, Copy)]
struct VolumeCall<'a> {
    ctx: &'a ManagerContext,
    permit: &'a Authorized<()>,
    name: &'a str,
    /// As the client has typed it; may be empty.
    node: &'a str,
    /// There is no quorum, so the records may be out of date.
    is_stale: bool,
}

pub(super) async fn serve(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    request: v1::VolumeRequest,
    client: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let is_stale = match ctx.linearizer.barrier().await {
        Ok(()) => false,
        Err(NotFresh::NoLeader) if accepts_stale(&request) => true,
        Err(error) => return Err(error.into()),
    };
    // The barrier may have brought the caller's removal.
    ctx.access.recheck(permit)?;
    if ctx.replica.read(|state| state.feature_level()) < VOLUME_MOVES_LEVEL {
        return Err(Status::failed_precondition(format!(
            "this needs feature level {VOLUME_MOVES_LEVEL}; upgrade all managers"
        )));
    }
    let call = VolumeCall { ctx, permit, name: &request.name, node: &request.node, is_stale };
    match request.action {
        Some(Action::MoveTo(request)) => moves::begin_and_follow(call, request, &client.tx).await,
        Some(Action::CancelMove(_)) => moves::cancel(call).await,
        Some(Action::Export(request)) => archives::export(call, request, &client.tx).await,
        Some(Action::Import(request)) => archives::import(call, request, client).await,
        Some(Action::Remove(request)) => remove::remove(call, request, &client.tx).await,
        None => Err(Status::unimplemented("this manager does not support the request; upgrade it")),
    }?;
    Ok(v1::StreamEnd { is_stale, ..v1::StreamEnd::default() })
}

/// Only an export changes nothing, so only it can work without a quorum.
pub(super) fn accepts_stale(request: &v1::VolumeRequest) -> bool {
    matches!(&request.action, Some(Action::Export(export)) if export.accepts_stale)
}

pub(super) fn audit_text(v1::VolumeRequest { name, node, action }: &v1::VolumeRequest) -> String {
    let volume = if node.is_empty() { format!("volume {name}") } else { format!("volume {name} on {node}") };
    match action {
        Some(Action::MoveTo(request)) if request.dry_run => {
            format!("check a move of {volume} to {}", request.target)
        }
        Some(Action::MoveTo(request)) => format!("move {volume} to {}", request.target),
        Some(Action::CancelMove(_)) => format!("cancel the move of {volume}"),
        Some(Action::Export(_)) => format!("export {volume}"),
        Some(Action::Import(_)) => format!("import {volume}"),
        Some(Action::Remove(request)) if request.outdated => format!("remove outdated copies of {volume}"),
        Some(Action::Remove(_)) => format!("remove {volume}"),
        None => volume,
    }
}

impl<'a> VolumeCall<'a> {
    /// The node that the client has named, if any.
    fn named_node(self, state: &State) -> Result<Option<NodeId>, Status> {
        (!self.node.is_empty()).then(|| find_node(state, self.node)).transpose()
    }

    /// The named node, or else the only one with a current copy. `flag`: how a client names a node.
    fn holder(self, state: &State, flag: &str) -> Result<NodeId, Status> {
        if let Some(node) = self.named_node(state)? {
            return Ok(node);
        }
        let name = self.name;
        let holders: BTreeMap<NodeId, &str> =
            current_copies(state, name).map(|volume| (volume.node, volume.hostname.as_str())).collect();
        match holders.first_key_value() {
            None if self.is_stale => Err(Status::unavailable(format!(
                "the managers have no quorum, and the last known state has no volume {name:?}; name its node with `{flag}`"
            ))),
            None => Err(refusal(&Refusal::VolumeNotFound(name.into()))),
            Some(_) if holders.len() > 1 => {
                let hosts = holders.values().copied().collect::<Vec<_>>().join(", ");
                Err(Status::not_found(format!(
                    "several nodes have a volume {name:?} ({hosts}); choose one with `{flag}`"
                )))
            }
            Some((node, _)) if state.has_member(*node) => Ok(*node),
            Some((_, host)) => Err(Status::failed_precondition(format!(
                "volume {name:?} is on {host}, which is no longer a member; if the host has rejoined, run `swarmctl volume adopt NODE`; \
                 to restore a backup, `swarmctl volume restore --node NODE {name}`; \
                 to use an export, `swarmctl volume import --node NODE {name} FILE`; to give up the data, `swarmctl volume forget {name}`"
            ))),
        }
    }

    fn on(self, node: NodeId) -> NodeVolume<'a> {
        NodeVolume { ctx: self.ctx, node, name: self.name }
    }

    /// Returns once this manager has applied the command.
    async fn write(self, command: Command) -> Result<(), Status> {
        let permit = self.permit.clone().map(|()| command);
        let done = self.ctx.proposer.propose(permit, random::new_id()).await?;
        self.ctx.linearizer.applied_here(done.index).await.map_err(|e| Status::unavailable(e.to_string()))?;
        Ok(())
    }
}

/// The records of a volume, including those of global services.
fn current_copies<'s>(state: &'s State, name: &'s str) -> impl Iterator<Item = &'s Volume> {
    state.volumes_named(name).chain(state.global_volumes().filter(move |volume| volume.name == name))
}

/// A host that has rejoined shares its hostname with its old record, so a hostname means the member.
pub(super) fn find_node(state: &State, reference: &str) -> Result<NodeId, Status> {
    let named = state
        .nodes()
        .filter(|node| node.hostname.eq_ignore_ascii_case(reference) && state.has_member(node.id));
    match named.collect::<Vec<_>>().as_slice() {
        [node] => Ok(node.id),
        _ => state.resolve_node(reference, Purpose::Change).map(|node| node.id).map_err(|e| refusal(&e)),
    }
}

fn with_help(status: &Status, help: &str) -> Status {
    Status::new(status.code(), format!("{}; {help}", status.message()))
}
