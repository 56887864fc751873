//! Exports and imports a volume as a tar archive.

use super::node::{receive, unless_idle};
use super::{VolumeCall, current_copies, with_help};
use crate::rpc::failure::refusal;
use crate::rpc::streams::Opener;
use crate::rpc::streams::budget::Holder;
use std::sync::Arc;
use swarm_model::{DnsName, Labels, NodeId, STACK_LABEL};
use swarm_planner::mismatch;
use swarm_proto::stream::{Stream, StreamSender};
use swarm_proto::v1::{self, node_volume_request::Action};
use swarm_state::{Command, NoteImport, State};
use tonic::{Code, Status};

/// The longest name of a directory.
const MAX_NAME_BYTES: usize = 255;

pub(super) async fn export(
    call: VolumeCall<'_>,
    request: v1::ExportVolume,
    client: &StreamSender,
) -> Result<(), Status> {
    let node = call.ctx.replica.read(|state| call.holder(state, "--node"))?;
    if !request.outdated && call.ctx.replica.read(|state| state.is_outdated_copy(node, call.name)) {
        return Err(Status::failed_precondition(format!(
            "volume {:?} on {} is outdated; omit `--node` for the current copy, or pass `--outdated`",
            call.name, call.node
        )));
    }
    if !request.live {
        let help = if call.is_stale {
            "the service cannot be stopped without a quorum, so pass `--live` to accept a copy that may be inconsistent"
        } else {
            "scale the service to 0 first, or pass `--live` to accept a copy that may be inconsistent"
        };
        call.ctx
            .replica
            .read(|state| state.check_volume_unused(node, call.name))
            .map_err(|e| with_help(&refusal(&e), help))?;
    }
    let account = call.ctx.streams.budget.account(Holder::Manager);
    let opener = Opener { account, is_bulk: true, without_quorum: call.is_stale };
    let mut source = call.on(node).open_with(opener, Action::Pack(request)).await?;
    receive::<v1::VolumeLabels>(&mut source).await?;
    while let Some(chunk) = unless_idle(source.rx.data()).await? {
        unless_idle(client.data(chunk)).await?;
    }
    Ok(())
}

pub(super) async fn import(
    call: VolumeCall<'_>,
    request: v1::ImportVolume,
    client: &mut Stream,
) -> Result<(), Status> {
    let import = call.ctx.replica.read(|state| plan_import(state, call, &request.stack))?;
    let hostname = call.ctx.replica.read(|state| state.hostname(import.node));
    let labels: Labels =
        import.stack.iter().map(|stack| (STACK_LABEL.to_owned(), stack.to_string())).collect();
    let unpack = v1::UnpackVolume { replace: request.replace, labels };
    let staged = call.on(import.node).stage(unpack, &mut client.rx, |_| {}).await.map_err(|status| {
        match status.code() {
            Code::AlreadyExists => with_help(&status, "pass `--replace` to delete them"),
            _ => with_help(&status, "nothing was changed"),
        }
    })?;
    let node = import.node;
    call.write(Command::NoteImport(import)).await?;
    let mut warnings = staged.warnings.clone();
    warnings.extend(call.ctx.replica.read(|state| exclusion_warning(state, node, call.name)));
    staged.install().await?;
    client.tx.message(&v1::ChangedVolume { hostname, warnings }).await
}

/// A warning if a service that mounts the volume may not run on its node.
fn exclusion_warning(state: &State, node: NodeId, name: &str) -> Option<String> {
    let (host, mounts) = (state.node(&node)?, state.mounts_on(node));
    let mut users = mounts.iter().filter(|(_, names)| names.iter().any(|mounted| mounted == name));
    let (service, obstacle) =
        users.find_map(|(service, _)| Some((service, mismatch(state, &service.spec, host)?)))?;
    Some(format!(
        "service \"{}\" cannot use the volume yet: {}; change its placement, or move the volume",
        service.spec.name,
        obstacle.describe(&host.hostname)
    ))
}

fn plan_import(state: &State, call: VolumeCall<'_>, stack: &str) -> Result<NoteImport, Status> {
    let name = call.name;
    check_name(name)?;
    if call.node.is_empty() && current_copies(state, name).next().is_none() {
        return Err(Status::not_found(format!(
            "volume {name:?} not found; to create it, choose a node with `--node`"
        )));
    }
    let node = call.holder(state, "--node")?;
    state.check_import(node, name).map_err(|e| refusal(&e))?;
    state
        .check_volume_unused(node, name)
        .map_err(|e| with_help(&refusal(&e), "scale the service to 0 first"))?;
    let given: Option<Arc<str>> = (!stack.is_empty()).then(|| stack.into());
    if given.is_some() {
        stack.parse::<DnsName>().map_err(|e| Status::invalid_argument(e.to_string()))?;
    }
    // An import takes over the records of a node that is no longer a member.
    let record = current_copies(state, name)
        .find(|volume| volume.node == node)
        .or_else(|| state.volumes_named(name).find(|volume| !state.has_member(volume.node)));
    let stack = match record {
        None => given,
        Some(volume) if given.is_none() || given == volume.stack => volume.stack.clone(),
        Some(_) => {
            return Err(Status::failed_precondition(format!(
                "volume {name:?} does not belong to stack {stack:?}"
            )));
        }
    };
    Ok(NoteImport { name: name.to_owned(), node, stack })
}

/// The engine would reject the name only after the whole archive has arrived.
fn check_name(name: &str) -> Result<(), Status> {
    let is_valid = (2..=MAX_NAME_BYTES).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if is_valid {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "{name:?} is not a valid volume name; use 2 to {MAX_NAME_BYTES} letters, digits, '_', '.' or '-', beginning with a letter or digit"
    )))
}
