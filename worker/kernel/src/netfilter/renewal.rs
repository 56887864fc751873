//! Keeps an element of an nftables set from expiring.

use super::filter::{ElementChange, transaction};
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{NFT_DEL_SETELEM, NFT_FAMILY_IPV4, NFT_NEW_SETELEM};
use std::net::Ipv4Addr;

/// An address in a set with a timeout. Dropping this may block for some milliseconds.
pub struct ExpiringElement {
    /// Stays open, because closing it after a renewal waits for an RCU grace period.
    socket: NetlinkSocket,
    table: &'static str,
    set: &'static str,
    address: Ipv4Addr,
}

impl ExpiringElement {
    /// An element in the calling thread's namespace. It can be renewed from any thread.
    pub fn open(table: &'static str, set: &'static str, address: Ipv4Addr) -> Result<Self, KernelError> {
        Ok(Self { socket: NetlinkSocket::filter()?, table, set, address })
    }

    /// Restarts the timeout, whether it has expired or not. The kernel has no operation for that, so one transaction adds, deletes and adds
    /// the element.
    pub fn renew(&mut self) -> Result<(), KernelError> {
        let (table, set, key) = (self.table, self.set, self.address.octets());
        let change = |kind| ElementChange {
            kind,
            family: NFT_FAMILY_IPV4,
            table,
            set,
            key: key.to_vec(),
            value: None,
        };
        let (batch, ack_index) =
            transaction(&[NFT_NEW_SETELEM, NFT_DEL_SETELEM, NFT_NEW_SETELEM].map(change));
        let first_failure = self.socket.transact(batch, ack_index)?.into_iter().next();
        first_failure.map_or(Ok(()), |failure| Err(failure.into_error("renew an nftables element")))
    }
}
