//! Tests clusters whose managers and workers are of different releases. The older nodes run today's program with a lower
//! `--feature-level`, or the program that `SWARMD_PREVIOUS_BIN` names.

use crate::code;
use anyhow::{Context, Result, ensure};
use swarm_model::{FEATURE_LEVEL, FIRST_RELEASED_LEVEL, SERVICES_LEVEL};
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Setup, World, create_network, eventually, scenario, wait_until_writable};

/// Starts today's program with the feature level of the first release.
pub fn start_at_first_level(host: &Host) -> Result<()> {
    host.start_with(&["--feature-level", &FIRST_RELEASED_LEVEL.to_string()])
}

fn start_older(host: &Host) -> Result<()> {
    match std::env::var_os("SWARMD_PREVIOUS_BIN") {
        Some(program) => host.start_program(&program.to_string_lossy()),
        None => start_at_first_level(host),
    }
}

/// A command that needs `SERVICES_LEVEL`. Any small file will do as the contents.
fn create_config(host: &Host, name: &str) -> Result<swarm_tests::Output> {
    host.ctl(&format!("config create tried_{name} /proc/version"))
}

/// Forms a cluster of older nodes: `h1` and then the others, in these roles.
fn form_older(w: &World, others: &[&str]) -> Result<()> {
    w.hosts().iter().try_for_each(start_older)?;
    let h1 = w.host(1);
    h1.ctl("init")?.ok()?;
    for (host, role) in w.hosts().iter().skip(1).zip(others) {
        host.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token(role)?))?.ok()?;
    }
    w.wait_until_ready(w.hosts().len())
}

/// Stops the daemon and starts it as another release.
fn restart_with(host: &Host, start: impl Fn(&Host) -> Result<()>) -> Result<()> {
    host.stop()?;
    start(host)
}

/// Creates a network through each manager, and checks that every manager lists them all.
fn check_writes(w: &World, managers: usize, name: &str) -> Result<()> {
    for host in &w.hosts()[..managers] {
        wait_until_writable("this manager accepts writes", host, &format!("{name}_{}", host.name))?;
    }
    for host in &w.hosts()[..managers] {
        for other in &w.hosts()[..managers] {
            host.network(&format!("{name}_{}", other.name)).with_context(|| host.name.clone())?;
        }
    }
    Ok(())
}

#[test]
fn feature_level_rises_with_the_last_upgraded_manager() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        form_older(w, &["manager", "manager", "worker"])?;
        let (h1, h2, h4) = (w.host(1), w.host(2), w.host(4));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h4.run("b", "--network my_net")?);
        check_writes(w, 3, "older")?;
        for (number, left) in [(3, vec!["h1", "h2"]), (2, vec!["h1"])] {
            restart_with(w.host(number), Host::start)?;
            w.wait_until_ready(4)?;
            check_writes(w, 3, &format!("with{number}"))?;
            // An earlier release may already know the command. Then no refusal can be expected.
            if std::env::var_os("SWARMD_PREVIOUS_BIN").is_some() {
                continue;
            }
            // An upgraded manager refuses the command, too, and so does every leader.
            let refused = create_config(w.host(number), "early")?;
            let needed = format!("feature level {SERVICES_LEVEL}");
            let said = refused.refused_naming(&[code::FAILED], &[&needed, "upgrade"])?;
            let named: Vec<&str> = ["h1", "h2", "h3"].into_iter().filter(|h| said.contains(h)).collect();
            ensure!(named == left, "{said}");
        }
        restart_with(h1, Host::start)?;
        w.wait_until_ready(4)?;
        eventually("every manager knows it", || create_config(h2, "now")?.ok())?;
        for host in &w.hosts()[..3] {
            let shown = host.ctl("config ls")?.ok()?;
            ensure!(shown.contains("tried"), "{}: {shown}", host.name);
        }
        check_writes(w, 3, "newer")?;
        // A worker may stay older for any length of time.
        let c = h4.run("c", "--network my_net")?;
        all_ping(&[&a, &b, &c])?;
        restart_with(h4, Host::start)?;
        w.wait_until_ready(4)?;
        all_ping(&[&a, &b, &c])
    });
}

#[test]
fn upgrade_can_be_rolled_back_before_the_level_rises() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        form_older(w, &["manager", "manager"])?;
        create_network(w.host(1), "before")?;
        for number in [1, 2] {
            restart_with(w.host(number), Host::start)?;
            w.wait_until_ready(3)?;
        }
        check_writes(w, 3, "mixed")?;
        for number in [2, 1] {
            restart_with(w.host(number), start_older)?;
            w.wait_until_ready(3)?;
        }
        check_writes(w, 3, "back")?;
        for host in w.hosts() {
            for name in ["before", "mixed_h1", "mixed_h3"] {
                host.network(name)?;
            }
        }
        // The upgrade works again, in another order.
        for number in [2, 3, 1] {
            restart_with(w.host(number), Host::start)?;
            w.wait_until_ready(3)?;
        }
        eventually("the level has risen", || create_config(w.host(3), "up")?.ok()).map(drop)
    });
}

mod slow {
    use super::*;
    use crate::services::wait_for_engines;
    use crate::volume_data::deploy;
    use swarm_model::RESCHEDULE_LEVEL;
    use swarm_tests::docker::{Engine, IMAGE};

