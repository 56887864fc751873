//! Reads the records of backups and restores, and checks whether a restore is possible.

use crate::limits::{MAX_VOLUMES, MAX_VOLUMES_PER_MOVE};
use crate::{Refusal, State, VolumeConflict};
use alloc::format;
use alloc::string::ToString;
use swarm_model::{
    BackupSettings, BackupStatus, BackupSubject, Node, NodeId, NodeState, REPLACES_LABEL_PREFIX, RequestId,
    RestorePhase, VolumeRestore, is_plain_volume_name,
};

impl State {
    pub fn backup_settings(&self) -> &BackupSettings {
        &self.tables.backup_settings
    }

    /// `None` before the first attempt.
    pub fn backup_status(&self, subject: &BackupSubject) -> Option<&BackupStatus> {
        self.tables.backup_statuses.get(subject).map(|status| &**status)
    }

    pub fn backup_statuses(&self) -> impl Iterator<Item = &BackupStatus> {
        self.tables.backup_statuses.values().map(|status| &**status)
    }

    /// Also returns a restore that has ended recently.
    pub fn restore(&self, id: &RequestId) -> Option<&VolumeRestore> {
        self.tables.restores.get(id).map(|record| &**record)
    }

    pub fn active_restores(&self) -> impl Iterator<Item = &VolumeRestore> {
        self.tables.restores.values().map(|record| &**record).filter(|record| record.is_active())
    }

    /// Includes `member` and those that have ended. Empty if it has no group.
    pub fn restore_group(&self, member: &VolumeRestore) -> impl Iterator<Item = &VolumeRestore> {
        let group = member.group;
        let records = self.tables.restores.values().map(|record| &**record);
        records.filter(move |record| group.is_some() && record.group == group)
    }

    /// True if this active restore, or another member of its group, may have replaced a volume. A group that has replaced none fails as
    /// a whole, so a member that has failed by itself counts.
    pub fn may_have_installed(&self, record: &VolumeRestore) -> bool {
        let is_past_stop =
            |one: &VolumeRestore| !matches!(one.phase, RestorePhase::Downloading | RestorePhase::Stopping);
        is_past_stop(record) || self.restore_group(record).any(is_past_stop)
    }

    /// The restore that replaces this copy of a volume. A new volume has no record that ties tasks to its node, so it counts on all nodes.
    pub fn restore_at(&self, node: NodeId, name: &str) -> Option<&VolumeRestore> {
        let mut of_name = self.active_restores().filter(|record| record.volumes.contains_key(name));
        of_name.find(|record| record.node == node || record.holder.is_none_or(|holder| holder == node))
    }

    /// False if the node has left or was removed.
    pub fn has_member(&self, node: NodeId) -> bool {
        self.node(&node).is_some_and(|node| node.status.state != NodeState::Disconnected)
    }

    /// Does not check that a holder other than the target is gone.
    pub fn check_restore(&self, restore: &VolumeRestore) -> Result<(), Refusal> {
        if restore.volumes.len().max(restore.backup.volumes.len()) > MAX_VOLUMES_PER_MOVE {
            return Err(Refusal::TooMany { what: "volumes".into(), limit: MAX_VOLUMES_PER_MOVE });
        }
        if self.room_for_volumes() < restore.volumes.len() {
            return Err(Refusal::Limit { what: "volumes".into(), limit: MAX_VOLUMES });
        }
        restore.volumes.keys().try_for_each(|name| self.check_restorable(name, restore))
    }

    fn check_restorable(
        &self,
        name: &str,
        &VolumeRestore { node, holder, .. }: &VolumeRestore,
    ) -> Result<(), Refusal> {
        if name.len() < 2 || !is_plain_volume_name(name) {
            return Err(Refusal::Invalid(format!(
                "{name:?} is not a valid volume name; use at least two letters, digits, '_', '.' or '-', beginning with a letter or digit"
            )));
        }
        holder.into_iter().chain([node]).try_for_each(|node| self.check_not_moving(node, name))?;
        let is_on = |node| self.volumes_named(name).any(|volume| volume.node == node);
        let is_known = self.volumes_named(name).next().is_some() || self.global_user(name).is_some();
        let conflict = match holder {
            None if is_known => VolumeConflict::Exists(name.into()),
            Some(holder) if !is_on(holder) => VolumeConflict::MountsChanged,
            Some(holder) if holder != node && is_on(node) => {
                VolumeConflict::TargetHasOwn { name: name.into(), host: self.hostname(node) }
            }
            _ => return Ok(()),
        };
        Err(conflict.into())
    }

    /// The node as it would be in the place of `old`. Its own labels win, because its running tasks may need them.
    pub fn as_successor(&self, new: &Node, old: NodeId) -> Node {
        let mut labels = self.node(&old).map(|old| old.labels.clone()).unwrap_or_default();
        labels.extend(new.labels.clone());
        let hostname = self.last_hostname(old);
        labels
            .extend(hostname.map(|hostname| (format!("{REPLACES_LABEL_PREFIX}{hostname}"), old.to_string())));
        Node { labels, ..new.clone() }
    }

    /// Also knows a removed node that has volumes.
    pub fn last_hostname(&self, node: NodeId) -> Option<&str> {
        let recorded = || self.volumes().find(|volume| volume.node == node).map(|volume| &*volume.hostname);
        self.node(&node).map(|node| &*node.hostname).or_else(recorded)
    }
}
