//! Plans the restore of all volumes of a stack to one point in time.

use super::DAY_MS;
use super::choice::{Choice, ROUND_MS};
use super::inventory::{Inventory, describe};
use super::protected::{is_needed, stack_captures};
use super::restore_plan::{
    PlannedRestores, RestoreError, RestoreWish, backup_warnings, check_possible, choose_node, new_restore,
};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Backup, Id, NodeId, SavedVolume, VolumeRestore};

/// The arguments of `stack restore`.
#[derive(Debug, Clone, Copy)]
pub struct StackWish<'a> {
    pub stack: &'a str,
    /// The beginning of a backup's ID. The volumes that it lacks get the backups that go with it.
    pub at: Option<&'a str>,
    /// For the volumes that no member has.
    pub node: Option<NodeId>,
}

/// The name of a volume, and the node that its records name.
type Target<'a> = (&'a str, Option<NodeId>);
type Choices<'a> = BTreeMap<Target<'a>, Choice<'a>>;

pub fn plan_stack_restore(
    inventory: &Inventory<'_>,
    wish: StackWish<'_>,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Result<PlannedRestores, RestoreError> {
    let stack = wish.stack;
    let anchor = wish
        .at
        .map(|id| inventory.find(id, |backup| saved_of(backup, stack).next().is_some()))
        .transpose()?;
    let targets = targets(inventory, stack, anchor);
    let choices = match anchor {
        Some(anchor) => beside(inventory, &targets, anchor),
        None => latest(inventory, &targets)?,
    };
    if choices.is_empty() {
        return Err(RestoreError::NotFound(format!(
            "no volume of stack {stack:?} has a backup; `swarmctl volume backups` lists all"
        )));
    }
    let mut warnings = Vec::from_iter(left_out_warning(inventory, stack, &choices));
    warnings.extend(spread_warning(&choices).filter(|_| anchor.is_none()));
    for ((name, _), choice) in &choices {
        warnings.extend(choice.warnings.iter().cloned().chain(backup_warnings(
            inventory,
            choice.backup,
            name,
        )));
    }
    Ok(PlannedRestores { restores: restores(inventory, wish, &choices, random)?, warnings })
}

fn saved_of<'b>(backup: &'b Backup, stack: &str) -> impl Iterator<Item = &'b SavedVolume> {
    backup.volumes.iter().filter(move |saved| saved.stack.as_deref() == Some(stack))
}

/// A volume that no longer gets backups would return to some old one, so it counts only if the operator names that, or the stack is gone.
fn targets<'a>(inventory: &Inventory<'a>, stack: &str, anchor: Option<&'a Backup>) -> BTreeSet<Target<'a>> {
    let state = inventory.state;
    let is_deployed = state.services().any(|service| service.stack.as_deref() == Some(stack));
    let protected = stack_captures(state, stack);
    let is_current = |name: &String| protected.iter().any(|capture| capture.volumes.contains(name));
    let saved = inventory.all().flat_map(|(backup, _)| saved_of(backup, stack));
    let wanted = saved.filter(|saved| !is_deployed || protected.is_empty() || is_current(&saved.name));
    let named = anchor.into_iter().flat_map(|anchor| saved_of(anchor, stack));
    let mut targets = BTreeSet::new();
    for name in BTreeSet::from_iter(wanted.chain(named).map(|saved| saved.name.as_str())) {
        let holders = BTreeSet::from_iter(state.volumes_named(name).map(|volume| Some(volume.node)));
        targets.extend(
            holders.is_empty().then_some(None).into_iter().chain(holders).map(|holder| (name, holder)),
        );
    }
    targets
}

fn beside<'a>(inventory: &Inventory<'a>, targets: &BTreeSet<Target<'a>>, anchor: &Backup) -> Choices<'a> {
    let choose = |(name, holder): Target<'a>| {
        Some(((name, holder), inventory.of_volume(name, holder).beside(anchor)?))
    };
    targets.iter().copied().filter_map(choose).collect()
}

