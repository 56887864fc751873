//! Tests backup and restore, and backups that are refused.

use crate::code;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::{Host, Setup, World, create_network, eventually, scenario, view, wait_until_writable};

const NETWORKS: usize = 100;
/// Each sandbox is on `NETWORKS_PER_SANDBOX` networks, which makes a thousand endpoints.
const SANDBOXES: usize = 100;
const NETWORKS_PER_SANDBOX: usize = 10;

/// Returns the paths of the passphrase and of the backup, in a directory that every host sees.
fn backup_paths(w: &World) -> Result<(PathBuf, PathBuf)> {
    let secret = w.dir().join("passphrase");
    std::fs::write(&secret, "correct horse battery\n")?;
    Ok((secret, w.dir().join("swarm.backup")))
}

fn backup(host: &Host, w: &World, flags: &str) -> Result<swarm_tests::Output> {
    let (secret, file) = backup_paths(w)?;
    host.ctl(&format!("backup {flags} --passphrase-file {} {}", secret.display(), file.display()))
}

fn restore(host: &Host, w: &World) -> Result<swarm_tests::Output> {
    let (secret, file) = backup_paths(w)?;
    host.ctl(&format!("restore --passphrase-file {} {}", secret.display(), file.display()))
}

fn node_ids(host: &Host) -> Result<BTreeSet<String>> {
    Ok(host.nodes()?.into_iter().map(|n| n.id).collect())
}

fn network_names(host: &Host) -> Result<BTreeSet<String>> {
    let listed = host.ctl("network ls -f scope=swarm --format {{.Name}}")?.ok()?;
    Ok(listed.lines().map(str::to_owned).collect())
}

/// A manager without room on its disk can change nothing, so `restore` must refuse before it begins.
#[test]
fn restore_to_a_small_disk_is_refused_and_leaves_nothing() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        let dir = h2.state_dir();
        let dir = dir.display();
        h2.sh(&format!(
            "truncate -s 64M /run/disk && mkfs.ext4 -q /run/disk && mkdir -p {dir} && mount -o loop /run/disk {dir}"
        ))?
        .ok()?;
        w.form_first(1, &[])?;
        create_network(h1, "kept")?;
        backup(h1, w, "")?.ok()?;
        h1.kill()?;
        h2.start()?;
        let refused = restore(h2, w)?;
        refused.refused_naming(
            &[code::FAILED],
            &["not enough disk space", "MiB there", "Nothing was changed"],
        )?;
        let left = h2.sh(&format!("ls -d {dir}/raft* {dir}/certificates 2>/dev/null; true"))?.ok()?;
        ensure!(left.is_empty(), "the refused restore left {left}");
        h2.stop()?;
        h2.sh(&format!("umount {dir}"))?.ok()?;
        h2.start()?;
        restore(h2, w)?.ok()?;
        ensure!(network_names(h2)?.contains("kept"));
        Ok(())
    });
}

/// Returns the ids, subnets and VNIs of these networks, and the addresses and MACs of their endpoints.
fn inspect_networks(host: &Host, names: &[String]) -> Result<BTreeMap<String, Value>> {
    let asked = format!("network inspect -v --format json {}", names.join(" "));
    let shown = view::lines(&host.ctl(&asked)?.ok()?)?;
    let named = |mut network: Value| {
        let name = view::text(&network, "name").context("a network without a name")?;
        // The peers depend on which nodes are up, which is not part of a backup.
        network.as_object_mut().context("no object")?.remove("Peers");
        Ok((name, network))
    };
    shown.into_iter().map(named).collect()
}

/// Creates a hundred networks with ten endpoints each. All endpoints are on the worker, because only managers are tested here.
fn create_networks_and_endpoints(w: &World) -> Result<Vec<String>> {
    let made: Vec<String> = (0..NETWORKS).map(|i| format!("n{i}")).collect();
    made.iter().try_for_each(|name| create_network(w.host(1), name))?;
    for i in 0..SANDBOXES {
        let first = (i * NETWORKS_PER_SANDBOX) % NETWORKS;
        let on: String = (first..first + NETWORKS_PER_SANDBOX).map(|n| format!(" --network n{n}")).collect();
        w.host(4).ctl(&format!("run -d --name s{i}{on} -- sleep 1000"))?.ok()?;
    }
    w.wait_until_ready(4)?;
    Ok(made)
}

