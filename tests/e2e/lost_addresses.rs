//! Tests hosts that are without an address for a while, or for good: leases that come back, virtual addresses, and daemons that start
//! before their address is there.

use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::poll::pause;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Setup, create_network, eventually, scenario, view, within};

/// The address at which `asked` has the node on record.
fn address_of(asked: &Host, name: &str) -> Result<String> {
    let rows = asked.ctl_args(&["node", "ls", "--format", "{{.Hostname}} {{.Addr}}"])?.ok()?;
    let found = rows.lines().find_map(|row| row.strip_prefix(name)?.strip_prefix(' '));
    found.map(str::to_owned).context("the node is not listed")
}

/// A cable is unplugged for a moment. Other addresses are left, and lead nowhere.
#[test]
fn node_waits_for_a_lease_that_was_lost() {
    scenario(Setup::hosts(2).ipv6(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        h2.sh(
            "ip link add eth1 type bridge && ip link set eth1 up && ip addr add 192.168.122.1/24 dev eth1",
        )?
        .ok()?;
        h2.sh("ip -4 addr flush dev eth0")?.ok()?;
        // The daemon looks at the host's addresses every second.
        let until = Instant::now() + Duration::from_secs(4);
        while Instant::now() < until {
            let own = view::text(&h2.info()?, "node_addr");
            ensure!(own.as_deref() == Some("10.88.0.2"), "the node has moved to {own:?}");
            pause(Duration::from_millis(200));
        }
        h2.sh("ip addr add 10.88.0.2/24 dev eth0")?.ok()?;
        within(Duration::from_secs(40), "the containers reach each other again", || all_ping(&[&a, &b]))?;
        ensure!(address_of(h1, "h2")? == "10.88.0.2");
        Ok(())
    });
}

/// keepalived adds a virtual address to the card, and then the host gets another lease.
#[test]
fn interface_with_a_virtual_address_is_followed() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.start()?;
        h2.sh("ip addr add 10.88.0.200/32 dev eth0")?.ok()?;
        let token = h1.token("worker")?;
        h2.ctl(&format!("join --token {token} --advertise-addr eth0 10.88.0.1"))?.ok()?;
        w.wait_until_ready(2)?;
        ensure!(address_of(h1, "h2")? == "10.88.0.2");
        h2.sh("ip addr del 10.88.0.2/24 dev eth0 && ip addr add 10.88.0.102/24 dev eth0")?.ok()?;
        eventually("the new lease is used", || {
            let addr = address_of(h1, "h2")?;
            ensure!(addr == "10.88.0.102", "{addr}");
            Ok(())
        })
    });
}

fn serves_metrics(host: &Host) -> Result<()> {
    let get = "exec 3<>/dev/tcp/10.88.0.1/7947; printf 'GET /metrics HTTP/1.1\\r\\nHost: x\\r\\n\\r\\n' >&3; cat <&3";
    host.sh(&format!("timeout 5 bash -c \"{get}\" | grep -q swarm"))?.ok().map(drop)
}

#[test]
fn daemon_starts_without_the_addresses_it_listens_on() {
    scenario(Setup::hosts(2), |w| {
        let (h1, h2) = (w.host(1), w.host(2));
        let flags = ["--metrics-addr", "10.88.0.1:7947"];
        h1.start_with(&flags)?;
        h1.ctl("init --listen-addr 10.88.0.1")?.ok()?;
        create_network(h1, "my_net")?;
        h1.stop()?;
        h1.sh("ip addr flush dev eth0 && ip addr add 10.88.0.101/24 dev eth0")?.ok()?;
        h1.start_with(&flags)?;
        // The only manager decides alone, but no other node reaches it at the address that is gone.
        eventually("h1 shows the cluster", || h1.network("my_net").map(drop))?;
        h1.sh("ip addr add 10.88.0.1/24 dev eth0")?.ok()?;
        eventually("the metrics are served", || serves_metrics(h1))?;
        h2.start()?;
        let token = h1.token("worker")?;
        h2.ctl(&format!("join --token {token} 10.88.0.1"))?.ok()?;
        // The address is gone for good.
        h1.stop()?;
        h1.sh("ip addr del 10.88.0.1/24 dev eth0; ip addr add 10.88.0.101/24 dev eth0; true")?.ok()?;
        h1.start()?;
        let moved = h1.ctl("rejoin --advertise-addr 10.88.0.101 10.88.0.101")?.ok()?;
        ensure!(moved.contains("10.88.0.101:2377"), "{moved}");
        h2.ctl("rejoin 10.88.0.101")?.ok()?;
        w.wait_until_ready(2)?;
        h2.run("b", "--network my_net").context("the moved manager serves no worker").map(drop)
    });
}

#[test]
fn daemon_starts_while_the_socket_for_docker_is_blocked() {
    scenario(Setup::hosts(1), |w| {
        let h1 = w.host(1);
        h1.start()?;
        h1.stop()?;
        h1.sh("rm -f /run/swarmd/docker.sock; mkdir -p /run/swarmd/docker.sock/held")?.ok()?;
        h1.start()?;
        h1.ctl("info")?.ok()?;
        h1.sh("rmdir /run/swarmd/docker.sock/held")?.ok()?;
        eventually("Docker's clients are served", || h1.sh("test -S /run/swarmd/docker.sock")?.ok().map(drop))
    });
}
