//! Tests services on macvlan networks of the cluster.

use crate::client_addresses::task_net;
use crate::code;
use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Result, ensure};
use std::net::{IpAddr, SocketAddr};
use swarm_tests::docker::IMAGE;
use swarm_tests::fix::ensure_healthy;
use swarm_tests::service::{Service, call};
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// Gives the host a config-only network with this one address.
fn configure(host: &Host, address: &str) -> Result<()> {
    let settings =
        format!("--subnet 10.88.0.0/24 --gateway {OUTSIDE} --ip-range {address}/32 -o parent=eth0");
    swarm(host, &format!("docker network create --config-only {settings} lan.config"))?.ok().map(drop)
}

fn expect_reason(manager: &Host, reason: &str) -> Result<()> {
    eventually("the task says why it does not run", || {
        let tasks = manager.ctl("service ps hub")?.ok()?;
        ensure!(tasks.contains(reason), "{tasks}");
        Ok(())
    })
}

/// Waits until the task on this host responds at its LAN address, and at the published port.
fn expect_reached(w: &World, host: &Host, address: &str) -> Result<()> {
    all_run(w.host(1), "hub", 1)?;
    let _hub = Service::begin(&task_net(host, "hub")?, 80, "hub")?;
    let targets = [(address, 80), (w.host(1).ip.as_str(), 8080), (w.host(2).ip.as_str(), 8080)];
    for (ip, port) in targets {
        let to = SocketAddr::new(ip.parse()?, port);
        let seen = eventually("the task responds", || Ok(call(&w.wire.net(), to)?.seen))?;
        ensure!(port != 80 || seen == OUTSIDE.parse::<IpAddr>()?, "the task saw {seen}");
    }
    Ok(())
}

#[test]
fn service_runs_on_the_lan_of_a_node_that_has_the_config_only_network() {
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        swarm(
            h1,
            "docker network create -d macvlan --scope swarm --attachable --config-from lan.config lan",
        )?
        .ok()?;
        h1.ctl("network create back")?.ok()?;
        let flags = "--network lan --network back -p 8080:80 --stop-grace-period 0s";
        swarm(h1, &format!("docker service create -d --name hub {flags} {IMAGE} sleep 1000"))?.ok()?;
        expect_reason(h1, "h1, h2 have no config-only network lan.config")?;
        h2.sh("docker network create --config-only -o parent=typo lan.config")?.ok()?;
        expect_reason(h1, "rejected network \"lan\"")?;
        h2.sh("docker network rm lan.config")?.ok()?;
        configure(h2, "10.88.0.70")?;
        expect_reached(w, h2, "10.88.0.70")?;
        h1.ctl("network rm lan")?.refused_naming(&[code::FAILED], &["hub"])?;
        h1.ctl("run --network lan -- true")?
            .refused_naming(&[code::RUN_FAILED], &["only Docker containers"])?;
        h1.ctl("service run hub -- true")?.ok()?;
        swarm(h2, "docker network prune -f")?.ok()?;
        ensure_healthy(h1)?;

        let first = container_of(h2, "hub", "")?;
        h2.sh("docker network rm lan.config")?.ok()?;
        configure(h2, "10.88.0.71")?;
        h2.restart()?;
        w.wait_until_ready(2)?;
        ensure!(container_of(h2, "hub", "")? == first, "the container was replaced");
        swarm(h1, "docker service update -d --network-rm back hub")?.ok()?;
        eventually("the task is replaced", || {
            ensure!(container_of(h2, "hub", "")? != first);
            Ok(())
        })?;
        expect_reached(w, h2, "10.88.0.71")?;

        configure(h1, "10.88.0.72")?;
        let shown =
            swarm(h1, &format!("docker run --rm --network lan {IMAGE} busybox ip -4 address"))?.ok()?;
        ensure!(shown.contains("10.88.0.72/24"), "{shown}");
        h1.ctl("service rm hub")?.ok()?;
        h1.ctl("network rm lan")?.ok()?;
        eventually("the engines keep only their config-only networks", || {
            for host in w.hosts() {
                let left = host.sh("docker network ls --filter name=lan --format '{{.Name}}'")?.ok()?;
                ensure!(left == "lan.config", "{}: {left}", host.name);
            }
            Ok(())
        })
    });
}
