//! Tests promotion, demotion, removal and availability of nodes.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::{Host, Setup, World, eventually, poll::within, scenario, shim, view, wait_until_writable};

fn manager_status(asked: &Host, name: &str) -> Result<String> {
    let row = asked.nodes()?.into_iter().find(|n| n.hostname == name);
    Ok(row.ok_or_else(|| anyhow::anyhow!("{name} is not listed"))?.manager)
}

fn ensure_manager(asked: &Host, name: &str) -> Result<()> {
    let status = manager_status(asked, name)?;
    ensure!(status == "Reachable" || status == "Leader", "{name} is {status:?}");
    Ok(())
}

/// Waits until the node is no longer listed as a manager and has no Raft data on its disk. Then it must refuse manager commands.
fn wait_until_worker(asked: &Host, host: &Host) -> Result<()> {
    eventually("the node is a worker", || {
        ensure!(manager_status(asked, &host.name)?.is_empty());
        ensure!(!host.membership_on_disk().contains(&"raft".to_owned()), "its Raft data is still there");
        let info = host.info()?;
        ensure!(view::text(&info, "role").as_deref() == Some("worker"), "{info}");
        Ok(())
    })?;
    host.ctl("network create x")?.refused_naming(&[code::UNAVAILABLE], &["not a manager"]).map(drop)
}

fn voter_count(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "managers").ok_or_else(|| anyhow::anyhow!("info does not count managers"))
}

fn create_network(host: &Host, name: &str) -> Result<()> {
    host.ctl(&format!("network create --attachable {name}"))?.ok().map(drop)
}

/// While a manager is being demoted it must not report a lost quorum, or advise `--force-new-cluster`.
#[test]
fn manager_being_demoted_reports_no_lost_quorum() {
    scenario(Setup::hosts(5).quick_elections(), |w| {
        w.form(&["manager", "manager", "manager", "manager"])?;
        let h1 = w.host(1);
        h1.ctl("node demote h5 h4")?.ok()?;
        std::thread::scope(|scope| {
            let asking: Vec<_> = [4, 5]
                .map(|number| scope.spawn(move || check_messages_during_demotion(w.host(number))))
                .into();
            asking
                .into_iter()
                .try_for_each(|asked| asked.join().map_err(|_| anyhow::anyhow!("asking panicked"))?)
        })?;
        wait_until_worker(h1, w.host(4))?;
        wait_until_worker(h1, w.host(5))
    });
}

/// Runs commands until the host refuses them as a worker. None of its messages may speak of a lost quorum.
fn check_messages_during_demotion(host: &Host) -> Result<()> {
    let until = std::time::Instant::now() + Duration::from_secs(20);
    while std::time::Instant::now() < until {
        for command in ["network create x_of_the_demoted", "node ls", "info"] {
            let said = host.ctl(command)?;
            let all = format!("{}{}", said.stdout, said.stderr);
            for wrong in [
                "force-new-cluster",
                "not responding",
                "not respond",
                "not responding",
                "no response from",
                "do not answer",
                "does not answer",
                "quorum",
            ] {
                ensure!(!all.contains(wrong), "{}: {command}: {all}", host.name);
            }
            if all.contains("not a manager") {
                return Ok(());
            }
        }
    }
    anyhow::bail!("{} is not a worker yet", host.name)
}

/// The node must show that it was removed, even if another manager does not answer at all.
#[test]
fn removed_node_says_that_it_was_removed() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h3, h4) = (w.host(1), w.host(3), w.host(4));
        h3.kill()?;
        h1.ctl("node rm --force h4")?.ok()?;
        let says = || {
            let info = h4.ctl("info")?.ok()?;
            let line = info.lines().find(|line| line.starts_with("Session:")).map(str::to_owned);
            ensure!(line.as_ref().is_some_and(|line| line.contains("left or was removed")), "{info}");
            ensure!(!info.contains("Reconcile error"), "{info}");
            Ok(())
        };
        eventually("the removed node says that it was removed", says)?;
        let until = Instant::now() + Duration::from_secs(5);
        while Instant::now() < until {
            says()?;
        }
        ensure!(h4.ctl("ps")?.stderr.contains("no manager accepts this node"));
        let said = h4.ctl("leave")?.ok()?;
        ensure!(said.contains("which had already removed it"), "{said}");
        Ok(())
    });
}

