//! Tests the files that containers get from swarmd: the Docker API socket, secrets and configs.

use crate::services::{container_of, form, swarm};
use anyhow::{Result, ensure};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{findings, text};
use swarm_tests::{Host, Setup, eventually, scenario};

const SOCKET: &str = "/run/swarmd/docker.sock";
/// Makes a task stop at once, and start again at once.
const QUICK: &str = "--detach --stop-grace-period 0s --restart-delay 0s";

/// Waits until the socket at this path in the container responds.
fn reaches_cluster(engine: &Engine<'_>, container: &str, socket: &str) -> Result<()> {
    let pid = engine.docker(&format!("inspect --format {{{{.State.Pid}}}} {container}"))?.ok()?;
    let request =
        format!("curl -sSf --max-time 20 --unix-socket /proc/{pid}/root{socket} http://docker/nodes");
    eventually("the mounted socket responds", || engine.host.sh(&request)?.ok().map(drop))
}

/// What `doctor` says about mounted sockets.
fn lost_sockets(host: &Host) -> Result<Vec<String>> {
    let all = findings(host)?;
    let lost = all.iter().filter(|finding| text(finding, "Code") == "docker-socket-mount");
    Ok(lost.map(|finding| text(finding, "What")).collect())
}

#[test]
fn containers_reach_the_mounted_socket_again_or_doctor_names_them() {
    scenario(Setup::hosts(1), |w| {
        let engines = form(w, 1)?;
        let (host, engine) = (w.host(1), &engines[0]);
        let mount = "--mount type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock,readonly";
        swarm(host, &format!("docker service create {QUICK} --name proxy {mount} {IMAGE} sleep 10000"))?
            .ok()?;
        let task = container_of(host, "proxy", "")?;
        let plain = format!("--network none -v {SOCKET}:/api.sock");
        host.stop()?;
        engine.run("plain", &plain)?;
        host.start()?;
        reaches_cluster(engine, &task, "/var/run/docker.sock")?;
        reaches_cluster(engine, "plain", "/api.sock")?;

        // The engine mounts a directory in place of a missing socket.
        host.kill()?;
        host.sh(&format!("rm {SOCKET}"))?.ok()?;
        engine.run("early", &plain)?;
        host.start()?;
        reaches_cluster(engine, &task, "/var/run/docker.sock")?;
        eventually("doctor names the container", || {
            let lost = lost_sockets(host)?;
            ensure!(lost.len() == 1 && lost[0].contains("\"early\""), "{lost:?}");
            Ok(())
        })?;
        engine.docker("rm -f early")?.ok()?;
        eventually("the finding is gone", || {
            ensure!(lost_sockets(host)?.is_empty());
            Ok(())
        })
    });
}

#[test]
fn read_only_socket_on_a_worker_lists_without_environment_values() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let engines = form(w, 2)?;
        let (manager, worker, engine) = (w.host(1), w.host(2), &engines[1]);
        let create = format!(
            "set -e; docker network create -d overlay unused\n\
             docker service create {QUICK} --name proxy --constraint node.role==worker --user 1000 -e PW=s3cret \
             -l swarm.socket=read -l host=shop.test {IMAGE} sleep 10000"
        );
        swarm(manager, &create)?.ok()?;
        let task = container_of(worker, "proxy", "")?;
        worker.stop()?;
        worker.start()?;
        reaches_cluster(engine, &task, "/var/run/docker.sock")?;
        let modes = worker.sh("stat -c %a /run/swarmd/read /run/swarmd/read/api")?.ok()?;
        ensure!(modes == "700\n666", "{modes}");

        let docker = |host: &Host, words: &str| {
            host.sh(&format!("export DOCKER_HOST=unix:///run/swarmd/read/api; docker {words}"))
        };
        for (words, expected) in [
            ("service inspect proxy", "shop.test"),
            ("inspect --type task $(docker service ps -q proxy)", "\"PW\""),
            ("node ls", "h1"),
            ("node inspect h2", "worker"),
            ("network ls", "unused"),
        ] {
            let shown = eventually(words, || docker(worker, words)?.ok())?;
            ensure!(shown.contains(expected) && !shown.contains("s3cret"), "{words}: {shown}");
        }
        for words in
            ["ps", "config ls", "service logs proxy", "service rm proxy", "swarm leave", "network create x"]
        {
            let error = docker(worker, &format!("{words} 2>&1 || true"))?.ok()?;
            ensure!(error.contains("this socket only lists"), "{words}: {error}");
        }
        // The body is larger than the socket's buffer, so the client is still writing when the request is rejected.
        let large = "head -c 400000 /dev/zero | docker config create large - 2>&1 || true";
        let error = docker(worker, &format!("--version; {large}"))?.ok()?;
        ensure!(error.contains("this socket only lists"), "{error}");
        let error = docker(manager, "service ls 2>&1 || true")?.ok()?;
        ensure!(error.contains("no task on this node"), "{error}");
        check_deployer_labels(manager, engine, &task)
    });
}

