//! Describes a backup in the tags of its snapshot, so that the repository alone is enough for a restore. The snapshot's host is the
//! cluster's ID. This is a stored format.

use serde::Deserialize;
use swarm_model::{Backup, SavedVolume, is_plain_volume_name};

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

/// `volume=NAME` is for people, because restic selects only by whole tags.
pub fn of(backup: &Backup) -> Vec<String> {
    let Backup { at_ms, order, pause_ms, .. } = backup;
    let mut tags =
        vec![MARK.to_owned(), format!("at={at_ms}"), format!("order={order}"), format!("pause={pause_ms}")];
    tags.extend(backup.volumes.is_empty().then(|| STATE.to_owned()));
    for SavedVolume { name, slot, stack, entries, bytes, hole_bytes } in &backup.volumes {
        let stack = stack.as_deref().filter(|stack| is_plain_volume_name(stack)).unwrap_or_default();
        tags.extend([
            format!("volume={name}"),
            format!("contents={name}:{slot}:{stack}:{entries}:{bytes}:{hole_bytes}"),
        ]);
    }
    tags
}

/// Takes the output of `restic snapshots --json`.
pub fn parse_snapshots(json: &str) -> serde_json::Result<Vec<Backup>> {
    Ok(serde_json::from_str::<Vec<Snapshot>>(json)?.iter().filter_map(backup).collect())
}

fn backup(snapshot: &Snapshot) -> Option<Backup> {
    let values = |prefix: &'static str| snapshot.tags.iter().filter_map(move |tag| tag.strip_prefix(prefix));
    let number = |prefix| values(prefix).next()?.parse().ok();
    let backup = Backup {
        id: snapshot.id.clone(),
        cluster: snapshot.hostname.parse().ok()?,
        at_ms: number("at=")?,
        order: number("order=")?,
        pause_ms: number("pause=")?,
        volumes: values("contents=").map(volume).collect::<Option<_>>()?,
    };
    (backup.volumes.is_empty() == snapshot.tags.iter().any(|tag| tag == STATE)).then_some(backup)
}

fn volume(tag: &str) -> Option<SavedVolume> {
    let mut parts = tag.split(':');
    Some(SavedVolume {
        name: parts.next().filter(|name| is_plain_volume_name(name))?.to_owned(),
        slot: parts.next()?.parse().ok()?,
        stack: parts.next().filter(|stack| is_plain_volume_name(stack)).map(Into::into),
        entries: parts.next()?.parse().ok()?,
        bytes: parts.next()?.parse().ok()?,
        hole_bytes: parts.next().unwrap_or("0").parse().ok()?,
    })
}

#[cfg(test)]
#[test]
fn stored_tags_are_read_and_foreign_snapshots_are_skipped() {
    let host = "a".repeat(25);
    let tags =
        ["swarmd", "at=5", "order=6", "pause=7", "volume=shop_data", "contents=shop_data:2:shop:3:4:1"];
    let list = serde_json::json!([
        {"id": "1", "hostname": host, "tags": tags},
        {"id": "2", "hostname": "laptop"},
        {"id": "3", "hostname": host, "tags": tags[..5]},
        {"id": "4", "hostname": host, "tags": tags.map(|tag| tag.replace("shop_data", "../etc"))},
    ]);
    let [backup] = parse_snapshots(&list.to_string()).unwrap().try_into().unwrap();
    let saved = SavedVolume {
        name: "shop_data".into(),
        slot: 2,
        stack: Some("shop".into()),
        entries: 3,
        bytes: 4,
        hole_bytes: 1,
    };
    assert_eq!(backup.volumes, [saved]);
    assert_eq!(of(&backup), tags);
}
