//! Tests that the MTU of a network follows from the MTU of its hosts.

use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::traffic::tcp_transfer;
use swarm_tests::{Sandbox, Setup, World, eventually, scenario, within};

/// IPv4 and ICMP headers.
const PING_HEADERS: u32 = 28;
/// The bytes that VXLAN over IPv4 adds to each packet.
const VXLAN_OVERHEAD: u32 = 50;

/// Checks that packets of `mtu` bytes arrive, that larger ones do not, and that a TCP connection works.
pub fn carries_exactly(from: &Sandbox<'_>, to: &Sandbox<'_>, mtu: u32) -> Result<()> {
    let address = to.ip()?;
    let ping =
        |size: u32, seconds: u64| from.sh(&format!("ping -n -M do -c 1 -W {seconds} -s {size} {address}"));
    ping(mtu - PING_HEADERS, DEFAULT_LIMIT.as_secs())?.ok()?;
    ping(mtu - PING_HEADERS + 1, 1)?.fails()?;
    tcp_transfer(&from.net(), &to.net(), address, 1 << 16)
}

/// Checks the MTU of a network between hosts whose own MTU is `underlay`, then runs `more`.
fn with_underlay(underlay: u32, more: impl Fn(&World, &Sandbox<'_>, &Sandbox<'_>) -> Result<()>) {
    scenario(Setup::hosts(2).mtu(underlay), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        for one in [&a, &b] {
            ensure!(one.mtu("eth0")? == underlay - VXLAN_OVERHEAD, "{} over {underlay}", one.mtu("eth0")?);
        }
        eventually("the sandboxes reach each other", || a.pings(&b.ip()?.to_string()))?;
        carries_exactly(&a, &b, underlay - VXLAN_OVERHEAD)?;
        carries_exactly(&b, &a, underlay - VXLAN_OVERHEAD)?;
        more(w, &a, &b)
    });
}

#[test]
fn mtu_over_1280() {
    with_underlay(1280, |_, _, _| Ok(()));
}

#[test]
fn mtu_over_1450() {
    with_underlay(1450, |_, _, _| Ok(()));
}

#[test]
fn mtu_over_9000() {
    with_underlay(9000, |_, _, _| Ok(()));
}

#[test]
fn mtu_over_1500_follows_a_change_of_the_hosts() {
    with_underlay(1500, |w, a, b| {
        for host in w.hosts() {
            host.sh("ip link set eth0 mtu 1400")?.ok()?;
        }
        for one in [a, b] {
            within(Duration::from_secs(5), "eth0 follows the underlay", || {
                ensure!(one.mtu("eth0")? == 1350, "{}", one.mtu("eth0")?);
                Ok(())
            })?;
        }
        carries_exactly(a, b, 1350)
    });
}

#[test]
fn network_has_the_smallest_mtu_of_its_hosts() {
    scenario(Setup::hosts(3).mtu(9000), |w| {
        w.host(2).sh("ip link set eth0 mtu 1500")?.ok()?;
        w.form(&["worker", "worker"])?;
        w.host(1).ctl("network create --attachable my_net")?.ok()?;
        let (a, c) = (w.host(1).run("a", "--network my_net")?, w.host(3).run("c", "--network my_net")?);
        ensure!(a.mtu("eth0")? == 8950, "{}", a.mtu("eth0")?);
        let b = w.host(2).run("b", "--network my_net")?;
        for one in [&a, &b, &c] {
            within(Duration::from_secs(5), "every sandbox has the smallest MTU", || {
                ensure!(one.mtu("eth0")? == 1450, "{}", one.mtu("eth0")?);
                Ok(())
            })?;
        }
        for (from, to) in [(&a, &b), (&b, &a), (&a, &c)] {
            from.sh(&format!("ping -n -c 1 -W 1 -s 8000 {}", to.ip()?))?.ok()?;
            carries_exactly(from, to, 1450)?;
        }
        // h3 announces its new MTU, so the other hosts need not wait until they ask for it again.
        w.host(3).sh("ip link set eth0 mtu 1400")?.ok()?;
        for one in [&a, &b, &c] {
            within(Duration::from_secs(5), "every sandbox follows the change of one host", || {
                ensure!(one.mtu("eth0")? == 1350, "{}", one.mtu("eth0")?);
                Ok(())
            })?;
        }
        w.host(3).sh("ip link set eth0 mtu 9000")?.ok()?;
        b.remove()?;
        within(Duration::from_secs(5), "the others have the large MTU again", || {
            ensure!(a.mtu("eth0")? == 8950, "{}", a.mtu("eth0")?);
            Ok(())
        })
        .map(drop)
    });
}
