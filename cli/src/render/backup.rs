//! The printed form of backups, and of the plans of restores.

use super::time::{Time, ago, span};
use super::words::binary_size;
use super::{Row, View};
use serde::Serialize;
use std::collections::BTreeMap;
use swarm_model::{rfc3339, rfc3339_seconds, short_backup_id};
use swarm_proto::v1::{self, BackupHealth};

/// One volume of a backup, or the cluster's state.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupRow {
    #[serde(rename = "ID")]
    id: String,
    /// Empty for the cluster's state.
    pub volume: String,
    slot: u32,
    created_at: String,
    size_bytes: u64,
    pause_ms: u64,
    #[serde(rename = "ClusterID")]
    cluster_id: String,
    other_cluster: bool,
    /// Made by a server of this cluster that has been separate from it since a recovery.
    other_server: bool,
    /// `schedule`, `manual` or `before release N`. Empty if an older swarmd has made it.
    reason: String,
    /// The stack's last successful release.
    release: Option<u32>,
    /// By the name of each service that writes to the volume.
    images: BTreeMap<String, String>,
    /// True if the volume's service was not up during the backup, or a migration was running.
    unproven: bool,
    damaged: bool,
    #[serde(skip)]
    at: Time,
    #[serde(skip)]
    age_ms: u64,
}

impl BackupRow {
    pub fn all(backup: &v1::StoredBackup, now_ms: u64) -> Vec<Self> {
        let state = backup.volumes.is_empty().then(v1::SavedVolume::default);
        backup.volumes.iter().chain(&state).map(|volume| Self::new(backup, volume, now_ms)).collect()
    }

    fn new(backup: &v1::StoredBackup, volume: &v1::SavedVolume, now_ms: u64) -> Self {
        Self {
            id: short_id(backup).to_owned(),
            volume: volume.name.clone(),
            slot: volume.slot,
            created_at: rfc3339_seconds(backup.at_ms),
            size_bytes: volume.bytes,
            pause_ms: backup.pause_ms,
            cluster_id: backup.cluster.clone(),
            other_cluster: backup.is_foreign,
            other_server: backup.is_of_other_server,
            reason: backup.origin.as_ref().map(reason).unwrap_or_default(),
            release: volume.release,
            images: volume.images.clone(),
            unproven: volume.is_unproven,
            damaged: backup.is_damaged,
            at: Time(backup.at_ms),
            age_ms: now_ms.saturating_sub(backup.at_ms),
        }
    }
}

