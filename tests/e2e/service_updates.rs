//! Tests updates of services with the real `docker` command: what clients are told, and what happens to connections and containers.

use crate::events::Watch;
use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Answers with its release once it has warmed up, and finishes its answers when it has to stop.
const API: &str = "mkdir -p /www; sleep 1; echo $RELEASE > /www/release; trap \"sleep 1; exit 0\" TERM; \
                   httpd -f -p 80 -h /www & wait $!";

/// Like a proxy, it looks up the addresses of the tasks once and keeps using them.
const PROXY: &str = "set -e; touch /asking; \
    addresses=$(for n in 1 2 3; do nslookup -type=a api-$n.shop | grep -o \"10\\.[0-9.]*$\"; done); \
    test $(echo $addresses | wc -w) = 3; \
    while [ -e /asking ]; do for ip in $addresses; do timeout 3 wget -qO- http://$ip/release || echo LOST; done; \
    sleep 0.1; done > /answers 2>&1 &";

fn update_status(host: &Host, service: &str) -> Result<Value> {
    let shown =
        swarm(host, &format!("docker service inspect --format '{{{{json .UpdateStatus}}}}' {service}"))?;
    Ok(serde_json::from_str(&shown.ok()?)?)
}

fn containers(host: &Host) -> Result<Vec<String>> {
    let mut ids: Vec<String> = host.sh("docker ps -q")?.ok()?.lines().map(str::to_owned).collect();
    ids.sort();
    Ok(ids)
}

#[test]
fn update_loses_no_request() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let _engines = form(w, 3)?;
        let (h1, h3) = (w.host(1), w.host(3));
        swarm(h1, "docker network create -d overlay back")?.ok()?;
        let flags = "--network back --constraint node.hostname==h3 --stop-grace-period 0s";
        swarm(h1, &format!("docker service create -d --name proxy {flags} {IMAGE} sleep 1000"))?.ok()?;
        let flags = "--replicas 3 -p 8080:80 --update-order start-first --update-monitor 2s \
                     --network back --hostname 'api-{{.Task.Slot}}.shop' \
                     --health-cmd 'test -e /www/release' --health-interval 1s --health-retries 9";
        swarm(
            h1,
            &format!("docker service create -q --name api -e RELEASE=1 {flags} {IMAGE} sh -c '{API}'"),
        )?
        .ok()?;
        all_run(h1, "api", 3)?;
        let ask = "touch asking; while [ -e asking ]; do timeout 3 wget -qO- http://127.0.0.1:8080/release || echo LOST; \
                   sleep 0.02; done > answers 2>&1 & echo";
        let in_dir = |script: &str| h3.sh(&format!("cd {} || exit; {script}", w.dir().display()))?.ok();
        in_dir(ask)?;
        let proxy = container_of(h3, "proxy", "")?;
        let in_proxy = |script: &str| h3.sh(&format!("docker exec {proxy} sh -c '{script}'"))?.ok();
        in_proxy(PROXY)?;
        let events = Watch::start(w, h1, "--format {{.Action}}/{{.ID}}/{{.Name}}")?;
        swarm(h1, "docker service update -q --env-add RELEASE=2 api")?.ok()?;
        for answers in [in_dir("sleep 1; rm asking; cat answers")?, in_proxy("rm /asking; cat /answers")?] {
            let count = |wanted: &str| answers.lines().filter(|answer| *answer == wanted).count();
            ensure!(count("1") > 10 && count("2") > 10, "{} and {}", count("1"), count("2"));
            ensure!(
                count("1") + count("2") == answers.lines().count(),
                "{} were lost: {answers}",
                count("LOST")
            );
        }
        let events = events.text()?;
        let stopping: Vec<&str> =
            events.lines().filter_map(|event| event.strip_prefix("stopping/")).collect();
        let is_ready_again = |endpoint: &&str| events.contains(&format!("ready/{endpoint}"));
        // Each task has an endpoint on `back` and one on `ingress`.
        ensure!(stopping.len() == 6 && !stopping.iter().any(is_ready_again), "{events}");
        let status = update_status(h1, "api")?;
        ensure!(status["State"] == "completed" && status["CompletedAt"].is_string(), "{status}");
        Ok(())
    });
}

