//! Plans the replacement of a lost node.

use super::choice::Choice;
use super::inventory::Inventory;
use super::protected::is_needed;
use super::restore_plan::{
    RestoreError, able_node, backup_warnings, is_on, left_newer_warnings, new_restore, obstacles,
};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Backup, Id, Node, NodeId, NodeState, REPLACES_LABEL_PREFIX, Role, VolumeRestore};
use swarm_state::{Refusal, VolumeConflict};

/// The arguments of `node replace`.
#[derive(Debug, Clone, Copy)]
pub struct ReplacementWish<'a> {
    pub old: NodeId,
    pub new: NodeId,
    /// The beginnings of backups' IDs. The other volumes of their stacks get the backups that go with them.
    pub at: &'a [String],
    /// The new node still has the data, so all volumes count as lost.
    pub skips_data: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replacement {
    pub restores: Vec<VolumeRestore>,
    /// The volumes that tasks need, and that have no backup.
    pub lost: BTreeSet<String>,
    /// The volumes that tasks need, and whose backup the operator has to choose, each with the question.
    pub undecided: BTreeMap<String, String>,
    /// The volumes that need another node, because this one has a replica's volume of the same name.
    pub left_out: BTreeSet<String>,
    pub warnings: Vec<String>,
}

/// Leaves out the volumes that are being restored already, so the command can be repeated. The volumes of each task get a restore of
/// their own, so that a damaged one keeps no other from returning.
pub fn plan_replacement(
    inventory: &Inventory<'_>,
    ReplacementWish { old, new, at, skips_data }: ReplacementWish<'_>,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Result<Replacement, RestoreError> {
    let state = inventory.state;
    if state.node(&old).is_some_and(|old| old.status.state == NodeState::Ready) {
        return Err(Refusal::from(VolumeConflict::NotLost(state.hostname(old))).into());
    }
    let successor = state.as_successor(able_node(state, new)?, old);
    let warnings = state.node(&old).map(|old| not_inherited(old, &successor)).unwrap_or_default();
    let mut plan = Replacement { warnings, ..Replacement::default() };
    let anchors: Vec<&Backup> = at
        .iter()
        .map(|id| inventory.find(id, |backup| !backup.volumes.is_empty()))
        .collect::<Result<_, _>>()?;
    let mut needs: BTreeMap<&String, bool> = BTreeMap::new();
    for volume in
        state.volumes().filter(|volume| volume.node == old && state.restore_at(old, &volume.name).is_none())
    {
        *needs.entry(&volume.name).or_default() |= is_needed(state, volume);
    }
    let mut by_task: BTreeMap<_, VolumeRestore> = BTreeMap::new();
    for (name, is_needed) in needs {
        let choice = if skips_data { Ok(None) } else { choose(inventory, name, old, &anchors) };
        match choice {
            Ok(Some(Choice { backup, warnings })) => {
                plan.warnings.extend(warnings.into_iter().chain(backup_warnings(inventory, backup, name)));
                let empty = new_restore(Id::from_random(random()), backup, new, Some(old));
                let key = (&backup.id, state.volumes_tied_to(old, name));
                by_task.entry(key).or_insert(empty).volumes.insert(name.clone(), name.clone());
            }
            Ok(None) => plan.lost.extend(is_needed.then(|| name.clone())),
            Err(RestoreError::Undecided(question)) if is_needed => {
                drop(plan.undecided.insert(name.clone(), question))
            }
            Err(RestoreError::Undecided(question)) => plan.warnings.push(question),
            Err(error) => return Err(error),
        }
    }
    for restore in by_task.into_values() {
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
    plan.warnings.extend(left_newer_warnings(state, &plan.restores));
    Ok(plan)
}

fn choose<'a>(
    inventory: &Inventory<'a>,
    name: &str,
    old: NodeId,
    anchors: &[&'a Backup],
) -> Result<Option<Choice<'a>>, RestoreError> {
    let backups = inventory.of_volume(name, Some(old));
    let has_stack = |anchor: &Backup| {
        let mut stacks =
            inventory.state.volumes_named(name).map(|volume| &volume.stack).filter(|stack| stack.is_some());
        stacks.any(|stack| anchor.volumes.iter().any(|saved| saved.stack == *stack))
    };
    let own = anchors.iter().find(|anchor| anchor.volume(name).is_some());
    let anchor = own.or_else(|| anchors.iter().find(|anchor| has_stack(anchor)));
    match anchor.and_then(|anchor| backups.beside(anchor)) {
        Some(choice) => Ok(Some(choice)),
        None => backups.latest(),
    }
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