impl View for BackupRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for BackupRow {
    const HEADERS: &'static [&'static str] = &["ID", "VOLUME", "CREATED", "AGE", "SIZE", "PAUSE", "REASON"];

    fn cells(&self, _: bool) -> Vec<String> {
        let [mut what, size, pause] = match self.volume.as_str() {
            "" => ["(cluster state)", "-", "-"].map(String::from),
            name => [name.to_owned(), binary_size(self.size_bytes), format!("{}ms", self.pause_ms)],
        };
        what.extend((self.slot > 1).then(|| format!(" (slot {})", self.slot)));
        what.extend(self.other_cluster.then_some(" (of another cluster)"));
        what.extend(self.other_server.then_some(" (of another server)"));
        what.extend(self.unproven.then_some(" (service not up)"));
        what.extend(self.damaged.then_some(" (DAMAGED)"));
        let reason = if self.reason.is_empty() { "-" } else { &self.reason };
        vec![self.id.clone(), what, self.at.utc(), span(self.age_ms), size, pause, reason.to_owned()]
    }

    fn id(&self, _: bool) -> &str {
        &self.id
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupState {
    /// `off`, `pending`, `current`, `failed`, `overdue` or `paused`.
    pub status: &'static str,
    /// Empty if no backup has succeeded.
    last_at: String,
    pub error: String,
    /// The last check of the repository. Empty if there was none since the first backup.
    verified_at: String,
    /// That check has found some of the backups damaged.
    damaged: bool,
    /// A date in UTC. A second age would be mistaken for that of the backup.
    #[serde(skip)]
    pub verified_text: String,
    /// As in `12 minutes ago`.
    #[serde(skip)]
    pub text: String,
}

impl BackupState {
    pub fn new(standing: Option<&v1::BackupStanding>, now_ms: u64) -> Self {
        let standing = standing.cloned().unwrap_or_default();
        let status = match standing.health() {
            BackupHealth::Unspecified => "off",
            BackupHealth::Current => "current",
            BackupHealth::Pending => "pending",
            BackupHealth::Failed => "failed",
            BackupHealth::Overdue => "overdue",
            BackupHealth::Paused => "paused",
        };
        let text = match standing.last_ms.map(|last_ms| age(last_ms, now_ms)) {
            None => status.to_owned(),
            Some(age) if standing.health() == BackupHealth::Current => age,
            Some(age) => format!("{status}, last success {age}"),
        };
        let verified_text = match standing.verified_ms {
            _ if standing.last_ms.is_none() => "-".to_owned(),
            _ if standing.is_damaged => "DAMAGED".to_owned(),
            Some(at_ms) => rfc3339(at_ms).split('T').take(1).collect(),
            None => "not yet".to_owned(),
        };
        Self {
            status,
            verified_at: standing.verified_ms.map(rfc3339).unwrap_or_default(),
            damaged: standing.is_damaged,
            verified_text,
            last_at: standing.last_ms.map(rfc3339).unwrap_or_default(),
            error: standing.error,
            text,
        }
    }
}

fn short_id(backup: &v1::StoredBackup) -> &str {
    short_backup_id(&backup.id)
}

fn reason(origin: &v1::BackupOrigin) -> String {
    match origin.reason() {
        v1::BackupReason::Unspecified => String::new(),
        v1::BackupReason::Schedule => "schedule".into(),
        v1::BackupReason::Manual => "manual".into(),
        v1::BackupReason::Release => format!("before release {}", origin.release),
    }
}

fn age(at_ms: u64, now_ms: u64) -> String {
    ago(now_ms.saturating_sub(at_ms))
}

pub fn new_backup(backup: &v1::StoredBackup) -> String {
    let id = short_id(backup);
    let added = binary_size(backup.added_bytes);
    if backup.volumes.is_empty() {
        return format!("Backed up the cluster's state and images as {id}: {added} new.\n");
    }
    let names: Vec<&str> = backup.volumes.iter().map(|volume| volume.name.as_str()).collect();
    let size = binary_size(backup.volumes.iter().map(|volume| volume.bytes).sum());
    format!(
        "Backed up {} as {id}: {size}, {added} new, paused for {}ms.\n",
        names.join(", "),
        backup.pause_ms
    )
}

pub fn removed_backup(backup: &v1::StoredBackup) -> String {
    let names = Vec::from_iter(backup.volumes.iter().map(|volume| volume.name.as_str())).join(", ");
    let what = if names.is_empty() { "the cluster's state" } else { &names };
    format!("Removed backup {} of {what}.\n", short_id(backup))
}

/// One line for each thing that will happen.
pub fn restore_plan(plan: &v1::RestorePlan, now_ms: u64) -> String {
    let v1::RestorePlan { hostname, old_hostname, .. } = plan;
    let mut lines = Vec::new();
    if !old_hostname.is_empty() {
        lines.push(format!("remove {old_hostname} from the cluster"));
        lines.extend(
            plan.labels.iter().map(|(key, value)| format!("give {hostname} the label {key}={value}")),
        );
    }
    for restore in &plan.restores {
        let backup = restore.backup.clone().unwrap_or_default();
        let origin = format!(
            "backup {} of {} ({})",
            short_id(&backup),
            Time(backup.at_ms).utc(),
            age(backup.at_ms, now_ms)
        );
        // An older manager names only the plan's node.
        let hostname = if restore.hostname.is_empty() { hostname } else { &restore.hostname };
        for (name, source) in &restore.volumes {
            let bytes =
                backup.volumes.iter().filter(|saved| saved.name == *source).map(|saved| saved.bytes).sum();
            lines.push(format!("restore {name} ({}) on {hostname} from {origin}", binary_size(bytes)));
        }
    }
    lines.extend(plan.migrated.iter().map(|name| format!("run the migrations of {name} again")));
    lines.extend(plan.stopped.iter().map(|name| format!("restart {name}")));
    lines.extend(
        plan.left_out.iter().map(|name| format!("leave out {name}: another replica has it on {hostname}")),
    );
    lines.extend(plan.lost.iter().map(|name| format!("leave the tasks of {name} waiting: it has NO BACKUP")));
    lines.extend(
        plan.undecided
            .iter()
            .map(|name| format!("leave the tasks of {name} waiting until you choose its backup")),
    );
    lines.iter().fold("Plan:\n".to_owned(), |text, line| text + "  " + line + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_has_an_age_and_its_check_has_a_date() {
        let now_ms = 1_795_350_600_000;
        let standing = v1::BackupStanding {
            health: BackupHealth::Current.into(),
            last_ms: Some(now_ms - 5_000),
            verified_ms: Some(now_ms),
            ..Default::default()
        };
        let state = BackupState::new(Some(&standing), now_ms);
        assert_eq!([state.text, state.verified_text], ["5 seconds ago", "2026-11-22"]);
    }
}
