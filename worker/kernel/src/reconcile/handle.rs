//! The reconciler's interface: takes the desired state, gives each scope its target, and lets callers wait for the result.

use super::actor::{ActorConfig, PassOutcome, run};
use super::leaving::LeavingNetworks;
use super::timing::AuditTimes;
use super::{Counters, ReconcileConfig, ReconcileError};
use crate::NetlinkScope;
use crate::scope::open::SharedByScopes;
use crate::scope::ports::exposed::delete_strays;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::SandboxId;
use swarm_overlay::esp::GuardElement;
use swarm_overlay::{Desired, OverlayNs, PortName, Scope, Segment, Vxlan};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How many passes run at a time. More would not help: the kernel changes links one at a time.
const MAX_PASSES: usize = 16;
/// The longest wait for a pass. Its operations have their own deadlines; this one is for a host that hangs.
const DEADLINE: Duration = Duration::from_secs(60);

/// The desired state of one scope.
#[derive(Debug, Clone)]
pub struct Target {
    /// Counts an actor's targets, from 1.
    pub generation: u64,
    pub segment: Arc<Segment>,
    /// The scope's name in messages.
    pub title: String,
}

/// Creates the [`ReconcilerHandle`].
pub struct Reconciler;

#[derive(Clone)]
pub struct ReconcilerHandle {
    registry: Arc<Registry>,
    config: Arc<ReconcileConfig>,
    pass_permits: Arc<Semaphore>,
    tasks: TaskTracker,
    cancel: CancellationToken,
}

#[derive(Default)]
pub struct Registry {
    state: Mutex<RegistryState>,
    pub shared: SharedByScopes,
    pub audit_times: Mutex<AuditTimes>,
    counters: Mutex<Counters>,
}

#[derive(Default)]
struct RegistryState {
    actors: BTreeMap<Scope, ActorHandle>,
    leaving: LeavingNetworks,
    /// The gateway's desired segment as submitted, before its guard is extended to the leaving networks.
    gateway: Arc<Segment>,
    /// True once the leftovers of an earlier daemon have been searched for.
    has_searched: bool,
}

struct ActorHandle {
    targets: watch::Sender<Target>,
    outcomes: watch::Receiver<PassOutcome>,
}

impl RegistryState {
    /// Extends the guard to networks that are no longer desired but may still have a device. `leftovers` are devices of an earlier daemon.
    fn cover_leaving(
        &mut self,
        desired: Arc<Desired>,
        leftovers: Vec<(Scope, Vxlan)>,
        elements: &BTreeSet<GuardElement>,
    ) -> Arc<Desired> {
        let built = self.actors.iter().filter_map(|(scope, actor)| {
            let vxlan = actor.targets.borrow().segment.vxlan.clone();
            Some((*scope, vxlan?))
        });
        self.leaving.update(&desired, built.chain(leftovers), elements);
        self.gateway = desired.segment(Scope::Gateway).cloned().unwrap_or_default();
        let gateway = self.leaving.cover(&self.gateway);
        // `cover` returns the same segment if it had nothing to add.
        if Arc::ptr_eq(&gateway, &self.gateway) {
            return desired;
        }
        let mut desired = Desired::clone(&desired);
        desired.segments.insert(Scope::Gateway, gateway);
        Arc::new(desired)
    }
}

impl Registry {
    pub fn count(&self, count: impl FnOnce(&mut Counters)) {
        count(&mut self.counters.lock());
    }

    /// The first failure of any scope, with the scope's name.
    fn first_failure(&self) -> Option<String> {
        let state = self.state.lock();
        state.actors.values().find_map(|actor| {
            let failure = actor.outcomes.borrow().failures.first()?.message.clone();
            Some(format!("{}: {failure}", actor.targets.borrow().title))
        })
    }

    /// Call it when the kernel matches a target of this scope. If that has removed a network's device, the guard no longer covers the network.
    pub fn note_reached(&self, scope: Scope, segment: &Arc<Segment>) {
        let mut state = self.state.lock();
        if !state.leaving.remove_if_gone(scope, segment) {
            return;
        }
        let segment = state.leaving.cover(&state.gateway);
        self.shared.guard_loader.set_newest(segment.guard.clone());
        if let Some(actor) = state.actors.get(&Scope::Gateway) {
            let title = actor.targets.borrow().title.clone();
            actor.set_target(segment, title);
        }
    }

    /// Removes an actor, unless it has got a newer target. Returns true if the actor may end.
    pub fn remove_if_current(&self, scope: Scope, generation: u64) -> bool {
        let mut state = self.state.lock();
        let current = state.actors.get(&scope).is_none_or(|a| a.targets.borrow().generation == generation);
        if current {
            state.actors.remove(&scope);
            self.audit_times.lock().forget(scope);
        }
        current
    }
}

/// Lets the caller wait until a submission has been applied.
#[must_use]
pub struct Submitted {
    waits: Vec<Wait>,
    desired: Arc<Desired>,
}

