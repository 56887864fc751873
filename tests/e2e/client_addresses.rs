//! Tests which source address the endpoints behind the routing mesh see.

use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Result, ensure};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use swarm_tests::docker::IMAGE;
use swarm_tests::service::{Call, Service, call, call_udp, tally};
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// The network namespace of the service's container on this host.
pub fn task_net(host: &Host, service: &str) -> Result<PathBuf> {
    let container = container_of(host, service, "")?;
    let key = host
        .sh(&format!("docker inspect --format '{{{{.NetworkSettings.SandboxKey}}}}' {container}"))?
        .ok()?;
    Ok(format!("/proc/{}/root{}", host.daemon_pid()?, key.replace("/var/run/", "/run/")).into())
}

fn port_of(host: &Host) -> Result<SocketAddr> {
    Ok(SocketAddr::new(host.ip.parse()?, 8080))
}

/// Waits until the endpoint sees the client's address, or does not, over TCP and over UDP.
fn expect_seen(w: &World, called: &Host, expected: [bool; 2]) -> Result<()> {
    let (client, to): (IpAddr, _) = (OUTSIDE.parse()?, port_of(called)?);
    eventually("the endpoint sees the expected address", || {
        let seen = [call(&w.wire.net(), to)?.seen, call_udp(&w.wire.net(), to)?.seen];
        ensure!(seen.map(|ip| ip == client) == expected, "through {}: {seen:?}", called.name);
        Ok(())
    })
}

#[test]
fn task_sees_the_client_on_its_own_node_and_with_the_label_on_all() {
    scenario(Setup::hosts(2), |w| {
        let _engines = form(w, 2)?;
        let (h1, h2) = (w.host(1), w.host(2));
        // The client's address is in this subnet too.
        let overlapping = ipnet::IpNet::new(OUTSIDE.parse()?, 29)?.trunc();
        h1.ctl("network create back")?.ok()?;
        let flags =
            "--network back --constraint node.hostname==h1 -p 8080:80 -p 8080:80/udp --stop-grace-period 0s";
        swarm(h1, &format!("docker service create -d --name web {flags} {IMAGE} sleep 1000"))?.ok()?;
        all_run(h1, "web", 1)?;
        let container = container_of(h1, "web", "")?;
        let _web = Service::begin(&task_net(h1, "web")?, 80, "web")?;
        let in_task = |script: &str| {
            h1.sh(&format!("nsenter -n -t $(docker inspect -f '{{{{.State.Pid}}}}' {container}) {script}"))?
                .ok()
        };
        in_task("sysctl -qw net.ipv4.conf.all.rp_filter=1")?;
        expect_seen(w, h1, [true, true])?;
        expect_seen(w, h2, [false, false])?;
        let own = in_task("ip -4 -o addr show mesh0 | grep -oE '[0-9.]+/' | tr -d /")?;
        let route = in_task(&format!("ip route get 10.0.0.254 from {own}"))?;
        ensure!(!route.contains("table"), "a path MTU would be learned in another table: {route}");

        let mut open = Call::begin(&w.wire.net(), port_of(h2)?)?;
        swarm(h1, "docker service update -d --label-add swarm.keep-client-ip=true web")?.ok()?;
        w.hosts().iter().try_for_each(|host| expect_seen(w, host, [true, true]))?;
        open.echoes("still open")?;
        in_task(&format!("ip route add {overlapping} dev eth0"))?;
        w.hosts().iter().try_for_each(|host| expect_seen(w, host, [true, true]))?;
        for host in w.hosts() {
            call(&host.space.net(), "127.0.0.1:8080".parse()?)?;
        }

        let mut with_address = Call::begin(&w.wire.net(), port_of(h2)?)?;
        swarm(h1, "docker service update -d --label-rm swarm.keep-client-ip web")?.ok()?;
        expect_seen(w, h2, [false, false])?;
        open.echoes("still open")?;
        with_address.echoes("still open")?;
        ensure!(container_of(h1, "web", "")? == container, "the container was replaced");
        Ok(())
    });
}

#[test]
fn node_that_joins_later_keeps_the_client_address_for_an_internal_sandbox() {
    scenario(Setup::hosts(3), |w| {
        w.form_first(2, &["worker"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        h1.ctl("network create --internal back")?.ok()?;
        let web =
            h1.run("web", "--network back -p 8080:80 -p 8080:80/udp --label swarm.keep-client-ip=true")?;
        let _web = Service::begin(&web.net(), 80, "web")?;
        expect_seen(w, w.host(2), [true, true])?;
        let mut open = Call::begin(&w.wire.net(), port_of(w.host(2))?)?;
        h3.start()?;
        h3.ctl(&format!("join --token {} {}:2377", h1.token("worker")?, h1.ip))?.ok()?;
        w.hosts().iter().try_for_each(|host| expect_seen(w, host, [true, true]))?;
        h1.restart()?;
        expect_seen(w, h3, [true, true])?;
        open.echoes("still open")
    });
}

/// Calls a host from this address, which is outside the hosts' subnet.
fn call_from(w: &World, client: &str, called: &Host) -> Result<()> {
    w.wire.sh(&format!("ip addr replace {client}/32 dev lo"))?.ok()?;
    w.wire.sh(&format!("ip route replace {} dev br0 src {client}", called.ip))?.ok()?;
    called.sh(&format!("ip route replace {client} via {OUTSIDE}"))?.ok()?;
    eventually(&format!("{client} reaches {}", called.name), || {
        call(&w.wire.net(), port_of(called)?)?;
        call_udp(&w.wire.net(), port_of(called)?).map(drop)
    })
}

#[test]
fn client_with_an_address_of_the_targets_networks_is_reached() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        // The router of the first host is on the way to the internal sandbox, and not to the other one.
        for (name, flags, subnet) in [("open", "", "10.7.1"), ("closed", "--internal", "10.7.2")] {
            w.host(1).ctl(&format!("network create {flags} --subnet {subnet}.0/24 {name}"))?.ok()?;
            let web = w.host(1).run(name, &format!("--network {name} -p 8080:80 -p 8080:80/udp"))?;
            let _web = Service::begin(&web.net(), 80, name)?;
            for last in [0, 1, 2, 3, 4, 5, 6, 255] {
                for host in w.hosts() {
                    call_from(w, &format!("10.0.0.{last}"), host)?;
                    call_from(w, &format!("{subnet}.{last}"), host)?;
                }
            }
            web.remove()?;
        }
        Ok(())
    });
}

#[test]
fn preferred_local_endpoint_gets_all_connections_of_its_node() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create back")?.ok()?;
        let flags = "--network back --alias web -p 8080:80 --label swarm.prefer-local=true";
        let (first, second) = (w.host(1).run("web1", flags)?, w.host(2).run("web2", flags)?);
        let _services =
            [Service::begin(&first.net(), 80, "web1")?, Service::begin(&second.net(), 80, "web2")?];
        let only = |host: &Host, name: &str| {
            eventually("one endpoint gets all connections", || {
                let told = tally(&w.wire.net(), port_of(host)?, 10)?;
                ensure!(told.keys().eq([name]), "{told:?}");
                Ok(())
            })
        };
        only(w.host(1), "web1")?;
        only(w.host(2), "web2")?;
        first.remove()?;
        only(w.host(1), "web2")
    });
}
