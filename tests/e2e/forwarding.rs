//! Tests what a host forwards besides the packets of its sandboxes: what it would forward without swarmd.

use anyhow::{Result, ensure};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::space::Space;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Adds a network behind the host with one machine, whose address is returned. Hosts on the wire send packets for it to this host.
fn add_network(host: &Host, others: &[Host], number: u8) -> Result<String> {
    let net = format!("192.0.{number}");
    host.sh(&format!(
        "set -e; ip netns add n{number}; ip link add lan{number} type veth peer name eth0 netns n{number}; \
         ip addr add {net}.1/24 dev lan{number}; ip link set lan{number} up; \
         ip -n n{number} addr add {net}.9/24 dev eth0; ip -n n{number} link set eth0 up; \
         ip -n n{number} route add default via {net}.1"
    ))?
    .ok()?;
    for other in others.iter().filter(|other| other.name != host.name) {
        other.sh(&format!("ip route add {net}.0/24 via {}", host.ip))?.ok()?;
    }
    Ok(format!("{net}.9"))
}

fn reaches(from: &Host, to: &str) -> Result<()> {
    eventually(&format!("{} reaches {to}", from.name), || {
        from.sh(&format!("ping -c 1 -W 1 {to}"))?.ok().map(drop)
    })
}

fn is_kept_out(from: &Host, to: &str) -> Result<()> {
    eventually(&format!("{to} is out of reach for {}", from.name), || {
        from.sh(&format!("ping -c 2 -i 0.2 -W 1 {to}"))?.fails()
    })
}

/// The settings that would make the host forward packets, apart from those of the gateway bridge. Each line is `file:value`, and 0 is off.
fn settings(host: &Host) -> Result<String> {
    host.sh("cd /proc/sys/net/ipv4; grep -H . ip_forward conf/eth0/forwarding conf/lan*/forwarding")?.ok()
}

#[test]
fn host_with_sandboxes_does_not_become_a_router() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        h1.sh("sysctl -qw net.ipv4.ip_forward=0")?.ok()?;
        let private = add_network(h1, w.hosts(), 2)?;
        h1.start()?;
        h1.ctl(&format!("init --advertise-addr {}", h1.ip))?.ok()?;
        let before = settings(h1)?;
        ensure!(!before.contains(":1") && !before.contains(":2"), "{before}");
        h1.ctl("network create my_net")?.ok()?;
        let a = h1.run("a", "--network my_net")?;
        a.pings(OUTSIDE)?;
        a.pings(&private)?;
        is_kept_out(h2, &private)?;
        // As when a VPN starts.
        let later = add_network(h1, w.hosts(), 3)?;
        eventually("the sandbox reaches the new network", || a.pings(&later))?;
        is_kept_out(h2, &later)?;
        h1.restart()?;
        is_kept_out(h2, &private)?;
        h1.sh("nft flush ruleset")?.ok()?;
        is_kept_out(h2, &private)?;
        eventually("the sandbox gets out again", || a.pings(OUTSIDE))?;

        // The administrator turns forwarding on, and off again.
        h1.sh("sysctl -qw net.ipv4.ip_forward=1")?.ok()?;
        reaches(h2, &private)?;
        h1.sh("sysctl -qw net.ipv4.ip_forward=0")?.ok()?;
        eventually("the sandbox gets out without ip_forward", || a.pings(OUTSIDE))?;
        is_kept_out(h2, &private)?;
        h1.sh("sysctl -qw net.ipv4.conf.eth0.forwarding=1 net.ipv4.conf.lan2.forwarding=1")?.ok()?;
        reaches(h2, &private)?;
        is_kept_out(h2, &later)?;
        h1.sh("sysctl -qw net.ipv4.ip_forward=1 && sysctl -qw net.ipv4.ip_forward=0")?.ok()?;
        eventually("the sandbox gets out again", || a.pings(OUTSIDE))?;

        a.remove()?;
        eventually("forwarding is off without sandboxes", || {
            let after = settings(h1)?;
            ensure!(!after.contains(":1") && !after.contains(":2"), "{after}");
            Ok(())
        })?;
        let _a = h1.run("a", "--network my_net")?;
        h1.ctl("leave --force")?.ok()?;
        let (after, tables) = (settings(h1)?, h1.sh("nft list tables")?.ok()?);
        ensure!(
            !after.contains(":1") && !after.contains(":2") && !tables.contains("swarmd"),
            "{after}{tables}"
        );
        is_kept_out(h2, &private)
    });
}

/// Docker makes the host a router, and keeps others out of it only if forwarding was off before.
#[test]
fn docker_started_later_works_and_protects_the_host() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        h1.sh("sysctl -qw net.ipv4.ip_forward=0")?.ok()?;
        let private = add_network(h1, w.hosts(), 2)?;
        h1.start()?;
        h1.ctl(&format!("init --advertise-addr {}", h1.ip))?.ok()?;
        h1.ctl("network create my_net")?.ok()?;
        let a = h1.run("a", "--network my_net")?;
        // While no daemon runs, its rules stay as they are.
        h1.stop()?;
        let engine = Engine::start_on(h1, w.dir())?;
        engine.docker(&format!("run -d --name web -p 8080:80 {IMAGE} httpd -f -p 80"))?.ok()?;
        let check = || -> Result<()> {
            eventually("the container gets out", || {
                engine.docker(&format!("exec web ping -c 1 -W 1 {OUTSIDE}"))?.ok().map(drop)
            })?;
            eventually("the published port answers", || {
                let at = SocketAddr::new(h1.ip.parse()?, 8080);
                let connect = || Ok(TcpStream::connect_timeout(&at, Duration::from_secs(1))?);
                Space::in_net(&h2.space.net(), connect).map(drop)
            })?;
            is_kept_out(h2, &private)
        };
        check()?;
        h1.start()?;
        eventually("the rules of forwarding are gone", || {
            let tables = h1.sh("nft list tables")?.ok()?;
            ensure!(!tables.contains("swarmd-forwarding"), "{tables}");
            Ok(())
        })?;
        eventually("the sandbox gets out", || a.pings(OUTSIDE))?;
        check()
    });
}
