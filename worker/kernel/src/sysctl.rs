//! Reads and writes settings below /proc/sys/net, in the calling thread's namespace.

use super::KernelError;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use swarm_overlay::GATEWAY_BRIDGE;

/// Limits of the neighbor table. Above `gc_thresh3` the kernel refuses new entries; between `gc_thresh1` and `gc_thresh3` it may collect
/// them early. All namespaces of a host share one table, and only the initial one can change its limits. Our own entries are permanent and
/// do not count, but those that sandboxes learn do.
const NEIGHBOUR_LIMITS: [(&str, &str); 3] =
    [("gc_thresh1", "8192"), ("gc_thresh2", "32768"), ("gc_thresh3", "65536")];

/// These settings pass bridged packets to the IP firewall, as soon as the module br_netfilter is loaded. An overlay's namespace has no IP
/// firewall: there the settings would only cost time, and drop bridged packets that IP routing would not accept.
const BRIDGE_NETFILTER: [&str; 3] =
    ["bridge-nf-call-iptables", "bridge-nf-call-ip6tables", "bridge-nf-call-arptables"];

/// Keeps bridged packets away from the IP firewall. Without br_netfilter there is nothing to turn off.
pub fn disable_bridge_netfilter() {
    for name in BRIDGE_NETFILTER {
        let path = format!("/proc/sys/net/bridge/{name}");
        if Path::new(&path).exists()
            && let Err(error) = fs::write(&path, "0")
        {
            tracing::warn!(path, %error, "cannot disable IP firewall filtering of bridged packets");
        }
    }
}

/// True if bridged packets are passed to the IP firewall.
pub fn has_bridge_netfilter() -> bool {
    let is_on = |name: &&str| {
        fs::read_to_string(format!("/proc/sys/net/bridge/{name}")).is_ok_and(|text| text.trim() != "0")
    };
    BRIDGE_NETFILTER.iter().any(is_on)
}

/// The name under which /proc keeps the settings of all interfaces.
const ALL: &str = "all";

/// True if packets that arrive on this interface are forwarded, or if there is no such interface.
fn is_forwarding(ifname: &str) -> bool {
    let path = format!("/proc/sys/net/ipv4/conf/{ifname}/forwarding");
    fs::read_to_string(path).map_or(true, |text| text.trim() != "0")
}

/// True if packets from the gateway bridge are forwarded, or if that cannot be read.
pub fn is_gateway_forwarding() -> bool {
    is_forwarding(GATEWAY_BRIDGE)
}

/// Changes whether packets that arrive on this interface are forwarded. Skips an interface that is gone.
pub fn set_forwarding(ifname: &str, value: u32) -> Result<(), KernelError> {
    let path = format!("/proc/sys/net/ipv4/conf/{ifname}/forwarding");
    match fs::write(&path, value.to_string()) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(KernelError::io(format!("write {value} to {path}"), e))
        }
        _ => Ok(()),
    }
}

/// Enables forwarding on every interface. Only for namespaces in which all interfaces are ours.
pub fn enable_forwarding_on_all() -> Result<(), KernelError> {
    set_ipv4("ip_forward", true)?;
    for entry in fs::read_dir("/proc/sys/net/ipv4/conf").into_iter().flatten().flatten() {
        if let Some(ifname) = entry.file_name().to_str().filter(|name| *name != "default") {
            set_ipv4(&format!("conf/{ifname}/forwarding"), true)?;
        }
    }
    Ok(())
}

/// Returns those of the given interfaces on which forwarding is off although the gateway bridge forwards. Packets that
/// arrive there do not reach the bridge.
pub fn interfaces_not_forwarding(outs: &BTreeSet<String>) -> Vec<&String> {
    let bridge = Path::new("/proc/sys/net/ipv4/conf").join(GATEWAY_BRIDGE);
    if !bridge.exists() || !is_gateway_forwarding() {
        return Vec::new();
    }
    outs.iter().filter(|out| !is_forwarding(out)).collect()
}

/// True if reverse path filtering is strict: the interface drops an IPv4 packet if the route back to its
/// sender leads through another interface. The kernel uses the larger of the interface's `rp_filter` and that
/// of `all`: 0 is off, 1 is strict, and 2 accepts any route back.
pub fn is_reverse_path_strict(ifname: &str) -> bool {
    let value = |name: &str| {
        let text = fs::read_to_string(format!("/proc/sys/net/ipv4/conf/{name}/rp_filter"));
        text.ok().and_then(|text| text.trim().parse::<u8>().ok()).unwrap_or_default()
    };
    value(ALL).max(value(ifname)) == 1
}

