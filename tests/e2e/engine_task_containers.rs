//! Tests what happens when users commit, copy, rename, pause and restart the containers of tasks.

use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Result, ensure};
use swarm_health::commands;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::Fix;
use swarm_tests::{Setup, eventually, scenario};

const CREATE: &str = "docker service create -d --no-resolve-image --stop-grace-period 0s";

fn inspect(engine: &Engine<'_>, container: &str, field: &str) -> Result<String> {
    engine.docker(&format!("inspect --format {{{{{field}}}}} {container}"))?.ok()
}

fn wait_for(engine: &Engine<'_>, container: &str, field: &str, expected: &str) -> Result<()> {
    eventually("the container has the expected state", || {
        let found = inspect(engine, container, field)?;
        ensure!(found == expected, "{field} of {container} is {found}, not {expected}");
        Ok(())
    })
}

#[test]
fn containers_with_inherited_labels_survive_restarts_removal_and_leave() {
    scenario(Setup::hosts(1), |w| {
        let (engines, h1) = (form(w, 1)?, w.host(1));
        let engine = &engines[0];
        swarm(h1, &format!("{CREATE} --restart-delay 0s --name web {IMAGE} sleep 10000"))?.ok()?;
        all_run(h1, "web", 1)?;
        let first = container_of(h1, "web", "")?;
        let name = inspect(engine, &first, ".Name")?.trim_start_matches('/').to_owned();
        engine.docker(&format!("commit {first} debug:1"))?.ok()?;
        engine.docker(&format!("rename {first} renamed"))?.ok()?;
        // Tools that recreate a container give the copy the same name.
        engine.docker(&format!("run -d --stop-timeout 0 --name {name} debug:1"))?.ok()?;
        engine.docker("create --name mine debug:1")?.ok()?;
        h1.kill()?;
        h1.start()?;

        engine.docker("kill renamed")?.ok()?;
        let second = format!("{name}.2");
        wait_for(engine, &second, ".State.Status", "running")?;
        engine.docker(&format!("start {name}.previous"))?.ok()?;
        wait_for(engine, &first, ".State.Status", "exited")?;

        let only_copies_are_left = || {
            let left = engine.docker("ps -a --format {{.Names}}={{.State}}")?.ok()?;
            let mut left: Vec<&str> = left.lines().collect();
            left.sort_unstable();
            ensure!(left == ["mine=created", format!("{name}=running").as_str()], "{left:?}");
            Ok(())
        };
        swarm(h1, "docker service rm web")?.ok()?;
        eventually("the containers of the task are gone", only_copies_are_left)?;
        h1.ctl("leave --force")?.ok()?;
        only_copies_are_left()
    });
}

#[test]
fn task_survives_a_pause_and_a_manual_restart_names_its_service() {
    scenario(Setup::hosts(1), |w| {
        let (engines, h1) = (form(w, 1)?, w.host(1));
        let engine = &engines[0];
        swarm(h1, "docker network create -d overlay back")?.ok()?;
        let health = "--health-cmd '! cat /tmp/broken' --health-interval 1s --health-retries 2";
        let flags = format!("--network back --restart-delay 0s --restart-max-attempts 1 {health}");
        swarm(h1, &format!("{CREATE} {flags} --name web {IMAGE} sleep 10000"))?.ok()?;
        all_run(h1, "web", 1)?;
        let first = container_of(h1, "web", "")?;
        engine.docker(&format!("pause {first}"))?.ok()?;
        eventually("the task says that it is paused", || {
            let shown = h1.ctl("service ps web")?.ok()?;
            ensure!(shown.contains("the container is paused"), "{shown}");
            Ok(())
        })?;
        let name = inspect(engine, &first, ".Name")?;
        Fix::new("task-paused", commands::unpause_container(name.trim().trim_start_matches('/')))
            .clears_finding(h1, h1)?;
        wait_for(engine, &first, ".State.Health.Status", "healthy")?;

        engine.docker_args(&["exec", &first, "sh", "-c", "echo > /tmp/broken"])?.ok()?;
        let second = container_of(h1, "web", &first)?;
        all_run(h1, "web", 1)?;

        let advice = ["service \"web\"", "service update --force web"];
        let rejects = |command: String| engine.docker(&command)?.refused_naming(&[1], &advice);
        rejects(format!("start {first}"))?;
        rejects(format!("restart {second}")).map(drop)
    });
}
