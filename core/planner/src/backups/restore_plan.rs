//! Chooses the backups and the node for a restore, and for the replacement of a lost node.

use super::protected::is_needed;
use super::schedule::is_present;
use crate::obstacle::{mismatch, unavailability};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    BACKUPS_LEVEL, Backup, Id, Node, NodeId, NodeState, REPLACES_LABEL_PREFIX, RequestId, RestorePhase, Role,
    SavedVolume, VolumeRestore, rfc3339,
};
use swarm_state::{Refusal, State, VolumeConflict};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreError {
    NotFound(String),
    Rejected(String),
}

impl From<Refusal> for RestoreError {
    fn from(refusal: Refusal) -> Self {
        Self::Rejected(refusal.to_string())
    }
}

/// The arguments of `volume restore`.
#[derive(Debug, Clone, Copy)]
pub struct RestoreWish<'a> {
    pub id: RequestId,
    pub name: &'a str,
    pub node: Option<NodeId>,
    /// The beginning of a backup's ID.
    pub at: Option<&'a str>,
    pub new_name: Option<&'a str>,
}

pub fn plan_restore(
    state: &State,
    backups: &[Backup],
    wish: RestoreWish<'_>,
) -> Result<VolumeRestore, RestoreError> {
    let name = wish.name;
    let holder = find_holder(state, wish)?;
    let backup = match wish.at {
        Some(id) => with_id(backups.iter().filter(|backup| backup.volume(name).is_some()), id)?,
        None => latest(state, backups, name, holder).ok_or_else(|| {
            RestoreError::NotFound(format!(
                "this cluster has no backup of volume {name:?}; `swarmctl volume backups` lists all"
            ))
        })?,
    };
    let node = choose_node(state, wish, holder)?;
    let mut restore = new_restore(wish.id, backup, node.id, holder.filter(|_| wish.new_name.is_none()));
    if let Some(new_name) = wish.new_name {
        restore.volumes.insert(new_name.into(), name.into());
    } else {
        let companions =
            backup.volumes.iter().map(|saved| &saved.name).filter(|name| is_on(state, name, holder));
        restore.volumes.extend(companions.map(|name| (name.clone(), name.clone())));
    }
    state.check_restore(&restore)?;
    let obstacle = obstacles(state, &restore, node).next().filter(|_| holder != Some(node.id));
    obstacle.map_or(Ok(restore), |obstacle| Err(RestoreError::Rejected(obstacle)))
}

/// The node whose copy the operator means. `None` if the cluster has no such volume.
fn find_holder(state: &State, wish: RestoreWish<'_>) -> Result<Option<NodeId>, RestoreError> {
    let holders = holders(state, wish.name);
    let meant =
        wish.node.and_then(|node| holders.get(&node).copied().or_else(|| state.former_holder(wish.name)));
    if meant.is_some() || holders.len() <= 1 {
        return Ok(meant.or(holders.first().copied()));
    }
    let hosts: Vec<&str> = holders.iter().filter_map(|node| state.last_hostname(*node)).collect();
    Err(RestoreError::Rejected(format!(
        "several nodes have a volume {:?} ({}); choose one with `--node`",
        wish.name,
        hosts.join(", ")
    )))
}

fn choose_node<'s>(
    state: &'s State,
    wish: RestoreWish<'_>,
    holder: Option<NodeId>,
) -> Result<&'s Node, RestoreError> {
    let name = wish.name;
    let member = holder.filter(|holder| state.has_member(*holder));
    let only = state.nodes().next().filter(|_| state.nodes().len() == 1).map(|node| node.id);
    let node = wish.node.or(member).or(only);
    let node = node.ok_or_else(|| {
        RestoreError::Rejected(format!("no node has volume {name:?}; choose one with `--node`"))
    })?;
    match member.filter(|_| wish.new_name.is_none()).map(|member| (member, state.hostname(member))) {
        Some((member, host)) if !is_present(state, member) => Err(RestoreError::Rejected(format!(
            "volume {name:?} is on {host}, which is not responding; if that host is lost, run `swarmctl node replace {host} NODE`"
        ))),
        Some((member, host)) if member != node => Err(RestoreError::Rejected(format!(
            "volume {name:?} is on {host}; omit `--node` to restore it there, or restore a copy with `--as NAME`"
        ))),
        _ => able_node(state, node),
    }
}

