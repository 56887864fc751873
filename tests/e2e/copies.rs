//! Tests state directories that were copied to another host, and one that lost its Raft log.

use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::time::{Duration, Instant};
use swarm_tests::{Host, Setup, create_network, eventually, scenario, view, within};

/// Copies the whole state directory, as cloning a virtual machine's disk would.
fn copy_state(from: &Host, to: &Host) -> Result<()> {
    let mut cp = Command::new("cp");
    cp.arg("-a").arg(from.state_dir()).arg(to.state_dir());
    ensure!(cp.status()?.success(), "the state was not copied");
    Ok(())
}

fn raft_id(asked: &Host, name: &str) -> Result<i64> {
    let node = view::object(&asked.ctl(&format!("node inspect --format json {name}"))?.ok()?)?;
    view::number(&node, "raft_id").with_context(|| format!("{name} has no Raft id"))
}

#[test]
fn copy_of_a_running_manager_does_not_start() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        w.form_first(3, &["manager", "manager"])?;
        let (h1, h3, h4) = (w.host(1), w.host(3), w.host(4));
        copy_state(h3, h4)?;
        let refused = format!("{:#}", h4.start().err().context("the copy started")?);
        for fact in ["identity of this node", "10.88.0.3:2377", "copy"] {
            ensure!(refused.contains(fact), "{refused}");
        }
        ensure!(
            h1.ctl("node inspect h3")?.ok()?.contains("10.88.0.3"),
            "the managers have another address for h3"
        );
        create_network(h3, "goes_on")?;
        w.wait_until_ready(3)
    });
}

/// A copy that starts while the original is down takes its place.
#[test]
fn manager_starts_only_after_its_running_copy_has_ended() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        w.form_first(3, &["manager", "manager"])?;
        let (h1, h3, h4) = (w.host(1), w.host(3), w.host(4));
        let before = raft_id(h1, "h3")?;
        h3.kill()?;
        copy_state(h3, h4)?;
        h4.start()?;
        let check_ready = |at: &str| {
            let row = h1.nodes()?.into_iter().find(|n| n.hostname == at).context("not listed")?;
            ensure!(row.status == "Ready" && row.manager == "Reachable", "{row:?}");
            Ok(())
        };
        eventually("the copy has taken its place", || check_ready("h4"))?;
        let refused = format!("{:#}", h3.start().err().context("the original started beside its copy")?);
        for fact in ["identity of this node", "10.88.0.4:2377", "copy"] {
            ensure!(refused.contains(fact), "{refused}");
        }
        create_network(h1, "goes_on")?;
        h4.kill()?;
        h3.start()?;
        within(Duration::from_secs(40), "the original is back, as a new member of Raft", || {
            check_ready("h3")?;
            ensure!(
                h1.ctl("node inspect h3")?.ok()?.contains("10.88.0.3"),
                "the managers still have the copy's address for h3"
            );
            // h3 does not know how its copy has voted, so it must not vote under the old Raft id.
            ensure!(raft_id(h1, "h3")? != before, "h3 votes under its old Raft id");
            Ok(())
        })?;
        eventually("h3 has the network created meanwhile", || h3.network("goes_on").map(drop))?;
        ensure!(view::number(&h1.info()?, "managers") == Some(3), "the copy still counts as a manager");
        Ok(())
    });
}

