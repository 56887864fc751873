//! Tests wall clocks that are wrong. The library of `shim` shifts the clock of a single daemon.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_tests::fix::{ensure_healthy, finding};
use swarm_tests::poll::{pause, within};
use swarm_tests::shim;
use swarm_tests::{Host, Setup, World, create_network, eventually, scenario, view, wait_until_writable};

const HOUR: i64 = 3_600;
const TEN_YEARS: i64 = 10 * 365 * 24 * HOUR;

fn term(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "raft_term").context("info names no term")
}

#[test]
fn force_new_cluster_works_with_expired_certificates() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let clocks = shim::load_everywhere(w)?;
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h3) = (w.host(1), w.host(3));
        h1.ctl("init --cert-expiry 1h")?.ok()?;
        for host in [w.host(2), h3] {
            host.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("manager")?))?.ok()?;
        }
        w.wait_until_ready(3)?;
        create_network(h1, "my_net")?;
        let ids =
            |host: &Host| Ok::<BTreeSet<_>, anyhow::Error>(host.nodes()?.into_iter().map(|n| n.id).collect());
        let (nodes, token) = (ids(h1)?, h1.token("worker")?);
        w.hosts().iter().try_for_each(Host::kill)?;
        clocks.iter().try_for_each(|clock| clock.wrong_clock(2 * HOUR))?;
        h1.start()?;
        eventually("h1 forms the new cluster", || h1.ctl("init --force-new-cluster")?.ok())?;
        ensure!(ids(h1)? == nodes && h1.token("worker")? == token, "nodes or tokens were lost");
        ensure!(view::text(&h1.network("my_net")?, "name").as_deref() == Some("my_net"));
        create_network(h1, "alone")?;
        let a = h1.run("a", "--network my_net")?;
        h1.restart()?;
        wait_until_writable("h1 accepts writes again", h1, "later")?;
        a.remove()?;
        // A former manager must not form a second cluster: it renews its certificate and learns of the later epoch.
        h3.start()?;
        eventually("h3 is no manager any more", || {
            h3.ctl("network create second")?.refused(&[code::UNAVAILABLE]).map(drop)
        })?;
        // h3 can also leave the cluster and join as a new node.
        h3.ctl("leave --force")?.ok()?;
        h3.ctl(&format!("join --token {token} 10.88.0.1:2377"))?.ok()?;
        eventually("h3 is a worker", || h3.run("b", "--network my_net").map(drop))
    });
}

/// Checks that the text names the difference: two hours, or a minute less because the test takes time.
fn ensure_names_difference(text: &str) -> Result<()> {
    let told = ["2 h 0 min", "1 h 59 min"].iter().any(|span| text.contains(span));
    ensure!(told && text.contains("its manager's"), "the text should say how far the clocks differ: {text}");
    Ok(())
}

/// With clocks two hours apart a join either succeeds with a warning or fails because of the clocks.
fn join_or_fail_for_the_clock(w: &World, number: usize, role: &str) -> Result<()> {
    let (h1, host) = (w.host(1), w.host(number));
    let said = host.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token(role)?))?;
    if said.code != 0 {
        // Certificates are dated back by one hour only, which is not enough for a node two hours behind.
        let text = said.refused_naming(&[code::FAILED, code::UNAVAILABLE, code::REFUSED], &["clock"])?;
        ensure_names_difference(&text)?;
        return host.ensure_outside();
    }
    ensure_names_difference(&said.stderr)?;
    eventually("the joined node is ready", || {
        let row = h1.nodes()?.into_iter().find(|n| n.hostname == host.name);
        ensure!(row.as_ref().is_some_and(|n| n.status == "Ready"), "{row:?}");
        Ok(())
    })?;
    host.run(&format!("on_{}", host.name), "--network my_net").map(drop)
}

#[test]
fn join_with_clocks_two_hours_apart_names_the_difference() {
    scenario(Setup::hosts(5), |w| {
        let clocks = shim::load_everywhere(w)?;
        for (clock, hours) in clocks.iter().zip([0, 2, -2, 2, -2]) {
            clock.wrong_clock(hours * HOUR)?;
        }
        w.hosts().iter().try_for_each(Host::start)?;
        w.host(1).ctl("init")?.ok()?;
        create_network(w.host(1), "my_net")?;
        for (number, role) in [(2, "worker"), (3, "worker"), (4, "manager"), (5, "manager")] {
            join_or_fail_for_the_clock(w, number, role)?;
        }
        create_network(w.host(1), "after")
    });
}

