//! Tests managers and workers that fail and come back.

use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use swarm_tests::rng::Rng;
use swarm_tests::sandbox::all_ping;
use swarm_tests::stream::Stream;
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{
    Host, Sandbox, Setup, create_network, eventually, scenario, view, wait_until_writable, within,
};

/// A failover takes about 0.8 s; the rest is for debug builds on a busy machine.
const FAILOVER: Duration = Duration::from_secs(5);

fn network_names(host: &Host) -> Result<BTreeSet<String>> {
    let listed = host.ctl("network ls --format {{.Name}} -f scope=swarm")?.ok()?;
    Ok(listed.lines().map(str::to_owned).collect())
}

fn wait_for_networks(host: &Host, names: &BTreeSet<String>) -> Result<()> {
    eventually(&format!("{} knows every network that was acknowledged", host.name), || {
        let known = network_names(host)?;
        let lost: Vec<_> = names.difference(&known).collect();
        ensure!(lost.is_empty(), "acknowledged and lost: {lost:?}");
        Ok(())
    })
}

fn node_row(asked: &Host, name: &str) -> Result<view::NodeRow> {
    asked.nodes()?.into_iter().find(|n| n.hostname == name).with_context(|| format!("{name} is not listed"))
}

/// Sends datagrams from one sandbox to another until the stream is ended.
fn start_stream(from: &Sandbox<'_>, to: &Sandbox<'_>) -> Result<Stream> {
    Stream::start(&format!("{} to {}", from.name, to.name), from.net(), to.net(), to.ip()?)
}

#[test]
fn lost_leader_is_replaced_and_returns_as_a_follower() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let mut acknowledged = BTreeSet::new();
        for (round, how) in ["stopped", "killed", "killed"].into_iter().enumerate() {
            let old = w.leader()?;
            let asked = w.hosts().iter().find(|host| host.name != old.name).context("three hosts")?;
            let before = format!("before{round}");
            create_network(asked, &before)?;
            if how == "stopped" {
                let begun = Instant::now();
                old.stop()?;
                println!("leader stopped after {:?}", begun.elapsed());
                ensure!(
                    begun.elapsed() < Duration::from_secs(3),
                    "the old leader took {:?} to stop",
                    begun.elapsed()
                );
                let log = old.log();
                ensure!(
                    !log.contains("could not transfer leadership") && !log.contains("did not close in time"),
                    "{log}"
                );
            } else {
                old.kill()?
            }
            let after = format!("after{round}");
            let written = asked.ctl(&format!("network create {after}"))?;
            ensure!(written.took < FAILOVER, "{written}");
            println!("leader {how} until the next write: {:?}", written.took);
            written.ok()?;
            acknowledged.extend([before, after]);
            let new = node_row(asked, &w.leader()?.name)?;
            ensure!(new.hostname != old.name);
            old.start()?;
            w.wait_until_ready(3)?;
            ensure!(w.leader()?.name == new.hostname, "the old leader took leadership back");
            for host in w.hosts() {
                wait_for_networks(host, &acknowledged)?;
            }
        }
        Ok(())
    });
}

#[test]
fn killing_a_follower_during_snapshots_fails_no_write() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h3) = (w.host(1), w.host(3));
        // A snapshot every five entries, so that one is always being made, sent or installed.
        h1.ctl("init --snapshot-interval 5")?.ok()?;
        for host in [w.host(2), h3] {
            host.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("manager")?))?.ok()?;
        }
        w.wait_until_ready(3)?;
        let over = AtomicBool::new(false);
        let written = std::thread::scope(|scope| {
            let over = &over;
            let writer = scope.spawn(move || -> Result<BTreeSet<String>> {
                let mut written = BTreeSet::new();
                while !over.load(Ordering::Relaxed) {
                    let name = format!("net{}", written.len());
                    create_network(h1, &name)?;
                    written.insert(name);
                }
                Ok(written)
            });
            let kills = (0..4).try_for_each(|_| {
                h3.kill()?;
                h3.start()
            });
            over.store(true, Ordering::Relaxed);
            let written = writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            kills.and(written)
        })?;
        println!("{} writes, none failed", written.len());
        w.wait_until_ready(3)?;
        wait_for_networks(h3, &written)
    });
}

#[test]
fn traffic_and_names_work_without_any_manager() {
    scenario(Setup::hosts(5).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager", "worker", "worker"])?;
        let (h1, h4, h5) = (w.host(1), w.host(4), w.host(5));
        create_network(h1, "my_net")?;
        let (a, b) = (h4.run("a", "--network my_net")?, h5.run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        let links = |host: &Host| host.sh("ip -o link show")?.ok();
        let (flow, before) = (start_stream(&a, &b)?, links(h4)?);
        for manager in 1..=3 {
            w.host(manager).kill()?;
        }
        eventually("the workers have noticed", || {
            ensure!(view::text(&h4.info()?, "session_manager").is_none_or(|manager| manager.is_empty()));
            Ok(())
        })?;
        ensure!(a.resolve("b")? == [b.ip()?.to_string()], "names must resolve without managers");
        b.pings_name("a")?;
        w.host(1).start()?;
        w.host(2).start()?;
        let quorum = Instant::now();
        wait_until_writable("the managers accept writes again", h1, "after")?;
        println!("a quorum is back until a write: {:?}", quorum.elapsed());
        ensure!(quorum.elapsed() < FAILOVER, "{:?}", quorum.elapsed());
        w.host(3).start()?;
        w.wait_until_ready(5)?;
        ensure!(links(h4)? == before, "interfaces were made again");
        let c = h4.run("c", "--network my_net")?;
        all_ping(&[&a, &b, &c])?;
        ensure!(flow.end()? > 0);
        Ok(())
    });
}

