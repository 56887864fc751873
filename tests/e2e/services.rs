//! Tests services with the real `docker` command and real engines, as their users work with them.

use anyhow::{Context, Result, ensure};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::run::Output;
use swarm_tests::{Host, Setup, World, eventually, scenario};

const SOCKET: &str = "unix:///run/swarmd/docker.sock";

/// Runs a shell script on a host whose `docker` talks to the cluster.
pub fn swarm(host: &Host, text: &str) -> Result<Output> {
    host.sh(&format!("export DOCKER_HOST={SOCKET}\n{text}"))
}

/// Forms a cluster in which each host has an engine, and waits until all nodes take tasks.
pub fn form(w: &World, hosts: usize) -> Result<Vec<Engine<'_>>> {
    let engines: Vec<Engine<'_>> =
        (1..=hosts).map(|host| Engine::start_on(w.host(host), w.dir())).collect::<Result<_>>()?;
    w.form(&vec!["worker"; hosts - 1])?;
    wait_for_engines(w.host(1), hosts)?;
    Ok(engines)
}

/// Waits until `count` nodes have reported their engine.
pub fn wait_for_engines(manager: &Host, count: usize) -> Result<()> {
    eventually("all nodes take tasks", || {
        let versions = "for id in $(docker node ls -q); do docker node inspect --format '{{.Description.Engine.EngineVersion}}' $id; done";
        let versions = swarm(manager, versions)?.ok()?;
        ensure!(versions.lines().filter(|line| !line.trim().is_empty()).count() == count, "{versions:?}");
        Ok(())
    })
}

/// The state and the node of each task that should run, one in each line.
fn running(host: &Host, service: &str) -> Result<Vec<String>> {
    let shown = swarm(
        host,
        &format!("docker service ps --no-trunc -f desired-state=running --format '{{{{.Name}}}} {{{{.Node}}}} {{{{.CurrentState}}}} {{{{.Error}}}}' {service}"),
    )?
    .ok()?;
    Ok(shown.lines().map(str::to_owned).collect())
}

pub fn all_run(host: &Host, service: &str, tasks: usize) -> Result<Vec<String>> {
    eventually("all tasks run", || {
        let tasks_now = running(host, service)?;
        let run = tasks_now.iter().filter(|task| task.contains(" Running ")).count();
        ensure!(run == tasks && tasks_now.len() == tasks, "{tasks_now:#?}");
        Ok(tasks_now)
    })
}

#[test]
fn docker_service_runs_on_all_nodes() {
    scenario(Setup::hosts(3), |w| {
        let _engines = form(w, 3)?;
        let h1 = w.host(1);
        swarm(h1, "docker network create -d overlay back")?.ok()?;
        let web = "mkdir -p /www; hostname > /www/index.html; exec httpd -f -p 80 -h /www";
        swarm(
            h1,
            &format!(
                "docker service create --detach --name web --replicas 3 --network back -p 8080:80 {IMAGE} sh -c '{web}'"
            ),
        )?
        .ok()?;
        let tasks = all_run(h1, "web", 3)?;
        ensure!(
            ["h1", "h2", "h3"].iter().all(|host| tasks.iter().any(|task| task.contains(host))),
            "{tasks:?}"
        );
        for host in w.hosts() {
            let answer =
                eventually("every node answers", || host.sh("wget -qO- -T 2 http://127.0.0.1:8080")?.ok())?;
            ensure!(!answer.trim().is_empty());
        }
        swarm(h1, "docker service rm web")?.ok()?;
        eventually("no container is left", || {
            for host in w.hosts() {
                let left = host.sh("docker ps -aq")?.ok()?;
                ensure!(left.trim().is_empty(), "{}: {left}", host.name);
            }
            Ok(())
        })?;
        swarm(h1, "docker network rm back")?.ok().map(drop).context("the network is free")
    });
}

/// Waits until the service has a container on this host whose id is not `other_than`, and returns the id.
pub fn container_of(host: &Host, service: &str, other_than: &str) -> Result<String> {
    let words = format!("docker ps -q --no-trunc -f label=com.docker.swarm.service.name={service}");
    eventually("the service has a new container", || {
        let found = host.sh(&words)?.ok()?;
        ensure!(!found.is_empty() && found != other_than, "{found:?}");
        Ok(found)
    })
}

