//! Looks on the nodes for volumes that a service mounts and that the cluster has no record of, such as those that Compose has created.

use super::locations::{Locations, Origin, Responses, UnknownVolumes, choose_locations, unknown_volumes};
use crate::consensus::ProposeFailed;
use crate::rpc::ManagerContext;
use crate::rpc::api::check::check_command;
use crate::rpc::node_requests::ask;
use futures::future::join_all;
use std::sync::Arc;
use swarm_deployer::StackScope;
use swarm_model::{Node, NodeId, NodeState, RequestId, StoredSpec, stack_name};
use swarm_proto::v1::{self, answer, question};
use swarm_state::{Command, NoteImport, ServiceChange, State};
use tonic::Status;

/// How long an engine may take to respond. The request that changes the service waits for it.
const ENGINE_DEADLINE_MS: u64 = 3_000;

/// The volumes to look for before a command creates or updates a service.
pub struct VolumeSearch {
    spec: StoredSpec,
    names: UnknownVolumes,
}

impl VolumeSearch {
    /// `None` if there is nothing to look for.
    pub fn for_command(state: &State, scope: &StackScope, command: &Command) -> Option<Self> {
        let (spec, before) = match command {
            Command::CreateService(create) => (&create.spec, None),
            Command::UpdateService(update) => match &update.change {
                ServiceChange::To(spec) => (&**spec, state.service(&update.service)),
                ServiceChange::Back => return None,
            },
            _ => return None,
        };
        let names = unknown_volumes(state, scope, spec, before.map(|service| &*service.spec));
        if names.is_empty() {
            return None;
        }
        Some(Self { spec: spec.clone(), names })
    }

    /// A stack owns the volumes that it declares, as if its task had created them.
    fn owner(&self, name: &str) -> Option<Arc<str>> {
        stack_name(&self.spec.labels)
            .filter(|_| self.names.get(name) == Some(&Origin::Declared))
            .map(Arc::from)
    }

    /// Returns the records that are missing, and warnings.
    pub async fn imports(&self, ctx: &ManagerContext) -> Result<(Vec<NoteImport>, Vec<String>), Status> {
        let Locations { nodes, warnings, .. } = self.run(ctx).await?;
        Ok((
            nodes
                .into_iter()
                .map(|(name, node)| NoteImport { stack: self.owner(&name), name, node })
                .collect(),
            warnings,
        ))
    }

    /// Asks all nodes at once. Changes nothing.
    pub async fn run(&self, ctx: &ManagerContext) -> Result<Locations, Status> {
        let nodes: Vec<NodeId> = ctx
            .replica
            .read(|state| state.nodes().filter(|node| may_have_volumes(node)).map(|node| node.id).collect());
        let mut requests = Vec::new();
        for node in &nodes {
            requests.push(find_on(ctx, *node, &self.names));
        }
        let found = join_all(requests).await;
        let responses: Responses = nodes.into_iter().zip(found).collect();
        let mut locations =
            ctx.replica.read(|state| choose_locations(state, &self.spec, &self.names, &responses));
        locations.error.take().map_or(Ok(locations), |error| Err(Status::failed_precondition(error)))
    }
}

/// The engine of a node that is down may be unknown.
fn may_have_volumes(node: &Node) -> bool {
    match node.status.state {
        NodeState::Disconnected => false,
        NodeState::Ready => node.engine.is_some(),
        _ => true,
    }
}

async fn find_on(ctx: &ManagerContext, node: NodeId, names: &UnknownVolumes) -> Option<v1::FoundVolumes> {
    let kind = Some(question::Kind::FindVolumes(v1::FindVolumes { names: names.keys().cloned().collect() }));
    match ask(ctx, node, v1::Question { number: 0, deadline_ms: ENGINE_DEADLINE_MS, kind }).await {
        Ok(answer::Kind::FoundVolumes(found)) => Some(found),
        _ => None,
    }
}

/// Records where the existing volumes of a service are, and returns warnings. Call it before proposing `command`: afterwards, the
/// scheduler may already have chosen another node.
pub async fn record_existing(
    ctx: &ManagerContext,
    scope: &StackScope,
    command: &Command,
    request: RequestId,
) -> Result<Vec<String>, Status> {
    let search = ctx.replica.read(|state| match state.answered(&request, command.verb()) {
        Some(_) => None,
        None => VolumeSearch::for_command(state, scope, command),
    });
    let Some(search) = search else { return Ok(Vec::new()) };
    let (imports, mut warnings) = search.imports(ctx).await?;
    if !imports.is_empty() {
        // The records are written with this manager's permissions, and a rejected command must not leave any behind.
        check_command(ctx, scope, command.clone()).await?;
    }
    warnings.extend(record_imports(ctx, imports).await?);
    Ok(warnings)
}

/// Returns warnings.
pub async fn record_imports(ctx: &ManagerContext, imports: Vec<NoteImport>) -> Result<Vec<String>, Status> {
    let mut warnings = Vec::new();
    for import in imports {
        let name = import.name.clone();
        match ctx.propose_own(Command::NoteImport(import)).await {
            Ok(_) => {}
            Err(ProposeFailed::Refused(reason)) => {
                warnings.push(format!("cannot record which node has volume {name:?}: {reason}"));
            }
            Err(failed) => return Err(failed.into()),
        }
    }
    Ok(warnings)
}
