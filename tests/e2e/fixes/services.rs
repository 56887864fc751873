//! Services that no node can run, that keep failing, and whose image is missing.

use crate::services::{all_run, form, swarm};
use anyhow::ensure;
use swarm_health::commands;
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::{Fix, ensure_healthy, finding, text};
use swarm_tests::{Setup, eventually, scenario};

#[test]
fn services_that_do_not_run_are_named_and_repaired() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let create = "docker service create -d --no-resolve-image --restart-delay 1s --update-monitor 1s --stop-grace-period 1s";
        swarm(h1, &format!("{create} --name app {IMAGE} sleep 1000"))?.ok()?;
        all_run(h1, "app", 1)?;
        eventually("everything is healthy", || ensure_healthy(h1))?;

        let broken =
            "--update-failure-action continue --args 'sh -c \"echo no licence; sleep 0.1; exit 3\"' app";
        swarm(h1, &format!("docker service update -d {broken}"))?.ok()?;
        let found = Fix::new("service-fails", commands::show_service_logs("app")).run(h1, h1)?;
        ensure!(text(&found, "What").ends_with("on h1: non-zero exit (3)."), "{found:#}");
        ensure!(text(&found, "Details") == "no licence", "{found:#}");
        eventually("the current attempt has written its log", || {
            let log = h1.ctl("service logs app")?.ok()?;
            ensure!(log.contains("app.1@h1 | no licence"), "{log}");
            Ok(())
        })?;
        Fix::new("service-fails", commands::roll_service_back("app")).clears_finding(h1, h1)?;

        h1.ctl("node update --availability drain h1")?.ok()?;
        let activate = Fix::new("service-unplaced", commands::activate_node());
        Fix { words: &[("NODE", "h1")], ..activate }.clears_finding(h1, h1)?;

        swarm(h1, &format!("{create} --name lost no-such-image:1"))?.ok()?;
        let found = finding(h1, "service-image")?;
        ensure!(
            text(&found, "What").starts_with("h1 cannot pull the image of service \"lost\""),
            "{found:#}"
        );
        h1.ctl("service rm lost app")?.ok()?;

        let job = "--mode replicated-job --label swarm.schedule=@yearly --constraint node.labels.disk==ssd";
        swarm(h1, &format!("docker service create -d --no-resolve-image --name dump {job} {IMAGE} true"))?
            .ok()?;
        finding(h1, "job-unplaced")?;
        h1.ctl("node update --label-add disk=ssd h1")?.ok()?;
        eventually("a node can run the job", || ensure_healthy(h1))?;
        h1.ctl("service rm dump")?.ok()?;

        h1.ctl("update --scheduling pause")?.ok()?;
        swarm(h1, &format!("{create} --name db --mount src=data,dst=/data {IMAGE} sleep 1000"))?.ok()?;
        Fix::new("scheduling-paused", commands::resume_scheduling()).clears_finding(h1, h1)?;
        all_run(h1, "db", 1)?;
        h1.ctl("node update --availability drain h1")?.ok()?;
        Fix::new("service-unplaced", commands::list_volumes()).run(h1, h1)?;
        h1.ctl("service rm db")?.ok()?;
        eventually("everything is healthy", || ensure_healthy(h1))
    });
}
