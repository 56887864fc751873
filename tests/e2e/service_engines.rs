//! Tests what becomes of tasks when their node's Docker engine stops, hangs, or may no longer run them.

use crate::services::{form, swarm};
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::{ensure_healthy, finding};
use swarm_tests::{Host, Setup, eventually, scenario, within};

/// An engine counts as lost half a minute after it has stopped.
const STOP_NOTICED: Duration = Duration::from_secs(60);
/// An engine that hangs is asked within a minute, and has half a minute for each of two requests.
const HANG_NOTICED: Duration = Duration::from_secs(200);

/// Creates a service whose shell exits with 0 at SIGTERM, as most servers do, and when the file `/tmp/done` appears.
fn create(host: &Host, name: &str, flags: &str) -> Result<()> {
    let script = r#"trap "exit 0" TERM; echo begun; until test -e /tmp/done; do sleep 0.1; done"#;
    let flags = format!("--name {name} --restart-delay 0s {flags}");
    swarm(host, &format!("docker service create -d {flags} {IMAGE} sh -c '{script}'"))?.ok()?;
    wait_for_starts(host, name, 1)
}

/// Waits until the logs of a service show this many starts.
fn wait_for_starts(host: &Host, service: &str, starts: usize) -> Result<()> {
    eventually("the shell has begun", || {
        let log = host.ctl(&format!("service logs {service}"))?.ok()?;
        ensure!(log.matches("begun").count() == starts, "{log}");
        Ok(())
    })
}

/// Waits until these are all tasks of a service, also the ended ones: the node and the state of each, sorted.
fn wait_for_tasks(host: &Host, service: &str, expected: &[&str], limit: Duration) -> Result<()> {
    let are_so = || {
        let listed =
            host.ctl(&format!("service ps -a --format {{{{.Node}}}}:{{{{.State}}}} {service}"))?.ok()?;
        let mut tasks: Vec<&str> = listed.lines().collect();
        tasks.sort_unstable();
        ensure!(tasks == expected, "{tasks:?}");
        Ok(())
    };
    within(limit, &format!("{service} has the tasks {expected:?}"), are_so).map(drop)
}

#[test]
fn container_that_stops_with_its_engine_has_not_completed() {
    scenario(Setup::hosts(1), |w| {
        let (engines, h1) = (form(w, 1)?, w.host(1));
        create(h1, "web", "--restart-condition on-failure")?;
        create(h1, "job", "--mode replicated-job --restart-condition on-failure")?;
        engines[0].stop()?;
        engines[0].start(&[])?;
        for service in ["web", "job"] {
            wait_for_starts(h1, service, 2)?;
            wait_for_tasks(h1, service, &["h1:running"], STOP_NOTICED)?;
        }
        let shown = h1.ctl("service ps web")?.ok()?;
        ensure!(!shown.contains("failure"), "the restart of the engine counts against the task: {shown}");
        h1.sh("docker exec -d $(docker ps -q -f name=job) sh -c 'mkdir -p /tmp/done'")?.ok()?;
        wait_for_tasks(h1, "job", &["h1:complete"], STOP_NOTICED)
    });
}

#[test]
fn task_gets_no_connections_between_a_crash_and_its_restart() {
    scenario(Setup::hosts(1), |w| {
        let (_engines, h1) = (form(w, 1)?, w.host(1));
        h1.ctl("network create back")?.ok()?;
        create(h1, "web", "--network back --restart-delay 1h")?;
        let wait_until_ready_is = |expected: bool| {
            eventually("the endpoint has its readiness", || {
                let shown = h1.ctl("network inspect -v --format json back")?.ok()?;
                ensure!(
                    shown.contains("Readiness") && shown.contains(r#""Readiness":"ready""#) == expected,
                    "{shown}"
                );
                Ok(())
            })
        };
        wait_until_ready_is(true)?;
        h1.sh("docker exec -d $(docker ps -q) sh -c 'mkdir -p /tmp/done'")?.ok()?;
        wait_until_ready_is(false)
    });
}

#[test]
fn job_that_ends_while_its_engine_is_lost_does_not_run_again() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        // Docker's packages run containerd as a service of its own. One that restarts with the engine loses the exit code.
        w.host(1)
            .sh(&format!(
                "containerd --root {}/containerd >/dev/null 2>&1 &
             until test -S /run/containerd/containerd.sock; do sleep 0.1; done",
                w.dir().display()
            ))?
            .ok()?;
        let (engines, h1) = (form(w, 1)?, w.host(1));
        engines[0].stop()?;
        engines[0].start(&["--live-restore"])?;
        let shared = w.dir().join("shared");
        std::fs::create_dir(&shared)?;
        let mount = format!("--mount type=bind,src={},dst=/tmp", shared.display());
        create(h1, "job", &format!("--mode replicated-job --restart-condition on-failure {mount}"))?;
        wait_for_tasks(h1, "job", &["h1:running"], STOP_NOTICED)?;
        engines[0].stop()?;
        std::fs::write(shared.join("done"), "")?;
        within(STOP_NOTICED, "doctor names the engine", || finding(h1, "docker-no-answer"))?;
        wait_for_tasks(h1, "job", &[":pending", "h1:running"], STOP_NOTICED)?;
        engines[0].start(&["--live-restore"])?;
        wait_for_tasks(h1, "job", &["h1:complete"], STOP_NOTICED)?;
        wait_for_starts(h1, "job", 1)?;
        eventually("doctor finds nothing", || ensure_healthy(h1))
    });
}

#[test]
fn tasks_leave_an_engine_that_hangs() {
    scenario(Setup::hosts(2), |w| {
        let (engines, h1) = (form(w, 2)?, w.host(1));
        h1.ctl("node update --availability pause h1")?.ok()?;
        create(h1, "web", "")?;
        h1.ctl("node update --availability active h1")?.ok()?;
        engines[1].freeze()?;
        let noticed = within(HANG_NOTICED, "doctor names the engine", || finding(h1, "docker-no-answer"))
            .and_then(|_| wait_for_tasks(h1, "web", &["h1:running", "h2:stopping"], HANG_NOTICED));
        engines[1].thaw()?;
        noticed?;
        wait_for_tasks(h1, "web", &["h1:running", "h2:shutdown"], STOP_NOTICED)
    });
}

/// O7
#[test]
fn node_stops_its_tasks_when_services_are_off_or_it_is_removed() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (_engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        create(h1, "web", "--constraint node.hostname==h2")?;
        h2.stop()?;
        h2.start_with(&["--services", "off"])?;
        wait_for_tasks(h1, "web", &[":pending", "h2:shutdown"], STOP_NOTICED)?;
        let running = h2.sh("docker ps -q")?.ok()?;
        ensure!(running.is_empty(), "{running}");

        h2.stop()?;
        h2.start()?;
        wait_for_tasks(h1, "web", &["h2:running", "h2:shutdown"], STOP_NOTICED)?;
        h2.stop()?;
        h1.ctl("node rm --force h2")?.ok()?;
        h2.start()?;
        eventually("the removed node has no containers", || {
            let left = h2.sh("docker ps -aq")?.ok()?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })
    });
}
