//! Tests the logs of services, and Docker's container commands, for a task on another node.

use crate::services::{all_run, form, swarm};
use anyhow::{Result, ensure};
use swarm_tests::docker::IMAGE;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Starts a service of the stack `shop` on h2.
fn create(manager: &Host, name: &str, flags: &str, script: &str) -> Result<()> {
    let common = "--constraint node.hostname==h2 --restart-delay 0s --stop-grace-period 0s -l com.docker.stack.namespace=shop";
    let command = format!("{IMAGE} sh -c '{script}; exec sleep 3600'");
    swarm(
        manager,
        &format!("docker service create -d --no-resolve-image --name {name} {common} {flags} {command}"),
    )?
    .ok()?;
    all_run(manager, name, 1).map(drop)
}

fn wait_for_output(host: &Host, script: &str, expected: &str) -> Result<()> {
    eventually(script, || {
        let output = swarm(host, script)?.ok()?;
        ensure!(output.trim() == expected, "{output:.500}");
        Ok(())
    })
}

#[test]
fn logs_of_another_node_are_whole_and_survive_restarts() {
    scenario(Setup::hosts(2), |w| {
        let (_engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        create(h1, "app", "", "echo begun")?;
        create(h1, "tty", "--tty", r#"head -c 700000 /dev/zero | tr "\0" X; echo"#)?;
        eventually("the stack's log has both services", || {
            let log = h1.ctl("stack logs shop")?.ok()?;
            let expected = ["app.1@h2 | begun".to_owned(), format!("tty.1@h2 | {}", "X".repeat(700_000))];
            ensure!(log.trim().lines().eq(&expected), "{} bytes: {log:.200}", log.len());
            Ok(())
        })?;
        ensure!(h1.ctl("service logs --since 0s app.1")?.ok()?.is_empty());
        h1.ctl("service logs app.2")?.refused(&[3])?;

        let file = w.dir().join("followed").display().to_string();
        swarm(h1, &format!("docker service logs -f --raw app >{file} 2>{file}.err &"))?.ok()?;
        wait_for_output(h1, &format!("cat {file}"), "begun")?;
        h2.kill()?;
        h2.sh("docker exec $(docker ps -q -f name=app.1) sh -c 'echo unseen >/proc/1/fd/1'")?.ok()?;
        wait_for_output(h1, &format!("grep -m1 -o 'node h2:' {file}.err"), "node h2:")?;
        h1.ctl("service logs app")?.refused_naming(&[1], &["incomplete", "h2"])?;
        h2.start()?;
        wait_for_output(h1, &format!("cat {file}"), "begun\nunseen")?;
        h2.sh("docker kill $(docker ps -q -f name=app.1)")?.ok()?;
        wait_for_output(h1, &format!("cat {file}"), "begun\nunseen\nbegun")?;
        let log = h1.ctl("service logs app.1")?.ok()?;
        ensure!(log.lines().map(|line| line.contains("(earlier ")).eq([true, true, false]), "{log}");

        let follow = format!(
            "task=$(docker service ps -q -f desired-state=running app); docker service logs -f --raw $task >{file}.task"
        );
        swarm(h1, &format!("({follow}; echo exit $? >>{file}.task) >/dev/null 2>&1 &"))?.ok()?;
        wait_for_output(h1, &format!("tail -n 1 {file}.task"), "begun")?;
        swarm(h1, "docker service update -d --no-resolve-image --force app")?.ok()?;
        wait_for_output(h1, &format!("tail -n 1 {file}.task"), "exit 0")?;
        Ok(())
    });
}

#[test]
fn docker_reaches_only_containers_of_tasks_on_another_node() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (engines, h1, h2) = (form(w, 2)?, w.host(1), w.host(2));
        create(h1, "app", "", "echo begun")?;
        let listed = h2.sh("docker ps --format 'id={{.ID}} name={{.Names}}'")?.ok()?;
        let run = |script: &str| swarm(h1, &format!("{listed}\nset -e; cd {}\n{script}", w.dir().display()));
        for (script, expected) in [
            ("docker inspect -f '{{.State.Status}}' $name", "running"),
            (
                "echo in | docker exec -i -e A=b $id sh -c 'cat; echo $A; echo err >&2; exit 7' || echo $?",
                "in\nb\n7",
            ),
            ("docker exec -t $name sh -c 'test -t 1 && echo terminal'", "terminal"),
            (
                "docker exec -d $id sleep 1234; until docker top $id | grep -o 'sleep 1234'; do sleep 0.2; done",
                "sleep 1234",
            ),
            ("docker logs $id", "begun"),
            ("docker stats --no-stream --format '{{.Name}}' $id | cut -d. -f1", "app"),
            (
                "head -c 9000000 /dev/urandom >up; docker cp up $id:'/a b'; docker cp $name:'/a b' down; cmp up down",
                "",
            ),
        ] {
            let output = run(script)?.ok()?;
            ensure!(output.trim() == expected, "{script}: {output}");
        }
        run("docker cp $id:/missing .")?.fails()?;
        let lookalike = format!("{}.previous", run("echo $name")?.ok()?.trim());
        engines[1].run(&lookalike, "--network none")?;
        run(&format!("docker exec {lookalike} true 2>&1 | grep 'No such container'"))?.ok().map(drop)
    });
}
