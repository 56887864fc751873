//! The file with the last assignment: a full copy, and the changes since it was written. So a change of one endpoint
//! costs the same on a small and on a large network.

use super::Assignments;
use super::gossip_keys::SavedGossipKeys;
use super::task_specs::{self, SavedTaskSpecs};
use crate::files::two_slots::TwoSlots;
use prost::Message;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::{Assignment, Change, EdgeAssignment, NodeAssignment, SHARED_SPECS_LEVEL, WorkerSettings};
use swarm_proto::v1::change::Change as WireChange;
use swarm_proto::{AssignmentDecoder, AssignmentEncoder, v1};

pub(crate) struct AssignmentFiles {
    pub(crate) disk: PathBuf,
    /// This file and the next are in the run directory, which is in memory, because they contain secrets.
    pub(crate) gossip_keys: PathBuf,
    pub(crate) task_specs: PathBuf,
}

pub(crate) struct SavedAssignment {
    file: TwoSlots,
    gossip_keys: SavedGossipKeys,
    task_specs: SavedTaskSpecs,
    encoder: FileEncoder,
    /// True until the whole assignment has been written after the lock was turned on or off.
    has_lock_changed: bool,
}

/// Encodes the file's contents without what must not be on disk:
///
/// - the secrets of pairs, from which IPsec keys are derived (see `PairSecret` in `core/model/src/esp.rs`)
/// - the keys of gossip, which have their own file in memory
/// - the certificates, keys and password hashes of HTTP routes
/// - logins for registries: containers start again without pulling their image
/// - the cluster's root CAs, because they are valid only as a manager sends them
/// - on a locked manager, the specs and output of tasks: see `task_specs`
#[derive(Default)]
pub(super) struct FileEncoder {
    /// `None` while the cluster may return to a release that expects a spec with each task.
    shared_specs: Option<AssignmentEncoder>,
    is_locked: bool,
}

impl FileEncoder {
    pub(super) fn whole(&mut self, assigned: &NodeAssignment) -> Vec<u8> {
        self.shared_specs =
            (assigned.settings.feature_level >= SHARED_SPECS_LEVEL).then(AssignmentEncoder::default);
        let mut whole = match &mut self.shared_specs {
            Some(encoder) => encoder.complete(assigned),
            None => assigned.into(),
        };
        whole.defaults.iter_mut().for_each(|defaults| defaults.gossip_keys.clear());
        whole.tasks.iter_mut().for_each(|task| self.strip(task));
        without_unused(whole).encode_to_vec()
    }

    /// Encodes changes as one record: the messages one after the other.
    fn record(&mut self, messages: Vec<Assignment>) -> Vec<u8> {
        let mut record = Vec::new();
        for message in messages {
            let Assignment::Incremental { applies_to, results_in, changes } = message else { continue };
            let changes: Vec<Change> = changes.into_iter().filter_map(without_secret).collect();
            let mut message = match &mut self.shared_specs {
                Some(encoder) => encoder.incremental(applies_to, results_in, &changes),
                None => {
                    let changes = changes.iter().map(Into::into).collect();
                    v1::IncrementalAssignment { applies_to, results_in, changes }
                }
            };
            for change in &mut message.changes {
                if let Some(WireChange::PutTask(task)) = &mut change.change {
                    self.strip(task);
                }
            }
            record.extend(message.encode_length_delimited_to_vec());
        }
        record
    }

    fn strip(&self, task: &mut v1::AssignedTask) {
        task.registry_login.clear();
        if self.is_locked {
            task_specs::strip(task);
        }
    }
}

/// Drops the pair secrets, the keys of HTTP routes and the root CAs. They are never loaded from disk, even if an earlier release wrote them.
fn without_unused(mut whole: v1::CompleteAssignment) -> v1::CompleteAssignment {
    whole.pairs.clear();
    whole.edge.iter_mut().for_each(|edge| edge.certificates.clear());
    whole.edge.iter_mut().for_each(|edge| edge.user_files.clear());
    whole.defaults.iter_mut().for_each(|defaults| defaults.roots.clear());
    whole
}

/// Removes the cluster's secrets from a change. `None` if nothing is left of it.
fn without_secret(change: Change) -> Option<Change> {
    match change {
        Change::PutPair(_) | Change::DropPair(_) => None,
        Change::Settings(settings) => Some(Change::Settings(WorkerSettings {
            roots: String::new(),
            gossip_keys: Vec::new(),
            ..settings
        })),
        Change::Edge(edge) => Some(Change::Edge(edge.map(without_route_secrets))),
        other => Some(other),
    }
}

fn without_route_secrets(edge: Arc<EdgeAssignment>) -> Arc<EdgeAssignment> {
    Arc::new(EdgeAssignment { certificates: None, user_files: None, ..Arc::unwrap_or_clone(edge) })
}

pub(super) fn decode(decoder: &mut AssignmentDecoder, bytes: &[u8]) -> Result<NodeAssignment, String> {
    let whole = v1::CompleteAssignment::decode(bytes).map_err(|e| e.to_string())?;
    decoder.complete(without_unused(whole)).map_err(|e| e.to_string())
}

fn apply_record(
    decoder: &mut AssignmentDecoder,
    assigned: &mut NodeAssignment,
    mut record: &[u8],
) -> Result<(), String> {
    while !record.is_empty() {
        let message = v1::IncrementalAssignment::decode_length_delimited(&mut record);
        let message = decoder.incremental(message.map_err(|e| e.to_string())?).map_err(|e| e.to_string())?;
        assigned.apply(message).map_err(|e| e.to_string())?;
    }
    Ok(())
}