/// Creates the networks w0, w1, … until `stop` is set. Returns how many were acknowledged.
fn create_until_stopped(host: &Host, stop: &AtomicBool) -> Result<usize> {
    let mut done = 0;
    while !stop.load(Ordering::Relaxed) {
        create_network(host, &format!("w{done}"))?;
        done += 1;
    }
    Ok(done)
}

#[test]
fn backup_taken_under_load_restores_the_whole_cluster() {
    scenario(Setup::hosts(6).never_retried(), |w| {
        w.form_first(4, &["manager", "manager", "worker"])?;
        let (h1, h2, h5) = (w.host(1), w.host(2), w.host(5));
        let made = create_networks_and_endpoints(w)?;
        let (nodes, before) =
            eventually("the cluster is listed", || Ok((node_ids(h1)?, inspect_networks(h1, &made)?)))?;
        let endpoints = before.values().map(endpoint_count).sum::<usize>();
        ensure!(endpoints == SANDBOXES * NETWORKS_PER_SANDBOX, "{endpoints} endpoints");
        let tokens = eventually("tokens", || Ok([h1.token("worker")?, h1.token("manager")?]))?;
        create_network(h1, "acknowledged")?;
        let stop = AtomicBool::new(false);
        let (output, written) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| create_until_stopped(h1, &stop));
            let running = eventually("writes go on", || {
                ensure!(network_names(h1)?.contains("w2"));
                Ok(())
            });
            let taken = running.and_then(|()| backup(h2, w, ""));
            stop.store(true, Ordering::Relaxed);
            let written = writer.join().unwrap_or_else(|p| std::panic::resume_unwind(p));
            Ok::<_, anyhow::Error>((taken?, written?))
        })?;
        println!("{output}\n{written} writes during the backup");
        output.ok()?;
        let (_, file) = backup_paths(w)?;
        ensure!(std::fs::metadata(&file)?.mode() & 0o777 == 0o600);
        let all = network_names(h1)?;
        for host in &w.hosts()[..4] {
            host.kill()?;
        }
        h5.start()?;
        let restored = restore(h5, w)?;
        ensure!(restored.stderr.is_empty(), "a warning, although the old cluster is gone: {restored}");
        println!("restored in {:?}", restored.took);
        let said = restored.ok()?;
        ensure!(said.contains(&tokens[0]) && said.contains("10.88.0.5:2377"), "{said}");
        check_restored_state(h5, &nodes, &before)?;
        ensure!(
            [h5.token("worker")?, h5.token("manager")?] == tokens,
            "the restored cluster has other tokens"
        );
        check_concurrent_writes(&network_names(h5)?, &all, written)?;
        check_restored_cluster_works(w, &before)
    });
}

fn endpoint_count(network: &Value) -> usize {
    let shown = network.get("Endpoints").or_else(|| network.get("Containers"));
    shown.map_or(0, |e| e.as_array().map_or_else(|| e.as_object().map_or(0, |o| o.len()), Vec::len))
}

/// Checks that the earlier nodes are listed and one more, which is the only manager, and that networks and endpoints are
/// unchanged.
fn check_restored_state(
    host: &Host,
    nodes: &BTreeSet<String>,
    before: &BTreeMap<String, Value>,
) -> Result<()> {
    let rows = host.nodes()?;
    let own = rows.iter().find(|n| n.own).context("this node is not listed")?;
    ensure!(!nodes.contains(&own.id) && own.manager == "Leader", "{own:?}");
    ensure!(rows.iter().filter(|n| !n.manager.is_empty()).count() == 1, "{rows:?}");
    let others: BTreeSet<String> = rows.iter().filter(|n| !n.own).map(|n| n.id.clone()).collect();
    ensure!(others == *nodes, "the nodes are not those of the old cluster: {rows:?}");
    for name in ["h1", "h2", "h3"] {
        ensure!(
            rows.iter().any(|n| n.hostname == name && n.status == "Down"),
            "{name} is not listed as Down: {rows:?}"
        );
    }
    let now = inspect_networks(host, &before.keys().cloned().collect::<Vec<_>>())?;
    for (name, network) in before {
        ensure!(now.get(name) == Some(network), "{name} was {network}, is {:?}", now.get(name));
    }
    Ok(())
}

/// Checks that the backup contains everything that was acknowledged before it began. Of the writes during the backup, it must
/// contain the first ones, without a gap.
fn check_concurrent_writes(
    restored: &BTreeSet<String>,
    all: &BTreeSet<String>,
    written: usize,
) -> Result<()> {
    ensure!(restored.contains("acknowledged") && restored.is_subset(all), "{restored:?}");
    let held = (0..written).take_while(|i| restored.contains(&format!("w{i}"))).count();
    let counted = restored.iter().filter(|name| name.starts_with('w')).count();
    ensure!(held == counted, "an earlier write is missing although a later one is there: {restored:?}");
    // The backup began only after w0, w1 and w2 existed.
    ensure!((3..=written).contains(&held), "{held} of {written} writes are in the backup");
    println!("the backup contains {held} of the {written} writes that were made during it");
    Ok(())
}