/// The addresses of a container, by network.
fn addresses(host: &Host, container: &str) -> Result<String> {
    let format = "{{range $n, $e := .NetworkSettings.Networks}}{{$e.IPAddress}} {{end}}";
    host.sh(&format!("docker inspect --format '{format}' {container}"))?.ok()
}

#[test]
fn tasks_start_again_while_no_manager_answers() {
    scenario(Setup::hosts(2), |w| {
        let engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        swarm(h1, "docker network create -d overlay back")?.ok()?;
        for name in ["db", "web"] {
            let flags =
                "--constraint node.hostname==h2 --network back --restart-delay 0s --stop-grace-period 0s";
            swarm(h1, &format!("docker service create -d --name {name} {flags} {IMAGE} httpd -f -p 80"))?
                .ok()?;
            all_run(h1, name, 1)?;
        }
        h1.kill()?;
        let first = container_of(h2, "db", "")?;
        let before = addresses(h2, &first)?;
        h2.sh(&format!("docker kill {first}"))?.ok()?;
        let second = container_of(h2, "db", &first)?;
        ensure!(addresses(h2, &second)? == before, "the task has another address");
        h2.kill()?;
        h2.start()?;
        h2.sh(&format!("docker kill {second}"))?.ok()?;
        let third = container_of(h2, "db", &second)?;
        engines[1].kill()?;
        engines[1].start(&[])?;
        let fourth = container_of(h2, "db", &third)?;
        ensure!(addresses(h2, &fourth)? == before, "the task has another address");
        let web = container_of(h2, "web", "")?;
        eventually("the other service finds it by name", || {
            h2.sh(&format!("docker exec {web} wget -O- http://db/bin/nothing 2>&1 | grep 404"))?.ok()
        })?;
        h1.start()?;
        all_run(h1, "db", 1).map(drop)
    });
}

#[test]
fn disconnected_container_of_a_task_is_replaced() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        swarm(h1, "docker network create -d overlay back")?.ok()?;
        let flags = "--network back -p 8080:80 --restart-delay 0s --stop-grace-period 0s";
        swarm(h1, &format!("docker service create -d --name web {flags} {IMAGE} httpd -f -p 80"))?.ok()?;
        all_run(h1, "web", 1)?;
        let first = container_of(h1, "web", "")?;
        let before = addresses(h1, &first)?;
        swarm(h1, &format!("docker network disconnect back {first}"))?.ok()?;
        let second = container_of(h1, "web", &first)?;
        ensure!(addresses(h1, &second)? == before, "the task has other addresses");
        eventually("the service answers to its name", || {
            h1.sh(&format!("docker exec {second} wget -O- http://web/bin/nothing 2>&1 | grep 404"))?.ok()
        })?;
        all_run(h1, "web", 1).map(drop)
    });
}

#[test]
fn docker_waits_for_all_nodes_of_a_global_update() {
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let h1 = w.host(1);
        // The client waits for the monitor time after the last task that it knows of. The delay makes the next node begin later than that.
        let flags = "--mode global --update-monitor 1s --update-delay 4s --stop-grace-period 0s";
        swarm(h1, &format!("docker service create --name agent {flags} {IMAGE} sleep 10000"))?.ok()?;
        swarm(h1, "docker service update --container-label-add version=2 agent")?.ok()?;
        for host in w.hosts() {
            let updated = host.sh("docker ps -q -f label=version=2")?.ok()?;
            ensure!(updated.lines().count() == 1, "{}: {updated:?}", host.name);
        }
        Ok(())
    });
}