fn read(path: &Path) -> Result<Option<NodeAssignment>, String> {
    let (_, saved) = TwoSlots::load_with_records(path.to_owned()).map_err(|e| e.to_string())?;
    let Some(saved) = saved else { return Ok(None) };
    let mut decoder = AssignmentDecoder::default();
    let mut assigned = decode(&mut decoder, &saved.contents)?;
    let apply = |record: &Vec<u8>| apply_record(&mut decoder, &mut assigned, record);
    if let Err(why) = saved.records.iter().try_for_each(apply) {
        tracing::warn!("cannot load the latest assignment changes from {}: {why}", path.display());
    }
    // The file does not distinguish omitted certificates from an empty list, which would make the proxy drop those that it has.
    assigned.edge = assigned.edge.take().map(without_route_secrets);
    Ok(Some(assigned))
}

/// Returns the file and the assignment in it. A file that cannot be read is ignored with a warning: the next session brings the complete
/// assignment, and until then nothing is removed from the kernel.
///
/// The first write after a start makes a new file, because both slots of the old one may contain secrets that earlier releases wrote: the
/// keys of gossip, and the root CA's key, which earlier managers sent.
pub(crate) fn load(files: &AssignmentFiles, is_locked: bool) -> (SavedAssignment, Option<NodeAssignment>) {
    let mut assigned = read(&files.disk).unwrap_or_else(|why| {
        tracing::warn!("cannot load the saved assignment from {}: {why}", files.disk.display());
        None
    });
    let mut saved = SavedAssignment {
        file: TwoSlots::new(files.disk.clone()),
        gossip_keys: SavedGossipKeys::load(files.gossip_keys.clone()),
        task_specs: SavedTaskSpecs::new(files.task_specs.clone()),
        encoder: FileEncoder::default(),
        has_lock_changed: false,
    };
    if let Some(NodeAssignment { settings, tasks, .. }) = &mut assigned {
        if settings.gossip_keys.is_empty() {
            settings.gossip_keys = saved.gossip_keys.keys();
        } else {
            // An earlier release wrote the keys to disk.
            saved.file.note_secrets();
        }
        saved.task_specs.restore(tasks);
    }
    saved.set_locked(is_locked);
    (saved, assigned)
}

impl SavedAssignment {
    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    pub(super) fn is_locked(&self) -> bool {
        self.encoder.is_locked
    }

    pub(super) fn set_locked(&mut self, is_locked: bool) {
        if self.encoder.is_locked == is_locked {
            return;
        }
        self.encoder.is_locked = is_locked;
        self.has_lock_changed = true;
        if is_locked {
            self.file.note_secrets();
        }
    }

    /// True if the whole assignment must be written although the assignment has not changed: the file may have secrets,
    /// or lacks the specs of tasks.
    pub(super) fn is_outdated(&self) -> bool {
        self.has_lock_changed || self.file.has_secrets()
    }

    /// Writes the parts that must not be on disk to their files in the run directory.
    pub(super) fn save_secrets(&mut self, assignments: &Assignments) -> io::Result<()> {
        self.gossip_keys.save(&assignments.read(|assigned| assigned.settings.gossip_keys.clone()))?;
        if self.encoder.is_locked {
            self.task_specs.save(assignments.read(|assigned| assigned.tasks.clone()))?;
        }
        Ok(())
    }

    /// True if changes were written since the whole assignment was.
    pub(super) fn has_changes(&self) -> bool {
        self.file.has_records()
    }

    /// Returns how many bytes were written.
    pub(super) fn write_whole(&mut self, assignments: &Assignments) -> io::Result<usize> {
        let whole = assignments.read(|assigned| {
            // The full copy includes all messages so far, and no further one can arrive while the assignment is read.
            drop(assignments.take_unwritten());
            self.encoder.whole(assigned)
        });
        self.file.write(&whole)?;
        if !self.encoder.is_locked {
            self.task_specs.remove()?;
        }
        self.has_lock_changed = false;
        Ok(whole.len())
    }

    /// Appends the messages applied since the last write. Returns the number of bytes written, or `None` if the whole assignment must
    /// be written instead.
    pub(super) fn write_changes(&mut self, messages: Vec<Assignment>) -> io::Result<Option<usize>> {
        // If the record is not added, the encoder is ahead of the file until `write_whole` resets it.
        let record = self.encoder.record(messages);
        let length = record.len();
        let is_added = self.file.add_record(|| Ok(record))?;
        Ok(is_added.then_some(length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::KeyText;

    #[test]
    fn keys_of_http_routes_are_not_written() {
        let edge = Some(Arc::new(EdgeAssignment {
            http_port: 80,
            https_port: 443,
            trusted_proxies: Vec::new(),
            routes: Vec::new(),
            challenges: Vec::new(),
            certificates: Some([("example.com".parse().unwrap(), KeyText("PRIVATE".into()))].into()),
            user_files: Some([("users".into(), KeyText("PRIVATE".into()))].into()),
        }));
        let mut encoder = FileEncoder::default();
        let mut written = encoder.whole(&NodeAssignment { edge: edge.clone(), ..NodeAssignment::default() });
        let changes = vec![Change::Edge(edge)];
        written.extend(encoder.record(vec![Assignment::Incremental {
            applies_to: 0,
            results_in: 1,
            changes,
        }]));
        assert!(!String::from_utf8_lossy(&written).contains("PRIVATE"));
    }
}
