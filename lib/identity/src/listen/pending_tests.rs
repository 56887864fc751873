//! Tests which connection is ended when a new one needs a slot.

use super::{Cap, PendingConnection, PendingConnections};
use proptest::prelude::*;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

fn host(number: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, number])
}

fn ended_slots(handshakes: &[PendingConnection<IpAddr>]) -> Vec<usize> {
    let ended = handshakes.iter().enumerate().filter(|(_, slot)| slot.ended.is_cancelled());
    ended.map(|(at, _)| at).collect()
}

fn from(slots: &Arc<PendingConnections<IpAddr>>, hosts: &[u8]) -> Vec<PendingConnection<IpAddr>> {
    hosts.iter().map(|number| slots.enter(host(*number))).collect()
}

#[test]
fn oldest_handshake_of_a_full_address_is_ended() {
    let slots = PendingConnections::new(Cap { total: 9, per_address: 2 });
    let handshakes = from(&slots, &[1, 2, 1, 1, 1]);
    assert_eq!(ended_slots(&handshakes), [0, 2]);
    assert_eq!(slots.count(), 3);
}

#[test]
fn flood_from_other_addresses_does_not_end_a_lone_handshake() {
    let slots = PendingConnections::new(Cap { total: 8, per_address: 4 });
    let honest = slots.enter(host(9));
    let flood = from(&slots, &[1, 2, 3].repeat(20));
    assert!(!honest.ended.is_cancelled());
    assert_eq!((slots.count(), flood.len() - ended_slots(&flood).len()), (8, 7));
    drop((flood, honest));
    assert_eq!(slots.count(), 0);
}

/// Otherwise unauthenticated clients could end the connections of callers who are being served.
#[test]
fn spared_connections_are_not_ended_for_a_newer_one() {
    let slots = PendingConnections::new(Cap { total: 4, per_address: 2 });
    let (busy, silent) = (from(&slots, &[1, 1, 2]), slots.enter(host(2)));
    busy.iter().for_each(|slot| slot.spare(true));
    assert!(slots.try_enter(host(1)).is_none());
    let newer = slots.try_enter(host(2)).unwrap();
    assert!(silent.ended.is_cancelled());
    newer.spare(true);
    assert!(slots.try_enter(host(3)).is_none());
    assert!(ended_slots(&busy).is_empty());
    busy[0].spare(false);
    slots.try_enter(host(1)).unwrap();
    assert_eq!(ended_slots(&busy), [0]);
}

/// Thousands of nodes connect at once, each from its own address or all from one.
#[test]
fn handshakes_that_wait_for_their_turn_are_completed() {
    for hosts in [[1, 2, 3, 4], [1; 4]] {
        let slots = PendingConnections::new(Cap { total: 4, per_address: 4 });
        let waiting = from(&slots, &hosts);
        waiting.iter().for_each(|slot| slot.spare(true));
        let silent = slots.enter(host(1));
        assert_eq!(ended_slots(&waiting), [3], "the newest is ended");
        let _next = slots.enter(host(1));
        assert!(silent.ended.is_cancelled(), "one that only waits for its caller goes first");
        assert_eq!(ended_slots(&waiting), [3]);
    }
}

proptest! {
    #[test]
    fn slots_never_exceed_the_caps_and_are_all_freed(
        came in prop::collection::vec((0u8..12, any::<bool>()), 0..200), total in 1usize..9, per_address in 1usize..5,
    ) {
        let slots = PendingConnections::new(Cap { total, per_address });
        let mut handshakes = Vec::new();
        for (number, leaves) in came {
            if leaves && !handshakes.is_empty() {
                drop(handshakes.swap_remove(usize::from(number) % handshakes.len()));
            }
            let slot = slots.enter(host(number));
            prop_assert!(!slot.ended.is_cancelled());
            handshakes.push(slot);
            let mut held: HashMap<IpAddr, usize> = HashMap::new();
            for slot in handshakes.iter().filter(|slot| !slot.ended.is_cancelled()) {
                *held.entry(slot.group).or_default() += 1;
            }
            prop_assert_eq!(held.values().sum::<usize>(), slots.count());
            prop_assert!(slots.count() <= total && held.values().all(|held| *held <= per_address));
        }
        drop(handshakes);
        prop_assert!(slots.slots.lock().by_group.is_empty());
    }
}
