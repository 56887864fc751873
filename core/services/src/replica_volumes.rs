//! Finds the volumes that several replicas of a service mount by the same name.
//!
//! Replicas on one node then write to the same files. That suits a directory of uploads, and destroys a database.

use crate::databases::holds_database;
use crate::document::parse_stored;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::typed::yes_or_no;
use swarm_model::{Id, ServiceMode, StoredSpec, volume_name};

/// The label of a service whose replicas are meant to write to the same volumes.
pub const SHARES_VOLUMES: &str = "swarm.share-volumes";
const PER_REPLICA: &str = "for one volume per replica, put `{{.Task.Slot}}` in its name";

#[derive(Debug, thiserror::Error)]
#[error(
    "several replicas of service \"{service}\" would write to volume \"{volume}\", which corrupts a database; keep one replica, or give \
     the service the label {SHARES_VOLUMES}=true if its program can share its files"
)]
pub struct SharedWrites {
    service: String,
    volume: String,
}

/// Rejects a second writer of a volume that has backups or holds a known database. Other volumes get only [`replica_volume_warning`],
/// because stack files of Docker Swarm share volumes without a label.
pub fn check_replica_writes(after: &StoredSpec, before: Option<&StoredSpec>) -> Result<(), SharedWrites> {
    let shared_already = before.filter(|before| may_share_node(before) || !may_share_node(after));
    let shared_already = shared_already.map(written_by_all).unwrap_or_default();
    let mut volumes = unconfirmed_shared_writes(after).into_iter();
    match volumes.find(|volume| !shared_already.contains(volume) && is_guarded(after, volume)) {
        Some(volume) => Err(SharedWrites { service: format!("{}", after.name), volume: volume.into() }),
        None => Ok(()),
    }
}

pub fn replica_volume_warning(spec: &StoredSpec) -> Option<String> {
    // These replicas get one node.
    if spec.has_project_volumes && !spec.leaves_volumes {
        let volume = *unconfirmed_shared_writes(spec).first()?;
        return Some(format!(
            "all replicas write to volume \"{volume}\", which corrupts a database; if the program can share its files, give the \
             service the label {SHARES_VOLUMES}=true"
        ));
    }
    if let Some(volume) = unconfirmed_shared_writes(spec).first().filter(|_| may_share_node(spec)) {
        return Some(format!(
            "replicas on the same node all write to volume \"{volume}\", which corrupts a database, and replicas on different nodes each \
             have their own copy; {PER_REPLICA}"
        ));
    }
    let volume = mounted_by_all(spec).next()?;
    Some(format!(
        "volume \"{volume}\" is local to each node, so replicas on different nodes each have their own copy; {PER_REPLICA}"
    ))
}

/// The volumes that all replicas write to, unless the service says that this is intended.
pub fn unconfirmed_shared_writes(spec: &StoredSpec) -> Vec<&str> {
    if can_share_files(spec) { Vec::new() } else { written_by_all(spec) }
}

pub fn can_share_files(spec: &StoredSpec) -> bool {
    spec.labels.get(SHARES_VOLUMES).is_some_and(|value| yes_or_no(value) == Some(true))
}

fn is_guarded(spec: &StoredSpec, volume: &str) -> bool {
    spec.backups.contains_key(volume)
        || (may_share_node(spec) && holds_database(&parse_stored(spec).task.container, volume))
}

fn may_share_node(spec: &StoredSpec) -> bool {
    spec.placement.most_on_node != Some(1)
}

fn written_by_all(spec: &StoredSpec) -> Vec<&str> {
    let mut volumes = Vec::from_iter(mounted_by_all(spec));
    if !volumes.is_empty() {
        let mounts = parse_stored(spec).task.container.mounts;
        volumes.retain(|volume| mounts.iter().any(|mount| mount.source == *volume && !mount.read_only));
    }
    volumes
}

/// Empty unless the service has several replicas.
fn mounted_by_all(spec: &StoredSpec) -> impl Iterator<Item = &str> {
    let has_several = matches!(spec.mode, ServiceMode::Replicated { replicas: 2.. });
    let name = |source: &str, slot| volume_name(source, &spec.name, Id::from_random([0; 16]), slot);
    // The name is the same in every slot unless it is a template that depends on the slot.
    let is_same = move |source: &&str| name(source, 1).is_some() && name(source, 1) == name(source, 2);
    spec.local_volumes.iter().map(String::as_str).filter(move |source| has_several && is_same(source))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read_service;
    use serde_json::{Value, json};

    fn spec(replicas: u32, source: &str, is_read_only: bool, labels: Value) -> StoredSpec {
        spec_at(replicas, source, "/data", is_read_only, labels)
    }

    fn spec_at(replicas: u32, source: &str, target: &str, is_read_only: bool, labels: Value) -> StoredSpec {
        let mount = json!({ "Type": "volume", "Source": source, "Target": target, "ReadOnly": is_read_only });
        let document = json!({
            "Name": "db", "Labels": labels, "Mode": { "Replicated": { "Replicas": replicas } },
            "TaskTemplate": { "ContainerSpec": { "Image": "db", "Mounts": [mount] } },
        });
        read_service(&format!("{document}"), None, &"db".parse().unwrap(), None, &|_| None).unwrap().spec
    }

    #[test]
    fn replicas_with_one_volume_name_get_a_warning() {
        let warning = |replicas, source, is_read_only| {
            replica_volume_warning(&spec(replicas, source, is_read_only, json!({})))
        };
        for source in ["data", "{{.Service.Name}}"] {
            assert!(warning(2, source, false).unwrap().contains("corrupts"));
        }
        assert!(!warning(2, "data", true).unwrap().contains("corrupts"));
        for (replicas, source) in [(1, "data"), (2, "data-{{.Task.Slot}}"), (2, "{{.Task.ID}}")] {
            assert_eq!(warning(replicas, source, false), None);
        }
    }

    #[test]
    fn database_gets_no_second_writer_on_its_node() {
        let database = |replicas, most_on_node| {
            let mut spec = spec_at(replicas, "data", "/var/lib/mysql", false, json!({}));
            spec.placement.most_on_node = most_on_node;
            spec
        };
        let apart = database(3, Some(1));
        for before in [None, Some(&database(1, None)), Some(&apart)] {
            assert!(check_replica_writes(&database(2, None), before).is_err());
            assert!(check_replica_writes(&apart, before).is_ok());
        }
        assert!(check_replica_writes(&database(3, None), Some(&database(2, None))).is_ok());
        assert!(!replica_volume_warning(&apart).unwrap().contains("corrupts"));
    }

    #[test]
    fn volume_with_backups_gets_a_second_writer_only_with_the_label() {
        let backed_up = |replicas| spec(replicas, "data", false, json!({ "swarm.backup.data": "@daily" }));
        for before in [None, Some(backed_up(0)), Some(backed_up(1))] {
            assert!(check_replica_writes(&backed_up(2), before.as_ref()).is_err());
        }
        let shared = spec(2, "data", false, json!({ "swarm.backup.data": "@daily", SHARES_VOLUMES: "true" }));
        let without_backups = spec(2, "data", false, json!({}));
        for before in [shared, without_backups] {
            assert!(check_replica_writes(&before, Some(&backed_up(1))).is_ok());
            assert!(check_replica_writes(&backed_up(3), Some(&before)).is_ok(), "it is shared already");
        }
    }
}
