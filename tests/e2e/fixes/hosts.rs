//! Addresses, interfaces, routes, settings and disks of a host.

use super::with_sandboxes;
use crate::support::ping_once;
use anyhow::{Result, ensure};
use std::net::IpAddr;
use swarm_health::commands;
use swarm_tests::fix::{Fix, ensure_healthy};
use swarm_tests::sandbox::all_ping;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Lets a host write settings that are read at boot, without changing the machine's.
fn own_settings(host: &Host) -> Result<()> {
    host.sh("mkdir -p /etc/sysctl.d && mount -t tmpfs tmpfs /etc/sysctl.d")?.ok().map(drop)
}

#[test]
fn lost_address_and_interface_come_back_with_the_default_route() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (_outside, sandboxes) = with_sandboxes(w)?;
        let (h1, h2) = (w.host(1), w.host(2));
        let (eth0, gateway) = ("10.88.0.2/24".parse()?, Some(OUTSIDE.parse::<IpAddr>()?));
        h2.sh("ip address del 10.88.0.2/24 dev eth0")?.ok()?;
        Fix::new("address-gone", commands::add_address(eth0, "eth0", gateway)).clears_finding(h2, h2)?;
        h2.sh("ip link set eth0 down")?.ok()?;
        Fix::new("interface-down", commands::set_up("eth0", None, gateway)).clears_finding(h2, h2)?;
        ensure!(h2.sh("ip route show default")?.ok()?.contains(OUTSIDE));
        eventually("the cluster is healthy", || ensure_healthy(h1))?;
        all_ping(&sandboxes.iter().collect::<Vec<_>>())
    });
}

#[test]
fn ipv6_address_that_another_machine_had_is_used_again() {
    scenario(Setup::hosts(3).ipv6(), |w| {
        let (h1, h2, outsider) = (w.host(1), w.host(2), w.host(3));
        [h1, h2].into_iter().try_for_each(Host::start)?;
        h1.ctl("init --advertise-addr fd88::1")?.ok()?;
        h2.ctl(&format!("join --token {} --advertise-addr fd88::2 [fd88::1]:2377", h1.token("worker")?))?
            .ok()?;
        w.wait_until_ready(2)?;
        outsider.sh("ip address add fd88::2/64 dev eth0 nodad")?.ok()?;
        h2.sh("ip address del fd88::2/64 dev eth0; ip address add fd88::2/64 dev eth0")?.ok()?;
        let found = eventually("the refused address is named", || {
            let all = swarm_tests::fix::findings(h2)?;
            ensure!(all.iter().any(|one| one["Code"] == "duplicate-address"), "{all:#?}");
            Ok(all)
        })?;
        ensure!(!found.is_empty());
        outsider.sh("ip address del fd88::2/64 dev eth0")?.ok()?;
        Fix::new("duplicate-address", commands::add_address_again("fd88::2/64".parse()?, "eth0"))
            .clears_finding(h2, h2)?;
        eventually("the cluster is healthy", || ensure_healthy(h1))
    });
}

#[test]
fn settings_and_routes_of_a_host_are_repaired() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let (h1, (_outside, sandboxes)) = (w.host(1), with_sandboxes(w)?);
        own_settings(h1)?;
        h1.sh("sysctl -qw net.ipv4.conf.eth0.forwarding=0")?.ok()?;
        Fix::new("forwarding-off", commands::forward_from("eth0")).clears_finding(h1, h1)?;
        sandboxes[0].pings(OUTSIDE)?;

        h1.sh("ip route add 10.0.1.0/24 via 10.88.0.253")?.ok()?;
        Fix::new("subnet-overlap", commands::remove_route("10.0.1.0/24".parse()?, "eth0"))
            .clears_finding(h1, h1)?;

        // A test cannot change the limit, which belongs to the whole machine. So this host sees another file in its place.
        let limit = "/proc/sys/net/netfilter/nf_conntrack_max";
        h1.sh(&format!("echo 100 >/run/limit; mount --bind /run/limit {limit}"))?.ok()?;
        let fill = "for port in $(seq 2000 2110); do echo x >/dev/udp/10.88.0.253/$port; done";
        h1.sh(&format!("bash -c '{fill}' 2>/dev/null; true"))?.ok()?;
        Fix::new("conntrack-full", commands::track_more_connections(200)).clears_finding(h1, h1)?;
        let kept = h1.sh("cat /etc/sysctl.d/*")?.ok()?;
        ensure!(kept == "net.netfilter.nf_conntrack_max = 200", "after a reboot: {kept:?}");
        h1.sh(&format!("umount {limit}"))?.ok()?;

        let dir = h1.state_dir();
        h1.sh(&format!("mount --bind {0} {0} && mount -o remount,bind,ro {0}", dir.display()))?.ok()?;
        let found = eventually("the read-only file system is named", || {
            let all = swarm_tests::fix::findings(h1)?;
            ensure!(all.iter().any(|one| one["Code"] == "disk-read-only"), "{all:#?}");
            Ok(all)
        })?;
        ensure!(!found.is_empty());
        Fix::new("disk-read-only", commands::remount_writable(&dir.display().to_string()))
            .clears_finding(h1, h1)
    });
}

/// If the path between two hosts has a smaller MTU than their interfaces, both hosts must lower theirs.
#[test]
fn smaller_mtu_lets_large_packets_pass() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (_outside, sandboxes) = with_sandboxes(w)?;
        let (h1, h2) = (w.host(1), w.host(2));
        w.wire.sh("ip link set p2 mtu 1400")?.ok()?;
        Fix::new("data-path-size", commands::set_mtu("eth0", 1400)).run(h1, h1)?;
        Fix::new("data-path-size", commands::set_mtu("eth0", 1400)).clears_finding(h1, h2)?;
        let address = sandboxes[1].ip()?;
        // VXLAN takes 50 bytes, and the IPv4 and ICMP headers 28.
        let ping = format!("ping -n -M do -c 1 -W 2 -s {} {address}", 1400 - 50 - 28);
        eventually("large packets pass", || sandboxes[0].sh(&ping)?.ok()).map(drop)
    });
}

#[test]
fn chain_that_drops_packets_of_sandboxes_lets_them_pass() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let (h1, (_outside, sandboxes)) = (w.host(1), with_sandboxes(w)?);
        h1.sh("nft 'table inet own { chain pass { type filter hook forward priority 5; policy drop; }; }'")?
            .ok()?;
        Fix::new("firewall-drops", commands::let_sandboxes_pass("inet own", "pass"))
            .clears_finding(h1, h1)?;
        ping_once(&sandboxes[0], OUTSIDE)?;
        // Machines outside still cannot begin connections to sandboxes.
        let address = sandboxes[0].ip_on("gw0")?;
        w.wire.sh(&format!("ip route replace {address}/32 via 10.88.0.1"))?.ok()?;
        w.wire.sh(&format!("ping -n -c 1 -W 1 {address}"))?.fails()
    });
}