#[test]
fn copy_of_a_running_worker_gets_no_session() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form_first(2, &["worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        create_network(h1, "my_net")?;
        copy_state(h2, h3)?;
        h3.start()?;
        eventually("the copy names the reason", || {
            let info = h3.ctl("info")?.ok()?;
            ensure!(info.contains("is already connected"), "{info}");
            Ok(())
        })?;
        let until = Instant::now() + Duration::from_secs(5);
        while Instant::now() < until {
            let node = h1.ctl("node inspect h2")?.ok()?;
            ensure!(node.contains("10.88.0.2") && !node.contains("10.88.0.3"), "{node}");
            let row = h1.nodes()?.into_iter().find(|n| n.hostname == "h2").context("h2 is not listed")?;
            ensure!(row.status == "Ready", "{row:?}");
        }
        h2.run("a", "--network my_net")?;
        ensure!(!h2.log().contains("newer session"), "the copy has ended the original's session");
        h3.ctl("info")?.ok()?;
        // Nodes whose last gossip came from the copy may declare the original dead when the copy stops, but only for a moment.
        h3.stop()?;
        let mut last_declared_dead = Instant::now();
        within(Duration::from_secs(60), "no node has been declared dead for 8 s", || {
            let down = view::find(&h1.info()?, "gossip_down").map(view::texts).unwrap_or_default();
            if !down.is_empty() {
                last_declared_dead = Instant::now();
            }
            ensure!(
                last_declared_dead.elapsed() >= Duration::from_secs(8),
                "gossip considers these nodes dead: {down:?}"
            );
            Ok(())
        })?;
        h2.stop()?;
        h3.start()?;
        eventually("the copy stays out although the original is down", || {
            ensure!(h3.ctl("info")?.ok()?.contains("runs no tasks until"));
            ensure!(h1.nodes()?.iter().any(|node| node.hostname == "h2" && node.status == "Down"));
            Ok(())
        })
    });
}

/// `swarmd` itself advises to let the copy leave.
#[test]
fn leave_of_a_copied_worker_keeps_the_original() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form_first(2, &["worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        create_network(h1, "my_net")?;
        h2.run("a", "--network my_net")?;
        copy_state(h2, h3)?;
        h3.start()?;
        eventually("the copy names the reason", || {
            ensure!(h3.ctl("info")?.ok()?.contains("is already connected"));
            Ok(())
        })?;
        let said = h3.ctl("leave --force")?.ok()?;
        ensure!(said.contains("Another host is using this node's identity"), "{said}");
        let row = h1.nodes()?.into_iter().find(|n| n.hostname == "h2").context("h2 is not listed")?;
        ensure!(row.status == "Ready", "{row:?}");
        ensure!(
            h1.ctl("node ps h2")?.ok()?.split_whitespace().any(|word| word == "a"),
            "the endpoint of the original was released"
        );
        ensure!(h3.ctl("info")?.ok()?.contains("inactive"), "the copy has not left");
        // After that, h3 can join as a new node.
        let token = h1.ctl("join-token -q worker")?.ok()?;
        h3.ctl(&format!("join --token {} 10.88.0.1:2377", token.trim()))?.ok()?;
        let said = h2.ctl("leave")?.ok()?;
        ensure!(said.contains("Removed 1 sandbox: a") && said.contains("Node left the swarm."), "{said}");
        Ok(())
    });
}

#[test]
fn manager_without_its_log_gets_a_new_raft_id() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        let id = |host: &Host| view::text(&host.info()?, "node_id").context("info names no node");
        let (node, before) = (id(h3)?, raft_id(h1, "h3")?);
        h3.stop()?;
        std::fs::remove_dir_all(h3.state_dir().join("raft"))?;
        create_network(h1, "meanwhile")?;
        h3.start()?;
        // h3 accepts writes even before it has a vote again.
        h3.ctl("network create by_h3")?.ok()?;
        eventually("h3 is a manager under another Raft id", || {
            ensure!(raft_id(h1, "h3")? != before);
            let row = h1.nodes()?.into_iter().find(|n| n.hostname == "h3").context("h3 is not listed")?;
            ensure!(row.manager == "Reachable" || row.manager == "Leader", "{row:?}");
            Ok(())
        })?;
        ensure!(id(h3)? == node, "h3 has another node id than before");
        eventually("the cluster has three managers", || {
            ensure!(
                view::number(&h1.info()?, "managers") == Some(3),
                "the former Raft id of h3 still counts as a manager"
            );
            Ok(())
        })?;
        eventually("h3 has the network created meanwhile", || h3.network("meanwhile").map(drop))
    });
}
