//! Conversions of backups and their repository.

use crate::convert::{ConvertError, parse};
use crate::v1;
use swarm_model::{self as model, Ancestor, BackupReason, DataVersion, Epoch, KeyText};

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
            origin: backup.origin.as_ref().map(Into::into),
            ..Self::default()
        }
    }
}

impl TryFrom<v1::StoredBackup> for model::Backup {
    type Error = ConvertError;

    fn try_from(backup: v1::StoredBackup) -> Result<Self, ConvertError> {
        let v1::StoredBackup { id, cluster, at_ms, order, pause_ms, volumes, origin, .. } = backup;
        let cluster = parse("cluster", &cluster, "an id: 25 characters of 0-9a-z")?;
        Ok(Self {
            id,
            cluster,
            at_ms,
            order,
            pause_ms,
            volumes: volumes.into_iter().map(Into::into).collect(),
            origin: origin.map(Into::into),
        })
    }
}

impl From<&model::BackupOrigin> for v1::BackupOrigin {
    fn from(origin: &model::BackupOrigin) -> Self {
        let (reason, release) = match origin.reason {
            BackupReason::Schedule => (v1::BackupReason::Schedule, 0),
            BackupReason::Manual => (v1::BackupReason::Manual, 0),
            BackupReason::Release(number) => (v1::BackupReason::Release, number),
        };
        let ancestor =
            |one: &Ancestor| v1::BackupAncestor { epoch: one.epoch.as_u64(), last_order: one.last_order };
        Self {
            epoch: origin.epoch.as_u64(),
            ancestors: origin.ancestors.iter().map(ancestor).collect(),
            reason: reason.into(),
            release,
        }
    }
}

/// An unknown reason counts as the one that keeps a backup longest.
impl From<v1::BackupOrigin> for model::BackupOrigin {
    fn from(origin: v1::BackupOrigin) -> Self {
        let reason = match origin.reason() {
            v1::BackupReason::Schedule => BackupReason::Schedule,
            v1::BackupReason::Release => BackupReason::Release(origin.release),
            v1::BackupReason::Manual | v1::BackupReason::Unspecified => BackupReason::Manual,
        };
        let ancestor = |one: &v1::BackupAncestor| Ancestor {
            epoch: Epoch::from_u64(one.epoch),
            last_order: one.last_order,
        };
        Self {
            epoch: Epoch::from_u64(origin.epoch),
            ancestors: origin.ancestors.iter().map(ancestor).collect(),
            reason,
        }
    }
}

impl From<&model::SavedVolume> for v1::SavedVolume {
    fn from(volume: &model::SavedVolume) -> Self {
        let model::SavedVolume { name, slot, stack, entries, bytes, hole_bytes, version } = volume.clone();
        let DataVersion { release, images, is_unproven, follows_failed_migration } = version;
        let stack = stack.as_deref().unwrap_or_default().to_owned();
        Self {
            name,
            slot,
            stack,
            entries,
            bytes,
            hole_bytes,
            release,
            images,
            is_unproven,
            follows_failed_migration,
        }
    }
}

impl From<v1::SavedVolume> for model::SavedVolume {
    fn from(volume: v1::SavedVolume) -> Self {
        let v1::SavedVolume {
            name,
            slot,
            stack,
            entries,
            bytes,
            hole_bytes,
            release,
            images,
            is_unproven,
            follows_failed_migration,
        } = volume;
        let stack = (!stack.is_empty()).then(|| stack.into());
        Self {
            name,
            slot,
            stack,
            entries,
            bytes,
            hole_bytes,
            version: DataVersion { release, images, is_unproven, follows_failed_migration },
        }
    }
}
