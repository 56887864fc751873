//! Tests `swarmctl volume` on a host that joins again under a new node id.

use crate::services::{all_run, form, swarm};
use anyhow::ensure;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Setup, eventually, scenario};

#[test]
fn volume_is_adopted_only_where_its_data_is_and_unused() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        let is_listed = |expected: &str| {
            eventually("the volume has its status", || {
                let listed = h1.ctl("volume ls --format {{.Name}}@{{.Node}}:{{.Status}}")?.ok()?;
                ensure!(listed.trim() == expected, "{listed}");
                Ok(())
            })
        };
        h1.ctl("node update --availability pause h1")?.ok()?;
        let create =
            "docker service create -d --no-resolve-image --stop-grace-period 1s --mount src=data,dst=/data";
        swarm(h1, &format!("{create} --name db {IMAGE} sleep 1000"))?.ok()?;
        is_listed("data@h2:in use")?;
        h1.ctl("node update --availability active h1")?.ok()?;
        h1.ctl("volume forget data")?.refused_naming(&[1], &["in use", "help:"])?;

        h2.ctl("leave")?.ok()?;
        is_listed("data@h2:node gone")?;
        h1.ctl("volume adopt h1 --from h2")?.refused_naming(&[1], &["has no volume"])?;

        let flags = "-v data:/data -l com.docker.swarm.node.id=former -l com.docker.swarm.task.name=leftover";
        engines[1].run("leftover", flags)?;
        // A user's container that has inherited the labels prevents nothing.
        engines[1].run("mine", flags)?;
        h2.ctl(&format!("join --token {} {}:2377", h1.token("worker")?, h1.ip))?.ok()?;
        eventually("the leftover container prevents adoption", || {
            h1.ctl("volume adopt h2")?.refused_naming(&[1], &["docker rm -f leftover"])
        })?;
        engines[1].docker("rm -f leftover")?.ok()?;
        h1.ctl("volume adopt h2")?.ok()?;
        ensure!(all_run(h1, "db", 1)?[0].starts_with("db.1 h2 "));

        h1.ctl("service rm db")?.ok()?;
        is_listed("data@h2:unused")?;
        h1.ctl("volume forget data --node h2")?.ok()?;
        is_listed("")?;
        engines[1].docker("volume inspect data")?.ok().map(drop)
    });
}
