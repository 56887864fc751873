//! The history of a stack: each deploy that has changed it is a release.
//!
//! A release has everything that a rollback needs, because the stack's services, secrets and networks may be gone by then.

use crate::{
    DnsName, ImageRef, NetworkId, NetworkSpec, NodeId, ReleaseRun, Revision, SecretOrConfigData,
    SecretOrConfigId, SecretOrConfigKind, ServiceId, StepWait, StoredSpec,
};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Releases that a stack keeps.
pub const MAX_RELEASES: usize = 10;
pub const MAX_RELEASE_MESSAGE_BYTES: usize = 256;
/// This is longer than a deploy waits for the containers of a removed service.
const ABANDONED_AFTER_MS: u64 = 15 * 60 * 1000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackHistory {
    pub stack: Arc<str>,
    /// Numbers are not used again, even if their releases are removed.
    pub last_number: u32,
    /// Oldest first.
    pub releases: Vec<Arc<Release>>,
    /// Each version of the stack's own secrets and configs that a release needs, once.
    pub files: Vec<ReleasedFile>,
    /// The estimated size, which counts against the cluster's limit.
    pub bytes: usize,
    /// When the last deploy began that needed no new release. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed_ms: Option<u64>,
    /// The edge nodes that may lack a new login or new users of the stack, each with the revision that it needs. Since `LOGIN_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unconfirmed_logins: BTreeMap<NodeId, Revision>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// From 1.
    pub number: u32,
    pub started_ms: u64,
    /// The user's name, or `LOGIN (local uid N)`.
    pub user: String,
    pub message: String,
    /// The release to which this one has rolled back.
    pub restores: Option<u32>,
    /// The lines of the deploy's plan. They have no secrets and no values of environment variables.
    pub changes: Vec<String>,
    /// All services of the stack, as the deploy has asked for them.
    pub services: BTreeMap<DnsName, ReleasedService>,
    /// The networks of these services.
    pub networks: BTreeMap<NetworkId, NetworkSpec>,
    /// Set once it is final.
    pub result: Option<ReleaseResult>,
    /// The services that decide its result, until it has one. `None` for a service that the deploy has yet to change.
    pub awaited: BTreeMap<DnsName, Option<AwaitedService>>,
    /// True if it did not fit into the history. It then has no services and networks, and no rollback may return to it.
    pub is_too_large: bool,
    /// `None` if a client carries it out. Otherwise `awaited` is empty. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<ReleaseRun>,
    /// The `depends_on` of its services, for a rollback. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dependencies: BTreeMap<String, Vec<StepWait>>,
    /// The replica counts that it has changed. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rescaled: BTreeMap<DnsName, Rescale>,
    /// The services whose spec in this release an operator has rolled back. Since `RELEASE_RUNS_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub undone: BTreeSet<DnsName>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedService {
    pub id: ServiceId,
    /// See [`crate::Service::container_of`].
    pub container: Revision,
    /// A rollback that began before this revision does not fail the release.
    pub since: Revision,
    /// This stays set, because scaling removes the status of a completed rollout.
    pub was_stable: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedService {
    pub id: ServiceId,
    /// Without a registry login.
    pub spec: Arc<StoredSpec>,
    /// See [`crate::Service::container_of`].
    pub container: Revision,
    /// The IDs and versions of the stack's own secrets and configs that it mounts, or that its routes use as certificates.
    pub files: Vec<(SecretOrConfigId, Revision)>,
    /// True if this release has created or updated it.
    pub is_changed: bool,
    /// True if its `pre_start` steps have never succeeded.
    pub awaits_hook: bool,
    /// True if it had left the stack's files. Since `ORPHANS_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_orphan: bool,
    /// See [`crate::Service::probed_from`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_probed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedFile {
    pub id: SecretOrConfigId,
    pub version: Revision,
    pub kind: SecretOrConfigKind,
    pub name: String,
    /// As in [`crate::SecretOrConfig`].
    pub document: Arc<str>,
    pub data: Arc<SecretOrConfigData>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseResult {
    Succeeded,
    /// The text is safe for viewers.
    Failed(String),
    /// A later change came before it had a result.
    Superseded,
}

/// A change of a service's replica count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rescale {
    pub from: u32,
    pub to: u32,
}

impl StackHistory {
    pub fn release(&self, number: u32) -> Option<&Release> {
        self.releases.iter().map(|release| &**release).find(|release| release.number == number)
    }

    /// The secrets and configs of a release, sorted by kind and name. If its services use several versions of one, the newest counts.
    pub fn files_of<'h>(&'h self, release: &Release) -> impl Iterator<Item = &'h ReleasedFile> + use<'h> {
        let used = release.file_versions();
        let mut files: Vec<_> = self.files.iter().filter(|file| used.contains(&file.key())).collect();
        files.sort_by_key(|file| file.version);
        let newest: BTreeMap<_, _> = files.into_iter().map(|file| ((file.kind, &file.name), file)).collect();
        newest.into_values()
    }

    pub fn file(&self, number: u32, kind: SecretOrConfigKind, name: &str) -> Option<&ReleasedFile> {
        self.files_of(self.release(number)?).find(|file| file.kind == kind && file.name == name)
    }

    /// The release that the leader is carrying out. Only the latest one can be.
    pub fn running(&self) -> Option<(&Release, &ReleaseRun)> {
        let latest = self.releases.last().filter(|latest| latest.result.is_none())?;
        Some((latest, latest.run.as_ref()?))
    }

    /// True if a release has no result yet.
    pub fn is_open(&self) -> bool {
        self.releases.iter().any(|release| release.result.is_none())
    }
}

impl Release {
    /// The images of the cluster that its services name. May repeat an image.
    pub fn images(&self) -> impl Iterator<Item = &ImageRef> {
        self.services.values().flat_map(|service| &service.spec.images)
    }

    pub fn file_versions(&self) -> BTreeSet<(SecretOrConfigId, Revision)> {
        self.services.values().flat_map(|service| service.files.iter().copied()).collect()
    }

    /// True if it has succeeded, no operator has undone it, and a rollback can return to it.
    pub fn is_rollback_target(&self) -> bool {
        self.result == Some(ReleaseResult::Succeeded) && self.undone.is_empty() && !self.is_too_large
    }

    /// True if the deploy has yet to create or update a service.
    pub fn awaits_change(&self) -> bool {
        self.awaited.values().any(Option::is_none)
    }

    /// A service that the deploy has left unchanged, although it is old and has nothing to wait for. Its client has probably died.
    pub fn abandoned_at(&self, now_ms: u64) -> Option<&DnsName> {
        let is_idle = self.awaited.values().flatten().all(|awaited| awaited.was_stable);
        let is_old = now_ms.saturating_sub(self.started_ms) > ABANDONED_AFTER_MS;
        let (name, _) = self.awaited.iter().find(|(_, awaited)| awaited.is_none())?;
        (is_idle && is_old).then_some(name)
    }

    /// Sets the result, unless it has one.
    pub fn end(&mut self, result: ReleaseResult) {
        self.result.get_or_insert(result);
        self.awaited.clear();
    }
}

impl ReleasedFile {
    pub fn key(&self) -> (SecretOrConfigId, Revision) {
        (self.id, self.version)
    }
}
