//! Keeps the nftables tables of the routing mesh in their wanted state, on the host and in its sandboxes.
//!
//! A table is applied again when the assignment changes, when the avoided nodes change, and when another program has
//! changed it.

use super::return_paths::ReturnPaths;
use super::{Balancer, MeshTarget, apply};
use crate::cluster::gossip::Liveness;
use crate::live::LiveSandboxes;
use crate::rule_failures::RuleFailures;
use futures::future::OptionFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_model::{AvoidedNodes, SandboxId};
use swarm_netns::NetNs;
use swarm_overlay::mesh::{Mesh, Table, Tables};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use tokio_util::sync::CancellationToken;

/// How often the host's table is checked: other programs may flush it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// One of this many checks includes the tables in sandboxes. These rarely change, because only the sandbox's own programs can change them.
const CHECKS_PER_SANDBOX_CHECK: u32 = 15;
/// How many namespaces are changed at a time.
const MAX_PARALLEL: usize = 4;
/// A change that only adds targets waits until the sandbox's table is this old. Otherwise each new task of a service would change
/// the tables in all sandboxes of its network. Targets are removed without delay.
const PAUSE_BEFORE_MORE: Duration = Duration::from_secs(5);

/// The tables that must be loaded, and what they were built from.
#[derive(Default)]
struct WantedTables {
    mesh: Arc<Mesh>,
    avoided: AvoidedNodes,
    returning: BTreeSet<SandboxId>,
    tables: Tables,
}

impl WantedTables {
    /// Builds the tables again only if an input has changed: most calls are regular checks.
    fn update(&mut self, mesh: &Arc<Mesh>, avoided: AvoidedNodes, returning: BTreeSet<SandboxId>) {
        if !Arc::ptr_eq(&self.mesh, mesh) || self.avoided != avoided || self.returning != returning {
            let tables = mesh.tables(&avoided, &returning);
            *self = Self { tables, mesh: mesh.clone(), avoided, returning };
        }
    }
}

/// The tables that are known to be loaded.
#[derive(Default)]
struct AppliedTables {
    inside: BTreeMap<SandboxId, LoadedTable>,
    /// Sandboxes to check even if their table seems to be right.
    unchecked: BTreeSet<SandboxId>,
    host: Option<Table>,
    /// The earliest time at which a change delayed by [`PAUSE_BEFORE_MORE`] is due.
    next: Option<Instant>,
}

/// A table in a sandbox. The namespace can outlive the sandbox, and another sandbox can use it then.
struct LoadedTable {
    table: Arc<Table>,
    netns: NetNs,
    since: Instant,
}

impl LoadedTable {
    /// The time until which a change to this table has to wait, if it has to: see [`PAUSE_BEFORE_MORE`].
    fn delays(&self, wanted: &Table) -> Option<Instant> {
        let due = self.since + PAUSE_BEFORE_MORE;
        (due > Instant::now() && wanted.only_adds_targets_to(&self.table)).then_some(due)
    }
}

/// Runs until the worker stops. The kernel then keeps its tables.
pub(crate) async fn keep_tables(
    balancer: Arc<Balancer>,
    liveness: Arc<Liveness>,
    live: Arc<LiveSandboxes>,
    stop: CancellationToken,
) {
    let (mut targets, mut doubts) = (balancer.target.subscribe(), liveness.watch_doubts());
    let mut applied = AppliedTables::default();
    let (mut ticks, mut checks) = (interval(CHECK_INTERVAL), 0u32);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // An earlier daemon may have left a table in any of its sandboxes.
    applied.unchecked.extend(live.lock().keys());
    let mut return_paths = ReturnPaths::new(applied.unchecked.iter().copied());
    let mut wanted = WantedTables::default();
    loop {
        doubts.mark_unchanged();
        let target = targets.borrow_and_update().clone();
        if target.number > 0 {
            return_paths.follow_sandboxes(&live, &target.mesh.clients).await;
            let avoided = liveness.avoided();
            let is_urgent = avoided != wanted.avoided;
            wanted.update(&target.mesh, avoided, return_paths.working());
            if is_urgent {
                applied.skip_delays(&wanted.tables.inside);
            }
            // Sandboxes come first, because the host's table sends connections to the router, which is one of them.
            applied.apply_in_sandboxes(&live, &target, &wanted.tables.inside).await;
            let host_table = wanted.tables.host.as_ref();
            let host_error = applied.apply_in_host(&target, host_table, balancer.failures.clone()).await;
            let lacks_router = target.mesh.router.is_none() && target.needs_router();
            balancer.status.send_modify(|status| {
                status.number = target.number;
                status.lacks_router = lacks_router;
                status.host_error = host_error;
            });
            // This comes last, so that it delays no failover.
            return_paths.update_existing(&live, &target.mesh.clients).await;
        }
        tokio::select! {
            Ok(()) = targets.changed() => {}
            Ok(()) = doubts.changed() => {}
            Some(()) = OptionFuture::from(applied.next.map(sleep_until)) => {}
            _ = ticks.tick() => {
                checks = checks.wrapping_add(1);
                return_paths.check_routes_again();
                if checks.is_multiple_of(CHECKS_PER_SANDBOX_CHECK) {
                    applied.unchecked.extend(applied.inside.keys());
                    return_paths.check_all_again();
                }
            }
            () = stop.cancelled() => return,
        }
    }
}

/// A sandbox whose table must be checked or changed.
struct SandboxTable {
    id: SandboxId,
    netns: NetNs,
    wanted: Option<Arc<Table>>,
    previous: Option<Arc<Table>>,
    is_router: bool,
    failures: RuleFailures,
}

