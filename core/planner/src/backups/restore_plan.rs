//! Plans the restore of one volume, and has the parts that all plans share.

use super::choice::{Choice, ROUND_MS};
use super::inventory::{Inventory, describe};
use super::protected::is_needed;
use super::schedule::is_present;
use super::versions::{failed_migration_warning, version_warnings};
use crate::obstacle::{mismatch, unavailability};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{
    BACKUPS_LEVEL, Backup, BackupSubject, Node, NodeId, RequestId, RestorePhase, Volume, VolumeRestore,
};
use swarm_state::{Refusal, State};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreError {
    NotFound(String),
    Rejected(String),
    /// The operator has to choose a backup. The text has the choices.
    Undecided(String),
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

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlannedRestores {
    pub restores: Vec<VolumeRestore>,
    pub warnings: Vec<String>,
}

pub fn plan_restore(
    inventory: &Inventory<'_>,
    wish: RestoreWish<'_>,
) -> Result<PlannedRestores, RestoreError> {
    let state = inventory.state;
    let name = wish.name;
    let holder = find_holder(state, wish)?;
    let Choice { backup, mut warnings } = match wish.at {
        Some(id) => Choice {
            backup: inventory.find(id, |backup| backup.volume(name).is_some())?,
            warnings: Vec::new(),
        },
        None => inventory.of_volume(name, holder).latest_unless_newcomer()?.ok_or_else(|| {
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
        restore
            .volumes
            .extend(companions(state, backup, name, holder).map(|name| (name.clone(), name.clone())));
        warnings.extend(restore.volumes.keys().flat_map(|name| backup_warnings(inventory, backup, name)));
    }
    check_possible(state, &restore, node)?;
    let restores = Vec::from([restore]);
    warnings.extend(left_newer_warnings(state, &restores));
    Ok(PlannedRestores { restores, warnings })
}

/// The volumes of the backup that tasks mount together with `name`. If that does not exist, all that do not.
pub(super) fn companions<'b>(
    state: &'b State,
    backup: &'b Backup,
    name: &str,
    holder: Option<NodeId>,
) -> impl Iterator<Item = &'b String> + use<'b> {
    let tied = holder.map(|holder| state.volumes_tied_to(holder, name));
    let names = backup.volumes.iter().map(|saved| &saved.name);
    names.filter(move |name| {
        is_on(state, name, holder) && tied.as_ref().is_none_or(|tied| tied.contains(*name))
    })
}

pub(super) fn check_possible(
    state: &State,
    restore: &VolumeRestore,
    node: &Node,
) -> Result<(), RestoreError> {
    state.check_restore(restore)?;
    let obstacle = obstacles(state, restore, node).next().filter(|_| restore.holder != Some(node.id));
    obstacle.map_or(Ok(()), |obstacle| Err(RestoreError::Rejected(obstacle)))
}

/// These warnings also apply to a backup that the operator has named.
pub(super) fn backup_warnings(inventory: &Inventory<'_>, backup: &Backup, name: &str) -> Vec<String> {
    let mut warnings = version_warnings(inventory.state, backup, name);
    warnings.extend(failed_migration_warning(inventory, backup, name));
    if inventory.is_damaged(backup) {
        warnings.push(format!("backup {} is damaged, so its restore will probably fail", backup.short_id()));
    }
    warnings
}

/// Names the other volumes of the stacks, whose data may refer to what the restored ones no longer have.
pub(super) fn left_newer_warnings(state: &State, restores: &[VolumeRestore]) -> Vec<String> {
    let mut by_stack = BTreeMap::new();
    for restore in restores {
        let in_place = restore.volumes.iter().filter(|(name, source)| name == source);
        let stacks = in_place.filter_map(|(name, _)| restore.backup.volume(name)?.stack.as_deref());
        by_stack.extend(stacks.map(|stack| (stack, &restore.backup)));
    }
    by_stack
        .into_iter()
        .filter_map(|(stack, backup)| left_newer_warning(state, restores, stack, backup))
        .collect()
}

fn left_newer_warning(
    state: &State,
    restores: &[VolumeRestore],
    stack: &str,
    backup: &Backup,
) -> Option<String> {
    let is_restored = |name: &String| restores.iter().any(|restore| restore.volumes.contains_key(name));
    let left = state.volumes().filter(|volume| {
        volume.stack.as_deref() == Some(stack)
            && volume.has_data
            && is_present(state, volume.node)
            && is_needed(state, volume)
            && !was_restored_beside(state, volume, backup)
    });
    let names = BTreeSet::from_iter(left.map(|volume| &volume.name).filter(|name| !is_restored(name)));
    let names = Vec::from_iter(names.into_iter().map(String::as_str));
    (!names.is_empty()).then(|| {
        format!(
            "the current data of {} may not match backup {}; `swarmctl stack restore {stack} --at {}` restores the stack as a whole",
            names.join(", "),
            describe(backup),
            backup.short_id()
        )
    })
}

/// As when all nodes are lost, and are replaced one after another.
fn was_restored_beside(state: &State, volume: &Volume, backup: &Backup) -> bool {
    let status = state.backup_status(&BackupSubject::Volume { name: volume.name.clone(), node: volume.node });
    let last = status.and_then(|status| status.success).filter(|_| state.is_scheduling_paused());
    last.is_some_and(|last| last.order == 0 && last.at_ms.abs_diff(backup.at_ms) <= ROUND_MS)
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

pub(super) fn choose_node<'s>(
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

pub(super) fn able_node(state: &State, id: NodeId) -> Result<&Node, RestoreError> {
    let host = state.hostname(id);
    match state.node(&id).filter(|_| is_present(state, id)) {
        None => Err(RestoreError::Rejected(format!("{host} or its Docker engine is not responding"))),
        Some(node) if node.features < BACKUPS_LEVEL => Err(RestoreError::Rejected(format!(
            "{host} runs a swarmd that cannot restore backups; upgrade it"
        ))),
        Some(node) => Ok(node),
    }
}

/// Why services could not use the volumes on this node.
pub(super) fn obstacles(state: &State, restore: &VolumeRestore, node: &Node) -> alloc::vec::IntoIter<String> {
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

fn holders(state: &State, name: &str) -> BTreeSet<NodeId> {
    state.volumes_named(name).map(|volume| volume.node).collect()
}

/// For no holder, true if the volume does not exist.
pub(super) fn is_on(state: &State, name: &str, holder: Option<NodeId>) -> bool {
    let holders = holders(state, name);
    holder.map_or(holders.is_empty(), |holder| holders.contains(&holder))
}

pub(super) fn new_restore(
    id: RequestId,
    backup: &Backup,
    node: NodeId,
    holder: Option<NodeId>,
) -> VolumeRestore {
    VolumeRestore {
        id,
        backup: backup.recorded(),
        volumes: BTreeMap::new(),
        node,
        holder,
        phase: RestorePhase::Downloading,
        skips_migrations: false,
        attempt: 0,
        last_error: String::new(),
        kept: BTreeMap::new(),
        revision: 0,
        group: None,
        is_downloaded: false,
    }
}
