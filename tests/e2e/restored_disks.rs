//! Tests managers whose disk was restored to an earlier state, such as a snapshot of their virtual machine.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{
    Host, Setup, World, create_network, eventually, scenario, view, wait_until_writable, within,
};

/// Replaces a directory by a copy of another one.
fn copy(from: &str, to: &str, host: &Host) -> Result<()> {
    host.sh(&format!("rm -rf {to} && cp -a {from} {to}"))?.ok().map(drop)
}

/// A copy of the state directory, or of a directory in it.
struct SavedState<'w> {
    host: &'w Host,
    directory: PathBuf,
}

impl<'w> SavedState<'w> {
    /// Copies the directory `part`, or the whole state directory if `part` is empty. The daemon is killed for that, and started again.
    fn take(host: &'w Host, part: &str) -> Result<Self> {
        let saved = Self { host, directory: host.state_dir().join(part) };
        host.kill()?;
        copy(&saved.present(), &saved.saved(), host)?;
        host.start()?;
        Ok(saved)
    }

    fn present(&self) -> String {
        self.directory.display().to_string().trim_end_matches('/').to_owned()
    }

    fn saved(&self) -> String {
        format!("/run/saved-{}", self.host.name)
    }

    /// The daemon must not run. `reboots`: the run directory is emptied, as it is when a host is booted.
    fn restore(&self, reboots: bool) -> Result<()> {
        copy(&self.saved(), &self.present(), self.host)?;
        if reboots {
            self.host.sh("rm -f /run/swarmd/raft-*.mark")?.ok()?;
        }
        Ok(())
    }
}

fn raft_id(asked: &Host, name: &str) -> Result<i64> {
    let node = view::object(&asked.ctl(&format!("node inspect --format json {name}"))?.ok()?)?;
    view::number(&node, "raft_id").with_context(|| format!("{name} has no Raft id"))
}

fn ensure_network(host: &Host, name: &str) -> Result<()> {
    let listed = host.ctl("network ls --format {{.Name}} -f scope=swarm")?.ok()?;
    ensure!(listed.lines().any(|line| line == name), "{} does not list {name}", host.name);
    Ok(())
}

fn followers<'w>(w: &'w World, leader: &Host) -> Result<[&'w Host; 2]> {
    let others: Vec<&Host> = w.hosts().iter().filter(|host| host.name != leader.name).collect();
    others.try_into().ok().context("there are three managers")
}

#[test]
fn follower_that_was_set_back_joins_raft_as_a_new_member() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        for (round, (part, reboots)) in [("", false), ("", true), ("raft", true)].into_iter().enumerate() {
            let leader = w.leader()?;
            let [set_back, other] = followers(w, leader)?;
            let (saved, before) = (SavedState::take(set_back, part)?, raft_id(leader, &set_back.name)?);
            w.wait_until_ready(3)?;
            let name = format!("since{round}");
            create_network(leader, &name)?;
            eventually("the follower has it", || ensure_network(set_back, &name))?;
            set_back.kill()?;
            saved.restore(reboots)?;
            set_back.start()?;
            within(Duration::from_secs(20), "it is a new member with the whole state", || {
                let now = raft_id(other, &set_back.name)?;
                ensure!(now != before, "it still has its Raft id");
                ensure_network(set_back, &name)
            })?;
            w.wait_until_ready(3)?;
            // The others can lose another manager now.
            other.kill()?;
            wait_until_writable("the new member votes", leader, &format!("after{round}"))?;
            other.start()?;
            w.wait_until_ready(3)?;
        }
        Ok(())
    });
}

/// Regression: the manager that was set back helped to elect a leader that lacked an acknowledged change.
#[test]
fn write_survives_although_its_only_witness_was_set_back() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let leader = w.leader()?;
        let [set_back, absent] = followers(w, leader)?;
        absent.kill()?;
        let saved = SavedState::take(set_back, "")?;
        wait_until_writable("two managers have a quorum", leader, "precious")?;
        eventually("the follower has it", || ensure_network(set_back, "precious"))?;
        set_back.kill()?;
        leader.kill()?;
        saved.restore(false)?;
        set_back.start()?;
        absent.start()?;
        let written = absent.ctl("network create lost")?;
        written.refused(&[code::UNAVAILABLE])?;
        let said = absent.ctl("info")?.ok()?;
        ensure!(said.contains("restored to an earlier state"), "{said}");
        leader.start()?;
        within(Duration::from_secs(20), "the cluster goes on with the acknowledged network", || {
            w.hosts().iter().try_for_each(|host| ensure_network(host, "precious"))
        })?;
        wait_until_writable("all managers are back", absent, "after")?;
        w.wait_until_ready(3)
    });
}

/// The other manager cannot replace it, because every change needs both.
#[test]
fn one_of_two_managers_that_was_set_back_catches_up() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["manager"])?;
        let leader = w.leader()?;
        let set_back = w.hosts().iter().find(|host| host.name != leader.name).context("two hosts")?;
        let saved = SavedState::take(set_back, "")?;
        wait_until_writable("both have a quorum", leader, "since")?;
        eventually("the follower has it", || ensure_network(set_back, "since"))?;
        set_back.kill()?;
        saved.restore(true)?;
        set_back.start()?;
        wait_until_writable("both have a quorum again", leader, "after")?;
        eventually("it has caught up", || ensure_network(set_back, "since"))?;
        w.wait_until_ready(2)
    });
}

#[test]
fn single_manager_that_was_set_back_takes_over_running_addresses() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("network create --vip my_net")?.ok()?;
        let saved = SavedState::take(h1, "")?;
        w.wait_until_ready(3)?;
        let run = "--network my_net --alias";
        let (a, b) = (h2.run("a", &format!("{run} a-alias"))?, h2.run("b", &format!("{run} b-alias"))?);
        let addresses = [a.ip()?, b.ip()?];
        // Programs that looked an alias up keep its address.
        let aliases = || Ok::<_, anyhow::Error>([b.resolve("a-alias")?, a.resolve("b-alias")?]);
        let shared = aliases()?;
        ensure!(shared.iter().all(|ips| ips.len() == 1) && shared[0] != shared[1], "{shared:?}");
        h1.kill()?;
        saved.restore(true)?;
        h1.start()?;
        let c = h3.run("c", &format!("{run} c-alias"))?;
        ensure!(!addresses.contains(&c.ip()?), "the new sandbox got the address of a running one");
        eventually("the aliases have their addresses", || {
            let now = aliases()?;
            ensure!(now == shared, "{now:?}, not {shared:?}");
            Ok(())
        })?;
        ensure!([a.ip()?, b.ip()?] == addresses, "a running sandbox has lost its address");
        all_ping(&[&a, &b, &c])?;
        w.wait_until_ready(3)
    });
}
