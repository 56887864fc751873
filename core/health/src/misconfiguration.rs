//! Settings that lose packets although no firewall drops them, each with the command that fixes it.
//!
//! The worker looks for them only after packets were lost. So a strange setting that does no harm is never reported.

use crate::commands::{loosen_reverse_path, remove_neighbour};
use alloc::format;
use alloc::string::String;
use core::net::IpAddr;
use swarm_model::MacAddr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Misconfiguration {
    pub kind: MisconfigurationKind,
    /// The setting's effect on packets, as a clause. The caller names the host or sandbox.
    pub text: String,
    /// The command that fixes it, on the host or inside the sandbox that has the setting.
    pub command: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MisconfigurationKind {
    /// A routing rule or a route of the sending host refuses the packets.
    Refusal,
    /// The sending host has a wrong MAC for the other host or the router to it.
    NextHop,
    /// The receiving host drops the packets, because its route back leads through another interface.
    ReversePath,
    /// The sending sandbox has a wrong MAC for the other endpoint.
    Neighbour,
}

impl Misconfiguration {
    /// `what`: the rule or route. `command` deletes it.
    pub fn refusal(what: &str, command: String) -> Self {
        Self { kind: MisconfigurationKind::Refusal, text: format!("{what} rejects the packets"), command }
    }

    /// `macs`: the entry's MAC, and the right MAC.
    pub fn next_hop(ip: IpAddr, interface: &str, macs: (MacAddr, MacAddr)) -> Self {
        Self { kind: MisconfigurationKind::NextHop, ..Self::neighbour(ip, interface, macs) }
    }

    /// Like [`Misconfiguration::next_hop`], inside a sandbox.
    pub fn neighbour(ip: IpAddr, interface: &str, (mac, right): (MacAddr, MacAddr)) -> Self {
        Self {
            kind: MisconfigurationKind::Neighbour,
            text: format!("a neighbor entry sends the packets to the MAC {mac}, but {ip} has {right}"),
            command: remove_neighbour(ip, interface),
        }
    }

    /// `back`: the interface through which the route to the sender leads.
    pub fn reverse_path(interface: &str, back: &str, sender: IpAddr) -> Self {
        Self {
            kind: MisconfigurationKind::ReversePath,
            text: format!(
                "rp_filter drops the packets at {interface}, because the route back to {sender} goes through {back}"
            ),
            // The kernel uses the larger one of this and the setting for all interfaces.
            command: loosen_reverse_path(interface),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_fix_exactly_the_setting() {
        let macs = (MacAddr([2, 0, 0, 0, 0, 0x99]), MacAddr([2, 0, 0, 0, 0, 4]));
        let entry = Misconfiguration::next_hop([10, 77, 0, 4].into(), "eth0", macs);
        assert_eq!(entry.command, "ip neigh del 10.77.0.4 dev eth0");
        assert!(entry.text.contains("02:00:00:00:00:99, but 10.77.0.4 has 02:00:00:00:00:04"), "{entry:?}");
        let six = Misconfiguration::neighbour("fd00::4".parse().unwrap(), "eth0", macs);
        assert_eq!(six.command, "ip -6 neigh del fd00::4 dev eth0");
        let command =
            |interface| Misconfiguration::reverse_path(interface, "eth1", [10, 77, 0, 1].into()).command;
        assert_eq!(
            command("eth0"),
            "sysctl -w net.ipv4.conf.eth0.rp_filter=2 >/etc/sysctl.d/zz-net.ipv4.conf.eth0.rp_filter.conf"
        );
        assert!(command("eth0.5").starts_with("sysctl -w net/ipv4/conf/eth0.5/rp_filter=2 >"));
    }
}
