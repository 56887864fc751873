//! Tests a lost quorum, one manager that continues alone, and managers that leave.

use crate::code;
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;
use swarm_tests::poll::pause;
use swarm_tests::{Host, Setup, create_network, eventually, fix, scenario, view, wait_until_writable};

fn node_ids(host: &Host) -> Result<BTreeSet<String>> {
    Ok(host.nodes()?.into_iter().map(|n| n.id).collect())
}

fn network_ids(host: &Host) -> Result<BTreeSet<String>> {
    Ok(host.ctl("network ls -q -f scope=swarm")?.ok()?.lines().map(str::to_owned).collect())
}

fn ensure_role(host: &Host, wanted: &str) -> Result<()> {
    let role = view::text(&host.info()?, "role");
    ensure!(role.as_deref() == Some(wanted), "{} has the role {role:?}", host.name);
    Ok(())
}

#[test]
fn writes_are_refused_until_the_quorum_is_back() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let h1 = w.host(1);
        w.host(2).kill()?;
        w.host(3).kill()?;
        let refused = h1.ctl("network create lost")?;
        ensure!(refused.took < Duration::from_secs(20), "the refusal took {:?}", refused.took);
        refused.refused_naming(&[code::UNAVAILABLE], &["2 of 3 managers", "h2", "h3"])?;
        // Once the loss is known, the error also names `--force-new-cluster`.
        let way_out = h1.ctl("network create lost_too")?;
        ensure!(way_out.took < Duration::from_secs(6), "the second refusal took {:?}", way_out.took);
        way_out.refused_naming(&[code::UNAVAILABLE], &["2 of 3 managers", "--force-new-cluster"])?;
        let listed = h1.ctl("node ls")?;
        ensure!(listed.code == 0 && listed.stderr.contains("out of date"), "{listed}");
        ensure!(listed.took < Duration::from_millis(1_500), "an old answer took {:?}", listed.took);
        let shown = h1.ctl("top --once")?;
        ensure!(shown.code == 0 && shown.stderr.contains("out of date"), "{shown}");
        ensure!(shown.stdout.contains("1 of 3 managers, no leader"), "{shown}");
        h1.ctl("info")?.ok()?;
        w.host(2).start()?;
        wait_until_writable("two of three write", h1, "back")?;
        w.host(3).start()?;
        w.wait_until_ready(3)
    });
}

#[test]
fn reachable_managers_are_counted_without_a_quorum() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["manager", "manager", "manager"])?;
        let h1 = w.host(1);
        w.host(3).kill()?;
        w.host(4).kill()?;
        eventually("the loss is known", || h1.ctl("network create lost")?.refused(&[code::UNAVAILABLE]))?;
        eventually("info and node ls count two", || {
            let info = h1.info()?;
            let reachable = view::number(&info, "reachable_managers");
            ensure!(reachable == Some(2), "{info}");
            let listed = h1.ctl("node ls")?;
            ensure!(listed.stderr.contains("2 of 4 managers do not respond (h3, h4)"), "{listed}");
            let shown = view::nodes(&listed.ok()?)?;
            let away: Vec<_> =
                shown.iter().filter(|n| n.manager == "Unreachable").map(|n| &*n.hostname).collect();
            ensure!(away == ["h3", "h4"], "{away:?}");
            Ok(())
        })
        .map(drop)
    });
}

#[test]
fn force_new_cluster_keeps_nodes_and_networks() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h2, h3, h4) = (w.host(1), w.host(2), w.host(3), w.host(4));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h4.run("b", "--network my_net")?);
        h4.ctl("init --force-new-cluster")?.refused_naming(&[code::FAILED], &["not a manager"])?;
        h1.ctl("init --force-new-cluster")?.refused_naming(&[code::FAILED], &["quorum"])?;
        let (nodes, nets, token) = (node_ids(h1)?, network_ids(h1)?, h1.token("worker")?);
        h2.kill()?;
        h3.kill()?;
        let said = h1.ctl("init --force-new-cluster")?.ok()?;
        ensure!(said.contains("recovered") && said.contains(&token), "{said}");
        ensure!(node_ids(h1)? == nodes && network_ids(h1)? == nets && h1.token("worker")? == token);
        let managers: Vec<_> = h1.nodes()?.into_iter().filter(|n| !n.manager.is_empty()).collect();
        ensure!(managers.len() == 1 && managers[0].manager == "Leader" && managers[0].own, "{managers:?}");
        create_network(h1, "alone")?;
        eventually("the worker has found the recovered cluster", || {
            h4.run("c", "--network alone")?;
            Ok(())
        })?;
        swarm_tests::sandbox::all_ping(&[&a, &b])?;
        // The recovered cluster survives a restart.
        h1.restart()?;
        wait_until_writable("h1 accepts writes again", h1, "later")?;
        // The other two are a majority of the former managers, but must not continue the former cluster.
        h2.start()?;
        h3.start()?;
        eventually("h2 and h3 are workers of the recovered cluster", || {
            for host in [h2, h3] {
                ensure_role(host, "worker")?;
                ensure!(!host.membership_on_disk().contains(&"raft".to_owned()));
            }
            w.wait_until_ready(4)
        })?;
        ensure!(node_ids(h1)? == nodes, "the nodes have other ids");
        // The former managers can be promoted again.
        h1.ctl("node promote h2 h3")?.ok()?;
        eventually("three managers", || {
            let managers = h1.nodes()?.into_iter().filter(|n| !n.manager.is_empty()).count();
            ensure!(managers == 3);
            Ok(())
        })?;
        h1.stop()?;
        wait_until_writable("h2 and h3 accept writes without h1", h2, "without_h1")
    });
}