/// Starts a second reader next to the container `outsider`. Only the new one shares a network with the deployer's service.
fn check_deployer_labels(manager: &Host, engine: &Engine<'_>, outsider: &str) -> Result<()> {
    manager.ctl("user create ci --role deployer --stack shop -o /run/ci")?.ok()?;
    let on_worker = format!("{QUICK} --constraint node.role==worker --network shop_front");
    let stack = "--label com.docker.stack.namespace=shop";
    let create = format!(
        "set -e; docker network create -d overlay {stack} --label route=r0ute shop_front\n\
         docker service create {on_worker} --name edge -l swarm.socket=read {IMAGE} sleep 10000\n\
         docker service create {on_worker} --name shop_web {stack} -l route=r0ute --container-label route=r0ute \
         {IMAGE} sleep 10000"
    );
    swarm(manager, &create)?.ok()?;
    let insider = container_of(engine.host, "edge", "")?;
    container_of(engine.host, "shop_web", "")?;
    for (container, is_shown) in [(insider.as_str(), true), (outsider, false)] {
        for path in ["services", "services/shop_web", "tasks", "networks"] {
            // The image has no client for Unix sockets, so the host's curl joins the container's cgroup.
            let request = format!(
                "for group in $(find /sys/fs/cgroup/ -type d -name {container} 2>/dev/null); do echo $$ >$group/cgroup.procs; done\n\
                 curl -sSf --max-time 20 --unix-socket /run/swarmd/read/api http://docker/{path}"
            );
            let shown = eventually(path, || engine.host.sh(&request)?.ok())?;
            ensure!(shown.contains("com.docker.stack.namespace"), "{path}: {shown}");
            ensure!(shown.contains("r0ute") == is_shown, "{container}, {path}: {shown}");
        }
    }
    Ok(())
}

#[test]
fn secret_keeps_its_owner_when_the_engine_starts_to_remap_users() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let engines = form(w, 1)?;
        let (host, engine) = (w.host(1), &engines[0]);
        let create = format!(
            "set -e; printf s3cret | docker secret create pw -\n\
             docker service create {QUICK} --name db --user 1000 --secret source=pw,uid=1000,gid=50,mode=0400 {IMAGE} sleep 10000"
        );
        swarm(host, &create)?.ok()?;
        let first = container_of(host, "db", "")?;

        // The daemon is stopped, so that it starts no container before the image is back.
        host.stop()?;
        engine.stop()?;
        // User 1000 is the first of the second range.
        let ranges = format!(
            "set -e; chmod o+x {}; printf 'nobody:300000:1000\\nnobody:200000:65536\\n' >/run/subid\n\
             mount --bind /run/subid /etc/subuid; mount --bind /run/subid /etc/subgid",
            w.dir().display()
        );
        host.sh(&ranges)?.ok()?;
        engine.start(&["--userns-remap=nobody:nogroup"])?;
        engine.import_image()?;
        host.start()?;
        let second = container_of(host, "db", &first)?;
        let show = "busybox stat -c %u:%g /run/secrets/pw; cat /run/secrets/pw";
        let found = engine.docker_args(&["exec", &second, "sh", "-c", show])?.ok()?;
        ensure!(found == "1000:50\ns3cret", "{found}");
        Ok(())
    });
}
