//! Changes the cluster's settings and replaces its root CA.

use crate::access::Authorized;
use crate::rpc::api::cluster::no_cluster;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::sites::no_edge_node_warning;
use crate::rpc::{ManagerContext, request_id};
use swarm_identity::{RootCa, certificate_alone};
use swarm_model::pem::{certificates, has_private_key};
use swarm_model::{Cluster, HttpSettingsChange, Node, NodeState, SettingsChange};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_state::{Command, Refusal, Reply, RotateRoot, State, Verb, routes_to_avoid};
use tonic::Status;

pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateClusterRequest>,
) -> Result<v1::UpdateClusterResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let settings = ctx.replica.read(|state| state.cluster().map(|cluster| cluster.settings.clone()));
    let settings = settings.ok_or_else(no_cluster)?;
    let command = permit.try_map(|params| {
        let mut change = settings_change(&params)?;
        let changed = change.applied_to(&settings);
        changed.check_requested().map_err(|e| Status::invalid_argument(e.to_string()))?;
        changed.images.check().map_err(Status::invalid_argument)?;
        if !change.added_addr_pools.is_empty() {
            change.avoid = routes_to_avoid(&(ctx.host_routes)(), &[], &changed);
        }
        Ok::<_, Status>(Command::UpdateSettings(change))
    })?;
    let done = ctx.proposer.propose(command, request).await?;
    let Reply::Done = done.reply else { return Err(unexpected(&done.reply)) };
    ctx.linearizer.applied_here(done.index).await?;
    let cluster = ctx.replica.read(|state| state.cluster().map(Into::into));
    let warnings = Vec::from_iter(ctx.replica.read(|state| no_edge_node_warning(state, None)));
    Ok(v1::UpdateClusterResponse { cluster: Some(cluster.ok_or_else(no_cluster)?), warnings })
}

fn settings_change(params: &v1::UpdateClusterRequest) -> Result<SettingsChange, Status> {
    Ok(SettingsChange {
        cert_expiry_ms: params.cert_expiry_ms,
        cert_grace_ms: params.cert_grace_ms,
        heartbeat_ms: params.heartbeat_ms,
        key_rotation_ms: params.key_rotation_ms,
        snapshot_interval: params.snapshot_interval,
        max_snapshots: params.max_snapshots,
        task_history: params.task_history,
        log_entries_kept: params.log_entries_kept,
        is_scheduling_paused: params.is_scheduling_paused,
        added_addr_pools: swarm_proto::parse_all(
            "added_addr_pools",
            &params.added_addr_pools,
            "an IPv4 subnet",
        )?,
        avoid: Vec::new(),
        http: params.http.clone().map(http_change).transpose()?.unwrap_or_default(),
        image_storage_bytes: params.image_storage_bytes,
        image_retention_ms: params.image_retention_ms,
        encrypts: params.encrypts,
        encryption_port: params.encryption_port.map(swarm_proto::encryption_port).transpose()?,
        reschedule_after_ms: params.reschedule_after_ms,
    })
}

fn http_change(given: v1::HttpSettingsChange) -> Result<HttpSettingsChange, Status> {
    let mut change = HttpSettingsChange::try_from(given)?;
    if let Some(root) = change.acme_root.as_mut().filter(|root| !root.is_empty()) {
        *root = read_acme_root(root).map_err(Status::invalid_argument)?;
    }
    Ok(change)
}

/// Keeps only the certificates, because viewers can read the settings.
fn read_acme_root(pem: &str) -> Result<String, &'static str> {
    if has_private_key(pem) {
        return Err("the ACME root contains a private key; give only the CA's certificate");
    }
    let roots = certificates(pem);
    let mut blocks = roots.split_inclusive("-----END CERTIFICATE-----\n");
    if roots.is_empty() || blocks.any(|block| certificate_alone(block.as_bytes()).is_err()) {
        return Err("the ACME root must be one or more certificates in PEM format");
    }
    Ok(roots)
}

/// Starts the replacement of the root CA. The records must be up to date. `rotation` shows the progress.
pub async fn rotate(
    ctx: &ManagerContext,
    permit: Authorized<v1::RotateRootRequest>,
) -> Result<v1::RotateRootResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let (answered, cluster) =
        ctx.replica.read(|state| (state.answered(&request, Verb::RotateRoot), state.cluster().cloned()));
    if let Some(Reply::Done) = answered {
        return Ok(v1::RotateRootResponse {});
    }
    let cluster = cluster.ok_or_else(no_cluster)?;
    let command = permit.try_map(|params| {
        rotate_command(&cluster, &params).map(|rotate| Command::RotateRoot(Box::new(rotate)))
    })?;
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::Done => Ok(v1::RotateRootResponse {}),
        other => Err(unexpected(&other)),
    }
}