/// Checks that the restored cluster takes writes, gives out no address twice, and admits nodes with the old token.
fn check_restored_cluster_works(w: &World, before: &BTreeMap<String, Value>) -> Result<()> {
    let (h5, h6) = (w.host(5), w.host(6));
    create_network(h5, "later")?;
    let new = h5.run("new", "--network n0")?.ip()?.to_string();
    let taken = before.values().flat_map(view::texts).any(|text| text.split('/').next() == Some(&new));
    ensure!(!taken, "{new} already belongs to a restored endpoint");
    h6.start()?;
    h6.ctl(&format!("join --token {} {}:2377", h5.token("worker")?, h5.ip))?.ok()?;
    eventually("h6 is ready", || {
        ensure!(h5.nodes()?.iter().any(|n| n.hostname == "h6" && n.status == "Ready"));
        Ok(())
    })?;
    let (a, b) = (h5.run("a", "--network later")?, h6.run("b", "--network later")?);
    swarm_tests::sandbox::all_ping(&[&a, &b])?;
    h5.restart()?;
    wait_until_writable("h5 accepts writes after a restart", h5, "after_restart")
}

#[test]
fn restore_of_a_bad_backup_changes_nothing() {
    scenario(Setup::hosts(3).never_retried(), |w| check_bad_backups(w, DEFAULT_LIMIT, DEFAULT_LIMIT));
}

#[test]
fn restore_is_rejected_or_done_within_seconds() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        check_bad_backups(w, Duration::from_secs(5), Duration::from_secs(20))
    });
}

fn check_bad_backups(w: &World, rejection_limit: Duration, restore_limit: Duration) -> Result<()> {
    w.form_first(2, &["worker"])?;
    let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
    h3.start()?;
    backup(h2, w, "")?.refused_naming(&[code::UNAVAILABLE], &["not a manager"])?;
    let (secret, file) = backup_paths(w)?;
    std::fs::write(&secret, "short\n")?;
    let short = format!("backup --passphrase-file {} {}", secret.display(), file.display());
    h1.ctl(&short)?.refused_naming(&[code::FAILED], &["passphrase"])?;
    ensure!(!file.exists(), "a refused backup left a file");
    backup(h1, w, "")?.ok()?;
    backup(h1, w, "")?.refused_naming(&[code::FAILED], &["--force"])?;
    backup(h1, w, "--force")?.ok()?;
    restore(h1, w)?.refused_naming(&[code::FAILED], &["already"])?;
    let good = std::fs::read(&file)?;
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    for (bytes, fact) in [
        (b"not a backup at all".to_vec(), "not a backup"),
        (Vec::new(), "not a backup"),
        (good[..good.len() - 7].to_vec(), "truncated"),
        (flipped, "damaged"),
    ] {
        std::fs::write(&file, bytes)?;
        restore(h3, w)?.refused_naming(&[code::FAILED], &[fact, "nothing was changed"])?;
        h3.ensure_outside()?;
    }
    // These files never end, so they must be refused because of their first bytes.
    for (endless, fact) in [("/dev/zero", "not a backup"), ("/dev/urandom", "not a backup")] {
        let said = h3.ctl(&format!("restore --passphrase-file {} {endless}", secret.display()))?;
        ensure!(said.took < rejection_limit, "{said}");
        said.refused_naming(&[code::FAILED], &[fact, "nothing was changed"])?;
    }
    std::fs::write(&file, &good)?;
    std::fs::write(&secret, "incorrect horse battery\n")?;
    h3.ctl(&format!("restore --passphrase-file {} {}", secret.display(), file.display()))?
        .refused_naming(&[code::REFUSED], &["passphrase", "nothing was changed"])?;
    h3.ensure_outside()?;
    // The old cluster still runs, so the restore succeeds with a warning.
    let restored = restore(h3, w)?;
    ensure!(restored.stderr.contains("h1 (10.88.0.1:2377)"), "{restored}");
    ensure!(restored.took < restore_limit, "{restored}");
    restored.ok()?;
    create_network(h3, "there")?;
    create_network(h1, "here").context("the original cluster must still accept writes")
}
