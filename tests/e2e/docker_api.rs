//! Tests the socket for Docker's clients, with the real `docker` command and a real engine behind it.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use swarm_tests::docker::{Engine, IMAGE, docker};
use swarm_tests::run::Output;
use swarm_tests::{Host, Setup, eventually, scenario};

const SOCKET: &str = "unix:///run/swarmd/docker.sock";

/// Runs `docker` with the words of this line, through swarmd.
pub fn through(host: &Host, words: &str) -> Result<Output> {
    let words: Vec<&str> = ["-H", SOCKET].into_iter().chain(words.split_whitespace()).collect();
    docker(host, &words)
}

/// Runs a shell script on a host whose `docker` talks to swarmd.
pub fn script(host: &Host, text: &str) -> Result<Output> {
    host.sh(&format!("export DOCKER_HOST={SOCKET}\n{text}"))
}

/// A field of an answer, as in `info .Swarm`.
pub fn field(host: &Host, command: &[&str], path: &str) -> Result<Value> {
    let format = format!("{{{{json {path}}}}}");
    let words: Vec<&str> =
        ["-H", SOCKET].iter().chain(command).copied().chain(["--format", &format]).collect();
    Ok(serde_json::from_str(&docker(host, &words)?.ok()?)?)
}

pub fn fails_with(output: Output, words: &str) -> Result<()> {
    let said = format!("{:#}", output.ok().err().context("the command succeeded")?);
    ensure!(said.contains(words), "{said}");
    Ok(())
}

/// The commands of Docker's guide for swarms, without services. No host has an engine.
#[test]
fn docker_swarm_and_docker_node_manage_the_cluster() {
    scenario(Setup::hosts(2), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        w.hosts().iter().try_for_each(Host::start)?;
        fails_with(through(h1, "node ls")?, "This node is not a swarm manager. Use \"docker swarm init\"")?;
        fails_with(through(h1, "swarm leave")?, "This node is not part of a swarm")?;
        let said = through(h1, &format!("swarm init --advertise-addr {}", h1.ip))?.ok()?;
        let join =
            said.lines().find(|line| line.trim().starts_with("docker swarm join")).context(said.clone())?;
        fails_with(through(h1, "swarm init")?, "This node is already part of a swarm")?;
        through(h2, join.trim().trim_start_matches("docker "))?.ok()?;
        fails_with(through(h2, "node ls")?, "Worker nodes can't be used")?;
        eventually("both nodes are ready", || {
            let nodes =
                through(h1, "node ls --format {{.Hostname}}={{.Status}}={{.ManagerStatus}}={{.TLSStatus}}")?
                    .ok()?;
            ensure!(nodes.contains("h1=Ready=Leader=Ready") && nodes.contains("h2=Ready==Ready"), "{nodes}");
            Ok(())
        })?;

        through(h1, "node update --label-add zone=a --availability drain h2")?.ok()?;
        let spec = field(h1, &["node", "inspect", "h2"], ".Spec")?;
        ensure!(spec["Labels"]["zone"] == "a" && spec["Availability"] == "drain", "{spec}");
        through(h1, "node promote h2")?.ok()?;
        eventually("h2 is a manager", || through(h2, "node ls")?.ok())?;

        let token = |flags: &str| through(h1, &format!("swarm join-token {flags} -q worker"))?.ok();
        let before = token("")?;
        ensure!(token("--rotate")? != before && token("")? != before, "the token is the same");
        through(h1, "swarm update --cert-expiry 48h")?.ok()?;
        let info = field(h1, &["info"], ".Swarm")?;
        ensure!(info["Nodes"] == 2 && info["ControlAvailable"] == true, "{info}");
        ensure!(info["Cluster"]["Spec"]["CAConfig"]["NodeCertExpiry"] == 172_800_000_000_000_u64, "{info}");

        let mode = h1.sh("stat -c %a /run/swarmd/docker.sock")?.ok()?;
        ensure!(mode == "660", "{mode}");
        // These commands went the same way as those of `swarmctl`.
        let log = std::fs::read_to_string(h1.state_dir().join("audit/local.log"))?;
        ensure!(log.contains("Local/Init") && log.contains("local uid 0"), "{log}");
        through(h1, "service ls")?.ok()?;
        // Older clients replace the daemon's message if the status is 404.
        let missing = through(h1, "secret inspect token")?.stderr;
        ensure!(
            missing.contains("secret token not found") || missing.contains("No such secret: token"),
            "{missing}"
        );
        let is_manager = "is a cluster manager and is a member of the raft cluster";
        fails_with(through(h1, "node rm h1")?, is_manager)?;
        let past = script(h1, "docker events --since 0 --until $(date +%s.%N) --filter node=h2")?.ok()?;
        ensure!(past.contains("node create"), "{past}");
        fails_with(through(h1, "swarm leave")?, "Use `--force`")?;
        through(h2, "swarm leave --force")?.ok()?;
        through(h1, "swarm leave --force")?.ok()?;
        h1.ensure_outside()
    });
}

