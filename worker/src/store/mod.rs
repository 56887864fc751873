//! Keeps the list of this host's sandboxes, local networks and endpoints to release, in memory and on disk.
//!
//! A write adds only what has changed to the file, as a record. The whole contents are written when the file has no more room for records,
//! and when the daemon starts and stops. So after a regular stop, releases that know no records read everything.

mod changes;
mod former;
pub(crate) mod fuzz;
mod local_endpoints;
mod networks;
mod sandbox;
mod select;
#[cfg(test)]
mod tests;

pub(crate) use local_endpoints::{allocate_local, local_endpoints};
pub(crate) use networks::{KnownNetworks, Networks, find_network};
pub(crate) use sandbox::{EngineEndpoint, Link, Origin, Phase, Sandbox, Stage};
pub(crate) use select::select_link;

use crate::WorkerError;
use crate::files::two_slots::{Saved, TwoSlots};
use changes::{Changes, SandboxMap, WrittenParts};
use former::FormerEndpoint;
use ipnet::Ipv4Net;
use parking_lot::Mutex;
use select::select;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{EndpointId, Purpose, SandboxId};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The version of the file's format.
const VERSION: u32 = 1;
/// After this time, callers stop waiting for the disk.
const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contents {
    version: u32,
    pub(crate) sandboxes: SandboxMap,
    /// Endpoints that this node no longer uses, but that managers may still hold for it.
    pub(crate) releasing: BTreeSet<EndpointId>,
    /// Networks of this host alone. Their endpoints are part of the sandboxes' records.
    #[serde(default)]
    pub(crate) networks: Networks,
    /// The gateway bridge's address with its subnet. The bridge avoids the subnets of the host's other networks. Its address is stored,
    /// because at the next start of the host those networks may not be up yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gateway: Option<Ipv4Net>,
    /// For exited containers of container runtimes: the networks they were on, the latest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former: Vec<FormerEndpoint>,
    /// False if an earlier release has written the contents, with the commands of sandboxes.
    #[serde(default)]
    lacks_commands: bool,
}

/// Changes are made in memory at once; [`Store::saved`] waits until a change is on disk. A single writer writes the newest contents, so
/// many changes at a time cost one write.
pub(crate) struct Store {
    path: PathBuf,
    /// Locked while the file is written.
    file: Mutex<TwoSlots>,
    contents: Mutex<CurrentContents>,
    /// The number of the newest change. Do not send while `contents` is locked: receivers lock `contents` while they hold this value.
    changed: watch::Sender<ChangeNumber>,
    written: watch::Sender<Written>,
}

/// The number of changes so far.
type ChangeNumber = u64;

/// The contents in memory, which may be newer than those on disk.
struct CurrentContents {
    contents: Contents,
    changes: ChangeNumber,
    written: WrittenParts,
}

#[derive(Clone, Default)]
struct Written {
    change: ChangeNumber,
    /// The number of the last change that could not be written, and the reason.
    failed: Option<(u64, Arc<str>)>,
}

impl Contents {
    /// The sandboxes that users made and may name in requests: all but the router.
    pub(crate) fn user_sandboxes(&self) -> impl Iterator<Item = &Sandbox> + Clone {
        self.sandboxes.values().filter(|sandbox| sandbox.origin != Origin::Router)
    }
}

impl Default for Contents {
    fn default() -> Self {
        Self {
            version: VERSION,
            sandboxes: SandboxMap::default(),
            releasing: BTreeSet::new(),
            networks: Networks::new(),
            gateway: None,
            former: Vec::new(),
            lacks_commands: true,
        }
    }
}

/// Reads the file of the first releases, which was replaced as a whole at each write. After an upgrade, that file lists the sandboxes that
/// still run.
fn import_old_file(file: &mut TwoSlots) -> io::Result<Option<Saved>> {
    let former = file.path().with_extension("json");
    let bytes = match std::fs::read(&former) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    file.write(&bytes)?;
    std::fs::remove_file(former)?;
    Ok(Some(Saved { contents: bytes, records: Vec::new() }))
}

fn decode(bytes: &[u8]) -> Result<Contents, String> {
    let contents: Contents = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    if contents.version != VERSION {
        return Err(format!(
            "it has format {}, but this version supports format {VERSION}",
            contents.version
        ));
    }
    Ok(contents)
}

fn decode_saved(saved: &Saved) -> Result<Contents, String> {
    let mut contents = decode(&saved.contents)?;
    for record in &saved.records {
        let changes: Changes = serde_json::from_slice(record).map_err(|e| e.to_string())?;
        // After a downgrade, an earlier release may have appended records with commands to contents that this release wrote.
        if changes.has_commands() {
            contents.lacks_commands = false;
        }
        changes.apply(&mut contents);
    }
    Ok(contents)
}

impl Store {
    /// A file that cannot be read stops the worker. The file lists the sandboxes that exist in the kernel, and starting with an empty list
    /// would orphan them.
    pub(crate) fn load(path: PathBuf) -> Result<Self, WorkerError> {
        let unusable = |why: String| {
            WorkerError::Internal(format!(
                "the list of sandboxes in {} cannot be used: {why}; if the sandboxes are gone, remove the file",
                path.display()
            ))
        };
        let (mut file, held) =
            TwoSlots::load_with_records(path.clone()).map_err(|e| unusable(e.to_string()))?;
        let held = match held {
            None => import_old_file(&mut file).map_err(|e| unusable(e.to_string()))?,
            held => held,
        };
        let mut contents = match held {
            None => Contents::default(),
            Some(saved) => decode_saved(&saved).map_err(unusable)?,
        };
        if !contents.lacks_commands {
            file.note_secrets();
        }
        // This release writes no commands.
        contents.lacks_commands = true;
        let written = WrittenParts::of(&mut contents);
        Ok(Self {
            path,
            file: Mutex::new(file),
            contents: Mutex::new(CurrentContents { contents, changes: 0, written }),
            changed: watch::Sender::new(0),
            written: watch::Sender::new(Written::default()),
        })
    }

