//! Determines which managers to try, and in which order.

use swarm_model::{ManagerPeer, NodeId};

/// All known managers, each once: first the one on this node, then those of the assignment, then the seeds. The order of those in the
/// assignment starts at a different position on each node, so that workers spread over managers.
pub(crate) fn candidates(
    node: NodeId,
    own: Option<&str>,
    assigned: &[ManagerPeer],
    seeds: &[String],
) -> Vec<String> {
    let mut peers: Vec<String> = assigned.iter().map(|peer| peer.addr.to_string()).collect();
    peers.sort();
    if !peers.is_empty() {
        let hash_of_id =
            node.as_str().bytes().fold(0usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        let first = hash_of_id % peers.len();
        peers.rotate_left(first);
    }
    let mut all: Vec<String> = Vec::new();
    for addr in own.map(str::to_owned).into_iter().chain(peers).chain(seeds.iter().cloned()) {
        if !all.contains(&addr) {
            all.push(addr);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::Id;

    fn peer(n: u8) -> ManagerPeer {
        ManagerPeer { node: Id::from_random([n; 16]), addr: format!("192.0.2.{n}:2377").parse().unwrap() }
    }

    #[test]
    fn own_manager_is_first_and_no_address_comes_twice() {
        let seeds = ["192.0.2.2:2377".to_owned(), "manager.example:2377".to_owned()];
        let all = candidates(
            Id::from_random([9; 16]),
            Some("192.0.2.3:2377"),
            &[peer(1), peer(2), peer(3)],
            &seeds,
        );
        assert_eq!(all.len(), 4);
        assert_eq!(all.first().map(String::as_str), Some("192.0.2.3:2377"));
        assert_eq!(all.last().map(String::as_str), Some("manager.example:2377"));
    }

    #[test]
    fn nodes_start_with_different_managers() {
        let first =
            |n: u8| candidates(Id::from_random([n; 16]), None, &[peer(1), peer(2), peer(3)], &[]).remove(0);
        let firsts: std::collections::BTreeSet<String> = (0..30).map(first).collect();
        assert_eq!(firsts.len(), 3);
        assert_eq!(candidates(Id::from_random([1; 16]), None, &[], &[]), Vec::<String>::new());
    }
}