#[test]
fn docker_swarm_ca_replaces_the_root_once() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        host.start()?;
        through(host, &format!("swarm init --advertise-addr {}", host.ip))?.ok()?;
        let cluster = || field(host, &["info"], ".Swarm.Cluster");
        let before = cluster()?;
        through(host, "swarm ca --rotate --quiet")?.ok()?;
        let rotated = cluster()?;
        ensure!(rotated["TLSInfo"] != before["TLSInfo"], "the root is the same");
        ensure!(rotated["Spec"]["CAConfig"]["ForceRotate"] == 1, "{rotated}");
        // The client sends back everything that it has read.
        through(host, "swarm update --task-history-limit 2")?.ok()?;
        let updated = cluster()?;
        ensure!(updated["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"] == 2, "{updated}");
        ensure!(
            updated["TLSInfo"] == rotated["TLSInfo"] && updated["RootRotationInProgress"] == false,
            "{updated}"
        );
        Ok(())
    });
}

#[test]
fn docker_swarm_unlock_opens_a_locked_manager() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let host = w.host(1);
        host.start()?;
        through(host, &format!("swarm init --autolock --advertise-addr {}", host.ip))?.ok()?;
        let key = through(host, "swarm unlock-key -q")?.ok()?;
        host.restart()?;
        fails_with(through(host, "node ls")?, "needs to be unlocked before it can be used")?;
        let state = field(host, &["info"], ".Swarm.LocalNodeState")?;
        ensure!(state == "locked", "{state}");
        script(host, "echo SWMKEY-1-wrong | docker swarm unlock")?.fails()?;
        script(host, &format!("echo {key} | docker swarm unlock"))?.ok()?;
        eventually("the manager answers", || through(host, "node ls")?.ok()).map(drop)
    });
}

#[test]
fn containers_use_overlays_made_with_docker() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        let _one = Engine::start_on(h1, w.dir())?;
        let _two = Engine::start_on(h2, w.dir())?;
        let id = through(h1, "network create -d overlay --attachable ov1")?.ok()?;
        // The network must be usable at once, and by the cluster's id, although the engine knows it under another id.
        through(h1, &format!("run -d --name far --network {id} {IMAGE} sleep 1000"))?.ok()?;
        let shown = field(h1, &["inspect", "far"], ".NetworkSettings.Networks")?;
        ensure!(shown["ov1"]["NetworkID"] == id.as_str(), "{shown} does not name {id}");
        eventually("containers on both hosts reach each other", || {
            through(h2, &format!("run --rm --network ov1 {IMAGE} ping -c 1 -W 2 far"))?.ok()
        })?;
        for host in [h1, h2] {
            let listed =
                through(host, "network ls --no-trunc --format {{.ID}}={{.Name}}={{.Driver}}={{.Scope}}")?
                    .ok()?;
            ensure!(
                listed.contains(&format!("{id}=ov1=overlay=swarm")) && listed.matches("=ov1=").count() == 1,
                "{listed}"
            );
            ensure!(listed.contains("=bridge=bridge=local") && !listed.contains("swarmd"), "{listed}");
        }
        let inspected = through(h1, "network inspect ov1")?.ok()?;
        ensure!(inspected.contains("\"far\"") && inspected.contains("10.0.1.0/24"), "{inspected}");
        fails_with(through(h1, "network create -d overlay ov1")?, "network with name ov1 already exists")?;
        fails_with(through(h1, "network rm ov1")?, "ov1")?;

        through(h1, "run -d --name late busybox:test sleep 1000")?.ok()?;
        let short = id.get(..12).context("a short id")?;
        through(h1, &format!("network connect {short} late"))?.ok()?;
        through(h1, "exec late ping -c 1 -W 60 far")?.ok()?;
        through(h1, &format!("network disconnect {short} late"))?.ok()?;
        // h2 has no container on `ov1` now, so its engine alone would remove the network.
        through(h2, "network create own")?.ok()?;
        let pruned = through(h2, "network prune -f")?.ok()?;
        ensure!(pruned.contains("own") && !pruned.contains("ov1"), "{pruned}");
        through(h2, &format!("run --rm --network ov1 {IMAGE} ping -c 1 -W 60 far"))?.ok()?;

        through(h1, "rm -f far late")?.ok()?;
        eventually("the network can be removed", || through(h1, "network rm ov1")?.ok())?;
        let left = through(h1, "network ls --format {{.Name}}")?.ok()?;
        ensure!(!left.contains("ov1") && left.contains("ingress"), "{left}");
        Ok(())
    });
}

