//! Tests containers of real Docker engines on the cluster's networks, with the commands an operator would
//! use.

mod cluster_changes;
mod load_balancing;
mod names;
mod restarts;

use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::docker::Engine;
use swarm_tests::service::Service;
use swarm_tests::{Host, World, eventually, within};

fn start_engines(w: &World, count: usize) -> Result<Vec<Engine<'_>>> {
    start_engines_on(w, &(1..=count).collect::<Vec<_>>())
}

/// Creates the network `my_net`, starts an engine on each of these hosts, and waits until all engines list
/// the network.
fn start_engines_on<'w>(w: &'w World, hosts: &[usize]) -> Result<Vec<Engine<'w>>> {
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    let engines: Vec<Engine<'_>> =
        hosts.iter().map(|host| Engine::start_on(w.host(*host), w.dir())).collect::<Result<_>>()?;
    for engine in &engines {
        eventually("the engine has the network", || engine.docker("network inspect my_net")?.ok())?;
    }
    Ok(engines)
}

fn no_endpoint_is_left(w: &World) -> Result<()> {
    eventually("no endpoint is left", || {
        let network = w.host(1).network("my_net")?;
        ensure!(network["Containers"].as_object().is_some_and(|all| all.is_empty()), "{network}");
        Ok(())
    })
}

fn no_interface_is_left(host: &Host) -> Result<()> {
    let links = host.sh("ip -o link")?.ok()?;
    ensure!(!links.contains("sd-"), "{}: {links}", host.name);
    Ok(())
}

/// Checks that no endpoint, no interface and no sandbox of a container is left.
fn nothing_is_left(w: &World) -> Result<()> {
    for host in w.hosts() {
        // An address that an engine requested just before the daemon's restart, and never used, is released
        // after two minutes.
        within(Duration::from_secs(150), "no sandbox is left", || {
            let sandboxes = host.ctl("ps -a -q")?.ok()?;
            ensure!(
                sandboxes.trim().is_empty(),
                "{}: {}",
                host.name,
                host.ctl("ps -a --format json")?.stdout
            );
            Ok(())
        })?;
        no_interface_is_left(host)?;
    }
    no_endpoint_is_left(w)
}

fn address(engine: &Engine<'_>, container: &str) -> Result<String> {
    let format = "{{.NetworkSettings.Networks.my_net.IPAddress}}";
    let said = engine.docker(&format!("inspect --format {format} {container}"))?.ok()?;
    ensure!(said.starts_with("10."), "{container} has the address {said:?}");
    Ok(said)
}

/// How a daemon or an engine ends before it is started again.
#[derive(Clone, Copy)]
enum Ending {
    Stop,
    Kill,
}

fn restart(host: &Host, ending: Ending) -> Result<()> {
    match ending {
        Ending::Stop => host.stop()?,
        Ending::Kill => host.kill()?,
    }
    host.start()
}

/// Starts a server on port 80 in the container's network namespace.
fn serve(engine: &Engine<'_>, container: &str) -> Result<Service> {
    let pid = engine.docker(&format!("inspect --format {{{{.State.Pid}}}} {container}"))?.ok()?;
    Service::begin(&engine.host.space.path(&format!("/proc/{pid}/ns/net")), 80, container)
}
