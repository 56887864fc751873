//! Sandboxes, containers and their engine.

use super::with_sandboxes;
use anyhow::{Result, ensure};
use serde_json::json;
use swarm_health::commands::{self, Workload};
use swarm_tests::docker::Engine;
use swarm_tests::fix::{Fix, ensure_healthy, text};
use swarm_tests::service::Service;
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// A sandbox cannot reach an endpoint whose address was also added to one of its own interfaces.
#[test]
fn changes_in_sandboxes_are_undone() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let (h1, (_outside, sandboxes)) = (w.host(1), with_sandboxes(w)?);
        let web = h1.run("web", "--network my_net")?;
        let foreign = format!("{}/32", sandboxes[0].ip()?);
        web.sh(&format!("ip address add {foreign} dev lo"))?.ok()?;
        let place = Workload::Sandbox("web");
        Fix::new("foreign-address", commands::remove_foreign_address(place, foreign.parse()?, "lo"))
            .clears_finding(h1, h1)?;
        web.pings_name("on-h1")?;
        h1.ctl_args(&["exec", "web", "--", "sh", "-c", "echo nameserver 192.0.2.53 > /etc/resolv.conf"])?
            .ok()?;
        Fix::new("resolv-conf", commands::restore_resolv_conf(place, [127, 0, 0, 11].into()))
            .clears_finding(h1, h1)
    });
}

fn with_engine(w: &World) -> Result<(&Host, Engine<'_>)> {
    w.form(&["worker"])?;
    let h2 = w.host(2);
    let engine = Engine::start_on(h2, w.dir())?;
    Ok((h2, engine))
}

/// swarmd already uses the default ports of Docker's swarm, so the engine's swarm gets other ports.
const INIT: &str =
    "swarm init --advertise-addr 10.88.0.2 --listen-addr 10.88.0.2:12377 --data-path-port 14789";

fn wait_for_name(engine: &Engine<'_>, name: &str) -> Result<()> {
    eventually("the container reaches the sandbox by its name", || {
        engine.docker(&format!("exec {name} ping -c 1 -W 1 on-h1"))?.ok()
    })
    .map(drop)
}

/// The engine disconnects all containers from its attachable networks when it leaves its swarm. Networks made by earlier releases are
/// attachable.
#[test]
fn containers_keep_their_network_when_docker_leaves_its_swarm() {
    scenario(Setup::hosts(2), |w| {
        let (h2, engine) = with_engine(w)?;
        for network in ["new", "old"] {
            w.host(1).ctl(&format!("network create {network}"))?.ok()?;
            eventually("the engine has the network", || {
                engine.docker(&format!("network inspect {network}"))?.ok()
            })?;
        }
        let on_h1 = w.host(1).run("on-h1", "--network new --network old")?;
        engine.run("on-new", "--network new")?;
        engine.docker(INIT)?.ok()?;
        Fix::new("docker-swarm-mode", commands::leave_docker_swarm(true)).find(h2)?;
        make_attachable(&engine, "old")?;
        engine.run("on-old", "--network old --network-alias db")?;
        let address = |name| {
            let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
            engine.docker_args(&["inspect", "-f", format, name])?.ok()
        };
        let before = address("on-new")?;
        Fix::new("docker-swarm-mode", commands::leave_docker_swarm(true)).clears_finding(h2, h2)?;
        ensure!(address("on-new")? == before, "the container was disconnected for a moment");
        for name in ["on-new", "on-old"] {
            wait_for_name(&engine, name)?;
        }
        eventually("the alias is known again", || on_h1.pings_name("db"))
    });
}

/// Replaces the engine's network by one as earlier releases made it. The engine has to be in swarm mode, so that swarmd does not make the
/// network again itself.
fn make_attachable(engine: &Engine<'_>, name: &str) -> Result<()> {
    let shown = engine.docker(&format!("network inspect {name}"))?.ok()?;
    let network = serde_json::from_str::<serde_json::Value>(&shown)?[0].clone();
    ensure!(network["Attachable"] == json!(false), "{network:#}");
    let word = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let id = word(&network["Options"]["swarm.network"]);
    let config = &network["IPAM"]["Config"][0];
    let (subnet, gateway) = (word(&config["Subnet"]), word(&config["Gateway"]));
    let create = format!(
        "docker network rm {name} && docker network create -d swarmd --ipam-driver swarmd --attachable -o swarm.network={id} \
         --ipam-opt swarm.network={id} --subnet {subnet} --gateway {gateway} {name}"
    );
    engine.host.sh(&create)?.ok().map(drop)
}

#[test]
fn worker_of_dockers_swarm_leaves_without_force() {
    scenario(Setup::hosts(3), |w| {
        w.form_first(2, &["worker"])?;
        let (h2, h3) = (w.host(2), w.host(3));
        let (manager, engine) = (Engine::start_on(h3, w.dir())?, Engine::start_on(h2, w.dir())?);
        manager.docker("swarm init --advertise-addr 10.88.0.3")?.ok()?;
        let token = manager.docker("swarm join-token -q worker")?.ok()?;
        engine
            .docker(&format!("swarm join --token {token} --listen-addr 10.88.0.2:12377 10.88.0.3:2377"))?
            .ok()?;
        Fix::new("docker-swarm-mode", commands::leave_docker_swarm(false)).clears_finding(h2, h2)
    });
}

#[test]
fn docker_network_with_the_name_of_a_cluster_network_is_removed() {
    scenario(Setup::hosts(2), |w| {
        let (h2, engine) = with_engine(w)?;
        engine.docker("network create my_net")?.ok()?;
        w.host(1).ctl("network create my_net")?.ok()?;
        Fix::new("docker-network-name", commands::remove_docker_network("my_net")).clears_finding(h2, h2)?;
        engine.run("web", "--network my_net")?;
        let on_h1 = w.host(1).run("on-h1", "--network my_net")?;
        let foreign = format!("{}/32", on_h1.ip()?);
        let pid = engine.docker_args(&["inspect", "-f", "{{.State.Pid}}", "web"])?.ok()?;
        h2.sh(&format!("nsenter -t {pid} -n ip address add {foreign} dev lo"))?.ok()?;
        let command = commands::remove_foreign_address(Workload::Container("web"), foreign.parse()?, "lo");
        Fix::new("foreign-address", command).clears_finding(h2, h2)?;
        eventually("the cluster is healthy", || ensure_healthy(w.host(1)))
    });
}

/// Commands that only show something are run on the problem that they are to explain.
#[test]
fn commands_that_explain_a_problem_work() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let (h1, _outside) = (w.host(1), with_sandboxes(w)?);
        let _web = h1.run("web", "--network my_net --publish 8080:80")?;
        let _program = Service::begin(&h1.space.net(), 8080, "own")?;
        let shadowed = Fix::new("port-shadowed", commands::show_publishers()).run(h1, h1)?;
        ensure!(text(&shadowed, "What").contains("8080"), "{shadowed:#}");
        Ok(())
    });
}