/// Lets the interface accept packets from every address that has any route. Does nothing unless filtering is strict.
pub fn loosen_reverse_path(ifname: &str) -> Result<(), KernelError> {
    if !is_reverse_path_strict(ifname) {
        return Ok(());
    }
    let path = format!("/proc/sys/net/ipv4/conf/{ifname}/rp_filter");
    fs::write(&path, "2").map_err(|e| KernelError::io(format!("write 2 to {path}"), e))
}

/// How many packets this namespace has dropped by reverse path filtering.
pub fn reverse_path_drops() -> u64 {
    let table = fs::read_to_string("/proc/thread-self/net/netstat").unwrap_or_default();
    let lines: Vec<&str> = table.lines().collect();
    // The file has pairs of lines: the names of counters, then their values.
    let count = |pair: &[&str]| {
        let [names, values] = pair else { return None };
        let at = names.split(' ').position(|name| name == "IPReversePathFilter")?;
        values.split(' ').nth(at)?.parse().ok()
    };
    lines.chunks(2).find_map(count).unwrap_or_default()
}

/// True if the kernel begins each TCP connection with small segments to find out the path's MTU (`tcp_mtu_probing` = 2).
pub fn is_probing_mtu() -> bool {
    fs::read_to_string("/proc/sys/net/ipv4/tcp_mtu_probing").is_ok_and(|text| text.trim() == "2")
}

/// The switches that close an interface without addresses and routes to IP: `rp_filter` drops every IPv4 packet that arrives there.
fn closing_switches(ifname: &str) -> [String; 2] {
    [format!("ipv4/conf/{ifname}/rp_filter"), format!("ipv6/conf/{ifname}/disable_ipv6")]
}

pub fn close_to_ip(ifname: &str) -> Result<(), KernelError> {
    closing_switches(ifname).iter().try_for_each(|name| set_switch(name, true))
}

/// True if the settings of [`close_to_ip`] are still in place. For `rp_filter`, strict (1) and loose (2) both count.
pub fn is_closed_to_ip(ifname: &str) -> bool {
    // A switch that cannot be read counts as on: a host without IPv6 has no `disable_ipv6`.
    let is_on = |name: &String| {
        fs::read_to_string(Path::new("/proc/sys/net").join(name)).map_or(true, |text| text.trim() != "0")
    };
    closing_switches(ifname).iter().all(is_on)
}

/// Sets a switch below /proc/sys/net/ipv4 if it differs. A switch of an interface that does not exist (yet, or anymore) is skipped.
pub fn set_ipv4(name: &str, on: bool) -> Result<(), KernelError> {
    set_switch(&format!("ipv4/{name}"), on)
}

fn set_switch(name: &str, on: bool) -> Result<(), KernelError> {
    let path = format!("/proc/sys/net/{name}");
    let wanted = if on { "1" } else { "0" };
    match fs::read_to_string(&path) {
        Ok(held) if held.trim() == wanted => return Ok(()),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Ok(_) | Err(_) => {}
    }
    fs::write(&path, wanted).map_err(|e| KernelError::io(format!("write {wanted} to {path}"), e))
}

/// Raises the neighbor table's limits where they are lower. They stay as they are where this namespace cannot see or write them.
pub fn raise_neighbour_limits() {
    for family in ["ipv4", "ipv6"] {
        for (name, least) in NEIGHBOUR_LIMITS {
            let path = format!("/proc/sys/net/{family}/neigh/default/{name}");
            let Ok(current) = fs::read_to_string(&path) else { continue };
            if current.trim().parse::<u64>().ok() < least.parse::<u64>().ok() {
                match fs::write(&path, least) {
                    Ok(()) => tracing::info!(path, least, "raised a neighbor table limit"),
                    Err(error) => {
                        tracing::warn!(path, least, %error, "could not raise a neighbor table limit")
                    }
                }
            }
        }
    }
}

#[cfg(test)]
#[test]
fn forwarding_is_enabled_on_existing_interfaces() {
    use crate::netlink::messages;
    use crate::netlink::socket::NetlinkSocket;
    use crate::netlink::wire::Messages;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ns");
    let ns = swarm_netns::NetNs::create(&path).unwrap();
    let forwarding = ns.run(|| {
        set_ipv4("ip_forward", true).unwrap();
        set_ipv4("conf/default/forwarding", false).unwrap();
        let mut batch = Messages::default();
        let bridge = swarm_overlay::Bridge::of_network(1500);
        messages::add_bridge(&mut batch, "new0", &bridge);
        NetlinkSocket::route().unwrap().run(batch).unwrap();
        let before = is_forwarding("new0");
        enable_forwarding_on_all().unwrap();
        (before, is_forwarding("new0"))
    });
    swarm_netns::remove(&path).unwrap();
    assert_eq!(forwarding.unwrap(), (false, true));
}
