//! Reads `x-backup`, and stores it in a label of each service that mounts the volume. A change of it thus replaces no container.

use crate::At;
use crate::fields::{Fields, Findings, flag};
use crate::keys;
use crate::yaml::Value;
use swarm_model::BACKUP_LABEL_PREFIX;
use swarm_services::{read_backup_policy, read_backups};
use swarm_spec::ServiceSpec;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeBackup {
    pub at: At,
    pub label: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupSetting {
    Unset,
    Off,
    On(VolumeBackup),
}

impl BackupSetting {
    pub fn backup(&self) -> Option<&VolumeBackup> {
        match self {
            Self::On(backup) => Some(backup),
            Self::Unset | Self::Off => None,
        }
    }
}

pub fn read(volume: &Fields<'_>) -> BackupSetting {
    if !volume.has_key("x-backup") {
        return BackupSetting::Unset;
    }
    let node = volume.peek("x-backup");
    let at = node.map_or(volume.at, |node| node.at);
    let label = match node.map(|node| &node.value) {
        Some(Value::Map(_)) => volume.nested("x-backup", &keys::BACKUP, long_form),
        _ => volume.text("x-backup"),
    };
    let label = label.unwrap_or_default();
    if flag(&label) == Some(false) || ["none", "off"].contains(&label.as_str()) {
        return BackupSetting::Off;
    }
    if let Err(error) = read_backup_policy(&label) {
        volume.findings.error(at, format!("`x-backup`: {error}"));
        return BackupSetting::Unset;
    }
    BackupSetting::On(VolumeBackup { at, label })
}

fn long_form(fields: &Fields<'_>) -> String {
    let option = |key| Some(format!("{key}={}", fields.text(key)?.replace(' ', "")));
    [fields.text("schedule"), option("max_pause"), option("timezone")]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(" ")
}

pub fn add_labels<'s>(
    spec: &mut ServiceSpec,
    volumes: impl Iterator<Item = (&'s str, &'s VolumeBackup)>,
    findings: &Findings,
) {
    for (name, VolumeBackup { at, label }) in volumes {
        if spec.task.container.mounts.iter().all(|mount| mount.source != name) {
            continue;
        }
        let key = format!("{BACKUP_LABEL_PREFIX}{name}");
        if spec.labels.insert(key.clone(), label.clone()).is_some_and(|other| other != *label) {
            findings.error(*at, format!("`x-backup` conflicts with the label \"{key}\"; remove one"));
        }
        if let Err(error) = read_backups(spec) {
            return findings.error(*at, error);
        }
    }
}

pub fn note_unmounted<'s>(
    specs: impl Iterator<Item = &'s ServiceSpec> + Clone,
    volumes: impl Iterator<Item = (&'s str, &'s VolumeBackup)>,
    findings: &Findings,
) {
    for (name, backup) in volumes {
        let mut mounts = specs.clone().flat_map(|spec| &spec.task.container.mounts);
        if mounts.all(|mount| mount.source != name) {
            findings.note(backup.at, "`x-backup` has no effect: no service mounts this volume");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::{errors, notes, one};

    fn file(service: &str, volume: &str) -> String {
        format!(
            "services: {{db: {{image: db, volumes: ['data:/d'], {service}}}}}\nvolumes: {{data: {{name: d1, {volume}}}}}"
        )
    }

    #[test]
    fn both_forms_become_a_label_of_the_service() {
        let label = |volume| one(&file("", volume)).services[0].spec.labels["swarm.backup.d1"].clone();
        assert_eq!(label("x-backup: '@hourly'"), "@hourly");
        assert_eq!(
            label("external: true, x-backup: {schedule: 0 3 * * *, max_pause: 1m 30s}"),
            "0 3 * * * max_pause=1m30s"
        );
    }

    #[test]
    fn backup_that_would_not_happen_is_reported() {
        for (service, volume, expected) in [
            ("", "x-backup: hourly", "invalid schedule"),
            ("", "x-backup: ", "invalid schedule"),
            ("", "x-backup: {max_pause: 1s}", "invalid schedule"),
            ("", "x-backup: {schedule: '@daily', max_pause: 1h}", "invalid max_pause"),
            ("", "x-backup: {schedule: '@daily', keep: 3}", "unknown key keep"),
            ("", "x-backup: '@daily', driver_opts: {type: nfs}", "only local volumes"),
            ("deploy: {labels: [swarm.leave-volumes=true]}", "x-backup: '@daily'", "an empty volume"),
            ("deploy: {mode: global}", "x-backup: '@daily'", "a global service"),
        ] {
            let found = errors(&file(service, volume));
            assert!(found.contains(expected), "{volume}: {found}");
        }
        assert!(notes(&one(&file("", "x-backups: '@daily'"))).contains("as `x-backup`"));
        assert!(notes(&one(&file("", "}, other: {x-backup: '@daily'"))).contains("no service mounts"));
    }
}
