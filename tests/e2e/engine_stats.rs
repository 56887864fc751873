//! Tests the usage and the failures of tasks, as a remote viewer and Prometheus see them.

use crate::code;
use crate::events::Watch;
use crate::services::{all_run, form, swarm};
use anyhow::{Result, ensure};
use serde_json::Value;
use std::time::Duration;
use swarm_tests::docker::IMAGE;
use swarm_tests::metrics::{METRICS, read_metric};
use swarm_tests::{Host, Setup, World, scenario, within};

/// One attempt can take a node's whole deadline.
const LIMIT: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

fn create(manager: &Host, flags: &str, script: &str) -> Result<()> {
    let common = "-d --no-resolve-image --limit-memory 64m --limit-cpu 0.2 --constraint node.hostname==h2";
    swarm(manager, &format!("docker service create {common} {flags} {IMAGE} sh -c '{script}'"))?
        .ok()
        .map(drop)
}

#[test]
fn viewer_sees_usage_and_failures_but_no_log_lines() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        h2.stop()?;
        h2.start_with(&["--metrics-addr", METRICS])?;
        let identity = w.dir().join("viewer").display().to_string();
        h1.ctl(&format!("user create anna --role viewer -o {identity}"))?.ok()?;
        let viewer = format!("-H tcp://10.88.0.1:2377 --identity {identity}");
        failures_are_events(w, &viewer)?;

        create(
            h1,
            "--name busy",
            "busybox dd if=/dev/zero of=/dev/shm/f bs=1M count=20; while :; do :; done",
        )?;
        all_run(h1, "busy", 1)?;
        ensure!(h1.ctl(&format!("{viewer} service ps busy"))?.ok()?.contains(IMAGE));
        let stats = || -> Result<Value> {
            Ok(serde_json::from_str(&h1.ctl(&format!("{viewer} service stats --format json busy"))?.ok()?)?)
        };
        within(LIMIT, "the usage is reported", || {
            let row = stats()?;
            ensure!(row["CPULimitPercent"] == 20.0 && row["MemoryLimitBytes"] == 64 * MIB, "{row}");
            ensure!(
                row["CPUPercent"].as_f64().is_some_and(|percent| (0.1..30.0).contains(&percent)),
                "{row}"
            );
            ensure!(
                row["MemoryBytes"].as_u64().is_some_and(|bytes| (20..40).contains(&(bytes / MIB))),
                "{row}"
            );
            let samples = read_metric(h2, "swarmd_task_memory_bytes")?;
            ensure!(samples.iter().any(|line| line.contains(r#"service="busy",slot="1""#)), "{samples:?}");
            Ok(())
        })?;
        h1.ctl("service stats nope")?.refused(&[code::NOT_FOUND])?;

        engines[1].freeze()?;
        let row = stats();
        engines[1].thaw()?;
        let row = row?;
        ensure!(row["CPUPercent"].is_null() && row["MemoryBytes"].is_null() && row["Error"] != "", "{row}");
        Ok(())
    });
}

fn failures_are_events(w: &World, viewer: &str) -> Result<()> {
    let h1 = w.host(1);
    let watch = Watch::start(w, h1, viewer)?;
    create(h1, "--name crash --restart-delay 1s --restart-max-attempts 1", "echo s3cret; sleep 2; exit 3")?;
    create(h1, "--name hog --restart-delay 1s", "sleep 1; s=s3cret; echo $s; while :; do s=$s$s; done")?;
    watch.waits_for(&["task fail", "name=crash.1", "exitCode=3", "node=h2", "restarting=true"])?;
    watch.waits_for(&["task fail", "name=crash.1", "restarting=false"])?;
    watch.waits_for(&["task oom", "name=hog.1", "exitCode=137"])?;
    let text = watch.text()?;
    ensure!(!text.contains("s3cret") && text.matches("name=crash.1").count() == 2, "{text}");
    swarm(h1, "docker service rm crash hog")?.ok().map(drop)
}
