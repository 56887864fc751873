//! Tests a cluster that became two branches, by `--force-new-cluster` while the managers were cut off from each other.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{Host, Setup, create_network, eventually, scenario, view, wait_until_writable, within};

fn has_network(host: &Host, name: &str) -> Result<bool> {
    let listed = host.ctl("network ls --format {{.Name}} -f scope=swarm")?.ok()?;
    Ok(listed.lines().any(|line| line == name))
}

fn ensure_role(host: &Host, role: &str) -> Result<()> {
    let said = view::text(&host.info()?, "role").context("info names no role")?;
    ensure!(said == role, "{} is a {said}", host.name);
    Ok(())
}

/// Checks that both `info` and `node ls` contain all of these texts.
fn ensure_warned(host: &Host, facts: &[&str]) -> Result<()> {
    let (info, listed) = (host.ctl("info")?.ok()?, host.ctl("node ls")?);
    for fact in facts {
        ensure!(info.contains(fact), "{}: info does not say {fact:?}: {info}", host.name);
        ensure!(listed.stderr.contains(fact), "{}: node ls does not say {fact:?}: {listed}", host.name);
    }
    Ok(())
}

#[test]
fn two_forced_clusters_warn_and_stay_separate() {
    scenario(Setup::hosts(4).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h2, h3, h4) = (w.host(1), w.host(2), w.host(3), w.host(4));
        h3.kill()?;
        let filter = TcpFilter::new(w.wire.net());
        let cut = filter.block(&[wire::to(&h1.ip), wire::from(&h1.ip)])?;
        h1.ctl("init --force-new-cluster")?.ok()?;
        h2.ctl("init --force-new-cluster")?.ok()?;
        create_network(h1, "by_h1")?;
        create_network(h2, "by_h2")?;
        eventually("the worker is with the one it reaches", || h4.run("a", "--network by_h2").map(drop))?;
        filter.unblock(cut)?;
        within(Duration::from_secs(30), "both are warned", || {
            ensure_warned(h1, &["another branch", "h2 (10.88.0.2:2377)", "leave --force"])?;
            ensure_warned(h2, &["another branch", "h1 (10.88.0.1:2377)", "leave --force"])
        })?;
        ensure!(
            has_network(h1, "by_h1")? && !has_network(h1, "by_h2")?,
            "h1 does not have exactly its own networks"
        );
        ensure!(
            has_network(h2, "by_h2")? && !has_network(h2, "by_h1")?,
            "h2 does not have exactly its own networks"
        );
        let refused = h2.ctl("rejoin 10.88.0.1:2377")?;
        refused.refused_naming(&[code::REFUSED], &["another branch", "epoch 1-", "leave --force"])?;
        // The worker stays with its branch until an operator moves it.
        h4.restart()?;
        eventually("the worker is still with h2", || h4.run("b", "--network by_h2").map(drop))?;
        h4.ctl("rejoin 10.88.0.1:2377")?.ok()?;
        eventually("the worker has changed sides", || h4.run("c", "--network by_h1").map(drop))?;
        let token = h1.token("manager")?;
        h2.ctl("leave --force")?.ok()?;
        h2.ctl(&format!("join --token {token} 10.88.0.1:2377"))?.ok()?;
        eventually("h2 is in the cluster of h1", || {
            ensure!(has_network(h2, "by_h1")? && !has_network(h2, "by_h2")?);
            Ok(())
        })?;
        h3.start()?;
        within(Duration::from_secs(30), "the manager that was down follows", || ensure_role(h3, "worker"))
            .map(drop)
    });
}

/// Cuts h1 off from h2 and h3 and forces a new cluster on it, while h2 and h3 keep their quorum. Ends the cut, then runs `then`.
fn with_forced_minority(then: impl Fn(&Host, &Host, &Host) -> Result<()>) {
    with_forced_minority_and_worker(|h1, h2, h3, _| then(h1, h2, h3));
}

