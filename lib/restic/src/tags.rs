//! Describes a backup in the tags of its snapshot, so that the repository alone is enough for a restore. The snapshot's host is the
//! cluster's ID. This is a stored format.

use serde::Deserialize;
use std::str::FromStr;
use swarm_model::{
    Ancestor, Backup, BackupOrigin, BackupReason, DataVersion, Epoch, SavedVolume, is_plain_volume_name,
};

pub const MARK: &str = "swarmd";
const STATE: &str = "state";

#[derive(Deserialize)]
struct Snapshot {
    id: String,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    tags: Vec<String>,
}

/// `volume=NAME` is for people, because restic selects only by whole tags. An older swarmd ignores the tags that it does not know.
pub fn of(backup: &Backup) -> Vec<String> {
    let Backup { at_ms, order, pause_ms, .. } = backup;
    let mut tags =
        vec![MARK.to_owned(), format!("at={at_ms}"), format!("order={order}"), format!("pause={pause_ms}")];
    tags.extend(backup.volumes.is_empty().then(|| STATE.to_owned()));
    tags.extend(backup.volumes.iter().flat_map(of_volume));
    tags.extend(backup.origin.iter().flat_map(of_origin));
    tags
}

fn of_volume(
    SavedVolume { name, slot, stack, entries, bytes, hole_bytes, version }: &SavedVolume,
) -> Vec<String> {
    let stack = stack.as_deref().filter(|stack| is_plain_volume_name(stack)).unwrap_or_default();
    let mut tags = vec![
        format!("volume={name}"),
        format!("contents={name}:{slot}:{stack}:{entries}:{bytes}:{hole_bytes}"),
    ];
    tags.extend(version.release.map(|number| format!("release={name}:{number}")));
    let images = version.images.iter().map(|(service, image)| format!("image={name}:{service}:{image}"));
    // restic splits tags at commas.
    tags.extend(images.filter(|tag| tag.chars().all(|c| c.is_ascii_graphic() && c != ',')));
    tags.extend(version.is_unproven.then(|| format!("unproven={name}")));
    tags.extend(version.follows_failed_migration.then(|| format!("failed-migration={name}")));
    tags
}

fn of_origin(origin: &BackupOrigin) -> Vec<String> {
    let reason = match origin.reason {
        BackupReason::Schedule => "schedule".to_owned(),
        BackupReason::Manual => "manual".to_owned(),
        BackupReason::Release(number) => format!("release:{number}"),
    };
    let ancestors =
        origin.ancestors.iter().map(|one| format!("after={}:{}", one.epoch.as_u64(), one.last_order));
    [format!("epoch={}", origin.epoch.as_u64()), format!("reason={reason}")]
        .into_iter()
        .chain(ancestors)
        .collect()
}

/// Takes the output of `restic snapshots --json`.
pub fn parse_snapshots(json: &str) -> serde_json::Result<Vec<Backup>> {
    Ok(serde_json::from_str::<Vec<Snapshot>>(json)?.iter().filter_map(Snapshot::backup).collect())
}