struct Wait {
    scope: Scope,
    generation: u64,
    outcomes: watch::Receiver<PassOutcome>,
}

impl Reconciler {
    /// Must be called within a tokio runtime. The kernel is not touched before the first [`ReconcilerHandle::submit`].
    pub fn start(config: ReconcileConfig) -> ReconcilerHandle {
        ReconcilerHandle {
            registry: Arc::default(),
            config: Arc::new(config),
            pass_permits: Arc::new(Semaphore::new(MAX_PASSES)),
            tasks: TaskTracker::new(),
            cancel: CancellationToken::new(),
        }
    }
}

impl ReconcilerHandle {
    /// Replaces the desired state and returns at once. Everything of ours that is not desired is removed.
    ///
    /// The newest submission replaces all earlier ones. So a caller must derive and submit the state under one lock.
    pub fn submit(&self, desired: Arc<Desired>) -> Submitted {
        let mut state = self.registry.state.lock();
        let is_first = !state.has_searched;
        state.has_searched = true;
        let earlier = if is_first { self.scopes_of_earlier_daemon() } else { BTreeSet::new() };
        let unknown = earlier.iter().filter(|scope| !state.actors.contains_key(scope));
        let leftovers = self.leftover_devices(unknown, &desired);
        let desired = self.update_guard(&mut state, desired, leftovers);
        let mut scopes: BTreeSet<Scope> =
            desired.segments.keys().chain(state.actors.keys()).copied().collect();
        if is_first {
            scopes.extend(earlier);
            if let Err(error) = delete_strays(&desired) {
                tracing::warn!("{error}");
            }
        }
        let mut waits = Vec::new();
        for scope in scopes {
            let segment = desired.segment(scope).cloned().unwrap_or_default();
            let title = desired.title(scope);
            let actor = match state.actors.remove(&scope) {
                Some(actor) => {
                    actor.set_target(segment, title);
                    actor
                }
                None => self.spawn(scope, Target { generation: 1, segment, title }),
            };
            let generation = actor.targets.borrow().generation;
            waits.push(Wait { scope, generation, outcomes: actor.outcomes.clone() });
            state.actors.insert(scope, actor);
        }
        Submitted { waits, desired }
    }

    /// Extends the desired guard to the leaving networks, and makes it the newest. Returns the desired state with that guard.
    fn update_guard(
        &self,
        state: &mut RegistryState,
        desired: Arc<Desired>,
        leftovers: Vec<(Scope, Vxlan)>,
    ) -> Arc<Desired> {
        let guard_loader = &self.registry.shared.guard_loader;
        // Leaving networks keep their elements of the previous guard. Right after a start there is no such guard, so the
        // elements for leftover devices are read from the kernel.
        let desired = match guard_loader.newest() {
            Some(previous) => state.cover_leaving(desired, leftovers, &previous.elements),
            None if leftovers.is_empty() => state.cover_leaving(desired, leftovers, &BTreeSet::new()),
            None => state.cover_leaving(desired, leftovers, &guard_loader.loaded_elements()),
        };
        guard_loader.set_newest(desired.segment(Scope::Gateway).and_then(|segment| segment.guard.clone()));
        desired
    }

    /// Submits the desired state and waits until the kernel matches it.
    pub async fn apply(&self, desired: Arc<Desired>) -> Result<(), ReconcileError> {
        self.submit(desired).wait_all().await
    }

    /// Loads the guard of the last submission, unless a scope has done that. Blocks.
    pub fn load_guard(&self) -> Result<(), crate::KernelError> {
        self.registry.shared.guard_loader.admit_new_nodes()
    }

    pub fn counters(&self) -> Counters {
        let counters = self.registry.counters.lock().clone();
        Counters { last_error: self.registry.first_failure(), ..counters }
    }

    /// All scopes with their targets, and what is needed to read the kernel's state of each scope.
    pub(super) fn scopes(&self) -> (Vec<(Scope, Target)>, SharedByScopes, PathBuf) {
        let state = self.registry.state.lock();
        let targets = state.actors.iter().map(|(scope, actor)| (*scope, actor.targets.borrow().clone()));
        (targets.collect(), self.registry.shared.clone(), self.config.netns_dir.clone())
    }

    /// Removes everything of ours from this host, for `leave`. Continues after errors.
    pub async fn teardown_all(&self) -> Result<(), ReconcileError> {
        // The next submission then searches for leftovers again.
        self.registry.state.lock().has_searched = false;
        // The first call removes the devices. Only then can the guard that covers them be removed; the second call waits for that.
        let first = self.apply(Arc::new(Desired::nothing())).await;
        first.and(self.apply(Arc::new(Desired::nothing())).await)
    }

    /// Stops the actors. The kernel keeps what it has.
    pub async fn shutdown(&self) {
        self.cancel.cancel();
        self.tasks.close();
        if timeout(DEADLINE, self.tasks.wait()).await.is_err() {
            tracing::warn!("timed out waiting for kernel changes to finish");
        }
    }