    pub(crate) fn read<T>(&self, look: impl FnOnce(&Contents) -> T) -> T {
        look(&self.contents.lock().contents)
    }

    /// Changes memory only; the change is written to disk together with the next one. For changes that a restart may lose.
    pub(crate) fn note<T>(&self, change: impl FnOnce(&mut Contents) -> T) -> T {
        change(&mut self.contents.lock().contents)
    }

    /// Changes the contents. Returns the result of `change`, and the number to pass to [`Store::saved`].
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Contents) -> T) -> (T, u64) {
        let (result, number) = {
            let mut current = self.contents.lock();
            current.changes += 1;
            (change(&mut current.contents), current.changes)
        };
        self.changed.send_if_modified(|newest| {
            let newer = number > *newest;
            *newest = number.max(*newest);
            newer
        });
        (result, number)
    }

    pub(crate) fn get(&self, id: SandboxId) -> Option<Sandbox> {
        self.read(|contents| contents.sandboxes.get(&id).map(|sandbox| Sandbox::clone(sandbox)))
    }

    /// Finds a sandbox that users may name, by full id, exact name, or unique prefix of its id.
    pub(crate) fn find(&self, reference: &str, purpose: Purpose) -> Result<Sandbox, WorkerError> {
        self.read(|contents| select(contents.user_sandboxes(), reference, purpose).cloned())
    }

    /// Changes one sandbox; the result is `None` if it does not exist anymore.
    pub(crate) fn update<T>(
        &self,
        id: SandboxId,
        change: impl FnOnce(&mut Sandbox) -> T,
    ) -> (Option<T>, u64) {
        self.change(|contents| contents.sandboxes.get_mut(&id).map(change))
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Waits until the change with this number is on disk.
    pub(crate) async fn saved(&self, change: u64) -> Result<(), WorkerError> {
        let mut written = self.written.subscribe();
        let settled =
            |w: &Written| w.change >= change || w.failed.as_ref().is_some_and(|(at, _)| *at >= change);
        let waited = tokio::time::timeout(DEADLINE, written.wait_for(settled)).await;
        let why = match waited {
            Ok(Ok(written)) if written.change >= change => return Ok(()),
            Ok(Ok(written)) => written.failed.as_ref().map_or_else(String::new, |(_, why)| why.to_string()),
            Ok(Err(_)) => "the worker is stopping".into(),
            Err(_) => format!("the disk did not respond within {} s", DEADLINE.as_secs()),
        };
        Err(WorkerError::Internal(format!("could not write {}: {why}", self.path.display())))
    }

    /// Writes each change until stopped, then writes one last time.
    pub(crate) async fn write_changes(self: Arc<Self>, stop: CancellationToken) {
        let mut changed = self.changed.subscribe();
        // There may have been changes before this task started.
        changed.mark_changed();
        let mut is_first = true;
        loop {
            let stopped = tokio::select! {
                result = changed.changed() => result.is_err(),
                () = stop.cancelled() => true,
            };
            // No records are left for an older release that may be installed next: neither this daemon's nor those of a killed one.
            let full_copy = is_first || stopped;
            let newest = *changed.borrow_and_update();
            let has_unwritten = newest > self.written.borrow().change;
            if has_unwritten || (full_copy && self.must_write_whole()) {
                self.clone().write(newest, full_copy).await;
            }
            if stopped {
                return;
            }
            is_first = false;
        }
    }

    /// True if the file has records, or secrets of an earlier release.
    fn must_write_whole(&self) -> bool {
        let file = self.file.lock();
        file.has_records() || file.has_secrets()
    }

    /// Writes the newest contents. If not `full_copy`, adds only what has changed, if the file has room for that.
    async fn write(self: Arc<Self>, newest: u64, full_copy: bool) {
        let store = self.clone();
        let write = move || {
            let mut file = store.file.lock();
            if !full_copy && file.add_record(|| store.encode_changes())? {
                return Ok(());
            }
            file.write(&store.encode_whole()?)
        };
        let result = tokio::task::spawn_blocking(write).await.unwrap_or_else(|e| Err(io::Error::other(e)));
        self.written.send_modify(|written| match result {
            Ok(()) => *written = Written { change: newest, failed: None },
            Err(e) => {
                tracing::error!("could not write {}: {e}", self.path.display());
                written.failed = Some((newest, e.to_string().into()));
            }
        });
    }

    /// Encodes what has changed since the last write.
    fn encode_changes(&self) -> io::Result<Vec<u8>> {
        let mut current = self.contents.lock();
        let CurrentContents { contents, written, .. } = &mut *current;
        serde_json::to_vec(&Changes::take(contents, written)).map_err(io::Error::other)
    }

    fn encode_whole(&self) -> io::Result<Vec<u8>> {
        let mut current = self.contents.lock();
        let CurrentContents { contents, written, .. } = &mut *current;
        let bytes = serde_json::to_vec(contents).map_err(io::Error::other)?;
        // The whole contents include all changes so far, so the next record need not repeat them.
        drop(Changes::take(contents, written));
        Ok(bytes)
    }
}

/// The endpoints that this node reports when it registers with a manager. Endpoints that are being released are not among them.
pub(crate) fn held_endpoints(contents: &Contents) -> Vec<EndpointId> {
    contents
        .sandboxes
        .values()
        .flat_map(|sandbox| &sandbox.links)
        .filter_map(Link::cluster_endpoint)
        .collect()
}
