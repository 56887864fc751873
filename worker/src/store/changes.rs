//! Finds what has changed in the contents since they were last written, so that a write does not take longer on a host with many sandboxes.

use super::former::FormerEndpoint;
use super::{Contents, Networks, Sandbox};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_model::{EndpointId, SandboxId};

/// The sandboxes by id. Remembers which of them were changed. A changed sandbox gets a new `Arc`, if anything else holds the old one.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct SandboxMap {
    all: BTreeMap<SandboxId, Arc<Sandbox>>,
    #[serde(skip)]
    changed: BTreeSet<SandboxId>,
}

impl SandboxMap {
    pub(crate) fn contains(&self, id: &SandboxId) -> bool {
        self.all.contains_key(id)
    }

    pub(crate) fn get(&self, id: &SandboxId) -> Option<&Arc<Sandbox>> {
        self.all.get(id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Sandbox> + Clone {
        self.shared().map(Arc::as_ref)
    }

    /// Like `values`, for callers that keep a sandbox.
    pub(crate) fn shared(&self) -> impl Iterator<Item = &Arc<Sandbox>> + Clone {
        self.all.values()
    }

    pub(crate) fn get_mut(&mut self, id: &SandboxId) -> Option<&mut Sandbox> {
        self.changed.insert(*id);
        self.all.get_mut(id).map(Arc::make_mut)
    }

    pub(crate) fn insert(&mut self, id: SandboxId, sandbox: impl Into<Arc<Sandbox>>) {
        self.changed.insert(id);
        self.all.insert(id, sandbox.into());
    }

    pub(crate) fn remove(&mut self, id: &SandboxId) -> Option<Sandbox> {
        self.changed.insert(*id);
        self.all.remove(id).map(Arc::unwrap_or_clone)
    }
}

impl PartialEq for SandboxMap {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl Eq for SandboxMap {}

/// The parts of the contents besides the sandboxes, as they were last written.
#[derive(Default)]
pub(super) struct WrittenParts {
    releasing: BTreeSet<EndpointId>,
    former: Vec<FormerEndpoint>,
    host: HostNetworks,
}

impl WrittenParts {
    /// For contents that were just read from the file.
    pub(super) fn of(contents: &mut Contents) -> Self {
        let mut written = Self::default();
        drop(Changes::take(contents, &mut written));
        written
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct HostNetworks {
    networks: Networks,
    gateway: Option<Ipv4Net>,
}

/// A record in the file. It holds new values and not differences, so it may be applied twice.
///
/// A later release may write more fields. This release rejects such a record, because ignoring them would load outdated contents.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Changes {
    /// `None`: the sandbox was removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    sandboxes: BTreeMap<SandboxId, Option<Arc<Sandbox>>>,
    /// This part and the following ones are complete; `None`: not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    releasing: Option<BTreeSet<EndpointId>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former: Option<Vec<FormerEndpoint>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    host: Option<HostNetworks>,
}

impl Changes {
    /// Returns what has changed since the last call. Call it under the same lock also when the whole contents are written.
    pub(super) fn take(contents: &mut Contents, written: &mut WrittenParts) -> Self {
        let changed = std::mem::take(&mut contents.sandboxes.changed);
        let host = HostNetworks { networks: contents.networks.clone(), gateway: contents.gateway };
        Self {
            sandboxes: changed.into_iter().map(|id| (id, contents.sandboxes.get(&id).cloned())).collect(),
            releasing: update(&mut written.releasing, &contents.releasing),
            former: update(&mut written.former, &contents.former),
            host: update(&mut written.host, &host),
        }
    }

    pub(super) fn has_commands(&self) -> bool {
        self.sandboxes.values().flatten().any(|sandbox| !sandbox.command.is_empty())
    }

    pub(super) fn apply(self, contents: &mut Contents) {
        for (id, sandbox) in self.sandboxes {
            match sandbox {
                Some(sandbox) => contents.sandboxes.insert(id, sandbox),
                None => drop(contents.sandboxes.remove(&id)),
            }
        }
        if let Some(releasing) = self.releasing {
            contents.releasing = releasing;
        }
        if let Some(former) = self.former {
            contents.former = former;
        }
        if let Some(host) = self.host {
            contents.networks = host.networks;
            contents.gateway = host.gateway;
        }
    }
}

/// Copies the value if it differs from the written one.
fn update<T: Clone + PartialEq>(written: &mut T, now: &T) -> Option<T> {
    if written == now {
        return None;
    }
    written.clone_from(now);
    Some(now.clone())
}

#[cfg(test)]
mod tests {
    use super::super::former::container;
    use super::*;
    use proptest::prelude::*;
    use swarm_model::Id;

    /// What happens to the contents in memory, or to the file.
    #[derive(Debug, Clone)]
    enum Step {
        PutSandbox(u8),
        EndSandbox(u8),
        ReleaseOne,
        SetGateway(u8),
        AddRecord,
        /// The record had no room, so the whole contents are written next.
        NoRoom,
        WriteWhole,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..4u8).prop_map(Step::PutSandbox),
            (0..4u8).prop_map(Step::EndSandbox),
            Just(Step::ReleaseOne),
            (1..4u8).prop_map(Step::SetGateway),
            Just(Step::AddRecord),
            Just(Step::NoRoom),
            Just(Step::WriteWhole),
        ]
    }

    proptest! {
        #[test]
        fn contents_with_records_equal_those_in_memory(steps in prop::collection::vec(step(), 1..60)) {
            let (mut memory, mut file) = (Contents::default(), Contents::default());
            let (mut written, mut needs_whole) = (WrittenParts::default(), false);
            for step in steps.into_iter().chain([Step::AddRecord]) {
                match step {
                    Step::PutSandbox(n) => {
                        let id = Id::from_random([n; 16]);
                        memory.sandboxes.insert(id, Sandbox { id, ..container("cni", &n.to_string()) });
                    }
                    Step::EndSandbox(n) => {
                        let id = Id::from_random([n; 16]);
                        let links = memory.sandboxes.get_mut(&id).map(|held| std::mem::take(&mut held.links));
                        memory.release("cni", &links.unwrap_or_default());
                        memory.sandboxes.remove(&id);
                    }
                    Step::ReleaseOne => {
                        memory.releasing.pop_first();
                    }
                    Step::SetGateway(n) => memory.gateway = format!("172.{n}.0.1/16").parse().ok(),
                    Step::NoRoom => {
                        drop(Changes::take(&mut memory, &mut written));
                        needs_whole = true;
                    }
                    Step::AddRecord | Step::WriteWhole => {
                        let changes = Changes::take(&mut memory, &mut written);
                        if needs_whole || matches!(step, Step::WriteWhole) {
                            file = memory.clone();
                        } else {
                            let record = serde_json::to_vec(&changes).unwrap();
                            serde_json::from_slice::<Changes>(&record).unwrap().apply(&mut file);
                        }
                        needs_whole = false;
                        prop_assert_eq!(&file, &memory);
                    }
                }
            }
        }
    }

    #[test]
    fn record_with_unknown_parts_is_refused() {
        assert!(serde_json::from_str::<Changes>(r#"{"releasing":[]}"#).is_ok());
        assert!(serde_json::from_str::<Changes>(r#"{"releasing":[],"later":1}"#).is_err());
    }
}