    fn spawn(&self, scope: Scope, target: Target) -> ActorHandle {
        let (targets, targets_rx) = watch::channel(target);
        let (outcomes, outcomes_rx) = watch::channel(PassOutcome::default());
        let config = ActorConfig {
            scope,
            netns_dir: self.config.netns_dir.clone(),
            audit_interval: self.config.audit_interval,
            targets: targets_rx,
            outcomes,
            registry: self.registry.clone(),
            pass_permits: self.pass_permits.clone(),
            cancel: self.cancel.clone(),
        };
        self.tasks.spawn(run(config));
        ActorHandle { targets, outcomes: outcomes_rx }
    }

    /// Scopes that an earlier daemon with this run directory may have left.
    fn scopes_of_earlier_daemon(&self) -> BTreeSet<Scope> {
        let files = std::fs::read_dir(&self.config.netns_dir).into_iter().flatten().flatten();
        let names = files.filter_map(|file| file.file_name().into_string().ok());
        let overlays = names.filter_map(|name| OverlayNs::from_file_name(&name)).map(Scope::Overlay);
        overlays.chain([Scope::Gateway, Scope::Macvlan]).collect()
    }

    /// The VXLAN devices in the given scopes that are no longer desired.
    fn leftover_devices<'a>(
        &self,
        scopes: impl Iterator<Item = &'a Scope>,
        desired: &Desired,
    ) -> Vec<(Scope, Vxlan)> {
        let device = |scope: &Scope| {
            let (netns_dir, shared) = (&self.config.netns_dir, &self.registry.shared);
            let mut netlink = NetlinkScope::new(*scope, netns_dir, shared, Arc::default());
            Some((*scope, netlink.observe(&Segment::default()).ok()?.vxlan?))
        };
        let overlays = scopes.filter(|scope| matches!(scope, Scope::Overlay(_)));
        overlays.filter(|scope| desired.segment(**scope).is_none()).filter_map(device).collect()
    }
}

impl ActorHandle {
    /// Gives the actor a new target if the segment differs or the last pass failed.
    fn set_target(&self, segment: Arc<Segment>, title: String) {
        let failed = !self.outcomes.borrow().failures.is_empty();
        self.targets.send_if_modified(|current| {
            let same = Arc::ptr_eq(&current.segment, &segment) || current.segment == segment;
            if same && !failed {
                return false;
            }
            *current = Target { generation: current.generation + 1, segment, title };
            true
        });
    }
}

impl Submitted {
    /// Waits until every scope has had a pass with its new target. Returns an error if differences remain.
    async fn wait_all(self) -> Result<(), ReconcileError> {
        let every_scope = |_: Scope| true;
        let every_port = |_: Scope, _: PortName| true;
        self.until(every_scope, every_port).await
    }

    /// Waits for every scope except the network of the data path check, on which no sandbox depends.
    pub async fn wait_for_networks(self) -> Result<(), ReconcileError> {
        self.until(|scope| scope != Scope::Overlay(OverlayNs::PATH_CHECK), |_, _| true).await
    }

    /// Waits until the kernel matches in all scopes where this sandbox has ports. Failures of other sandboxes' ports do not count.
    pub async fn wait_for(mut self, sandbox: SandboxId) -> Result<(), ReconcileError> {
        let desired = std::mem::take(&mut self.desired);
        let own_ports = desired.ports_of_sandboxes.iter().filter(|(owner, _, _)| *owner == sandbox);
        let ports: BTreeSet<(Scope, PortName)> = own_ports.map(|(_, scope, port)| (*scope, *port)).collect();
        let has_port_in = |scope: Scope| ports.iter().any(|(s, _)| *s == scope);
        self.until(has_port_in, |scope, port| ports.contains(&(scope, port))).await
    }

    /// Waits for the scopes that the caller selects. Returns an error if a selected port has failed, or a
    /// selected scope as a whole.
    async fn until(
        self,
        is_scope_selected: impl Fn(Scope) -> bool,
        is_port_selected: impl Fn(Scope, PortName) -> bool,
    ) -> Result<(), ReconcileError> {
        let mut reasons = Vec::new();
        for mut wait in self.waits.into_iter().filter(|w| is_scope_selected(w.scope)) {
            let reached = wait.outcomes.wait_for(|outcome| outcome.generation >= wait.generation);
            match timeout(DEADLINE, reached).await {
                Ok(Ok(outcome)) => {
                    let is_selected =
                        |port: Option<PortName>| port.is_none_or(|port| is_port_selected(wait.scope, port));
                    let selected = outcome.failures.iter().filter(|f| is_selected(f.port));
                    reasons.extend(selected.map(|f| f.message.clone()));
                }
                Ok(Err(_)) => reasons.push(format!("{}: the daemon is stopping", wait.scope)),
                Err(_) => reasons.push(format!(
                    "{} was not ready within {} s; check the daemon's log and try again",
                    wait.scope,
                    DEADLINE.as_secs()
                )),
            }
        }
        reasons.dedup();
        if reasons.is_empty() { Ok(()) } else { Err(ReconcileError { reasons }) }
    }
}