#[test]
fn join_with_clocks_half_an_hour_apart_gives_no_warning() {
    // The limit is half an hour; comparing the clocks takes some of it.
    const BELOW_LIMIT: i64 = HOUR / 2 - 30;
    scenario(Setup::hosts(3), |w| {
        let clocks = shim::load_everywhere(w)?;
        // The worker's session may be with either manager, so its clock must be within the limit of both.
        clocks.iter().zip([0, BELOW_LIMIT, 0]).try_for_each(|(clock, by)| clock.wrong_clock(by))?;
        w.hosts().iter().try_for_each(Host::start)?;
        let h1 = w.host(1);
        // The shortest validity allowed. For the node whose clock is ahead, half of it is over at once.
        h1.ctl("init --cert-expiry 1h")?.ok()?;
        // h2 is ahead of the manager it asks, and h3 is behind.
        for (number, role, asked) in [(2, "manager", h1), (3, "worker", w.host(2))] {
            let joined =
                w.host(number).ctl(&format!("join --token {} {}:2377", h1.token(role)?, asked.ip))?;
            ensure!(joined.code == 0 && !joined.stderr.contains("clock"), "{joined}");
        }
        w.wait_until_ready(3)?;
        create_network(h1, "my_net")?;
        let (a, b) = (w.host(2).run("a", "--network my_net")?, w.host(3).run("b", "--network my_net")?);
        swarm_tests::sandbox::all_ping(&[&a, &b])?;
        for host in w.hosts() {
            let info = host.info()?.to_string();
            ensure!(!info.contains("clock is"), "{}: {info}", host.name);
        }
        Ok(())
    });
}

/// A host without a battery for its clock starts like this, until NTP answers.
#[test]
fn certificate_alarm_ends_when_the_clock_is_right() {
    // The pauses between attempts to renew grow to a minute.
    const DEADLINE: Duration = Duration::from_secs(90);
    scenario(Setup::hosts(2), |w| {
        let clocks = shim::load_everywhere(w)?;
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.kill()?;
        clocks[1].wrong_clock(-3 * 24 * HOUR)?;
        h2.start()?;
        within(DEADLINE, "h2 reports its certificate", || finding(h2, "certificate"))?;
        clocks[1].wrong_clock(0)?;
        within(DEADLINE, "the alarm is over", || {
            let info = h2.info()?.to_string();
            ensure!(!info.contains("cannot be renewed"), "{info}");
            ensure_healthy(h1)
        })
        .map(drop)
    });
}

/// The hosts refuse each other's certificates meanwhile, which must not be taken for a removal.
#[test]
fn managers_remain_managers_while_one_clock_is_ten_years_ahead() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        let clocks = shim::load_everywhere(w)?;
        w.form(&["manager", "manager"])?;
        w.hosts().iter().try_for_each(shim::ensure_loaded)?;
        // Hosts are numbered from 1 and clocks from 0, so this is the clock of the host after the leader.
        let follower = w.leader()?.number % 3;
        clocks[follower].wrong_clock(TEN_YEARS)?;
        // Managers that hear from no other one ask every two seconds whether they were removed.
        pause(Duration::from_secs(7));
        clocks[follower].wrong_clock(0)?;
        w.wait_until_ready(3)?;
        for host in w.hosts() {
            ensure!(!host.log().contains("was removed from the managers"), "{} gave up its role", host.name);
        }
        create_network(w.host(1), "my_net")
    });
}

#[test]
fn wrong_wall_clocks_cause_no_election() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        let clocks = shim::load_everywhere(w)?;
        w.form(&["manager", "manager"])?;
        w.hosts().iter().try_for_each(shim::ensure_loaded)?;
        let leader = w.leader()?;
        // Hosts are numbered from 1 and clocks from 0, so this is the clock of the host after the leader.
        let follower = leader.number % 3;
        let before = term(leader)?;
        let mut count = 0;
        for (what, numbers, seconds) in [
            ("the leader an hour ahead", vec![leader.number - 1], HOUR),
            ("the leader an hour behind", vec![leader.number - 1], -HOUR),
            ("a follower ten years ahead", vec![follower], TEN_YEARS),
            ("the leader ten years ahead", vec![leader.number - 1], TEN_YEARS),
            ("all an hour behind", vec![0, 1, 2], -HOUR),
            ("all ten years ahead", vec![0, 1, 2], TEN_YEARS),
        ] {
            numbers.iter().try_for_each(|n| clocks[*n].wrong_clock(seconds))?;
            for _ in 0..10 {
                create_network(leader, &format!("net{count}")).with_context(|| what.to_owned())?;
                count += 1;
            }
            ensure!(term(leader)? == before, "{what}: there was an election");
            numbers.iter().try_for_each(|n| clocks[*n].wrong_clock(0))?;
            w.wait_until_ready(3)?;
        }
        ensure!(w.leader()?.name == leader.name && term(leader)? == before);
        Ok(())
    });
}