/// The command that replaces the root CA with the given one, or with a generated one.
fn rotate_command(cluster: &Cluster, params: &v1::RotateRootRequest) -> Result<RotateRoot, Status> {
    let now_ms = now_ms();
    let invalid = |e: &dyn std::fmt::Display| Status::invalid_argument(e.to_string());
    let old = RootCa::from_pem(&cluster.root_ca_cert, &cluster.root_ca_key).map_err(|e| invalid(&e))?;
    let created = match (params.ca_cert.as_str(), params.ca_key.as_str()) {
        ("", "") => RootCa::successor(cluster.id, now_ms),
        (cert, key) => {
            let lifetime_ms = params.cert_expiry_ms.unwrap_or(cluster.settings.cert_expiry_ms);
            RootCa::external(cert, key, now_ms, lifetime_ms)
        }
    };
    let new = created.map_err(|e| invalid(&e))?;
    // The digests are compared here, because `apply` compares only the texts, and one certificate can be written in
    // many ways.
    if new.digest() == old.digest() {
        return Err(refusal(&Refusal::SameRoot));
    }
    if has_exposed_key(&new, cluster) {
        return Err(invalid(
            &"the private key of this root CA was distributed to every node; generate a new key",
        ));
    }
    Ok(RotateRoot {
        replaces: cluster.root_ca_cert.clone(),
        root_ca_cert: new.cert_pem().to_owned(),
        root_ca_key: new.key_pem().map_err(|e| invalid(&e))?.to_string(),
        cross_cert: old.cross_sign(&new, now_ms).map_err(|e| invalid(&e))?,
        cert_expiry_ms: params.cert_expiry_ms,
        force_rotate: params.force_rotate,
    })
}

/// Whether this root has the private key of a root whose key was handed out to nodes.
fn has_exposed_key(new: &RootCa, cluster: &Cluster) -> bool {
    let next = cluster.rotation.as_ref().map(|next| (&next.root_ca_cert, &next.root_ca_key));
    let mut roots = std::iter::once((&cluster.root_ca_cert, &cluster.root_ca_key)).chain(next);
    roots.any(|(cert, key)| {
        // Nodes get the text of the certificate, so a private key in that text is exposed.
        has_private_key(cert) && RootCa::from_pem(cert, key).is_ok_and(|known| new.has_key_of(&known))
    })
}

/// The warning that the root CA's private key was handed out. Shown until the root is being replaced.
pub fn exposure(cluster: &Cluster) -> Option<String> {
    cluster.is_root_key_exposed().then(|| {
        "the root CA's private key was distributed to every node with its certificate, so anyone who has read it can issue \
         certificates for this cluster; replace the root CA with `swarmctl ca --rotate`"
            .to_owned()
    })
}

/// Whether the node's certificate comes from the current root, or from the new one during a rotation.
pub fn tls_status(state: &State, node: &Node) -> v1::TlsStatus {
    if node.status.state == NodeState::Disconnected {
        return v1::TlsStatus::Unspecified;
    }
    match state.cluster().and_then(|cluster| cluster.rotation.as_ref()) {
        Some(rotation) if !rotation.renewed.contains(&node.id) => v1::TlsStatus::NeedsRotation,
        Some(_) | None => v1::TlsStatus::Ready,
    }
}

/// The progress of the rotation, if there is one.
pub fn rotation(state: &State) -> Option<v1::RootRotation> {
    let rotation = state.cluster()?.rotation.as_ref()?;
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let nodes = state.nodes().filter(|node| node.status.state != NodeState::Disconnected).count();
    let mut waiting = Vec::new();
    let mut away = Vec::new();
    for node in state.not_renewed() {
        let hosts = if node.status.state == NodeState::Ready { &mut waiting } else { &mut away };
        hosts.push(node.hostname.clone());
    }
    waiting.sort();
    away.sort();
    Some(v1::RootRotation {
        started_ms: rotation.started_ms,
        nodes: count(nodes),
        renewed: count(nodes.saturating_sub(waiting.len() + away.len())),
        waiting,
        away,
        root_ca_cert: rotation.root_certificate(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_managers;

    #[test]
    fn exposed_root_is_replaced_only_by_another_key() {
        let mut cluster = with_managers(&[1]).cluster().unwrap().clone();
        let old = RootCa::generate(cluster.id, now_ms()).unwrap();
        cluster.root_ca_key = old.key_pem().unwrap().to_string();
        cluster.root_ca_cert = old.cert_pem().to_owned();
        assert!(exposure(&cluster).is_none() && !has_exposed_key(&old, &cluster));
        // Earlier releases stored the operator's file with certificate and key.
        cluster.root_ca_cert += &cluster.root_ca_key.clone();
        assert!(exposure(&cluster).is_some() && has_exposed_key(&old, &cluster));

        let (ca_cert, ca_key) = (cluster.root_ca_cert.clone(), cluster.root_ca_key.clone());
        let again = v1::RotateRootRequest { ca_cert, ca_key, ..Default::default() };
        let refused = rotate_command(&cluster, &again).map(drop).unwrap_err();
        assert!(refused.message().contains("already uses"), "{}", refused.message());
        let next = rotate_command(&cluster, &v1::RotateRootRequest::default()).unwrap();
        assert_eq!(next.replaces, cluster.root_ca_cert, "`apply` compares this text with the root on record");
        assert!(!next.root_ca_cert.contains("PRIVATE KEY") && !next.cross_cert.contains("PRIVATE KEY"));
    }
}
