//! Writes changed addresses of managers into Raft's membership. The record of nodes is then updated from there.

use super::AddressBook;
use crate::peers::{Leader, Peers, leader};
use std::net::SocketAddr;
use swarm_raft::{Member, Status};

/// On the leader, records the new addresses of members in Raft. The leader's own address is recorded only once another
/// manager has connected to it.
///
/// Returns false if an address is left to record: another manager leads, or another change of members was in progress.
pub async fn update_raft_addresses(peers: &Peers, own_is_confirmed: bool) -> bool {
    let own = own_is_confirmed.then(|| peers.addresses.own().addr);
    let changed = || changed_addresses(&peers.raft.status(), own, &peers.links.book());
    if leader(&peers.raft.status()) == Leader::Here
        && let Ok(_turn) = peers.membership_lock.try_lock()
    {
        for (id, member) in changed() {
            match peers.raft.update_member(id, member.clone()).await {
                Ok(()) => tracing::info!(raft_id = id, %member, "a manager has a new address"),
                Err(e) => {
                    tracing::warn!(raft_id = id, %member, reason = %e, "could not record a manager's new address yet")
                }
            }
        }
    }
    changed().is_empty()
}

/// The members whose address in Raft differs from the announced one.
fn changed_addresses(status: &Status, own: Option<SocketAddr>, book: &AddressBook) -> Vec<(u64, Member)> {
    let members = status.voters.iter().chain(&status.learners);
    let changed = members.filter_map(|(id, member)| {
        let current_addr = match *id == status.id {
            true => own?,
            false => book.advertised(member.node.parse().ok()?)?.addr,
        };
        (current_addr != member.addr).then(|| (*id, Member { addr: current_addr, ..member.clone() }))
    });
    changed.collect()
}

#[cfg(test)]
mod tests {
    use super::super::AdvertisedAddress;
    use super::*;
    use crate::testing::{node_id, status};

    fn at(n: u8) -> SocketAddr {
        SocketAddr::from(([198, 51, 100, n], 2377))
    }

    #[test]
    fn only_changed_addresses_are_updated_and_ids_stay() {
        let status = status(&[1, 2, 3]);
        let mut book = AddressBook::default();
        assert_eq!(changed_addresses(&status, None, &book), []);
        let same = status.voters[&3].addr;
        book.set(node_id(3), AdvertisedAddress { addr: same, moves: 4 });
        book.set(node_id(2), AdvertisedAddress { addr: at(2), moves: 1 });
        let found = changed_addresses(&status, Some(at(1)), &book);
        let expected = [(1, at(1)), (2, at(2))];
        assert_eq!(found.iter().map(|(id, m)| (*id, m.addr)).collect::<Vec<_>>(), expected);
        assert!(found.iter().all(|(id, m)| m.node == status.voters[id].node));
        // Addresses of nodes that are not members are ignored.
        book.set(node_id(9), AdvertisedAddress { addr: at(9), moves: 1 });
        assert_eq!(changed_addresses(&status, None, &book).len(), 1);
    }
}