impl Snapshot {
    fn values(&self, prefix: &str) -> impl Iterator<Item = &str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(prefix))
    }

    fn number<N: FromStr>(&self, prefix: &str) -> Option<N> {
        self.values(prefix).next()?.parse().ok()
    }

    fn backup(&self) -> Option<Backup> {
        let backup = Backup {
            id: self.id.clone(),
            cluster: self.hostname.parse().ok()?,
            at_ms: self.number("at=")?,
            order: self.number("order=")?,
            pause_ms: self.number("pause=")?,
            volumes: self.values("contents=").map(|tag| self.volume(tag)).collect::<Option<_>>()?,
            origin: self.origin(),
        };
        (backup.volumes.is_empty() == self.tags.iter().any(|tag| tag == STATE)).then_some(backup)
    }

    fn volume(&self, tag: &str) -> Option<SavedVolume> {
        let mut parts = tag.split(':');
        let name = parts.next().filter(|name| is_plain_volume_name(name))?;
        Some(SavedVolume {
            name: name.to_owned(),
            slot: parts.next()?.parse().ok()?,
            stack: parts.next().filter(|stack| is_plain_volume_name(stack)).map(Into::into),
            entries: parts.next()?.parse().ok()?,
            bytes: parts.next()?.parse().ok()?,
            hole_bytes: parts.next().unwrap_or("0").parse().ok()?,
            version: self.version(name),
        })
    }

    fn version(&self, name: &str) -> DataVersion {
        let prefix = format!("image={name}:");
        let images = self.values(&prefix).filter_map(|tag| tag.split_once(':'));
        DataVersion {
            release: self.number(&format!("release={name}:")),
            images: images.map(|(service, image)| (service.to_owned(), image.to_owned())).collect(),
            is_unproven: self.values("unproven=").any(|other| other == name),
            follows_failed_migration: self.values("failed-migration=").any(|other| other == name),
        }
    }

    /// An unknown reason counts as the one that keeps a backup longest.
    fn origin(&self) -> Option<BackupOrigin> {
        let is_scheduled = self.values("reason=").any(|reason| reason == "schedule");
        let reason = if is_scheduled { BackupReason::Schedule } else { BackupReason::Manual };
        Some(BackupOrigin {
            epoch: Epoch::from_u64(self.number("epoch=")?),
            ancestors: self.values("after=").map(ancestor).collect::<Option<_>>()?,
            reason: self.number("reason=release:").map_or(reason, BackupReason::Release),
        })
    }
}

fn ancestor(tag: &str) -> Option<Ancestor> {
    let (epoch, last_order) = tag.split_once(':')?;
    Some(Ancestor { epoch: Epoch::from_u64(epoch.parse().ok()?), last_order: last_order.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_LEVEL_12: [&str; 6] =
        ["swarmd", "at=5", "order=6", "pause=7", "volume=shop_data", "contents=shop_data:2:shop:3:4:1"];

    #[test]
    fn stored_tags_are_read_and_foreign_snapshots_are_skipped() {
        let host = "a".repeat(25);
        let list = serde_json::json!([
            {"id": "1", "hostname": host, "tags": OF_LEVEL_12},
            {"id": "2", "hostname": "laptop"},
            {"id": "3", "hostname": host, "tags": OF_LEVEL_12[..5]},
            {"id": "4", "hostname": host, "tags": OF_LEVEL_12.map(|tag| tag.replace("shop_data", "../etc"))},
        ]);
        let [backup] = parse_snapshots(&list.to_string()).unwrap().try_into().unwrap();
        let saved = SavedVolume {
            name: "shop_data".into(),
            slot: 2,
            stack: Some("shop".into()),
            entries: 3,
            bytes: 4,
            hole_bytes: 1,
            version: DataVersion::default(),
        };
        assert_eq!((&backup.volumes[..], &backup.origin), (&[saved][..], &None));
        assert_eq!(of(&backup), OF_LEVEL_12);
    }

    #[test]
    fn origin_and_version_are_read() {
        let more = [
            "release=shop_data:8",
            "image=shop_data:shop_db:host:5000/db:17",
            "unproven=shop_data",
            "failed-migration=shop_data",
            "epoch=12",
            "reason=release:9",
            "after=0:3",
        ];
        let tags = [&OF_LEVEL_12[..], &more].concat();
        let list = serde_json::json!([{"id": "1", "hostname": "a".repeat(25), "tags": tags}]);
        let [backup] = parse_snapshots(&list.to_string()).unwrap().try_into().unwrap();
        let ancestors = vec![Ancestor { epoch: Epoch::default(), last_order: 3 }];
        let origin = BackupOrigin { epoch: Epoch::from_u64(12), ancestors, reason: BackupReason::Release(9) };
        let images = [("shop_db".to_owned(), "host:5000/db:17".to_owned())].into();
        assert_eq!(backup.origin, Some(origin));
        let version =
            DataVersion { release: Some(8), images, is_unproven: true, follows_failed_migration: true };
        assert_eq!(backup.volumes[0].version, version);
        assert_eq!(of(&backup), tags);
    }
}
