//! Records that this node is leaving the cluster or was removed from it. Such a node runs no tasks.
//!
//! The record is on disk, because the saved assignment still lists the tasks: a daemon that restarts without a manager would start them
//! again. Losing contact with the managers is never a departure.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// Why this node runs no tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure {
    /// A manager has said that this node is not a member, or the host has a [`CopyMark`].
    Removed,
    /// `leave` has begun.
    Leaving,
}

const LEAVING: &str = "leaving\n";
const REMOVED: &str = "removed\n";

/// Says that this host runs on a copy of another node's files, and why. Such a host never contacts the cluster again, so it does not
/// take the node's place when the original is down. `swarmctl host add` knows the file too.
pub struct CopyMark(PathBuf);

impl CopyMark {
    /// `dir` is the worker's directory.
    pub fn in_dir(dir: &Path) -> Self {
        Self(dir.join("copy"))
    }

    pub fn set(&self, reason: &str) -> io::Result<()> {
        write_durably(&self.0, reason)
    }

    /// Removes the mark if it has this reason.
    pub fn withdraw(&self, reason: &str) -> io::Result<()> {
        if self.has_reason(reason) { fs::remove_file(&self.0) } else { Ok(()) }
    }

    pub fn has_reason(&self, reason: &str) -> bool {
        fs::read_to_string(&self.0).is_ok_and(|stored| stored == reason)
    }

    /// The reason with the next steps. `None` if this host is no copy.
    pub fn message(&self) -> Option<String> {
        let reason = fs::read_to_string(&self.0).ok()?;
        Some(format!(
            "{}; it runs no tasks until `swarmctl host add` has reset it, or `swarmctl leave --force`. If it is the only host of that node, \
             delete {} and restart swarmd",
            reason.trim(),
            self.0.display()
        ))
    }
}

pub(crate) struct DepartureRecord {
    file: PathBuf,
    copy_mark: CopyMark,
    /// The host has started without the address in its files. Otherwise it is the original, even if a copy has its session.
    pub(crate) may_be_copy: AtomicBool,
    current: watch::Sender<Option<Departure>>,
}

impl DepartureRecord {
    /// Unknown contents count as a removal, which the next assignment clears if it is wrong.
    pub(crate) fn load(file: PathBuf) -> Self {
        let copy_mark = CopyMark::in_dir(file.parent().unwrap_or(&file));
        let current = match fs::read(&file) {
            Ok(contents) if contents == LEAVING.as_bytes() => Some(Departure::Leaving),
            Err(e) if e.kind() == ErrorKind::NotFound => copy_mark.message().map(|_| Departure::Removed),
            Ok(_) | Err(_) => Some(Departure::Removed),
        };
        Self { file, copy_mark, may_be_copy: AtomicBool::new(false), current: watch::Sender::new(current) }
    }

    pub(crate) fn get(&self) -> Option<Departure> {
        *self.current.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<Departure>> {
        self.current.subscribe()
    }

    /// This cannot be undone. It is written to disk only if the node has tasks, which a restarted daemon must not start again.
    pub(crate) fn note_leaving(&self, has_tasks: bool) {
        self.current.send_modify(|current| {
            *current = Some(Departure::Leaving);
            if has_tasks {
                self.save(LEAVING);
            }
        });
    }

    pub(crate) fn note_removed(&self) {
        self.current.send_if_modified(|current| {
            let is_new = current.is_none();
            if is_new {
                tracing::warn!("this node was removed from the cluster; stopping its tasks");
                self.save(REMOVED);
                *current = Some(Departure::Removed);
            }
            is_new
        });
    }

    /// Call this when a manager has reached another host as this node.
    pub(crate) fn note_twin(&self, reason: &str) {
        if !self.may_be_copy.load(Ordering::Relaxed) {
            return;
        }
        tracing::warn!("{reason}; stopping its tasks");
        if let Err(e) = self.copy_mark.set(reason) {
            tracing::warn!("cannot mark this host as a copy: {e}");
        }
        self.current.send_modify(|current| *current = current.or(Some(Departure::Removed)));
    }

    pub(crate) fn copy_message(&self) -> Option<String> {
        self.copy_mark.message()
    }

    /// Clears a removal, because a manager has sent an assignment. A backup from before the removal makes the node a member again.
    pub(crate) fn note_member(&self) {
        self.may_be_copy.store(false, Ordering::Relaxed);
        self.current.send_if_modified(|current| {
            if *current != Some(Departure::Removed) {
                return false;
            }
            *current = None;
            if let Err(e) = fs::remove_file(&self.file) {
                tracing::warn!("cannot remove {}: {e}", self.file.display());
            }
            true
        });
    }

    /// The tasks stop even if the disk fails.
    fn save(&self, contents: &str) {
        if let Err(e) = write_durably(&self.file, contents) {
            tracing::warn!("cannot write {}: {e}", self.file.display());
        }
    }
}

fn write_durably(path: &Path, contents: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(contents.as_bytes())?;
    file.sync_all()?;
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_survives_a_restart_until_a_manager_accepts_the_node() {
        let dir = tempfile::tempdir().unwrap();
        let load = || DepartureRecord::load(dir.path().join("departure"));
        assert_eq!(load().get(), None);
        load().note_removed();
        let restarted = load();
        assert_eq!(restarted.get(), Some(Departure::Removed));
        restarted.note_member();
        assert_eq!((restarted.get(), load().get()), (None, None));
    }

    #[test]
    fn twin_makes_only_the_host_without_the_nodes_address_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let load = || DepartureRecord::load(dir.path().join("departure"));
        load().note_twin("a twin");
        assert_eq!(load().get(), None);
        let moved = load();
        moved.may_be_copy.store(true, Ordering::Relaxed);
        moved.note_twin("a twin");
        assert_eq!([moved.get(), load().get()], [Some(Departure::Removed); 2]);
    }

    #[test]
    fn managers_cannot_take_back_a_leave() {
        let dir = tempfile::tempdir().unwrap();
        let load = || DepartureRecord::load(dir.path().join("departure"));
        let record = load();
        record.note_leaving(true);
        record.note_removed();
        record.note_member();
        assert_eq!([record.get(), load().get()], [Some(Departure::Leaving); 2]);
    }
}