#[test]
fn force_new_cluster_is_rejected_while_the_other_managers_stall() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, others) = (w.host(1), [w.host(2), w.host(3)]);
        others.into_iter().try_for_each(Host::freeze)?;
        let force = h1.ctl_command(&["init", "--force-new-cluster"])?.stderr(Stdio::piped()).spawn()?;
        // Longer than an election and one survey of the others.
        pause(Duration::from_millis(3_500));
        others.into_iter().try_for_each(Host::thaw)?;
        let output = force.wait_with_output()?;
        ensure!(output.status.code() == Some(code::FAILED), "{output:?}");
        ensure!(String::from_utf8_lossy(&output.stderr).contains("quorum"), "{output:?}");
        wait_until_writable("the cluster still works", w.host(2), "after")?;
        w.hosts().iter().try_for_each(|host| ensure_role(host, "manager"))
    });
}

#[test]
fn force_new_cluster_waits_until_the_other_survivor_is_stopped() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        w.form(&["manager", "manager", "manager"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        w.host(3).kill()?;
        w.host(4).kill()?;
        eventually("the error names the survivor", || {
            h1.ctl("init --force-new-cluster")?
                .refused_naming(&[code::FAILED], &["h2 (", "stop swarmd there"])
        })?;
        h2.stop()?;
        h1.ctl("init --force-new-cluster")?.ok()?;
        h2.start()?;
        eventually("the survivor follows", || ensure_role(h2, "worker"))
    });
}

/// With the harness's election timeout, an election takes longer than a request usually waits for a leader.
#[test]
fn commands_wait_for_a_slow_election() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "manager"])?;
        let leader = w.leader()?;
        let others: Vec<&Host> = w.hosts().iter().filter(|host| host.name != leader.name).collect();
        leader.kill()?;
        std::thread::scope(|scope| {
            let read = scope.spawn(|| others[0].token("worker"));
            create_network(others[1], "after")?;
            read.join().map_err(|_| anyhow::anyhow!("reading panicked"))?.map(drop)
        })
    });
}

#[test]
fn longest_election_moves_no_session_and_is_no_lost_quorum() {
    const SESSION_ENDED: &str = "cannot reach a majority of managers; the node connects to another one";
    scenario(Setup::hosts(4).quick_elections(), |w| {
        w.hosts().iter().try_for_each(|host| host.start_with(&["--election-timeout=5s"]))?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("init")?.ok()?;
        for (number, role) in [(2, "manager"), (3, "manager"), (4, "worker")] {
            w.host(number).ctl(&format!("join --token {} {}:2377", h1.token(role)?, h1.ip))?.ok()?;
        }
        w.wait_until_ready(4)?;
        h1.freeze()?;
        eventually("another manager leads", || {
            let codes: Vec<String> = fix::findings(h2)?.iter().map(|one| fix::text(one, "Code")).collect();
            assert!(!codes.contains(&"quorum-lost".to_owned()), "{codes:?}");
            ensure!(h2.nodes()?.iter().any(|node| node.manager == "Leader" && node.hostname != "h1"));
            Ok(())
        })?;
        for host in [h2, w.host(3)] {
            ensure!(!host.log().contains(SESSION_ENDED), "{} ended its sessions", host.name);
        }
        create_network(h2, "after")?;
        eventually("the worker has a new session", || {
            let worker = h2.nodes()?.into_iter().find(|node| node.hostname == "h4");
            assert!(worker.as_ref().is_some_and(|node| node.status != "Down"), "{worker:?}");
            w.host(4).run("a", "--network after")
        })?;
        // Without a majority, sessions do end.
        w.host(3).kill()?;
        eventually("h2 ends its sessions", || {
            ensure!(h2.log().contains(SESSION_ENDED));
            Ok(())
        })
    });
}

/// A leader that leaves hands over leadership first. After that, the former leader must still be removed from Raft before the
/// next manager leaves, or the quorum is lost.
#[test]
fn third_manager_works_after_two_leave_at_once() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        for (round, later_ms) in [(0, 0), (1, 150), (2, 400)] {
            let leader = w.leader()?;
            let others: Vec<&Host> = w.hosts().iter().filter(|host| host.name != leader.name).collect();
            let (second, third) = (others[round % 2], others[(round + 1) % 2]);
            std::thread::scope(|scope| {
                let first = scope.spawn(|| leader.ctl("leave --force")?.ok());
                pause(Duration::from_millis(later_ms));
                second.ctl("leave --force")?.ok()?;
                first.join().map_err(|_| anyhow::anyhow!("leaving panicked"))?.map(drop)
            })?;
            create_network(third, &format!("alone{round}"))?;
            let left = third.nodes()?.into_iter().filter(|n| !n.manager.is_empty()).count();
            ensure!(left == 1, "{left} managers are listed");
            for host in [leader, second] {
                host.ctl(&format!("join --token {} {}:2377", third.token("manager")?, third.ip))?.ok()?;
            }
            eventually("three managers", || {
                let heard =
                    third.nodes()?.into_iter().filter(|n| ["Leader", "Reachable"].contains(&&*n.manager));
                ensure!(heard.count() == 3);
                Ok(())
            })?;
        }
        Ok(())
    });
}

#[test]
fn last_manager_works_after_the_others_have_left() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h3.ctl("leave --force")?.ok()?;
        create_network(h2, "two")?;
        h1.ctl("leave --force")?.ok()?;
        wait_until_writable("the last one goes on", h2, "one")?;
        let left: Vec<_> = h2.nodes()?.into_iter().filter(|n| n.manager == "Leader").collect();
        ensure!(left.len() == 1 && left[0].hostname == "h2", "{left:?}");
        Ok(())
    });
}
