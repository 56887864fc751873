//! Applies one table of the routing mesh in its namespace, with the sysctls and the conntrack entries that belong to it.
//!
//! A table is replaced as a whole, in one transaction. Established connections continue, because connection tracking remembers them.

use crate::rule_failures::RuleFailures;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::{
    KernelError, conntrack_setting, delete_outdated_flows, delete_unanswered, enable_forwarding_on_all,
    ensure_table, set_ipv4,
};
use swarm_netns::NetNs;
use swarm_overlay::GATEWAY_BRIDGE;
use swarm_overlay::mesh::{
    Flow, HOST_TABLE, INSIDE_TABLE, SOURCE_PORTS_TABLE, TIMEOUTS_TABLE, Table, timeouts,
};

/// Connections to a former target are forgotten if it has not answered within this time. Longer than a packet takes to another host and back,
/// and shorter than the second after which a caller tries again.
const ANSWER_WITHIN: Duration = Duration::from_millis(200);

/// How long to wait after the host's table of conntrack timeouts could not be loaded.
const RETRY_TIMEOUTS: Duration = Duration::from_secs(25);

/// When the last attempt to load the host's timeouts failed; `None` if it succeeded.
static TIMEOUTS_FAILED: Mutex<Option<Instant>> = Mutex::new(None);

/// Applies the host's table. `previous` is the table that was applied before. Returns true if the kernel's table had to be changed.
/// `has_gateway`: the host has a gateway bridge.
///
/// Published ports must also work at 127.0.0.1, which needs `route_localnet` on the gateway bridge. That setting would let sandboxes reach
/// the host's services on 127.0.0.0/8. So it is on for that bridge only, and only while the rule is loaded that drops such packets.
pub fn in_host(
    has_gateway: bool,
    wanted: Option<&Table>,
    previous: Option<&Table>,
    failures: &RuleFailures,
) -> Result<bool, KernelError> {
    ensure_host_timeouts(has_gateway, failures);
    let route_localnet = format!("conf/{GATEWAY_BRIDGE}/route_localnet");
    if wanted.is_none() {
        set_ipv4(&route_localnet, false)?;
    }
    let changed = ensure_table(HOST_TABLE, wanted)?;
    if wanted.is_some() {
        set_ipv4(&route_localnet, true)?;
    }
    forget_later(None, delete_flows_if_changed(wanted, previous, changed)?);
    Ok(changed)
}

/// Loads longer conntrack timeouts for idle connections. Other connections work without them, so an error does not stop the other tables. A
/// kernel without `CONFIG_NF_CONNTRACK_TIMEOUT` rejects them.
fn ensure_host_timeouts(has_gateway: bool, failures: &RuleFailures) {
    if has_gateway && TIMEOUTS_FAILED.lock().is_some_and(|at| at.elapsed() < RETRY_TIMEOUTS) {
        return;
    }
    let wanted = has_gateway.then(|| timeouts(Some(GATEWAY_BRIDGE), &conntrack_setting));
    let loaded = ensure_table(TIMEOUTS_TABLE, wanted.as_ref());
    *TIMEOUTS_FAILED.lock() = loaded.is_err().then(Instant::now);
    failures.record(RulePurpose::Timeouts, &loaded);
}

/// Like [`ensure_host_timeouts`], in a sandbox. A failed load is retried by the regular check of the sandbox's table. A sandbox without a table
/// has no such check, so a failed removal is returned.
fn ensure_sandbox_timeouts(is_wanted: bool, failures: &RuleFailures) -> Result<(), KernelError> {
    if !is_wanted {
        failures.clear(RulePurpose::Timeouts);
        ensure_table(TIMEOUTS_TABLE, None)?;
    } else if TIMEOUTS_FAILED.lock().is_some() {
        // The same kernel would reject them here too, and the host's finding says so once.
        failures.clear(RulePurpose::Timeouts);
    } else {
        let loaded = ensure_table(TIMEOUTS_TABLE, Some(&timeouts(None, &conntrack_setting)));
        failures.record(RulePurpose::Timeouts, &loaded);
    }
    Ok(())
}

/// Deletes conntrack entries of flows whose target may have changed (see `core/overlay/src/table/flow.rs`). Returns the connections to
/// forget if they are not answered soon.
fn delete_flows_if_changed(
    wanted: Option<&Table>,
    previous: Option<&Table>,
    changed: bool,
) -> Result<BTreeSet<Flow>, KernelError> {
    if changed || wanted != previous { delete_outdated_flows(wanted, previous) } else { Ok(BTreeSet::new()) }
}

/// Forgets the connections after [`ANSWER_WITHIN`], except those that are answered by then. `netns`: `None` for the host's own namespace.
fn forget_later(netns: Option<NetNs>, connections: BTreeSet<Flow>) {
    if connections.is_empty() {
        return;
    }
    tokio::spawn(async move {
        tokio::time::sleep(ANSWER_WITHIN).await;
        let forget = move || match netns {
            Some(netns) => netns.run(|| delete_unanswered(&connections))?,
            None => delete_unanswered(&connections),
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(forget).await {
            tracing::warn!(%error, "connections opened to a failed host may hang until they time out");
        }
    });
}

/// Applies a sandbox's table. In the router, also turns on forwarding.
pub fn in_sandbox(
    netns: &NetNs,
    wanted: Option<&Table>,
    previous: Option<&Table>,
    is_router: bool,
    failures: &RuleFailures,
) -> Result<bool, KernelError> {
    let (changed, unanswered) = netns.run(|| {
        // Each new task changes the table in every sandbox of its network. The timeouts stay the same then, so their check is skipped.
        let replaces_table = wanted.is_some() && previous.is_some() && wanted != previous;
        if !replaces_table {
            ensure_sandbox_timeouts(wanted.is_some(), failures)?;
        }
        let changed = ensure_table(INSIDE_TABLE, wanted)?;
        let unanswered = delete_flows_if_changed(wanted, previous, changed)?;
        if is_router {
            enable_forwarding_on_all()?;
        }
        Ok::<_, KernelError>((changed, unanswered))
    })??;
    forget_later(Some(netns.clone()), unanswered);
    Ok(changed)
}

/// Removes the host's tables when the node leaves.
pub(crate) async fn remove_from_kernel() {
    let remove = || {
        ensure_table(SOURCE_PORTS_TABLE, None)?;
        let has_gateway = false;
        in_host(has_gateway, None, None, &RuleFailures::default())
    };
    match tokio::task::spawn_blocking(remove).await {
        Ok(Ok(_)) => {}
        Ok(Err(e)) => tracing::warn!("could not remove the rules for published ports: {e}"),
        Err(e) => tracing::warn!("could not remove the rules for published ports: {e}"),
    }
}