/// As `with_forced_minority`, but also passes h4 to `then`: a worker that could reach only h1 and followed it.
fn with_forced_minority_and_worker(then: impl Fn(&Host, &Host, &Host, &Host) -> Result<()>) {
    scenario(Setup::hosts(4).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h2, h3, h4) = (w.host(1), w.host(2), w.host(3), w.host(4));
        let filter = TcpFilter::new(w.wire.net());
        let sides = [(h1, h2), (h1, h3), (h4, h2), (h4, h3)];
        let both = |(one, other): &(&Host, &Host)| {
            [wire::one_way(&one.ip, &other.ip), wire::one_way(&other.ip, &one.ip)]
        };
        let cut = filter.block(&sides.iter().flat_map(both).collect::<Vec<_>>())?;
        wait_until_writable("the majority decides", h2, "by_the_majority")?;
        h1.ctl("init --force-new-cluster")?.ok()?;
        create_network(h1, "by_h1")?;
        eventually("the worker follows", || h4.run("followed", "--network by_h1").map(drop))?;
        filter.unblock(cut)?;
        for host in [h2, h3] {
            within(Duration::from_secs(30), "the majority is warned", || {
                ensure_warned(host, &["h1 (10.88.0.1:2377) continued", "epoch 1-", "rejoin", "leave --force"])
            })?;
        }
        within(Duration::from_secs(30), "the forced manager is warned", || {
            ensure_warned(
                h1,
                &["by force without", "h2 (10.88.0.2:2377)", "epoch 0", "leave --force", "rejoin"],
            )
        })?;
        create_network(h3, "goes_on")?;
        // A manager of the majority that restarts stays with the majority, too.
        h3.restart()?;
        eventually("h3 is back", || {
            ensure_role(h3, "manager")?;
            ensure_warned(h3, &["h1 (10.88.0.1:2377) continued"])?;
            create_network(h3, "back")
        })?;
        ensure!(
            has_network(h2, "by_the_majority")? && !has_network(h2, "by_h1")?,
            "the majority does not have exactly its own networks"
        );
        then(h1, h2, h3, h4)
    });
}

#[test]
fn worker_of_an_abandoned_branch_can_rejoin() {
    with_forced_minority_and_worker(|h1, h2, _, h4| {
        h1.ctl("leave --force")?.ok()?;
        h4.ctl("rejoin 10.88.0.2:2377")?.ok()?;
        within(Duration::from_secs(20), "the worker is back", || {
            h4.run("back", "--network goes_on").map(drop)
        })?;
        // The worker stays with the majority after a restart, too.
        h4.restart()?;
        eventually("the worker stays with the majority", || {
            let rows = h2.nodes()?;
            let row = rows.iter().find(|row| row.hostname == "h4" && row.status == "Ready");
            ensure!(row.is_some(), "{rows:?}");
            Ok(())
        })?;
        h4.run("again", "--network goes_on").map(drop)
    });
}

#[test]
fn forced_minority_does_not_end_the_majority() {
    with_forced_minority(|h1, h2, _| {
        let token = h2.token("manager")?;
        h1.ctl("leave --force")?.ok()?;
        h1.ctl(&format!("join --token {token} 10.88.0.2:2377"))?.ok()?;
        eventually("h1 is a manager of the majority again", || {
            ensure!(has_network(h1, "by_the_majority")? && has_network(h1, "goes_on")?);
            ensure_role(h1, "manager")
        })
    });
}

#[test]
fn rejoining_majority_keeps_its_former_raft_files() {
    with_forced_minority(|h1, h2, h3| {
        for host in [h3, h2] {
            host.ctl("rejoin 10.88.0.1:2377")?.ok()?;
            within(Duration::from_secs(30), "the manager follows h1 as a worker", || {
                ensure_role(host, "worker")
            })?;
            let (raft, old) = (host.state_dir().join("raft"), host.state_dir().join("raft.old"));
            eventually("the former Raft files are kept", || {
                ensure!(!raft.exists() && old.join("log").exists(), "{}", host.name);
                Ok(())
            })?;
            // Starting as a worker does not delete these files.
            host.restart()?;
            ensure!(old.join("log").exists(), "the former Raft files of {} are gone", host.name);
        }
        eventually("all four nodes are in one cluster", || {
            let rows = h1.nodes()?;
            ensure!(rows.len() == 4 && rows.iter().all(|row| row.status == "Ready"), "{rows:?}");
            Ok(())
        })?;
        ensure!(has_network(h1, "by_h1")? && !has_network(h1, "goes_on")?);
        // Leaving the cluster deletes the former Raft files.
        h3.ctl("leave")?.ok()?;
        ensure!(!h3.state_dir().join("raft.old").exists());
        Ok(())
    });
}
