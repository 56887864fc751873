//! Checks what a node says about itself: its hostname and its addresses. Other nodes print the name and send to the
//! addresses.

use std::net::IpAddr;
use swarm_model::{Node, NodeId, NodeState, check_host_name};

/// The name and addresses that a node claims for itself. `addr` and `data_path_addr` never have an IPv4 address in its IPv6 form
/// (`::ffff:…`).
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    pub node: NodeId,
    pub hostname: &'a str,
    pub addr: IpAddr,
    pub data_path_addr: IpAddr,
    /// A NAT gateway translates `data_path_addr` to another address of the node.
    pub is_translated: bool,
    /// The source address of the node's connection. This manager sees that address itself and need not trust the
    /// node.
    pub from: IpAddr,
}

impl Claim<'_> {
    /// Checks all claims. Values that are on record already are not checked again. `before`: the node's record, if
    /// it has one.
    ///
    /// # Errors
    /// A sentence that names the wrong value and the reason.
    pub fn check<'n>(
        &self,
        before: Option<&Node>,
        nodes: impl Iterator<Item = &'n Node>,
    ) -> Result<(), String> {
        if before.is_none_or(|node| node.hostname != self.hostname) {
            check_host_name(self.hostname).map_err(|e| e.to_string())?;
        }
        if before.is_none_or(|node| node.addr != self.addr) {
            self.check_usable("address", self.addr)?;
        }
        if before.is_none_or(|node| node.data_path_addr != self.data_path_addr) {
            self.check_usable("data-path address", self.data_path_addr)?;
            let others: Vec<&Node> = nodes.filter(|node| node.id != self.node && is_member(node)).collect();
            self.check_family(&others)?;
            self.check_owner(&others)?;
        }
        Ok(())
    }

    fn check_usable(&self, what: &str, ip: IpAddr) -> Result<(), String> {
        let kind = match ip {
            _ if ip.is_unspecified() => "unspecified",
            _ if ip.is_multicast() => "multicast",
            IpAddr::V4(v4) if v4.is_broadcast() => "broadcast",
            IpAddr::V4(v4) if v4.is_link_local() => "link-local",
            IpAddr::V6(v6) if v6.is_unicast_link_local() => "link-local",
            // Loopback is usable only by a node on this manager's own host.
            _ if ip.is_loopback() && !self.from.to_canonical().is_loopback() => "loopback",
            _ => return Ok(()),
        };
        Err(format!("{what} {ip} is {kind}, which other nodes cannot send to; use an address of the host"))
    }

    /// Rejects an address family that no other node uses. A node sends VXLAN from one address, so it would reach none
    /// of them.
    fn check_family(&self, others: &[&Node]) -> Result<(), String> {
        let other_addrs: Vec<IpAddr> =
            others.iter().map(|node| node.data_path_addr).filter(|ip| !ip.is_loopback()).collect();
        let Some(&first) = other_addrs.first() else { return Ok(()) };
        if other_addrs.iter().any(|ip| ip.is_ipv4() == self.data_path_addr.is_ipv4()) {
            return Ok(());
        }
        Err(format!(
            "data-path address {} is {}, but the nodes of this cluster use {} (such as {first}); choose an {} address with `--data-path-addr`",
            self.data_path_addr,
            family(self.data_path_addr),
            family(first),
            family(first),
        ))
    }

    /// Rejects an address that belongs to another node that is Ready, because packets would go to that node. If the
    /// connection itself comes from the address, the claiming node has it now, so the claim is accepted. That does not
    /// hold behind a NAT gateway, where the connections of several hosts come from the same address.
    fn check_owner(&self, others: &[&Node]) -> Result<(), String> {
        let ip = self.data_path_addr;
        let claimant_has_address = ip == self.from.to_canonical() && !self.is_translated;
        if claimant_has_address || ip.is_loopback() {
            return Ok(());
        }
        match others.iter().find(|node| node.data_path_addr == ip && node.status.state == NodeState::Ready) {
            None => Ok(()),
            Some(owner) if self.is_translated => Err(format!(
                "data-path address {ip} belongs to node {} ({}), which is Ready; behind a NAT gateway, each node needs its own external address",
                owner.id, owner.hostname
            )),
            Some(owner) => Err(format!(
                "data-path address {ip} belongs to node {} ({}), which is Ready; choose another with `--data-path-addr`",
                owner.id, owner.hostname
            )),
        }
    }
}

fn is_member(node: &Node) -> bool {
    node.status.state != NodeState::Disconnected
}

fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "IPv4" } else { "IPv6" }
}

#[cfg(test)]
#[path = "claims_tests.rs"]
mod tests;