#[test]
fn broken_update_is_rolled_back_and_the_good_containers_stay() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let create = |rules: &str| {
            format!(
                "docker service create -q --name app --replicas 2 --update-monitor 2s {rules} {IMAGE} sleep 1000"
            )
        };
        swarm(h1, &create("--update-order start-first --update-failure-action rollback"))?.ok()?;
        all_run(h1, "app", 2)?;
        eventually("the first version counts as good", || {
            let good = swarm(
                h1,
                "docker service update -q --label-add a=b app >/dev/null; sleep 3; docker service ps -q app",
            )?;
            ensure!(good.ok()?.lines().count() == 2);
            Ok(())
        })?;
        let before = containers(h1)?;
        let broken = "docker service update -d --args 'sh -c \"echo no licence >&2; exit 3\"' app";
        swarm(h1, broken)?.ok()?;
        let status = eventually("the update is rolled back", || {
            let status = update_status(h1, "app")?;
            ensure!(status["State"] == "rollback_completed", "{status}");
            Ok(status)
        })?;
        ensure!(containers(h1)? == before, "{status}: other containers run");
        let why = swarm(h1, "docker service ps --no-trunc app")?.ok()?;
        ensure!(why.contains("non-zero exit (3)"), "{why}");

        swarm(h1, "docker service update -d --update-failure-action pause app")?.ok()?;
        swarm(h1, broken)?.ok()?;
        let status = eventually("the update is paused", || {
            let status = update_status(h1, "app")?;
            ensure!(status["State"] == "paused", "{status}");
            Ok(status)
        })?;
        let message = status["Message"].as_str().context("a message")?;
        ensure!(
            message.starts_with("update paused due to failure or early termination of task"),
            "{message}"
        );
        ensure!(message.ends_with("task: non-zero exit (3); its output: no licence"), "{message}");
        let waiting = swarm(h1, "docker service update --args 'sh -c \"exit 4\"' app")?;
        ensure!(waiting.code != 0 && waiting.stderr.contains("service update paused"), "{waiting}");
        swarm(h1, "docker service rollback -q app")?.ok()?;
        ensure!(containers(h1)? == before, "the last good version has other containers");
        Ok(())
    });
}

#[test]
fn changed_config_reaches_the_containers_and_a_rollback_takes_it_back() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let stack = format!(
            "services:\n  web:\n    image: {IMAGE}\n    command: sleep 1000\n    configs: [motd]\n    \
             deploy: {{update_config: {{monitor: 1s}}}}\nconfigs: {{motd: {{file: ./motd}}}}\n"
        );
        let deploy = |text: &str| {
            let dir = w.dir().display();
            let files = format!(
                "cd {dir} || exit; printf '{text}' > motd; printf 'version: \"3.8\"\n{stack}' > stack.yml"
            );
            swarm(h1, &format!("{files}; docker stack deploy --resolve-image never -c stack.yml shop"))?.ok()
        };
        let shows = |text: &str| {
            eventually("the container has the text", || {
                let container = containers(h1)?;
                ensure!(container.len() == 1, "{container:?}");
                let found = h1.sh(&format!("docker exec {} cat /motd", container[0]))?.ok()?;
                ensure!(found == text, "{found}");
                Ok(())
            })
        };
        deploy("welcome")?;
        shows("welcome")?;
        let before = containers(h1)?;
        deploy("welcome")?;
        ensure!(containers(h1)? == before, "the same file has changed something");
        deploy("closed")?;
        shows("closed")?;
        swarm(h1, "docker service rollback -q shop_web")?.ok()?;
        shows("welcome")
    });
}

#[test]
fn restart_of_the_daemon_moves_no_task_and_drain_moves_all() {
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        swarm(h1, "docker node update --label-add full=yes h1")?.ok()?;
        let create = "docker service create -q --name web --constraint node.labels.full!=yes";
        swarm(h1, &format!("{create} {IMAGE} sleep 1000; docker node update --label-rm full h1"))?.ok()?;
        let before = containers(h2)?;
        ensure!(before.len() == 1, "{before:?}");
        h2.stop()?;
        eventually("the managers know that the node is down", || {
            let nodes = swarm(h1, "docker node ls --format '{{.Hostname}} {{.Status}}'")?.ok()?;
            ensure!(nodes.contains("h2 Down"), "{nodes}");
            Ok(())
        })?;
        let tasks =
            swarm(h1, "sleep 2; docker service ps -f desired-state=running --format '{{.Node}}' web")?
                .ok()?;
        ensure!(tasks == "h2", "{tasks}");
        h2.start()?;
        all_run(h1, "web", 1)?;
        ensure!(containers(h2)? == before, "the container was replaced");
        swarm(h1, "docker node update --availability drain h2")?.ok()?;
        eventually("the task runs on the other node", || {
            ensure!(containers(h2)?.is_empty() && containers(h1)?.len() == 1);
            Ok(())
        })
    });
}

mod alone {
    use super::*;
    use swarm_tests::wire::{self, TcpFilter};

    #[test]
    fn task_outlasts_a_node_that_hears_no_manager_for_a_moment() {
        scenario(Setup::hosts(2), |w| {
            let _engines = form(w, 2)?;
            let h1 = w.host(1);
            let flags = "--replicas 2 -p 8080:80 --constraint node.hostname==h1 --stop-grace-period 0s";
            swarm(h1, &format!("docker service create -q --name api {flags} {IMAGE} httpd -f -h /etc"))?
                .ok()?;
            all_run(h1, "api", 2)?;
            let filter = TcpFilter::new(w.wire.net());
            let cut = filter.block(&[wire::to(&w.host(2).ip)])?;
            swarm(h1, "docker service scale -d api=1")?.ok()?;
            let request = "timeout 3 wget -qO- http://127.0.0.1:8080/hostname";
            w.host(2).sh(&format!("for n in $(seq 40); do {request} || exit; sleep 0.1; done"))?.ok()?;
            filter.unblock(cut)?;
            eventually("the surplus task stops", || {
                ensure!(containers(h1)?.len() == 1);
                Ok(())
            })
        });
    }
}
