//! Rules for creating the cluster, its join secrets and its feature level.

use super::{Step, encryption, global_volume, name_owners, network, node, ownership, slot, volume};
use crate::size;
use crate::{CreateCluster, CreateNetwork, Event, LeaderRecords, Refusal, Reply, RotateJoinSecret};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    Cluster, DATA_LEVEL, DATA_PATH_LEVEL, DEPLOYER_LEVEL, DnsName, Driver, Epoch, Lineage, NetworkSpec, Node,
    POLICY_LEVEL, REACHABILITY_LEVEL, REUNION_LEVEL, Role, SLOTS_LEVEL, STACK_NAMES_LEVEL, SecretRing,
    TENANT_LEVEL,
};

/// The maximum size of a certificate, and of a key, in PEM. An EC certificate takes under 2 KB.
pub const MAX_PEM_BYTES: usize = 3 * 1024;
const MAX_SECRET_BYTES: usize = 64;

pub fn create(step: &mut Step<'_>, create: &CreateCluster) -> Result<Reply, Refusal> {
    if step.state.tables.cluster.is_some() {
        return Err(Refusal::ClusterExists);
    }
    create.settings.check().map_err(|e| Refusal::Invalid(e.to_string()))?;
    size::check_text("the root certificate", &create.root_ca_cert, MAX_PEM_BYTES)?;
    size::check_text("the root key", &create.root_ca_key, MAX_PEM_BYTES)?;
    size::check_text("the join secret", &create.join_secrets.worker, MAX_SECRET_BYTES)?;
    size::check_text("the join secret", &create.join_secrets.manager, MAX_SECRET_BYTES)?;
    node::check_admission(step, &create.first)?;
    if create.first.role != Role::Manager {
        return Err(Refusal::NotAManager(create.first.node));
    }
    let ingress = CreateNetwork {
        id: create.ingress,
        spec: ingress_spec()?,
        avoid: create.avoid.clone(),
        is_ingress: true,
    };
    let plan = network::plan(step, &create.settings, &ingress)?;

    step.state.tables.cluster = Some(Arc::new(Cluster {
        id: create.cluster,
        created_ms: step.wall_ms,
        settings: create.settings.clone(),
        join_secrets: create.join_secrets.clone(),
        root_ca_cert: create.root_ca_cert.clone(),
        root_ca_key: create.root_ca_key.clone(),
        epoch: Epoch::default(),
        feature_level: create.feature_level,
        past: Vec::new(),
        unlock_key: None,
        rotation: None,
        ring: SecretRing::default(),
        encryption_switch: None,
        reunites_since_ms: 0,
    }));
    step.events.push(Event::SettingsChanged);
    if create.settings.encryption.phase.is_on() {
        encryption::begin_switch(step, true);
    }
    step.state.note_manager_routes(&create.avoid);
    network::commit(step, plan);
    Ok(node::insert(step, &create.first, Some(create.manager.clone())))
}

pub fn rotate_join_secret(step: &mut Step<'_>, rotate: &RotateJoinSecret) -> Result<Reply, Refusal> {
    size::check_text("the join secret", &rotate.secret, MAX_SECRET_BYTES)?;
    let Some(cluster) = &mut step.state.tables.cluster else { return Err(Refusal::NoCluster) };
    let secrets = &mut Arc::make_mut(cluster).join_secrets;
    match rotate.role {
        Role::Worker => secrets.worker.clone_from(&rotate.secret),
        Role::Manager => secrets.manager.clone_from(&rotate.secret),
    }
    Ok(Reply::Done)
}

/// The level never falls, because commands of that level may be in the log already.
pub fn set_feature_level(
    step: &mut Step<'_>,
    level: u32,
    leader_records: Option<&LeaderRecords>,
) -> Result<Reply, Refusal> {
    let features = |node: &Node| match leader_records {
        Some(leader_records) => leader_records.features.get(&node.id).copied().unwrap_or(0),
        None => node.features,
    };
    let readers = step.state.nodes().filter(|node| node.reads_log());
    if let Some(old) = readers.min_by_key(|node| features(node))
        && features(old) < level
    {
        return Err(Refusal::TooOld { host: old.hostname.clone(), features: features(old), needed: level });
    }
    let Some(cluster) = &mut step.state.tables.cluster else { return Err(Refusal::NoCluster) };
    if cluster.feature_level >= level {
        return Ok(Reply::Done);
    }
    let cluster = Arc::make_mut(cluster);
    let newly_reached = core::mem::replace(&mut cluster.feature_level, level) + 1..=level;
    if newly_reached.contains(&REUNION_LEVEL) {
        cluster.reunites_since_ms = step.wall_ms;
    }
    step.events.push(Event::SettingsChanged);
    if let Some(leader_records) = leader_records {
        adopt_leader_records(step, leader_records);
    }
    if newly_reached.contains(&DEPLOYER_LEVEL) {
        ownership::migrate(step.state);
    }
    if newly_reached.contains(&SLOTS_LEVEL) {
        slot::migrate(step);
    }
    if newly_reached.contains(&DATA_LEVEL) {
        global_volume::migrate(step);
        volume::migrate(step);
    }
    if newly_reached.contains(&STACK_NAMES_LEVEL) {
        let state = &*step.state;
        step.events.extend(state.services().flat_map(|service| state.stack_events(None, Some(service))));
    }
    if newly_reached.contains(&POLICY_LEVEL) {
        for id in step.state.services().map(|service| service.id).collect::<Vec<_>>() {
            step.state.label_tasks(id, &mut step.events);
        }
    }
    if newly_reached.contains(&TENANT_LEVEL) {
        name_owners::settle(step);
    }
    // From `DATA_PATH_LEVEL` on, assignments say which nodes answer data path checks.
    if newly_reached.contains(&DATA_PATH_LEVEL) {
        step.events.extend(step.state.nodes().map(|node| Event::PeerChanged(node.id)));
    }
    if newly_reached.contains(&REACHABILITY_LEVEL) {
        step.events.extend(step.state.nodes().map(|node| Event::MemberChanged(node.id)));
    }
    Ok(Reply::Done)
}

/// Older managers drop the fields that they do not know, so every manager sets them to the leader's values. The revision of every
/// node is set too, because it may differ between managers.
fn adopt_leader_records(step: &mut Step<'_>, leader_records: &LeaderRecords) {
    if let Some(cluster) = &mut step.state.tables.cluster {
        Arc::make_mut(cluster)
            .set_lineage(Lineage { epoch: leader_records.epoch, past: leader_records.past.clone() });
    }
    step.state.note_manager_routes(&leader_records.routes);
    let nodes: Vec<Node> = step.state.nodes().cloned().collect();
    for mut node in nodes {
        node.features = leader_records.features.get(&node.id).copied().unwrap_or(0);
        node.revision = step.index;
        node::put(step, node);
    }
}

/// The spec of `ingress`. As in Docker, containers cannot attach to this network.
fn ingress_spec() -> Result<NetworkSpec, Refusal> {
    Ok(NetworkSpec::new(
        "ingress".parse::<DnsName>().map_err(|e| Refusal::Invalid(e.to_string()))?,
        Driver::Overlay,
    ))
}