    /// Waits until `doctor` says that the loss of their host has this effect on exactly these services.
    fn wait_for_effect(manager: &Host, effect: &str, services: &[&str]) -> Result<()> {
        eventually("doctor knows the effect", || {
            let said = manager.ctl("doctor")?.stderr;
            let note = said.lines().find(|line| line.contains(effect)).with_context(|| said.clone())?;
            let named = ["_logs", "_own"].into_iter().filter(|name| note.contains(name));
            ensure!(named.eq(services.iter().copied()), "{said}");
            Ok(())
        })
    }

    /// A Compose service that writes a file to the bind mount of its name.
    fn writing_service(name: &str) -> String {
        format!(
            "{name}: {{image: {IMAGE}, command: sh -c 'touch /{name}/file; sleep 1000', stop_grace_period: 0s, \
             volumes: ['./{name}:/{name}']}}"
        )
    }

    #[test]
    fn running_task_waits_for_its_directory_only_after_the_upgrade() {
        scenario(Setup::hosts(2).never_retried(), |w| {
            let [h1, h2] = [1, 2].map(|number| w.host(number));
            let _engines = [Engine::start_on(h1, w.dir())?, Engine::start_on(h2, w.dir())?];
            h1.start_with(&["--feature-level", &(RESCHEDULE_LEVEL - 1).to_string()])?;
            h2.start()?;
            h1.ctl("init")?.ok()?;
            h2.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
            wait_for_engines(h1, 2)?;
            let services = ["own", "logs"].map(writing_service);
            h1.ctl("node update --availability pause h1")?.ok()?;
            deploy(w, &format!("services: {{{}}}", services.join(", ")))?;
            h1.ctl("node update --availability active h1")?.ok()?;
            wait_for_effect(h1, "started on another node", &["_logs", "_own"])?;
            restart_with(h1, Host::start)?;
            wait_for_effect(h1, "their bind mounts", &["_own"])?;
            wait_for_effect(h1, "started on another node", &["_logs"])
        });
    }

    /// Erases the manager's log, so that it needs a snapshot from the leader.
    fn refill(w: &World, host: &Host, start: impl Fn(&Host) -> Result<()>) -> Result<()> {
        host.stop()?;
        std::fs::remove_dir_all(host.state_dir().join("raft"))?;
        start(host)?;
        eventually("the manager has the state again", || host.network("first"))?;
        w.wait_until_ready(3)
    }

    /// Restarts leaders until the wanted one leads.
    fn pass_leadership(w: &World, is_wanted: impl Fn(&Host) -> bool) -> Result<()> {
        eventually("the other release leads", || {
            w.wait_until_ready(3)?;
            let leader = w.leader()?;
            if !is_wanted(leader) {
                restart_with(leader, if leader.number == 3 { Host::start } else { start_older })?;
            }
            ensure!(is_wanted(leader), "{} leads", leader.name);
            Ok(())
        })
    }

    #[test]
    fn leadership_and_snapshots_pass_between_releases() {
        scenario(Setup::hosts(3).never_retried(), |w| {
            form_older(w, &["manager", "manager"])?;
            let [h1, h2, newer] = [1, 2, 3].map(|number| w.host(number));
            create_network(h1, "first")?;
            h1.ctl("update --snapshot-interval 20")?.ok()?;
            // More than the entries that stay behind a snapshot.
            (0..130)
                .try_for_each(|n| h1.ctl(&format!("node update --label-add n={n} h1"))?.ok().map(drop))?;
            refill(w, newer, Host::start)?;
            check_writes(w, 3, "older_leads")?;
            pass_leadership(w, |leader| leader.number == newer.number)?;
            refill(w, h2, start_older)?;
            check_writes(w, 3, "newer_leads")?;
            pass_leadership(w, |leader| leader.number != newer.number)?;
            check_writes(w, 3, "older_leads_again")
        });
    }
}

#[test]
fn manager_below_the_feature_level_does_not_start() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        create_config(w.host(1), "x")?.ok()?;
        let h3 = w.host(3);
        h3.stop()?;
        let failed = start_at_first_level(h3)
            .err()
            .context("the manager started, although it does not know the cluster's feature level")?;
        let said = format!("{failed:#}");
        let level = format!("feature level {FEATURE_LEVEL}");
        ensure!(said.contains(&level) && said.contains("upgrade"), "{said}");
        create_network(w.host(1), "without_it")?;
        h3.start()?;
        w.wait_until_ready(3)?;
        // An older manager cannot join either.
        let refused = {
            h3.ctl("leave --force")?.ok()?;
            h3.stop()?;
            start_at_first_level(h3)?;
            h3.ctl(&format!("join --token {} 10.88.0.1:2377", w.host(1).token("manager")?))?
        };
        refused.refused_naming(&[code::FAILED, code::REFUSED], &["too old", "upgrade"])?;
        h3.ctl(&format!("join --token {} 10.88.0.1:2377", w.host(1).token("worker")?))?.ok()?;
        eventually("h3 runs a sandbox as a worker", || h3.run("a", "--network without_it"))?;
        // The node that left is still listed under the same name.
        let rows = w.host(1).nodes()?;
        let id = &rows.iter().find(|n| n.hostname == "h3" && n.status == "Ready").context("no h3")?.id;
        let promoted = w.host(1).ctl(&format!("node promote {id}"))?;
        promoted.refused_naming(&[code::FAILED], &["too old", "h3"]).map(drop)
    });
}
