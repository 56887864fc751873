//! The DHCP and name server for a virtual machine.
//!
//! swarmd sets the addresses of a sandbox, and runs a name server inside it. It can do neither in a virtual machine,
//! which has only its tap. So a DHCP and name server answers on the tap, at the subnet's gateway address, which no
//! endpoint ever gets.
//!
//! DHCP is written by hand because it is a hundred lines for a single lease; existing crates would add a second DNS
//! library or a complete server.

mod dhcp;
mod frame;

pub(crate) use frame::checksum;

use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};
use frame::{ArpAddress, DatagramAddresses, DatagramEnd, Frame};
use ipnet::Ipv4Net;
use swarm_model::{MacAddr, mac_for_ip};

const DHCP_SERVER: u16 = 67;
const DNS: u16 = 53;

/// The configuration that a virtual machine gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    pub mac: MacAddr,
    pub address: Ipv4Net,
    /// The address of the DHCP and name server.
    pub server: Ipv4Addr,
    pub mtu: u32,
    pub hostname: alloc::string::String,
    /// Other subnets of the network, on the same link.
    pub on_link: Vec<Ipv4Net>,
}

/// The action to take for a frame from the virtual machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FrameAction {
    /// Send these frames to the machine.
    Reply(Vec<Vec<u8>>),
    /// Ask the name server. [`DnsQuery::reply`] puts its answer into frames for the machine.
    AskNameServer(DnsQuery),
}

/// A DNS query, with the addresses for the reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsQuery {
    pub message: Vec<u8>,
    addresses: DatagramAddresses,
}

impl DnsQuery {
    pub fn reply(&self, message: &[u8], lease: &Lease) -> Vec<Vec<u8>> {
        frame::datagram(&self.addresses, message, lease.mtu)
    }
}

/// Handles a frame from the machine. `None` if the frame is not meant for these servers.
pub fn answer_frame(bytes: &[u8], lease: &Lease) -> Option<FrameAction> {
    let own = mac_for_ip(lease.server.into());
    match frame::read(bytes)? {
        Frame::ArpRequest { target, sender } => {
            let is_for_server = target == lease.server && sender.ip == lease.address.addr();
            is_for_server.then(|| {
                FrameAction::Reply([frame::arp_reply(ArpAddress { mac: own, ip: target }, sender)].into())
            })
        }
        Frame::Datagram { addresses, payload } if addresses.to.socket.port() == DHCP_SERVER => {
            let (message, to) = dhcp::answer(payload, lease)?;
            let from = DatagramEnd { mac: own, socket: SocketAddrV4::new(lease.server, DHCP_SERVER) };
            let back = DatagramAddresses { from, to };
            Some(FrameAction::Reply(frame::datagram(&back, &message, lease.mtu)))
        }
        Frame::Datagram { addresses, payload } => {
            if addresses.to.socket != SocketAddrV4::new(lease.server, DNS) {
                return None;
            }
            let back =
                DatagramAddresses { from: DatagramEnd { mac: own, ..addresses.to }, to: addresses.from };
            Some(FrameAction::AskNameServer(DnsQuery { message: payload.into(), addresses: back }))
        }
    }
}
