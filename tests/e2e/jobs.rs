//! Tests scheduled jobs, rebalancing and restarts with real engines.

use crate::services::{all_run, form, swarm};
use anyhow::ensure;
use swarm_health::commands;
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::{Fix, text};
use swarm_tests::{Setup, eventually, scenario};

const CREATE: &str = "docker service create --no-resolve-image --stop-grace-period 1s";

#[test]
fn scheduled_job_runs_only_when_due_or_asked_and_reports_failures() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let update =
            |flags: &str| swarm(h1, &format!("docker service update --no-resolve-image {flags} dump"))?.ok();
        let create = format!("{CREATE} --name dump --mode replicated-job --restart-delay 1s");
        let rejected = swarm(h1, &format!("{create} --container-label swarm.schedule=@daily {IMAGE} true"))?;
        ensure!(rejected.code != 0 && rejected.stderr.contains("container label"), "{rejected}");
        swarm(h1, &format!("{create} --label swarm.schedule=manual {IMAGE} sh -c 'echo disk full; exit 3'"))?
            .ok()?;
        ensure!(h1.ctl("service ps --all -q dump")?.ok()?.is_empty());

        let failed = h1.ctl("job run dump")?;
        ensure!(failed.code == 1 && failed.stderr.contains("non-zero exit (3) on h1"), "{failed}");
        let run_again = Fix::new("job-failed", commands::run_job("dump"));
        ensure!(text(&run_again.find(h1)?, "Details") == "disk full");
        ensure!(h1.ctl("service logs dump")?.ok()?.contains("disk full"));
        update("--args 'busybox echo dumped'")?;
        run_again.clears_finding(h1, h1)?;
        ensure!(h1.ctl("service logs dump")?.ok()?.matches("dumped").count() == 1);

        update("--args 'sleep 1000' --label-add 'swarm.schedule=*/5 * * * * *'")?;
        eventually("a run has started", || {
            ensure!(!h1.sh("docker ps -q")?.ok()?.is_empty());
            Ok(())
        })?;
        update("--args 'busybox echo on time'")?;
        Fix::new("job-overdue", commands::stop_job("dump")).run(h1, h1)?;
        eventually("a later run succeeds", || {
            let result = h1.ctl("job ls --format {{.LastResult}}")?.ok()?;
            ensure!(result == "succeeded", "{result}");
            Ok(())
        })?;
        h1.ctl("service rm dump")?.ok().map(drop)
    });
}

#[test]
fn rebalance_moves_one_of_two_tasks_and_restart_replaces_both() {
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let h1 = w.host(1);
        h1.ctl("node update --availability pause h2")?.ok()?;
        swarm(h1, &format!("{CREATE} -d --name web --replicas 2 --update-monitor 1s {IMAGE} sleep 1000"))?
            .ok()?;
        all_run(h1, "web", 2)?;
        h1.ctl("node update --availability active h2")?.ok()?;
        let tasks = || h1.ctl("service ps -q web")?.ok();
        let kept = |before: &str| tasks().map(|now| now.lines().filter(|id| before.contains(*id)).count());

        let before = tasks()?;
        let planned = h1.ctl("service rebalance --dry-run")?.ok()?;
        ensure!(planned == "web   would move web.2 from h1 to h2" && tasks()? == before, "{planned}");
        h1.ctl("service rebalance web")?.ok()?;
        ensure!(kept(&before)? == 1 && !w.host(2).sh("docker ps -q")?.ok()?.is_empty());

        let before = tasks()?;
        h1.ctl("service restart web")?.ok()?;
        ensure!(kept(&before)? == 0);
        ensure!(h1.ctl("service rebalance")?.ok()? == "web   nothing to move");
        h1.ctl("service rm web")?.ok().map(drop)
    });
}
