//! Gives a node the volumes of former nodes, after checking that its engine has them.

use super::holders::{Holder, holders, ids, matching};
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::node_requests::{AskFailed, ask};
use crate::rpc::{ManagerContext, request_id};
use std::collections::BTreeSet;
use swarm_identity::random;
use swarm_model::{Node, NodeState};
use swarm_proto::v1::{self, answer, question};
use swarm_state::{Command, ReassignVolumes, Reply, State, Verb};
use tonic::{Code, Status};

/// How long the node's engine may take to list its volumes.
const ENGINE_DEADLINE_MS: u64 = 10_000;

/// The caller must have waited for current records.
pub async fn adopt(
    ctx: &ManagerContext,
    permit: Authorized<v1::AdoptVolumesRequest>,
    object: &AuditObject,
) -> Result<v1::AdoptVolumesResponse, Status> {
    let (permit, params) = permit.split();
    let request = request_id(&params.request_id)?;
    let target = ctx.replica.read(|state| find_target(state, &params.node).cloned())?;
    object.set(&target.hostname, target.id.as_str());
    let hostname = target.hostname.clone();
    if let Some(Reply::Volumes(names)) =
        ctx.replica.read(|state| state.answered(&request, Verb::ReassignVolumes))
    {
        return Ok(v1::AdoptVolumesResponse { hostname, names, warnings: Vec::new() });
    }
    let sources = find_sources(ctx.replica.read(holders), &target, &params.from)?;
    let mut warnings = check_engine(ctx, &target, &sources).await?;
    ctx.replica.read(|state| {
        let adopted = state
            .outdated_copies()
            .filter(|copy| copy.node == target.id && sources.iter().any(|source| source.holds(&copy.name)));
        warnings.extend(adopted.map(|copy| {
            format!(
                "volume {:?} on {hostname} was outdated: it lacks the changes since it was moved",
                copy.name
            )
        }));
    });
    let mut names = BTreeSet::new();
    for (index, source) in sources.iter().enumerate() {
        // The last command has the request's ID, so that a repeated request finishes an interrupted one.
        let request = if index + 1 == sources.len() { request } else { random::new_id() };
        let command = Command::ReassignVolumes(ReassignVolumes { from: source.id, to: target.id });
        match ctx.proposer.propose(permit.clone().map(|()| command), request).await?.reply {
            Reply::Volumes(adopted) => names.extend(adopted),
            other => return Err(unexpected(&other)),
        }
    }
    Ok(v1::AdoptVolumesResponse { hostname, names: names.into_iter().collect(), warnings })
}

fn find_target<'s>(state: &'s State, reference: &str) -> Result<&'s Node, Status> {
    let node = state.resolve_successor(reference).map_err(|e| refusal(&e))?;
    if node.status.state != NodeState::Ready {
        return Err(Status::failed_precondition(format!(
            "node {:?} is {}, and only a ready node can adopt volumes; start swarmd on that host, or join it again",
            node.hostname,
            node.status.state.as_str()
        )));
    }
    Ok(node)
}

/// The former nodes whose volumes `target` gets. `from`: empty for those with the target's hostname.
fn find_sources(mut holders: Vec<Holder>, target: &Node, from: &str) -> Result<Vec<Holder>, Status> {
    holders.retain(|holder| holder.id != target.id);
    let reference = if from.is_empty() { &target.hostname } else { from };
    let sources = matching(holders, reference)?;
    if sources.is_empty() {
        return Err(Status::not_found(format!(
            "no former node {reference:?} holds volumes; pass `--from` with a node that `swarmctl volume ls` shows"
        )));
    }
    sources.iter().try_for_each(check_has_left)?;
    for volume in sources.iter().flat_map(|source| &source.volumes) {
        let owners: Vec<&Holder> = sources.iter().filter(|source| source.holds(&volume.name)).collect();
        if owners.len() > 1 {
            let message = format!("several former nodes {reference:?} hold volume {:?}", volume.name);
            let help = format!("pass one of these IDs to `--from`: {}", ids(owners));
            return Err(Status::failed_precondition(format!("{message}; {help}")));
        }
    }
    Ok(sources)
}

fn check_has_left(source: &Holder) -> Result<(), Status> {
    // Only a node that is still a member has a state.
    let Some(state) = source.state else { return Ok(()) };
    let (hostname, id) = (&source.hostname, source.id);
    let help = match state {
        NodeState::Ready => "only volumes of a node that has left or was removed can be adopted".to_owned(),
        _ => format!("if it is gone permanently, remove it first: `swarmctl node rm {id}`"),
    };
    let message =
        format!("node {hostname:?} ({id}) is still a member of the cluster, and is {}", state.as_str());
    Err(Status::failed_precondition(format!("{message}; {help}")))
}

/// The name under which a task on `node` mounts a recorded volume. `None` if only the node can fill in its placeholders.
fn name_on(node: &Node, recorded: &str) -> Option<String> {
    let name =
        recorded.replace("{{.Node.Hostname}}", &node.hostname).replace("{{.Node.ID}}", node.id.as_str());
    (!name.contains("{{")).then_some(name)
}