#[test]
fn promoted_worker_serves_as_a_manager() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        create_network(h1, "my_net")?;
        let (a, b) = (h2.run("a", "--network my_net")?, w.host(3).run("b", "--network my_net")?);
        let said = h1.ctl("node promote h2")?.ok()?;
        let id = view::text(&h2.info()?, "NodeID").context("h2 has no id")?;
        ensure!(said == format!("Node h2 ({id}) promoted to a manager in the swarm."), "{said}");
        eventually("h2 is reachable", || ensure_manager(h1, "h2"))?;
        create_network(h2, "by_h2")?;
        ensure!(
            h2.token("worker")? == h1.token("worker")?,
            "the promoted manager returns another join token"
        );
        ensure!(h1.ctl("node promote h2")?.ok()? == format!("Node h2 ({id}) is already a manager."));
        // h2 is still a manager after a restart.
        h2.restart()?;
        wait_until_writable("h2 serves again", h2, "after_restart")?;
        swarm_tests::sandbox::all_ping(&[&a, &b])
    });
}

#[test]
fn demoted_follower_becomes_a_worker() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["manager"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        let said = h1.ctl("node demote h2")?.ok()?;
        ensure!(said.starts_with("Manager h2 (") && said.ends_with(") demoted in the swarm."), "{said}");
        wait_until_worker(h1, h2)?;
        create_network(h1, "alone")?;
        w.wait_until_ready(2)?;
        // h2 can be promoted again, and keeps its id.
        let id = h1.nodes()?.into_iter().find(|n| n.hostname == "h2").map(|n| n.id);
        h1.ctl("node promote h2")?.ok()?;
        eventually("h2 is a manager again", || ensure_manager(h1, "h2"))?;
        ensure!(h1.nodes()?.into_iter().find(|n| n.hostname == "h2").map(|n| n.id) == id);
        create_network(h2, "together")
    });
}

#[test]
fn manager_whose_leave_was_refused_can_be_demoted() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["manager"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.ctl("leave")?.refused_naming(&[code::FAILED], &["--force"])?;
        h1.ctl("node demote h2")?.ok()?;
        wait_until_worker(h1, h2)
    });
}

#[test]
fn demoting_the_leader_fails_no_command() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "manager"])?;
        let leader = w.leader()?;
        let (second, third) = (w.host(leader.number % 3 + 1), w.host((leader.number + 1) % 3 + 1));
        leader.ctl("node demote self")?.ok()?;
        // No command to the other managers may fail meanwhile.
        for round in 0..5 {
            create_network(second, &format!("during{round}"))?;
        }
        wait_until_worker(third, leader)?;
        eventually("one manager leads", || {
            let leaders = second.nodes()?.into_iter().filter(|n| n.manager == "Leader").count();
            ensure!(leaders == 1, "{leaders} leaders");
            Ok(())
        })?;
        create_network(third, "after")
    });
}

#[test]
fn last_manager_cannot_be_demoted() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let h1 = w.host(1);
        h1.ctl("node demote h1")?.refused_naming(&[code::FAILED], &["last manager", "promote"])?;
        create_network(h1, "still")?;
        ensure!(manager_status(h1, "h1")? == "Leader");
        // At most one of two simultaneous demotions succeeds.
        h1.ctl("node promote h2")?.ok()?;
        eventually("h2 is a manager", || ensure_manager(h1, "h2"))?;
        let mut both = Vec::new();
        for (asked, name) in [(1, "h2"), (2, "h1")] {
            both.push(w.host(asked).ctl_command(&["node", "demote", name])?.spawn()?);
        }
        let mut passed = 0;
        for child in &mut both {
            passed += usize::from(swarm_tests::run::wait(child, DEFAULT_LIMIT)? == 0);
        }
        ensure!(passed <= 1, "both passed");
        eventually("one of the managers still writes", || {
            create_network(h1, "left").or_else(|_| create_network(w.host(2), "left"))
        })
    });
}

