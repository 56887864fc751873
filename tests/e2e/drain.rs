//! Tests `node update --availability drain --wait`.

use crate::code;
use crate::services::{all_run, form, swarm};
use anyhow::ensure;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Setup, scenario};

#[test]
fn drain_waits_for_its_tasks_and_fails_while_a_volume_keeps_one_down() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (_engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        h1.ctl("node update --availability pause h1")?.ok()?;
        for (name, flags) in [("web", ""), ("db", "--mount src=data,dst=/data")] {
            let create =
                "docker service create -d --no-resolve-image --stop-grace-period 1s --update-monitor 1s";
            swarm(h1, &format!("{create} --name {name} {flags} {IMAGE} sleep 10000"))?.ok()?;
            all_run(h1, name, 1)?;
        }
        h1.ctl("node update --availability active h1")?.ok()?;

        let drain = "node update --availability drain --wait h2";
        let facts = ["db.1 cannot move", "swarmctl volume move data NODE", "has no tasks left"];
        h1.ctl(drain)?.refused_naming(&[code::FAILED], &facts)?;
        ensure!(h2.sh("docker ps -q")?.ok()?.is_empty(), "a container still runs on h2");
        ensure!(h1.ctl("service ps --format {{.Node}}:{{.State}} web")?.ok()? == "h1:running");

        swarm(h1, "docker service rm db")?.ok()?;
        ensure!(h1.ctl(drain)?.ok()?.ends_with("h2 is drained"));
        Ok(())
    });
}