#[test]
fn unreachable_follower_is_shown_and_the_others_write() {
    scenario(Setup::hosts(4).quick_elections(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        let filter = TcpFilter::new(w.wire.net());
        let cut = filter.block(&[wire::to(&h3.ip), wire::from(&h3.ip)])?;
        let (_, took) = within(Duration::from_secs(10), "h3 is unreachable", || {
            ensure!(node_row(h1, "h3")?.manager == "Unreachable", "{:?}", node_row(h1, "h3")?);
            Ok(())
        })?;
        println!("cut off until Unreachable: {took:?}");
        for host in [h1, w.host(2)] {
            create_network(host, &format!("by_{}", host.name))?;
            // The worker may have had its session with h3.
            eventually("the other nodes are ready", || {
                let rows = host.nodes()?;
                let mut rest = rows.iter().filter(|n| n.hostname != "h3");
                ensure!(rest.all(|n| n.status == "Ready" && n.manager != "Unreachable"), "{rows:?}");
                Ok(())
            })?;
        }
        w.host(4).run("a", "--network by_h1")?;
        filter.unblock(cut)?;
        w.wait_until_ready(4)
    });
}

#[test]
fn killing_nodes_at_random_loses_no_acknowledged_write() {
    const MANAGERS: usize = 5;
    let mut chance = Rng::new(56);
    scenario(Setup::hosts(7).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager", "manager", "manager", "worker", "worker"])?;
        let mut acknowledged = BTreeSet::new();
        for round in 0..5 {
            // At most two managers of five, and perhaps a worker.
            let mut victims = BTreeSet::from([1 + chance.below(MANAGERS), 1 + chance.below(MANAGERS)]);
            if chance.percent(50) {
                victims.insert(MANAGERS + 1 + chance.below(2));
            }
            victims.iter().try_for_each(|number| w.host(*number).kill())?;
            for asked in (1..=MANAGERS).filter(|number| !victims.contains(number)) {
                let name = format!("round{round}by{asked}");
                // The outcome of a failed write is unknown, so it does not count.
                if create_network(w.host(asked), &name).is_ok() {
                    acknowledged.insert(name);
                }
            }
            victims.iter().try_for_each(|number| w.host(*number).start())?;
        }
        w.wait_until_ready(7)?;
        ensure!(acknowledged.len() >= 10, "hardly anything was written: {acknowledged:?}");
        (1..=MANAGERS).try_for_each(|number| wait_for_networks(w.host(number), &acknowledged))
    });
}

/// Counts the lines `session … with manager …` in the daemon's log, one for each session that began.
fn sessions_begun(host: &Host) -> usize {
    host.log().lines().filter(|line| line.contains("session ") && line.contains("with manager")).count()
}

/// Returns every node with every status that `asked` showed while `action` ran, as `h1 Ready`.
fn states_during(asked: &Host, action: impl FnOnce() -> Result<()>) -> Result<BTreeSet<String>> {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let over = &over;
        let watcher = scope.spawn(move || -> Result<BTreeSet<String>> {
            let mut seen = BTreeSet::new();
            while !over.load(Ordering::Relaxed) {
                seen.extend(asked.nodes()?.into_iter().map(|n| format!("{} {}", n.hostname, n.status)));
            }
            Ok(seen)
        });
        let result = action();
        over.store(true, Ordering::Relaxed);
        let seen = watcher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        result.and(seen)
    })
}