#[test]
fn other_commands_of_docker_pass_through_unchanged() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let host = w.host(1);
        let _engine = Engine::start_on(host, w.dir())?;
        // Standard input ends first, and the output must still arrive.
        let said = script(
            host,
            &format!("echo typed | docker run --rm -i {IMAGE} sh -c 'cat; echo answered; exit 7'; echo $?"),
        )?;
        ensure!(said.ok()? == "typed\nanswered\n7", "another output");
        script(host, &format!("docker run -d --name talker {IMAGE} sh -c 'echo logged; sleep 1000'"))?
            .ok()?;
        ensure!(script(host, "echo in | docker exec -i talker cat")?.ok()? == "in");
        eventually("the log arrives", || {
            let logged = through(host, "logs talker")?.ok()?;
            ensure!(logged == "logged", "{logged}");
            Ok(())
        })?;
        // A client that goes away ends its request at the engine. The daemon keeps one connection of its own, for the engine's events.
        let only_own_connections = || {
            // The engine closes its end of an attach or exec late. Such a socket has the peer 0.
            let open = host.sh("ss -xH state connected | grep /run/docker.sock | awk '$8 != 0'")?.ok()?;
            // The daemon follows the events of containers and of images.
            ensure!(open.lines().count() == 2, "open connections:\n{open}");
            Ok(())
        };
        eventually("the daemon follows the engine", only_own_connections)?;
        script(
            host,
            "for command in events 'logs -f talker' 'stats talker'; do timeout -s KILL 1 docker $command; done; true",
        )?
        .ok()?;
        eventually("no client's connection to the engine is left", only_own_connections)?;
        let events = script(
            host,
            "docker events --since 0 --until $(($(date +%s) + 3)) --format '{{.Type}} {{.Action}}' &\n\
             sleep 1; docker network create -d overlay seen >/dev/null; docker rm -f talker >/dev/null; wait",
        )?;
        let events = events.ok()?;
        ensure!(events.contains("network create") && events.contains("container destroy"), "{events}");

        let built =
            format!("printf 'FROM {IMAGE}\\nRUN true\\n' | DOCKER_BUILDKIT=0 docker build -t built -");
        script(host, &built)?.ok()?;
        through(host, "run --rm built true")?.ok()?;
        Ok(())
    });
}

/// Until feature level 8 the engine found the network plugin at the path of this socket.
#[test]
fn engine_finds_the_plugin_after_an_upgrade() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let host = w.host(1);
        let engine = Engine::start_on(host, w.dir())?;
        through(host, "network create -d overlay --attachable my_net")?.ok()?;
        engine.run("before", "--network my_net")?;
        host.stop()?;
        host.sh("ln -sfn /run/swarmd/docker.sock /run/docker/plugins/swarmd.sock")?.ok()?;
        host.start()?;
        let link = host.sh("readlink /run/docker/plugins/swarmd.sock")?.ok()?;
        ensure!(link == "/run/swarmd/docker-plugin.sock", "{link}");
        // An engine that still connects here reaches the plugin, other users do not.
        let call = "curl -s -X POST --unix-socket /run/swarmd/docker.sock http://docker/NetworkDriver.GetCapabilities";
        let answer = host.sh(call)?.ok()?;
        ensure!(answer.contains("Scope"), "{answer}");
        let other = format!("chmod 666 /run/swarmd/docker.sock; setpriv --reuid 65534 --clear-groups {call}");
        let answer = host.sh(&other)?.ok()?;
        ensure!(answer.contains("only root may call"), "{answer}");
        engine.run("after", "--network my_net")?;
        engine.docker("exec after ping -c 1 -W 2 before")?.ok().map(drop)
    });
}

/// Containers bind-mount the socket's file, so they would lose access if a restart replaced it.
#[test]
fn file_of_the_docker_socket_outlives_a_restart() {
    scenario(Setup::hosts(1).booted(), |w| {
        w.form(&[])?;
        let host = w.host(1);
        host.sh("touch /run/mounted && mount --bind /run/swarmd/docker.sock /run/mounted")?.ok()?;
        let asked = |socket: &str| {
            host.sh(&format!("curl -sf --max-time 20 --unix-socket {socket} http://docker/nodes"))
        };
        asked("/run/mounted")?.ok()?;
        for command in ["restart swarmd", "kill -s KILL swarmd", "stop swarmd; systemctl start swarmd"] {
            host.sh(&format!("set -e; systemctl {command}"))?.ok()?;
            eventually("the mounted file is served", || asked("/run/mounted")?.ok())?;
        }
        // A removed file is made again.
        host.sh("rm /run/swarmd/docker.sock")?.ok()?;
        host.systemctl("restart swarmd")?.ok()?;
        eventually("a new file is served", || asked("/run/swarmd/docker.sock")?.ok()).map(drop)
    });
}
