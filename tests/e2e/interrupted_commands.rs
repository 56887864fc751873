//! Tests commands whose `swarmctl` is interrupted (Ctrl-C): afterwards the host is either a member or outside the cluster.

use crate::code;
use anyhow::{Result, bail, ensure};
use swarm_tests::host::binary;
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::run::{Output, run};
use swarm_tests::{Host, Setup, eventually, scenario};

/// Runs `swarmctl` with these words and interrupts it after `after_ms` milliseconds.
fn run_interrupted(host: &Host, after_ms: u64, words: &str) -> Result<Output> {
    let mut command = host.space.command("timeout");
    let after = format!("{}.{:03}", after_ms / 1_000, after_ms % 1_000);
    command.args(["-s", "INT", &after, &binary("swarmctl")?]).args(words.split_whitespace());
    run(command, DEFAULT_LIMIT)
}

/// Starts this many sandboxes at once.
fn start_sandboxes(host: &Host, count: usize) -> Result<()> {
    let ctl = binary("swarmctl")?;
    host.sh(&format!(
        "for i in $(seq {count}); do {ctl} run -d --name s$i --network my_net -- sleep 1000 >/dev/null & done; wait"
    ))?
    .ok()?;
    ensure!(host.ctl("ps -q")?.ok()?.lines().count() == count, "not all of them run");
    Ok(())
}

#[test]
fn interrupted_leave_is_completed() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let join = format!("join --token {} 10.88.0.1:2377", h1.token("worker")?);
        for after_ms in [100, 500, 1_000] {
            start_sandboxes(h2, 40)?;
            run_interrupted(h2, after_ms, "leave")?;
            eventually("the host has left", || h2.ensure_outside())?;
            h2.ctl(&join)?.ok()?;
        }
        h2.run("a", "--network my_net")?;
        h2.ctl("leave")?.ok()?;
        h2.ensure_outside()
    });
}

#[test]
fn daemon_restarted_during_leave_can_leave_again() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        start_sandboxes(h2, 40)?;
        run_interrupted(h2, 300, "leave")?;
        h2.restart()?;
        if h2.ensure_outside().is_err() {
            h2.ctl("leave --force")?.ok()?;
        }
        h2.ensure_outside()?;
        h2.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok().map(drop)
    });
}

#[test]
fn interrupted_init_never_locks_with_an_unseen_key() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let h1 = w.host(1);
        h1.start()?;
        for after_ms in [50, 100, 200, 400, 800] {
            let said = run_interrupted(h1, after_ms, "init --autolock")?;
            // If the first `init` has reached the daemon, this one waits until the first has ended.
            let again = h1.ctl("init")?;
            if again.code != 0 {
                again.refused_naming(&[code::FAILED], &["already part of a swarm"])?;
            }
            h1.ctl("network create my_net")?.ok()?;
            let key = h1.ctl("unlock-key -q")?;
            ensure!(
                key.code != 0 || said.stdout.contains(key.stdout.trim()),
                "locked with another key: {said}"
            );
            h1.ctl("leave --force")?.ok()?;
            h1.ensure_outside()?;
        }
        Ok(())
    });
}

#[test]
fn cancelled_join_does_not_disturb_the_manager() {
    scenario(Setup::hosts(2).quick_elections(), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.start()?;
        let join = format!("join --token {} 10.88.0.1:2377", h1.token("manager")?);
        for after_ms in [50, 150, 300, 600, 1_200, 2_500] {
            run_interrupted(h2, after_ms, &join)?;
            let left = h2.ctl("leave")?;
            if left.code != 0 {
                // Either the join had not reached the daemon yet, or it was already complete.
                let said = left.refused(&[code::FAILED])?;
                if said.contains("is a manager") {
                    h2.ctl("leave --force")?.ok()?;
                } else if !said.contains("not part of a swarm") {
                    bail!("the join was interrupted after {after_ms} ms: {said}");
                }
            }
            h2.ensure_outside()?;
            h1.ctl(&format!("network create n{after_ms}"))?.ok()?;
        }
        h2.ctl(&join)?.ok()?;
        eventually("both are managers", || {
            let managers = h1.nodes()?.into_iter().filter(|node| !node.manager.is_empty()).count();
            ensure!(managers == 2, "{managers}");
            Ok(())
        })
    });
}
