//! Keeps the return paths of published ports in the namespaces of this host's sandboxes.

use crate::live::LiveSandboxes;
use crate::rule_failures::RuleFailures;
use std::collections::{BTreeMap, BTreeSet};
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::ensure_return_path;
use swarm_model::SandboxId;
use swarm_netns::NetNs;
use swarm_overlay::mesh::{ClientAddresses, ReturnPath};

#[derive(Default)]
pub(super) struct ReturnPaths {
    /// The namespace can outlive its sandbox.
    loaded: BTreeMap<SandboxId, (NetNs, ReturnPath)>,
    /// Sandboxes to check even if their path seems to be right.
    unchecked: BTreeSet<SandboxId>,
}

impl ReturnPaths {
    /// An earlier daemon may have left a path in any of these sandboxes.
    pub(super) fn new(sandboxes: impl Iterator<Item = SandboxId>) -> Self {
        Self { loaded: BTreeMap::new(), unchecked: sandboxes.collect() }
    }

    pub(super) fn check_all_again(&mut self) {
        self.unchecked.extend(self.loaded.keys());
    }

    pub(super) fn check_routes_again(&mut self) {
        let dependent = self.loaded.iter().filter(|(_, (_, path))| path.depends_on_routes());
        self.unchecked.extend(dependent.map(|(id, _)| id));
    }

    /// The sandboxes whose path works.
    pub(super) fn working(&self) -> BTreeSet<SandboxId> {
        self.loaded.keys().copied().collect()
    }

    /// Loads the paths of new sandboxes, and removes those of sandboxes that have ended.
    pub(super) async fn follow_sandboxes(&mut self, live: &LiveSandboxes, clients: &ClientAddresses) {
        // Removals come first, because a new sandbox may have the namespace of one that has ended.
        let ended: Vec<SandboxId> =
            self.loaded.keys().filter(|id| !live.lock().contains_key(id)).copied().collect();
        for id in ended {
            self.remove_from_ended(id).await;
        }
        let new: Vec<SandboxId> = clients.sandboxes().filter(|id| !self.loaded.contains_key(id)).collect();
        for id in new {
            self.update(id, live, clients).await;
        }
    }

    /// Changes or checks the paths that exist. That can take long, because a new router concerns all of them.
    pub(super) async fn update_existing(&mut self, live: &LiveSandboxes, clients: &ClientAddresses) {
        let existing: BTreeSet<SandboxId> = self.loaded.keys().chain(&self.unchecked).copied().collect();
        for id in existing {
            self.update(id, live, clients).await;
        }
    }

    async fn update(&mut self, id: SandboxId, live: &LiveSandboxes, clients: &ClientAddresses) {
        let is_unchecked = self.unchecked.remove(&id);
        let sandbox = live.lock().get(&id).map(|sandbox| (sandbox.netns.clone(), sandbox.failures.clone()));
        let Some((netns, failures)) = sandbox else { return };
        let loaded = self.loaded.get(&id).filter(|(held, _)| held.id() == netns.id()).map(|(_, path)| path);
        let wanted = clients.return_path(id, loaded);
        if is_unchecked || loaded.is_none() || loaded != wanted.as_ref() {
            self.load(id, netns, wanted.as_ref(), &failures).await;
        }
    }

    async fn load(
        &mut self,
        id: SandboxId,
        netns: NetNs,
        path: Option<&ReturnPath>,
        failures: &RuleFailures,
    ) {
        let result = ensure(netns.clone(), path.cloned()).await;
        failures.record(RulePurpose::ReturnPath, &result);
        self.loaded.remove(&id);
        if result == Ok(true) {
            self.loaded.extend(path.map(|path| (id, (netns, path.clone()))));
        } else {
            self.unchecked.insert(id);
        }
    }

    async fn remove_from_ended(&mut self, id: SandboxId) {
        let Some((netns, _)) = self.loaded.remove(&id) else { return };
        self.unchecked
            .extend(self.loaded.iter().filter(|(_, (other, _))| other.id() == netns.id()).map(|(id, _)| id));
        if let Err(error) = ensure(netns, None).await {
            tracing::debug!(error, "could not remove the routing rules of a sandbox that has ended");
        }
    }
}

async fn ensure(netns: NetNs, path: Option<ReturnPath>) -> Result<bool, String> {
    let work = move || netns.run(|| ensure_return_path(path.as_ref()))?;
    tokio::task::spawn_blocking(work).await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}