#[test]
fn leader_change_keeps_other_sessions_and_endpoints() {
    scenario(Setup::hosts(5).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager", "worker", "worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        ensure!(w.leader()?.name == "h1");
        create_network(h1, "my_net")?;
        let (a, b) = (w.host(4).run("a", "--network my_net")?, w.host(5).run("b", "--network my_net")?);
        let endpoints = || h2.network("my_net")?["Containers"].as_object().cloned().context("no endpoints");
        let (flow, before) = (start_stream(&a, &b)?, endpoints()?);
        let leader = node_row(h1, "h1")?.id;
        let elsewhere = |host: &&Host| {
            Ok::<_, anyhow::Error>(view::text(&host.info()?, "session_manager").as_deref() != Some(&*leader))
        };
        let mut kept = Vec::new();
        for host in &w.hosts()[1..] {
            if elsewhere(&host)? {
                kept.push((host, sessions_begun(host)));
            }
        }
        println!("{} sessions are with other managers", kept.len());
        let seen = states_during(h2, || {
            h1.kill()?;
            create_network(h2, "after")?;
            eventually("every node has a session with another manager", || {
                for host in &w.hosts()[1..] {
                    let with = view::text(&host.info()?, "session_manager").unwrap_or_default();
                    ensure!(!with.is_empty() && with != leader, "{} is with {with:?}", host.name);
                }
                Ok(())
            })
        })?;
        let disturbed: Vec<_> =
            seen.iter().filter(|s| s.ends_with("Down") && !s.starts_with("h1 ")).collect();
        ensure!(disturbed.is_empty(), "{disturbed:?}");
        for (host, sessions) in kept {
            ensure!(sessions_begun(host) == sessions, "{} opened another session", host.name);
        }
        ensure!(endpoints()? == before, "endpoints changed");
        all_ping(&[&a, &b])?;
        flow.end().map(drop)
    });
}

#[test]
fn sessions_of_a_lost_manager_move_and_no_node_is_down() {
    scenario(Setup::hosts(5).quick_elections(), |w| {
        w.form(&["manager", "manager", "worker", "worker"])?;
        let workers = [w.host(4), w.host(5)];
        let session_manager =
            |host: &Host| Ok::<_, anyhow::Error>(view::text(&host.info()?, "session_manager"));
        let holder = session_manager(workers[0])?.context("h4 has no session")?;
        let ids = w.host(1).nodes()?;
        let lost = ids
            .iter()
            .find(|n| n.id == holder)
            .context("the session is with a node that is not listed")?
            .hostname
            .clone();
        let lost = w.hosts().iter().find(|host| host.name == lost).context("no such host")?;
        let asked = w.hosts().iter().find(|host| host.name != lost.name).context("no other")?;
        let seen = states_during(asked, || {
            lost.kill()?;
            let (_, took) = within(Duration::from_secs(5), "the sessions are with other managers", || {
                for worker in workers {
                    let now = session_manager(worker)?.filter(|manager| !manager.is_empty());
                    ensure!(
                        now.as_ref().is_some_and(|now| *now != holder),
                        "{} is with {now:?}",
                        worker.name
                    );
                }
                Ok(())
            })?;
            println!("manager killed until its sessions are elsewhere: {took:?}");
            create_network(asked, "after")
        })?;
        let down: Vec<_> =
            seen.iter().filter(|s| s.ends_with("Down") && !s.starts_with(&lost.name)).collect();
        ensure!(down.is_empty(), "{down:?}");
        Ok(())
    });
}

#[test]
fn killed_worker_is_down_and_ready_again_when_restarted() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        for _ in 0..2 {
            h2.kill()?;
            let (_, took) = within(Duration::from_secs(15), "h2 is down", || {
                ensure!(node_row(h1, "h2")?.status == "Down", "{:?}", node_row(h1, "h2")?);
                Ok(())
            })?;
            println!("killed until Down: {took:?}");
            h2.start()?;
            eventually("h2 is ready", || {
                ensure!(node_row(h1, "h2")?.status == "Ready");
                Ok(())
            })?;
        }
        Ok(())
    });
}

#[test]
fn paused_leader_shows_no_outdated_state() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        for round in 0..3 {
            let (old, name) = (w.leader()?, format!("round{round}"));
            let asked = w.hosts().iter().find(|host| host.name != old.name).context("three hosts")?;
            old.freeze()?;
            let written = wait_until_writable("another leader accepts writes", asked, &name);
            old.thaw()?;
            written?;
            // The old leader may be unable to answer, but it must not say that the network does not exist.
            let read = old.ctl(&format!("network inspect {name}"))?;
            ensure!(
                read.code == 0 || read.code == crate::code::UNAVAILABLE,
                "the old leader answered from old data: {read}"
            );
            w.wait_until_ready(3)?;
        }
        Ok(())
    });
}

#[test]
fn paused_worker_resumes_without_changing_its_networks() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        // The output contains interface indexes, which change when an interface is made again.
        let links = || b.sh("ip -o link show; ip -4 addr show; ip route show")?.ok();
        let overlay = || h2.sh("for n in /run/swarmd/netns/*; do nsenter --net=$n ip -o link; done")?.ok();
        let (flow, before) = (start_stream(&a, &b)?, (links()?, overlay()?));
        h2.freeze()?;
        let down = eventually("h2 counts as down", || {
            ensure!(node_row(h1, "h2")?.status == "Down", "{:?}", node_row(h1, "h2")?);
            Ok(())
        });
        h2.thaw()?;
        down?;
        w.wait_until_ready(2)?;
        let c = h2.run("c", "--network my_net")?;
        all_ping(&[&a, &b, &c])?;
        c.remove()?;
        eventually("the kernel is as it was", || {
            ensure!((links()?, overlay()?) == before);
            Ok(())
        })?;
        flow.end().map(drop)
    });
}
