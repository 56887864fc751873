//! Confines a deployer to the backups of its own volumes.

use crate::violation::{Violation, excerpt};
use crate::volumes::{NamePattern, known_uses};
use swarm_model::{Grants, VolumeRestore, short_name};
use swarm_state::{BackupChange, State};

pub fn check(state: &State, grants: &Grants, change: &BackupChange) -> Result<(), Violation> {
    match change {
        BackupChange::BeginRestore(restore) => check_restore(state, grants, restore),
        BackupChange::BeginRestores(restores) => {
            restores.iter().try_for_each(|restore| check_restore(state, grants, restore))
        }
        BackupChange::CancelRestore(id) => {
            check_restore(state, grants, state.restore(id).ok_or(Violation::Command)?)
        }
        _ => Err(Violation::Command),
    }
}

/// Another cluster may have a stack of the same name.
pub fn check_restore(state: &State, grants: &Grants, restore: &VolumeRestore) -> Result<(), Violation> {
    let is_of_cluster = state.cluster().is_some_and(|cluster| cluster.id == restore.backup.cluster);
    for (name, source) in &restore.volumes {
        let owns_data =
            is_of_cluster && restore.backup.volume(source).is_some_and(|saved| grants.owns(&saved.stack));
        let uses = known_uses(state, &NamePattern::exactly(name));
        if !owns_data || uses.iter().any(|(_, owner)| *owner != Some(grants.stack.as_str())) {
            return Err(Violation::outside("volume", name));
        }
        if uses.is_empty() && short_name(&grants.stack, name).is_none() {
            return Err(Violation::Prefix { name: excerpt(name), stack: grants.stack.clone() });
        }
    }
    Ok(())
}
