//! Lets packets of the gateway bridge pass other programs' firewalls, and reports interfaces on which the host does not forward.
//!
//! `swarm_overlay::other_firewalls` decides which rules are needed, and gives the reasons.
//!
//! Other programs flush and reload their rules at any time, so each change of their rules is followed by a check.

use crate::context::HostKernel;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::host::Obstacle;
use swarm_kernel::{CachedReading, EventSocket, KernelError, Notification, foreign_table_changed};
use swarm_overlay::other_firewalls::{
    CHAIN, Chains, KNOWN_TABLES, Listing, interfaces_without_rule, missing_rules, removal,
};
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The pause between a change and the check. A program that reloads its rules causes many changes, which one check can cover.
const SETTLE: Duration = Duration::from_millis(200);
/// The minimum time between two checks.
const PACE: Duration = Duration::from_secs(1);
/// The time until the next check if nothing changes.
const AUDIT: Duration = Duration::from_secs(30);
pub(super) const READ_BYTES: usize = 16 * 1024;

pub(crate) async fn keep_open(kernel: Arc<HostKernel>, stop: CancellationToken) {
    let rule_events = match EventSocket::for_rules().and_then(EventSocket::into_async) {
        Ok(events) => events,
        Err(e) => return tracing::warn!("cannot watch other programs' firewall rules: {e}"),
    };
    let setting_events = match EventSocket::for_settings().and_then(EventSocket::into_async) {
        Ok(events) => events,
        Err(e) => return tracing::warn!("cannot watch interface settings: {e}"),
    };
    let mut facts = kernel.facts.facts.clone();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let checked_at = Instant::now();
        check(&kernel).await;
        let is_blocked = !kernel.obstacles.borrow().is_empty();
        tokio::select! {
            () = foreign_table_changed(&rule_events, &mut buffer) => {}
            () = forwarding_changed(&setting_events, is_blocked) => {}
            Ok(()) = facts.changed() => {}
            () = tokio::time::sleep(AUDIT) => {}
            () = stop.cancelled() => return,
        }
        tokio::time::sleep_until((Instant::now() + SETTLE).max(checked_at + PACE)).await;
        // The check that follows covers everything that has been reported until now. So these notifications are skipped.
        for socket in [&rule_events, &setting_events] {
            socket.get_ref().discard_pending();
        }
    }
}

/// Adds missing rules now, and sets what still keeps sandboxes from reaching the external network. One check runs at a
/// time, because two would add the same rules.
pub(crate) async fn check(kernel: &HostKernel) {
    let mut outbound = kernel.outbound_interfaces.clone().lock_owned().await;
    // The lock is held until the result is published, so that an older result cannot replace a newer one.
    let checked = tokio::task::spawn_blocking(move || (add_missing_rules(&mut outbound), outbound)).await;
    let obstacles = match &checked {
        Ok((Ok(obstacles), _lock)) => obstacles.clone(),
        Ok((Err(e), _lock)) => vec![Obstacle::Unreadable { error: e.to_string() }],
        Err(e) => vec![Obstacle::Unreadable { error: e.to_string() }],
    };
    let before = kernel.obstacles.send_replace(obstacles.clone());
    for new_obstacle in obstacles.iter().filter(|obstacle| !before.contains(*obstacle)) {
        tracing::warn!("{new_obstacle}");
    }
}

/// Waits until an interface stops forwarding. If `is_blocked`, it also returns when one starts, because that may solve the problem.
async fn forwarding_changed(settings: &AsyncFd<EventSocket>, is_blocked: bool) {
    let mut buffer = vec![0; READ_BYTES];
    let is_relevant = |notification: &Notification| match notification {
        Notification::Forwarding { value, .. } => is_blocked || *value == 0,
        other => *other == Notification::Lost,
    };
    while let Ok(mut ready) = settings.readable().await {
        if let Ok(Ok(all)) = ready.try_io(|socket| Ok(socket.get_ref().receive(&mut buffer)?))
            && all.iter().any(is_relevant)
        {
            return;
        }
    }
    std::future::pending().await
}

/// Checks the tables of other programs and adds missing rules. Returns what still keeps sandboxes from reaching the
/// external network.
fn add_missing_rules(outbound: &mut CachedReading<BTreeSet<String>>) -> Result<Vec<Obstacle>, KernelError> {
    let chains = Chains::read(&swarm_kernel::list_rules(&["list", "chains"])?);
    let interfaces = outbound.get(swarm_kernel::outbound_interfaces)?;
    let as_obstacle =
        |(table, chain): (&str, &str)| Obstacle::UnknownChain { table: table.into(), chain: chain.into() };
    // A chain of an unknown program is an obstacle unless it accepts the sandboxes' packets. One that cannot be read counts as closed.
    let is_open = |(table, chain): &(&str, &str)| {
        read_table(table).is_ok_and(|listing| listing.accepts_sandboxes(chain, &interfaces))
    };
    let closed = chains.unknown().filter(|location| !is_open(location));
    let mut obstacles: Vec<Obstacle> = closed.map(as_obstacle).collect();
    let not_forwarding = swarm_kernel::interfaces_not_forwarding(&interfaces).into_iter();
    obstacles.extend(not_forwarding.map(|name| Obstacle::NotForwarding { interface: name.clone() }));
    for location in KNOWN_TABLES.into_iter().filter(|location| chains.has(location.table, location.chain)) {
        let listing = read_table(location.table)?;
        let table = || location.table.to_owned();
        let unusable = interfaces_without_rule(location, &listing, &interfaces);
        obstacles
            .extend(unusable.map(|name| Obstacle::UnusableName { table: table(), interface: name.clone() }));
        let Some(text) = missing_rules(location, &listing, &interfaces) else { continue };
        match swarm_kernel::load_rules(&text) {
            Ok(()) => tracing::info!("the rules of {} now allow swarm_gwbridge traffic", location.table),
            Err(e) => obstacles.push(Obstacle::RuleRefused { table: table(), error: e.to_string() }),
        }
    }
    Ok(obstacles)
}

/// Lists a table with the handles of its rules (`-a`), and without the elements of its sets (`-t`), which may be many.
fn read_table(table: &str) -> Result<Listing, KernelError> {
    let words: Vec<&str> = ["-a", "-t", "list", "table"].into_iter().chain(table.split(' ')).collect();
    swarm_kernel::list_rules(&words).map(|text| Listing::read(&text))
}

/// Removes our chains from other programs' tables when the node leaves.
pub(crate) async fn remove_from_kernel() {
    let remove = || {
        let chains = Chains::read(&swarm_kernel::list_rules(&["list", "chains"])?);
        for location in KNOWN_TABLES.into_iter().filter(|location| chains.has(location.table, CHAIN)) {
            swarm_kernel::load_rules(&removal(location, &read_table(location.table)?))?;
        }
        Ok::<_, KernelError>(())
    };
    match tokio::task::spawn_blocking(remove).await {
        Ok(Ok(())) => {}
        Ok(Err(e)) => tracing::warn!("a chain {CHAIN} may be left in other programs' tables: {e}"),
        Err(e) => tracing::warn!("a chain {CHAIN} may be left in other programs' tables: {e}"),
    }
}