impl AppliedTables {
    /// Makes all pending changes due. Flows must leave a silent host at once, although the targets of new connections stay the same.
    fn skip_delays(&mut self, wanted: &BTreeMap<SandboxId, Arc<Table>>) {
        let outdated = self.inside.iter().filter(|(id, loaded)| wanted.get(*id) != Some(&loaded.table));
        self.unchecked.extend(outdated.map(|(id, _)| *id));
    }

    async fn apply_in_sandboxes(
        &mut self,
        live: &LiveSandboxes,
        target: &MeshTarget,
        inside: &BTreeMap<SandboxId, Arc<Table>>,
    ) {
        let mut steps = self.steps(live, target, inside);
        // Steps are taken from the end. The router goes first, because all connections to published ports pass it.
        steps.sort_by_key(|step| step.is_router);
        while !steps.is_empty() {
            let batch = steps.split_off(steps.len().saturating_sub(MAX_PARALLEL));
            for (step, result) in futures::future::join_all(batch.into_iter().map(apply_in_sandbox)).await {
                let purpose = if step.is_router { RulePurpose::Router } else { RulePurpose::VirtualIps };
                step.failures.record(purpose, &result);
                if result.is_ok() {
                    self.note_applied(step);
                } else {
                    // Only a later step clears the failure, so one must follow even if the change is no longer wanted.
                    self.unchecked.insert(step.id);
                }
            }
        }
    }

    /// Returns the error as a message; empty if there is none.
    async fn apply_in_host(
        &mut self,
        target: &MeshTarget,
        wanted: Option<&Table>,
        failures: RuleFailures,
    ) -> String {
        let (table, previous) = (wanted.cloned(), self.host.clone());
        let was_applied = previous.is_some() && previous.as_ref() == wanted;
        let has_gateway = target.mesh.gateway_cidr.is_some();
        let work = move || apply::in_host(has_gateway, table.as_ref(), previous.as_ref(), &failures);
        match tokio::task::spawn_blocking(work).await {
            Ok(Ok(changed)) => {
                // If the kernel differs from a table that was applied before, another program has changed it.
                if changed && was_applied {
                    tracing::warn!("repaired the rules for published ports");
                }
                self.host = wanted.cloned();
                String::new()
            }
            Ok(Err(e)) => format!("published ports do not work on this host: {e}"),
            Err(e) => format!("published ports do not work on this host: {e}"),
        }
    }

    fn note_applied(&mut self, step: SandboxTable) {
        self.unchecked.remove(&step.id);
        if let Some(table) = step.wanted {
            self.inside.insert(step.id, LoadedTable { table, netns: step.netns, since: Instant::now() });
        } else {
            self.inside.remove(&step.id);
        }
    }

    /// Returns the sandboxes whose table must be changed or checked now. Sets `self.next` to the time of the first change that is delayed.
    fn steps(
        &mut self,
        live: &LiveSandboxes,
        target: &MeshTarget,
        wanted: &BTreeMap<SandboxId, Arc<Table>>,
    ) -> Vec<SandboxTable> {
        let live = live.lock();
        // Forget the sandboxes that have ended. If another sandbox uses the namespace now, its table is checked. Otherwise the table is removed.
        let mut steps = Vec::new();
        let ended: Vec<SandboxId> = self.inside.keys().filter(|id| !live.contains_key(id)).copied().collect();
        for id in ended {
            let Some(LoadedTable { table, netns, .. }) = self.inside.remove(&id) else { continue };
            let new_user = live.iter().find(|(_, other)| other.netns.id() == netns.id());
            if let Some((user, _)) = new_user {
                self.unchecked.insert(*user);
            } else {
                steps.push(SandboxTable {
                    id,
                    netns,
                    wanted: None,
                    previous: Some(table),
                    is_router: false,
                    failures: RuleFailures::of_sandbox(id),
                });
            }
        }
        self.unchecked.retain(|id| live.contains_key(id));

        self.next = None;
        let candidates: BTreeSet<SandboxId> =
            self.inside.keys().chain(wanted.keys()).chain(&self.unchecked).copied().collect();
        for id in candidates {
            let (loaded, wanted_table) = (self.inside.get(&id), wanted.get(&id));
            let loaded_table = loaded.map(|loaded| &loaded.table);
            let is_router = target.mesh.router.is_some_and(|(router, _)| router == id);
            let is_different = loaded_table != wanted_table;
            let delayed_until = match (loaded, wanted_table) {
                // The router's table is never delayed, because connections from outside come through it.
                (Some(loaded), Some(table)) if is_different && !is_router => loaded.delays(table),
                _ => None,
            };
            if let Some(due) = delayed_until {
                self.next = Some(self.next.map_or(due, |earlier| earlier.min(due)));
            }
            let must_change = is_different && delayed_until.is_none();
            if (must_change || self.unchecked.contains(&id))
                && let Some(sandbox) = live.get(&id)
            {
                steps.push(SandboxTable {
                    id,
                    netns: sandbox.netns.clone(),
                    wanted: wanted_table.cloned(),
                    previous: loaded_table.cloned(),
                    is_router,
                    failures: sandbox.failures.clone(),
                });
            }
        }
        steps
    }
}

async fn apply_in_sandbox(step: SandboxTable) -> (SandboxTable, Result<(), String>) {
    let (netns, wanted, previous, is_router) =
        (step.netns.clone(), step.wanted.clone(), step.previous.clone(), step.is_router);
    let failures = step.failures.clone();
    let work =
        move || apply::in_sandbox(&netns, wanted.as_deref(), previous.as_deref(), is_router, &failures);
    let joined = tokio::task::spawn_blocking(work).await;
    let done = match joined {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(e)) => Err(e.to_string()),
        Err(e) => Err(e.to_string()),
    };
    (step, done)
}
