//! Tests what nodes and managers do with the tasks of deployed stacks.

use crate::services::{all_run, form, swarm};
use anyhow::{Result, ensure};
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::ensure_healthy;
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// Deploys with `docker` or `swarmctl`. `$COMMON` stands for the keys that all services have.
fn deploy(w: &World, client: &str, stack: &str, text: &str) -> Result<String> {
    let file = w.dir().join(format!("{stack}.yml"));
    let text = text.replace("$COMMON", &format!("image: '{IMAGE}', init: true"));
    std::fs::write(&file, format!("version: '3.8'\n{text}"))?;
    let args = format!("stack deploy --resolve-image never -c {} {stack}", file.display());
    if client == "docker" {
        swarm(w.host(1), &format!("docker {args}"))?.ok()
    } else {
        w.host(1).ctl(&args)?.ok()
    }
}

/// Runs a script in the container of a service.
fn inside(host: &Host, service: &str, script: &str) -> Result<String> {
    swarm(host, &format!("docker exec $(docker ps -q -f name={service}) sh -c '{script}'"))?.ok()
}

#[test]
fn short_name_on_a_shared_network_stays_in_the_stack() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        swarm(h1, "docker network create -d overlay proxy")?.ok()?;
        for (stack, mode) in [("shop", "vip"), ("blog", "dnsrr")] {
            let text = format!(
                "services:\n  app: {{$COMMON, command: sleep 1000, networks: [proxy]}}\n  \
                 db: {{$COMMON, command: [sh, -c, 'echo {stack} >/tmp/i; exec httpd -f -h /tmp'], \
                 networks: {{proxy: {{aliases: [My_Old.Name]}}}}, deploy: {{endpoint_mode: {mode}}}}}\n\
                 networks: {{proxy: {{external: true}}}}"
            );
            deploy(w, "docker", stack, &text)?;
        }
        let ask = |stack: &str| {
            let script = "for name in db tasks.db my_old.name; do for i in 1 2 3 4 5; do wget -qO- $name/i || echo none; done; done";
            inside(h1, &format!("{stack}_app"), script)
        };
        let gets_only = |stack: &str, expected: &str| {
            eventually("the names resolve within the stack", || {
                let answers = ask(stack)?;
                ensure!(answers.lines().eq([expected; 15]), "{stack} expects {expected}: {answers:?}");
                Ok(())
            })
        };
        all_run(h1, "shop_db", 1)?;
        all_run(h1, "blog_db", 1)?;
        gets_only("shop", "shop")?;
        gets_only("blog", "blog")?;
        h1.restart()?;
        gets_only("blog", "blog")?;
        swarm(h1, "docker service scale -d blog_db=0")?.ok()?;
        eventually("the database has exited", || {
            ensure!(swarm(h1, "docker ps -q -f name=blog_db")?.ok()?.is_empty());
            Ok(())
        })?;
        gets_only("blog", "none")
    });
}

#[test]
fn slow_stack_is_removed_and_can_be_deployed_again_at_once() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let text = "services:\n  db: {$COMMON, stop_grace_period: 5m, \
                    command: [sh, -c, 'trap \"\" TERM; until test -e /tmp/done; do sleep 0.1; done']}";
        let networks = || swarm(h1, "docker network ls -q -f name=shop_default")?.ok();
        deploy(w, "docker", "shop", text)?;
        all_run(h1, "shop_db", 1)?;
        swarm(h1, "docker stack rm shop")?.ok()?;
        ensure!(networks()?.is_empty());
        deploy(w, "docker", "shop", text)?;
        all_run(h1, "shop_db", 1)?;
        swarm(h1, "docker service rm shop_db")?.ok()?;
        h1.ctl("network rm shop_default")?.ok()?;
        h1.restart()?;
        let create = || h1.ctl("network create --internal shop_default");
        eventually("the old network is in the way", || {
            create()?.refused_naming(&[crate::code::FAILED], &["is being removed"])
        })?;
        swarm(h1, "for c in $(docker ps -q); do docker exec $c sh -c ': >/tmp/done'; done; true")?.ok()?;
        eventually("the old network is gone", || create()?.ok()).map(drop)
    });
}

#[test]
fn programs_that_exit_with_zero_are_deployed_and_updated() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        for word in ["one", "two"] {
            let service = |name, policy| {
                format!(
                    "  {name}: {{$COMMON, command: [sh, -c, 'echo {word}'], deploy: {{restart_policy: {policy}}}}}\n"
                )
            };
            let services = [
                service("tick", "{delay: 1h}"),
                service("fast", "{delay: 1s}"),
                service("once", "{condition: none}"),
                service("retried", "{condition: on-failure}"),
            ];
            deploy(w, "swarmctl", "cron", &format!("services:\n{}", services.concat()))?;
        }
        ensure_healthy(w.host(1))
    });
}

#[test]
fn tasks_run_on_built_in_networks() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let services = [
            ("a", "host", "host"),
            ("b", "bridge", "bridge"),
            ("c", "none", "none"),
            ("d", "bridge, default", "bridge net_default"),
        ];
        let mut text = String::from("services:\n");
        for (name, networks, _) in services {
            text += &format!("  {name}: {{$COMMON, command: sleep 1000, networks: [{networks}]}}\n");
        }
        text += "networks: {host: {external: true}, bridge: {external: true}, none: {external: true}}";
        deploy(w, "docker", "net", &text)?;
        for (name, _, expected) in services {
            all_run(h1, &format!("net_{name}"), 1)?;
            let format = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}";
            let joined =
                swarm(h1, &format!("docker inspect -f '{format}' $(docker ps -q -f name=net_{name})"))?
                    .ok()?;
            ensure!(joined.trim() == expected, "{name}: {joined}");
        }
        Ok(())
    });
}

#[test]
fn engine_applies_mount_options_and_an_empty_entrypoint() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let (tar, source) = (swarm_tests::docker::image(w.dir())?, w.dir().join("not/yet"));
        let changes = r#"-c 'ENTRYPOINT ["/missing"]' -c 'CMD ["/bin/sleep", "1000"]'"#;
        swarm(h1, &format!("docker import {changes} {} entry:1", tar.display()))?.ok()?;
        let spec = serde_json::json!({ "Name": "app", "TaskTemplate": { "ContainerSpec": {
            "Image": "entry:1", "Init": true, "Command": [""],
            "Mounts": [
                { "Type": "bind", "Source": source, "Target": "/data", "BindOptions": { "CreateMountpoint": true } },
                { "Type": "tmpfs", "Target": "/t", "TmpfsOptions": { "SizeBytes": 1 << 20, "Options": [["exec"], ["uid", "70"]] } }
            ]
        } } });
        let post = "curl -sSf --unix-socket /run/swarmd/docker.sock -H 'Content-Type: application/json'";
        h1.sh(&format!("{post} -d '{spec}' http://localhost/services/create"))?.ok()?;
        all_run(h1, "app", 1)?;
        ensure!(source.is_dir());
        let tmpfs = inside(h1, "app", "busybox grep \" /t \" /proc/mounts")?;
        ensure!(
            tmpfs.contains("size=1024k") && tmpfs.contains("uid=70") && !tmpfs.contains("noexec"),
            "{tmpfs}"
        );
        Ok(())
    });
}