/// If a backup is passed over for one of its volumes, it is for the others too.
fn latest<'a>(
    inventory: &Inventory<'a>,
    targets: &BTreeSet<Target<'a>>,
) -> Result<Choices<'a>, RestoreError> {
    let mut choices = Choices::new();
    for &(name, holder) in targets {
        choices.extend(
            inventory
                .of_volume(name, holder)
                .latest_unless_newcomer()?
                .map(|choice| ((name, holder), choice)),
        );
    }
    let is_passed_over = |((name, holder), own): &(&Target<'_>, &Choice<'_>)| {
        let mut neighbors =
            choices.iter().filter(|((_, other), _)| other == holder).map(|(_, other)| other.backup);
        neighbors.any(|other| other.order > own.backup.order && other.volume(name).is_some())
    };
    let oldest = choices.iter().filter(is_passed_over).min_by_key(|(_, own)| own.backup.order);
    let Some((&(culprit, _), &Choice { backup: anchor, .. })) = oldest else { return Ok(choices) };
    let newest =
        choices.values().map(|choice| choice.backup).max_by_key(|backup| backup.order).unwrap_or(anchor);
    let why = format!("no backup after {} has a usable copy of {culprit}", describe(anchor));
    if newest.at_ms.abs_diff(anchor.at_ms) > DAY_MS {
        return Err(RestoreError::Undecided(format!(
            "cannot choose a restore point: {why}; for that one, pass `--at {}`; for the latest, {}, pass `--at {}`",
            anchor.short_id(),
            describe(newest),
            newest.short_id()
        )));
    }
    for (target, aligned) in beside(inventory, targets, anchor) {
        if let Some(choice) = choices.get_mut(&target).filter(|choice| choice.backup != aligned.backup) {
            choice.backup = aligned.backup;
            choice.warnings.push(format!("the latest backup of {} is not used, because {why}", target.0));
        }
    }
    Ok(choices)
}

fn left_out_warning(inventory: &Inventory<'_>, stack: &str, choices: &Choices<'_>) -> Option<String> {
    let state = inventory.state;
    let left = state.volumes().filter(|volume| {
        volume.stack.as_deref() == Some(stack)
            && is_needed(state, volume)
            && !choices.contains_key(&(volume.name.as_str(), Some(volume.node)))
    });
    let names = Vec::from_iter(BTreeSet::from_iter(left.map(|volume| volume.name.as_str())));
    (!names.is_empty())
        .then(|| format!("the data of {} stays as it is, because it has no such backup", names.join(", ")))
}

fn spread_warning(choices: &Choices<'_>) -> Option<String> {
    let key = |(_, choice): &(&Target<'_>, &Choice<'_>)| (choice.backup.at_ms, choice.backup.id.clone());
    let ((early, _), first) = choices.iter().min_by_key(key)?;
    let ((late, _), last) = choices.iter().max_by_key(key)?;
    (last.backup.at_ms - first.backup.at_ms > ROUND_MS).then(|| {
        format!(
            "the volumes were not captured at one moment: {early} is from backup {}, and {late} from {}",
            describe(first.backup),
            describe(last.backup)
        )
    })
}

fn restores(
    inventory: &Inventory<'_>,
    wish: StackWish<'_>,
    choices: &Choices<'_>,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Result<Vec<VolumeRestore>, RestoreError> {
    let state = inventory.state;
    let group = Some(Id::from_random(random()));
    let mut by_backup = BTreeMap::new();
    for (&(name, holder), Choice { backup, .. }) in choices {
        let id = Id::from_random(random());
        let asked = wish.node.filter(|_| holder.is_none_or(|holder| !state.has_member(holder)));
        let node =
            choose_node(state, RestoreWish { id, name, node: asked, at: None, new_name: None }, holder)?;
        let empty = VolumeRestore { group, ..new_restore(id, backup, node.id, holder) };
        let (restore, _) = by_backup.entry((&backup.id, holder)).or_insert((empty, node));
        restore.volumes.insert(name.into(), name.into());
    }
    by_backup.values().try_for_each(|(restore, node)| check_possible(state, restore, node))?;
    Ok(by_backup.into_values().map(|(restore, _)| restore).collect())
}
