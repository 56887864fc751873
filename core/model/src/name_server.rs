//! How containers of Podman and other runtimes find swarmd's name server. The plugin and the daemon must agree on this.

use core::net::Ipv4Addr;

/// The name server in every sandbox, as in Docker.
pub const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Under this domain the name server answers the names of all networks of a sandbox, and nothing else.
///
/// A plugin cannot set `ndots:0`, so a container's resolver tries its search list before a short name. Podman puts the
/// plugin's domain before the host's.
pub const SEARCH_DOMAIN: &str = "swarmd.internal";

/// The first word of the owner of a sandbox that was attached through netavark. The second word is the container's ID.
pub const NETAVARK_OWNER: &str = "netavark";

/// The address of the name server that a runtime is given together with this interface.
///
/// When Podman disconnects a network, it deletes that network's name server from `resolv.conf`. So each further
/// interface `ethN` gets an address of its own, 127.0.11.N. All addresses give the same answers.
pub fn name_server_for(ifname: &str) -> Ipv4Addr {
    match ifname.strip_prefix("eth").and_then(|number| number.parse().ok()) {
        None | Some(0) => NAME_SERVER,
        Some(number) => Ipv4Addr::new(127, 0, 11, number),
    }
}

#[cfg(test)]
#[test]
fn further_interfaces_have_name_servers_of_their_own() {
    let servers = ["eth0", "net1", "eth1", "eth63"].map(|ifname| name_server_for(ifname).octets());
    assert_eq!(servers, [[127, 0, 0, 11], [127, 0, 0, 11], [127, 0, 11, 1], [127, 0, 11, 63]]);
}
