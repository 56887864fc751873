//! Conversions of backups and their repository.

use crate::convert::{ConvertError, parse};
use crate::v1;
use swarm_model::{self as model, KeyText};

impl From<&model::Repository> for v1::BackupRepository {
    fn from(repository: &model::Repository) -> Self {
        let environment = repository.environment.iter().map(|(name, value)| (name.clone(), value.0.clone()));
        Self { location: repository.location.0.clone(), environment: environment.collect() }
    }
}

/// Does not check it.
impl From<v1::BackupRepository> for model::Repository {
    fn from(repository: v1::BackupRepository) -> Self {
        let environment = repository.environment.into_iter().map(|(name, value)| (name, KeyText(value)));
        Self { location: KeyText(repository.location), environment: environment.collect() }
    }
}

impl From<&model::Backup> for v1::StoredBackup {
    fn from(backup: &model::Backup) -> Self {
        Self {
            id: backup.id.clone(),
            cluster: backup.cluster.to_string(),
            at_ms: backup.at_ms,
            order: backup.order,
            pause_ms: backup.pause_ms,
            volumes: backup.volumes.iter().map(Into::into).collect(),
            added_bytes: 0,
            is_foreign: false,
        }
    }
}

impl TryFrom<v1::StoredBackup> for model::Backup {
    type Error = ConvertError;

    fn try_from(backup: v1::StoredBackup) -> Result<Self, ConvertError> {
        let v1::StoredBackup { id, cluster, at_ms, order, pause_ms, volumes, .. } = backup;
        let cluster = parse("cluster", &cluster, "an id: 25 characters of 0-9a-z")?;
        Ok(Self {
            id,
            cluster,
            at_ms,
            order,
            pause_ms,
            volumes: volumes.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<&model::SavedVolume> for v1::SavedVolume {
    fn from(volume: &model::SavedVolume) -> Self {
        let model::SavedVolume { name, slot, stack, entries, bytes, hole_bytes } = volume.clone();
        Self {
            name,
            slot,
            stack: stack.as_deref().unwrap_or_default().to_owned(),
            entries,
            bytes,
            hole_bytes,
        }
    }
}

impl From<v1::SavedVolume> for model::SavedVolume {
    fn from(v1::SavedVolume { name, slot, stack, entries, bytes, hole_bytes }: v1::SavedVolume) -> Self {
        Self { name, slot, stack: (!stack.is_empty()).then(|| stack.into()), entries, bytes, hole_bytes }
    }
}