fn able_node(state: &State, id: NodeId) -> Result<&Node, RestoreError> {
    let host = state.hostname(id);
    match state.node(&id).filter(|_| is_present(state, id)) {
        None => Err(RestoreError::Rejected(format!("{host} or its Docker engine is not responding"))),
        Some(node) if node.features < BACKUPS_LEVEL => Err(RestoreError::Rejected(format!(
            "{host} runs a swarmd that cannot restore backups; upgrade it"
        ))),
        Some(node) => Ok(node),
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replacement {
    pub restores: Vec<VolumeRestore>,
    /// The volumes that tasks need, and that have no backup.
    pub lost: BTreeSet<String>,
    /// The volumes that need another node, because this one has a replica's volume of the same name.
    pub left_out: BTreeSet<String>,
    pub warnings: Vec<String>,
}

/// Leaves out the volumes that are being restored already, so the command can be repeated.
pub fn plan_replacement(
    state: &State,
    backups: &[Backup],
    old: NodeId,
    new: NodeId,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Result<Replacement, RestoreError> {
    if state.node(&old).is_some_and(|old| old.status.state == NodeState::Ready) {
        return Err(Refusal::from(VolumeConflict::NotLost(state.hostname(old))).into());
    }
    let successor = state.as_successor(able_node(state, new)?, old);
    let warnings = state.node(&old).map(|old| not_inherited(old, &successor)).unwrap_or_default();
    let mut plan = Replacement { warnings, ..Replacement::default() };
    let mut by_backup: BTreeMap<&str, VolumeRestore> = BTreeMap::new();
    for volume in
        state.volumes().filter(|volume| volume.node == old && state.restore_at(old, &volume.name).is_none())
    {
        let name = &volume.name;
        if let Some(backup) = latest(state, backups, name, Some(old)) {
            let empty = new_restore(Id::from_random(random()), backup, new, Some(old));
            by_backup.entry(&backup.id).or_insert(empty).volumes.insert(name.clone(), name.clone());
        } else if is_needed(state, volume) {
            plan.lost.insert(name.clone());
        }
    }
    for restore in by_backup.into_values() {
        if restore.volumes.keys().any(|name| is_on(state, name, Some(new))) {
            plan.left_out.extend(restore.volumes.into_keys());
            continue;
        }
        state.check_restore(&restore)?;
        let mut obstacles = obstacles(state, &restore, &successor);
        // A restored cluster may have no other node yet, and its data comes first.
        if !state.is_scheduling_paused()
            && let Some(obstacle) = obstacles.next()
        {
            return Err(RestoreError::Rejected(obstacle));
        }
        plan.warnings.extend(obstacles);
        plan.restores.push(restore);
    }
    Ok(plan)
}

fn not_inherited(old: &Node, successor: &Node) -> Vec<String> {
    let host = &successor.hostname;
    let differing = old.labels.iter().filter(|(key, value)| {
        !key.starts_with(REPLACES_LABEL_PREFIX) && successor.labels.get(*key) != Some(value)
    });
    let mut warnings: Vec<String> =
        differing.map(|(key, _)| format!("{host} keeps its own value of the label {key:?}")).collect();
    let is_back = successor.role == Role::Manager && *host == old.hostname;
    if old.role == Role::Manager && !is_back {
        warnings.push(format!(
            "{} was a manager; give the cluster another with `swarmctl host add --role manager` or `swarmctl node promote NODE`",
            old.hostname
        ));
    }
    warnings
}

/// Why services could not use the volumes on this node.
fn obstacles(state: &State, restore: &VolumeRestore, node: &Node) -> alloc::vec::IntoIter<String> {
    let mut found = Vec::new();
    for service in state.restore_users(restore) {
        if let Some(obstacle) = unavailability(node).or_else(|| mismatch(state, &service.spec, node)) {
            let why = obstacle.describe(&node.hostname);
            found.push(format!(
                "service \"{}\" could not run there: {why}; change that, or choose another node",
                service.spec.name
            ));
        }
    }
    found.into_iter()
}

/// The latest backup may be one of data that was already deleted.
pub fn shrinkage_warnings(backups: &[Backup], latest: &Backup) -> Vec<String> {
    latest.volumes.iter().filter_map(|saved| shrinkage_warning(backups, latest, saved)).collect()
}

fn shrinkage_warning(backups: &[Backup], latest: &Backup, saved: &SavedVolume) -> Option<String> {
    let is_larger = |earlier: &SavedVolume| earlier.slot == saved.slot && earlier.bytes / 2 > saved.bytes;
    let own = backups.iter().filter(|backup| backup.cluster == latest.cluster);
    let larger = own.filter(|backup| backup.volume(&saved.name).is_some_and(is_larger));
    let id = larger.max_by_key(|backup| backup.order)?.short_id();
    let name = &saved.name;
    Some(format!(
        "{name} was more than twice as large in backup {id}; `swarmctl volume restore {name} --at {id}` restores that one"
    ))
}

/// The backup of a cluster's state with this ID, or else the latest one of the only cluster in the repository.
pub fn choose_state_backup<'b>(backups: &'b [Backup], at: Option<&str>) -> Result<&'b Backup, RestoreError> {
    let mut of_states: Vec<&Backup> = backups.iter().filter(|backup| backup.volumes.is_empty()).collect();
    if let Some(id) = at {
        return with_id(of_states.into_iter(), id);
    }
    of_states.sort_by_key(|backup| backup.order);
    let latest: BTreeMap<_, _> = of_states.into_iter().map(|backup| (backup.cluster, backup)).collect();
    let describe = |backup: &&Backup| {
        format!(
            "for cluster {} as of {}, pass `--at {}`",
            backup.cluster,
            rfc3339(backup.at_ms),
            backup.short_id()
        )
    };
    match latest.into_values().collect::<Vec<_>>().as_slice() {
        [] => Err(RestoreError::NotFound("the repository has no backup of a cluster".into())),
        [only] => Ok(only),
        several => {
            let choices: Vec<String> = several.iter().map(describe).collect();
            Err(RestoreError::Rejected(format!(
                "the repository has backups of several clusters; {}",
                choices.join("; ")
            )))
        }
    }
}

fn with_id<'b>(backups: impl Iterator<Item = &'b Backup>, id: &str) -> Result<&'b Backup, RestoreError> {
    match backups.filter(|backup| backup.id.starts_with(id)).collect::<Vec<_>>().as_slice() {
        [only] => Ok(only),
        [] => Err(RestoreError::NotFound(format!(
            "no backup of this data has the ID {id:?}; `swarmctl volume backups` lists the IDs"
        ))),
        _ => Err(RestoreError::Rejected(format!(
            "the IDs of several backups begin with {id:?}; give more of it"
        ))),
    }
}