#[test]
fn removed_node_stays_out_of_the_cluster() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        create_network(h1, "my_net")?;
        h2.run("a", "--network my_net")?;
        h1.ctl("node rm h2")?
            .refused_naming(&[code::FAILED], &["not down", "can't be removed", "--force"])?;
        h1.ctl("node rm --force h2")?.ok()?;
        let (_, took) = within(Duration::from_secs(10), "h2 is cut off", || {
            let info = h2.ctl("info")?.ok()?.to_lowercase();
            ensure!(info.contains("removed"), "{info}");
            Ok(())
        })?;
        ensure!(took < Duration::from_secs(4), "the removed node was cut off only after {took:?}");
        // The endpoints of h2 are released, and managers no longer accept its certificate.
        eventually("the endpoint on h2 is gone", || h1.ctl("network rm my_net")?.ok())?;
        h2.restart()?;
        eventually("h2 shows that it was removed", || {
            ensure!(h2.ctl("info")?.ok()?.to_lowercase().contains("removed"));
            Ok(())
        })?;
        ensure!(h1.nodes()?.len() == 2, "the removed node is listed again");
        h2.ctl("leave --force")?.ok()?;
        h2.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
        w.wait_until_ready(3)?;
        // A node that is down can be removed without force.
        h3.kill()?;
        let (_, took) = within(Duration::from_secs(15), "h3 is down", || {
            let row = h1.nodes()?.into_iter().find(|n| n.hostname == "h3");
            ensure!(row.as_ref().is_some_and(|n| n.status == "Down"), "{row:?}");
            Ok(())
        })?;
        println!("killed worker until Down: {took:?}");
        h1.ctl("node rm h3")?.ok()?;
        ensure!(h1.nodes()?.len() == 2);
        h1.ctl("node rm nobody")?.refused(&[code::NOT_FOUND]).map(drop)
    });
}

#[test]
fn manager_must_be_demoted_before_its_removal() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let h1 = w.host(1);
        h1.ctl("node rm --force h2")?.refused_naming(&[code::FAILED], &["must be demoted", "node demote"])?;
        ensure!(voter_count(h1)? == 3);
        // A manager that is down must be demoted, too. The others take it out of Raft without its help.
        w.host(2).kill()?;
        eventually("h2 may be demoted", || h1.ctl("node demote h2")?.ok())?;
        eventually("h2 is taken out of Raft", || {
            ensure!(voter_count(h1)? == 2);
            Ok(())
        })?;
        eventually("h2 may be removed", || h1.ctl("node rm --force h2")?.ok())?;
        ensure!(h1.nodes()?.len() == 2);
        // The certificate and the log of h2 are no longer accepted.
        w.host(2).start()?;
        eventually("h2 shows that it was removed", || {
            ensure!(w.host(2).ctl("info")?.ok()?.to_lowercase().contains("removed"));
            Ok(())
        })?;
        ensure!(voter_count(h1)? == 2 && h1.nodes()?.len() == 2);
        create_network(w.host(3), "after")
    });
}

#[test]
fn manager_demoted_while_down_comes_back_as_a_worker() {
    scenario(Setup::hosts(3), |w: &World| {
        w.form(&["manager", "manager"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        h3.kill()?;
        eventually("h3 is demoted", || h1.ctl("node demote h3")?.ok())?;
        h3.start()?;
        wait_until_worker(h1, h3)?;
        w.wait_until_ready(3)
    });
}

#[test]
fn paused_or_drained_node_takes_no_new_endpoints() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        for availability in ["pause", "drain"] {
            let out = h1.ctl(&format!("node update --availability {availability} h2"))?;
            ensure!(
                out.code == 0 && out.stderr.contains("remain reachable: b"),
                "the warning does not name b: {out}"
            );
            let refused = h2.ctl("run -d --name c --network my_net -- sleep 60")?;
            ensure!(refused.code == code::RUN_FAILED && refused.stderr.contains(availability), "{refused}");
            swarm_tests::sandbox::all_ping(&[&a, &b])?;
        }
        let row = h1.nodes()?.into_iter().find(|n| n.hostname == "h2");
        ensure!(row.is_some_and(|n| n.availability == "Drain"));
        h1.ctl("node update --availability active h2")?.ok()?;
        let c = h2.run("c", "--network my_net")?;
        swarm_tests::sandbox::all_ping(&[&a, &b, &c])?;
        let listed = h1.ctl("node ps --format json h2")?.ok()?;
        ensure!(view::lines(&listed)?.len() == 2, "{listed}");
        h1.ctl("node update --label-add zone=a --label-add disk=ssd h2")?.ok()?;
        let shown = view::object(&h1.ctl("node inspect h2")?.ok()?)?;
        ensure!(view::text(&shown, "zone").as_deref() == Some("a"), "{shown}");
        let stale = view::number(&shown, "revision").unwrap_or_default();
        h1.ctl("node update --label-rm disk h2")?.ok()?;
        h1.ctl(&format!("node update --if-revision {stale} --label-add zone=b h2"))?
            .refused_naming(&[code::FAILED], &["changed since it was read"])?;
        h1.ctl("node update --label-rm disk h2")?.refused(&[code::NOT_FOUND])?;
        h1.ctl("node update h2")?.refused(&[code::USAGE])?;
        ensure!(h1.ctl("node ls -q -f label=zone=a")?.ok()?.lines().count() == 1);
        Ok(())
    });
}