/// Fails if the target's engine lacks a volume with data, or if a former task still uses one: the next task would start on an empty
/// volume, or beside another writer. Returns warnings about volumes that cannot be checked.
async fn check_engine(
    ctx: &ManagerContext,
    target: &Node,
    sources: &[Holder],
) -> Result<Vec<String>, Status> {
    let host = &target.hostname;
    let volumes = || sources.iter().flat_map(|source| &source.volumes).filter(|volume| volume.has_data);
    let names: BTreeSet<String> = volumes().filter_map(|volume| name_on(target, &volume.name)).collect();
    let kind = Some(question::Kind::FindVolumes(v1::FindVolumes { names: names.into_iter().collect() }));
    let question = v1::Question { number: 0, deadline_ms: ENGINE_DEADLINE_MS, kind };
    let too_old =
        || Ok(vec![format!("{host} runs an older release and cannot confirm that it has these volumes")]);
    let v1::FoundVolumes { names: found_names, leftovers, .. } = match ask(ctx, target.id, question).await {
        Ok(answer::Kind::FoundVolumes(found)) => found,
        Ok(_) => return Err(Status::internal(format!("{host} responded to a different request"))),
        Err(AskFailed::TooOld { .. }) => return too_old(),
        Err(AskFailed::Refused(status)) if status.code() == Code::Unimplemented => return too_old(),
        Err(failed) => {
            return Err(Status::unavailable(format!("cannot check the volumes on {host}: {failed}")));
        }
    };
    if !leftovers.is_empty() {
        let message = format!("containers of a former node still use the volumes on {host}");
        let help = format!("run `docker rm -f {}` on {host}, and try again", leftovers.join(" "));
        return Err(Status::failed_precondition(format!("{message}; {help}")));
    }
    let found = BTreeSet::from_iter(found_names);
    let mut warnings = BTreeSet::new();
    for volume in volumes() {
        match name_on(target, &volume.name) {
            Some(name) if found.contains(&name) => {}
            Some(name) => {
                let message = format!("the Docker engine on {host} has no volume {name:?}");
                let help = format!(
                    "restore the volume there and try again; to start without its data, run `swarmctl volume forget {} --node {}`",
                    volume.name, volume.node
                );
                return Err(Status::failed_precondition(format!("{message}; {help}")));
            }
            None => {
                warnings.insert(format!(
                    "cannot confirm that {host} has volume {:?}, because its name is a template",
                    volume.name
                ));
            }
        }
    }
    Ok(warnings.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node_id, worker};
    use swarm_model::Purpose;
    use swarm_model::Volume;

    fn holder(number: u8, hostname: &str, state: Option<NodeState>, name: &str) -> Holder {
        let (id, hostname) = (node_id(number), hostname.to_owned());
        let volume = Volume {
            service: "db".parse().unwrap(),
            slot: number.into(),
            name: name.to_owned(),
            node: id,
            hostname: hostname.clone(),
            has_data: true,
            hidden_by: None,
            scaled_down: None,
            stack: None,
        };
        Holder { id, hostname, state, volumes: vec![volume] }
    }

    /// The IDs of the nodes whose volumes h2 would adopt.
    fn sources(holders: &[Holder], from: &str) -> Result<String, String> {
        let found = find_sources(holders.to_vec(), &worker(2, NodeState::Ready), from);
        found.map(|found| ids(&found)).map_err(|status| status.message().to_owned())
    }

    #[test]
    fn former_nodes_with_the_same_hostname_are_adopted() {
        let own = holder(2, "h2", Some(NodeState::Ready), "c");
        let holders =
            [holder(5, "h2", None, "a"), holder(6, "H2", None, "b"), holder(7, "h7", None, "a"), own];
        assert_eq!(sources(&holders, ""), Ok(ids(&holders[..2])));
        assert_eq!(sources(&holders, "h7"), Ok(node_id(7).to_string()));
        assert!(sources(&holders[2..], "").unwrap_err().starts_with("no former node \"h2\""));
    }

    #[test]
    fn node_that_is_only_down_must_be_removed_first() {
        let error = sources(&[holder(5, "h2", Some(NodeState::Down), "a")], "").unwrap_err();
        assert!(error.contains(&format!("`swarmctl node rm {}`", node_id(5))), "{error}");
    }

    #[test]
    #[expect(clippy::string_slice, reason = "the text is ASCII")]
    fn volume_on_two_former_nodes_needs_an_id() {
        let (holders, id) =
            ([holder(5, "h2", None, "a"), holder(6, "h2", None, "a")], node_id(6).to_string());
        assert!(sources(&holders, "").unwrap_err().ends_with(&ids(&holders)));
        assert_eq!(sources(&holders, &id[..Purpose::MIN_PREFIX]), Ok(id.clone()));
        assert!(sources(&holders, &id[..3]).unwrap_err().contains("too short"));
    }

    #[test]
    fn node_placeholders_are_filled_in_for_the_new_node() {
        let node = worker(2, NodeState::Ready);
        assert_eq!(name_on(&node, "{{.Node.Hostname}}-{{.Node.ID}}"), Some(format!("h2-{}", node.id)));
        assert_eq!(name_on(&node, "{{db: .Service.Labels.v}}"), None);
    }
}
