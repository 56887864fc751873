//! Builds an overlay by hand, to compare with: VXLAN, bridge and veth, made with `ip` between two hosts without a
//! daemon.

use crate::overlay_end::OverlayEnd;
use anyhow::Result;
use swarm_tests::Host;

const VNI: u32 = 42;

/// The rule that every Docker engine adds. It makes the host track and translate all connections.
const MASQUERADE: &str = "POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE";

/// Gives hosts without an engine the cost per packet that Docker's masquerade rule has.
pub fn add_docker_rule(hosts: &[&Host]) -> Result<()> {
    hosts.iter().try_for_each(|host| host.sh(&format!("iptables -t nat -A {MASQUERADE}"))?.ok().map(drop))
}

pub fn remove_docker_rule(hosts: &[&Host]) -> Result<()> {
    hosts.iter().try_for_each(remove_from)
}

/// An empty table would still have its hooks. It stays if an engine has left rules in it.
fn remove_from(host: &&Host) -> Result<()> {
    let script = format!(
        "iptables -t nat -D {MASQUERADE} && {{ iptables -t nat -S | grep -qv '^-P' || nft delete table ip nat; }}"
    );
    host.sh(&script)?.ok().map(drop)
}

/// Returns the two ends, 10.99.0.1 and 10.99.0.2, each in its own namespace. `mtu` is the MTU of the overlay.
pub fn build<'h>(hosts: [&'h Host; 2], mtu: u32) -> Result<[OverlayEnd<'h>; 2]> {
    let [one, two] = hosts;
    one.sh(&script(1, mtu, one, two))?.ok()?;
    two.sh(&script(2, mtu, two, one))?.ok()?;
    let end_on = |host: &'h Host, end: u32| OverlayEnd {
        space: &host.space,
        netns: "/run/netns/end".to_owned(),
        ip: format!("10.99.0.{end}"),
    };
    Ok([end_on(one, 1), end_on(two, 2)])
}

/// The commands for end 1 or end 2 of the overlay.
fn script(end: u32, mtu: u32, here: &Host, there: &Host) -> String {
    let other = 3 - end;
    format!(
        "set -e
        for n in overlay end; do ip netns add $n; ip -n $n link set lo up; done
        ip link add vx type vxlan id {VNI} local {here} dstport 4789 nolearning
        ip link set vx netns overlay
        ip -n overlay link add br0 mtu {mtu} type bridge
        ip -n overlay link set br0 up
        ip -n overlay link set vx mtu {mtu} master br0 up
        ip -n overlay link add port mtu {mtu} type veth peer name eth0 mtu {mtu} address 02:63:00:00:00:0{end} netns end
        ip -n overlay link set port master br0 up
        ip -n end addr add 10.99.0.{end}/24 dev eth0
        ip -n end link set eth0 up
        ip netns exec overlay bridge fdb replace 02:63:00:00:00:0{other} dev vx dst {there} self master static
        ip -n end neigh replace 10.99.0.{other} lladdr 02:63:00:00:00:0{other} dev eth0 nud permanent",
        here = here.ip,
        there = there.ip
    )
}