/// A new member of Raft receives a log in which today's leader may once have been a worker.
#[test]
fn managers_can_be_demoted_and_promoted_repeatedly() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        for round in 0..2 {
            for name in ["h1", "h2", "h3"] {
                let asked = w.hosts().iter().find(|host| host.name != name).unwrap_or(w.host(1));
                eventually("the node is demoted", || asked.ctl(&format!("node demote {name}"))?.ok())?;
                eventually("the node is no longer a manager", || {
                    ensure!(manager_status(asked, name)?.is_empty());
                    Ok(())
                })?;
                eventually("the node is promoted", || asked.ctl(&format!("node promote {name}"))?.ok())?;
                within(Duration::from_secs(20), "the node is a manager again", || {
                    ensure_manager(asked, name)
                })?;
            }
            create_network(w.host(round + 1), &format!("round{round}"))?;
        }
        w.wait_until_ready(3)
    });
}

#[test]
fn manager_demoted_and_promoted_while_down_comes_back() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        h3.kill()?;
        eventually("h3 is demoted", || h1.ctl("node demote h3")?.ok())?;
        eventually("h3 is taken out of Raft", || {
            ensure!(voter_count(h1)? == 2);
            Ok(())
        })?;
        h1.ctl("node promote h3")?.ok()?;
        h3.start()?;
        eventually("h3 is a manager again", || ensure_manager(h1, "h3"))?;
        wait_until_writable("h3 accepts writes", h3, "by_h3")?;
        w.wait_until_ready(3)
    });
}

/// A promoted node first becomes a learner with the cluster's state, and the promotion must continue until the node has a vote.
/// The test kills it and the leader before the leader gives it the vote. Slow flushes make this moment long enough.
#[test]
fn interrupted_promotion_is_finished() {
    scenario(Setup::hosts(3), |w| {
        let shims = shim::load_everywhere(w)?;
        w.form(&["manager", "worker"])?;
        let (leader, h3) = (w.leader()?, w.host(3));
        let follower = w.host(3 - leader.number);
        shims[leader.number - 1].slow_disk(Duration::from_millis(700))?;
        let mut asked = leader.ctl_command(&["node", "promote", "h3"])?.spawn()?;
        eventually("h3 has the cluster's state, and no vote yet", || {
            ensure!(h3.log().contains("listening for nodes"), "h3 does not accept connections of nodes yet");
            ensure!(h3.ctl("network ls")?.code == 0, "h3 does not have the cluster's state yet");
            Ok(())
        })?;
        leader.kill()?;
        h3.kill()?;
        shims[leader.number - 1].slow_disk(Duration::ZERO)?;
        swarm_tests::run::wait(&mut asked, DEFAULT_LIMIT)?;
        leader.start()?;
        h3.start()?;
        eventually("h3 is a manager", || ensure_manager(follower, "h3"))?;
        wait_until_writable("h3 accepts writes", h3, "by_h3")?;
        w.wait_until_ready(3)
    });
}

#[test]
fn manager_removed_right_after_its_demotion_stops_serving() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        h1.ctl("node demote h3")?.ok()?;
        eventually("h3 is removed", || h1.ctl("node rm --force h3")?.ok())?;
        eventually("h3 is no manager any more, and shows that it was removed", || {
            ensure!(!h3.membership_on_disk().contains(&"raft".to_owned()), "its Raft data is still there");
            let info = h3.ctl("info")?.ok()?.to_lowercase();
            ensure!(info.contains("removed"), "{info}");
            Ok(())
        })?;
        create_network(w.host(2), "after")
    });
}

#[test]
fn demotion_that_would_cost_the_quorum_is_refused() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        w.host(2).kill()?;
        let refused = w.host(1).ctl("node demote h3")?;
        refused.refused_naming(&[code::FAILED, code::UNAVAILABLE], &["h2"])?;
        wait_until_writable("two of three write", w.host(1), "still")
    });
}

/// Raft does not tell a member that it was taken out, and a manager's session with itself continues without a leader.
#[test]
fn manager_demoted_while_cut_off_becomes_a_worker_later() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        w.wire.sh("ip link set p3 down")?.ok()?;
        eventually("h3 is demoted", || h1.ctl("node demote h3")?.ok())?;
        eventually("h3 is taken out of Raft", || {
            ensure!(voter_count(h1)? == 2);
            Ok(())
        })?;
        w.wire.sh("ip link set p3 up")?.ok()?;
        wait_until_worker(h1, h3)?;
        w.wait_until_ready(3)?;
        create_network(h1, "after")
    });
}