#[test]
fn tasks_of_a_lost_host_run_elsewhere_and_end_at_its_return() {
    scenario(Setup::hosts(3), |w| {
        let _engines = form(w, 3)?;
        let (h1, h3) = (w.host(1), w.host(3));
        swarm(
            h1,
            &format!(
                "docker service create -d --name web --replicas 3 --stop-grace-period 0s {IMAGE} sleep 10000"
            ),
        )?
        .ok()?;
        all_run(h1, "web", 3)?;
        let left = container_of(h3, "web", "")?;
        h3.fail()?;
        eventually("the task of h3 runs elsewhere", || {
            let tasks = running(h1, "web")?;
            ensure!(tasks.len() == 3 && !tasks.iter().any(|task| task.contains(" h3 ")), "{tasks:#?}");
            ensure!(tasks.iter().all(|task| task.contains(" Running ")), "{tasks:#?}");
            Ok(())
        })?;
        h3.sh(&format!("docker inspect --format '{{{{.State.Running}}}}' {left} | grep true"))?.ok()?;
        h3.recover()?;
        eventually("the duplicate ends", || {
            let running = h3.sh("docker ps -q")?.ok()?;
            ensure!(running.is_empty(), "{running}");
            Ok(())
        })
    });
}

#[test]
fn a_stack_file_runs_with_its_networks_volumes_and_constraints() {
    const FILE: &str = r#"
version: "3.8"
services:
  web:
    image: busybox:test
    command: ["sh", "-c", "while :; do wget -qO /tmp/index.html http://db/articles; sleep 1; done & exec httpd -f -p 80 -h /tmp"]
    networks: [front, back]
    ports: ["8080:80"]
    deploy: {replicas: 2}
    stop_grace_period: 0s
  db:
    image: busybox:test
    command: sh -c 'test -e /data/articles || echo "3 articles" > /data/articles; exec httpd -f -p 80 -h /data'
    volumes: ["data:/data"]
    networks: [back]
    stop_grace_period: 0s
    deploy:
      placement: {constraints: [node.labels.disk == ssd]}
      resources: {limits: {cpus: "0.50", memory: 64M}}
networks:
  front:
  back: {driver: overlay, internal: true}
volumes: {data: }
"#;
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        let file = w.dir().join("shop.yml");
        std::fs::write(&file, FILE)?;
        let deploy = format!("docker stack deploy -c {} shop", file.display());
        swarm(h1, &deploy)?.ok()?;
        let waiting = eventually("the database waits", || {
            let tasks = running(h1, "shop_db")?.join("\n");
            ensure!(tasks.contains("Pending"), "{tasks}");
            Ok(tasks)
        })?;
        ensure!(
            waiting.contains("no suitable node (scheduling constraints not satisfied on 2 nodes) (h1, h2 do not satisfy node.labels.disk==ssd"),
            "{waiting}"
        );
        swarm(h1, "docker node update --label-add disk=ssd h2")?.ok()?;
        all_run(h1, "shop_db", 1)?;
        all_run(h1, "shop_web", 2)?;
        let answers = |host: &Host| {
            eventually("the shop answers", || {
                let said = host.sh("wget -qO- -T 2 http://127.0.0.1:8080")?.ok()?;
                ensure!(said.contains("3 articles"), "{said:?}");
                Ok(())
            })
        };
        w.hosts().iter().try_for_each(answers)?;
        let containers = |host: &Host| host.sh("docker ps -q --no-trunc | sort")?.ok();
        let before = (containers(h1)?, containers(h2)?);
        swarm(h1, &deploy)?.ok()?;
        let db = container_of(h2, "shop_db", "")?;
        let limits = h2
            .sh(&format!(
                "docker inspect --format '{{{{.HostConfig.NanoCpus}}}} {{{{.HostConfig.Memory}}}}' {db}"
            ))?
            .ok()?;
        ensure!(limits == "500000000 67108864", "{limits}");
        ensure!(
            h2.sh(&format!("docker exec {db} ping -c 1 -W 1 {}", h1.ip))?.ok().is_err(),
            "the network is not internal"
        );
        ensure!((containers(h1)?, containers(h2)?) == before, "the same file changed something");
        // The names of the first stack are free at once.
        swarm(h1, &format!("docker stack rm shop && {deploy}"))?.ok()?;
        all_run(h1, "shop_db", 1)?;
        w.hosts().iter().try_for_each(answers)?;
        swarm(h1, "docker stack rm shop")?.ok().map(drop)
    });
}