/// This cluster's newest backup of the copy on `holder`. Another replica's data is never a substitute.
fn latest<'b>(
    state: &State,
    backups: &'b [Backup],
    name: &str,
    holder: Option<NodeId>,
) -> Option<&'b Backup> {
    let cluster = state.cluster()?.id;
    let records = state.volumes_named(name).filter(|volume| Some(volume.node) == holder);
    let mut slots: BTreeSet<u32> = records.map(|volume| volume.slot.max(1)).collect();
    let own = backups.iter().filter(|backup| backup.cluster == cluster);
    if slots.is_empty() {
        slots.extend(own.clone().filter_map(|backup| Some(backup.volume(name)?.slot)).min());
    }
    own.filter(|backup| backup.volume(name).is_some_and(|saved| slots.contains(&saved.slot)))
        .max_by_key(|backup| backup.order)
}

fn holders(state: &State, name: &str) -> BTreeSet<NodeId> {
    state.volumes_named(name).map(|volume| volume.node).collect()
}

/// For no holder, true if the volume does not exist.
fn is_on(state: &State, name: &str, holder: Option<NodeId>) -> bool {
    let holders = holders(state, name);
    holder.map_or(holders.is_empty(), |holder| holders.contains(&holder))
}

fn new_restore(id: RequestId, backup: &Backup, node: NodeId, holder: Option<NodeId>) -> VolumeRestore {
    VolumeRestore {
        id,
        backup: backup.clone(),
        volumes: BTreeMap::new(),
        node,
        holder,
        phase: RestorePhase::Downloading,
        skips_migrations: false,
        attempt: 0,
        last_error: String::new(),
        kept: BTreeMap::new(),
        revision: 0,
    }
}
