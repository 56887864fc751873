//! Stores the addresses that managers announce, in addition to those on record. Does no I/O. `keep_only` drops the
//! addresses of nodes that are not managers on record, so their number is bounded.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use swarm_model::NodeId;

/// All addresses of a manager are dialed at once. The announced one is dropped if it loses that race this many times in a row.
const MAX_LOSSES_IN_A_ROW: u32 = 8;
/// A manager that does not respond for this time is not just restarting.
const WRONG_ADDRESS_AFTER: Duration = Duration::from_secs(5);
/// Managers call each other every two seconds. A manager that has not called for this time may be down.
const CALL_VALID_FOR: Duration = Duration::from_secs(10);

/// The address that a manager announced itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdvertisedAddress {
    pub addr: SocketAddr,
    /// How often the manager has changed its address, by its own count. The address with the greater number is the
    /// newer one.
    pub moves: u64,
}

#[derive(Debug, Default)]
pub struct AddressBook {
    announced: BTreeMap<NodeId, Announced>,
    /// Addresses reported by others. They count only once the manager itself has responded there.
    hints: BTreeMap<NodeId, SocketAddr>,
    /// Managers that do not respond at any of their addresses.
    unanswered: BTreeMap<NodeId, Unanswered>,
}

#[derive(Debug, Clone, Copy)]
struct Unanswered {
    since: Instant,
    /// When the manager last called this one. `None` if it has not called since it stopped responding.
    called: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Announced {
    address: AdvertisedAddress,
    /// The number of consecutive connections on which another address responded first.
    losses_in_a_row: u32,
}

impl AddressBook {
    /// Stores an address that the manager itself announced. An older one is ignored. True: the address has
    /// changed.
    pub fn set(&mut self, node: NodeId, address: AdvertisedAddress) -> bool {
        let known = self.advertised(node);
        if known.is_some_and(|known| address.moves < known.moves) {
            return false;
        }
        self.announced.insert(node, Announced { address, losses_in_a_row: 0 });
        self.hints.remove(&node);
        known.is_none_or(|known| known.addr != address.addr)
    }

    /// Stores an address that another manager reported, unless the manager itself has announced the same or a newer one. True: the
    /// hint is new.
    pub fn add_hint(&mut self, node: NodeId, address: AdvertisedAddress) -> bool {
        if let Some(known) = self.advertised(node)
            && (address.addr == known.addr || address.moves < known.moves)
        {
            return false;
        }
        let previous_hint = self.hints.insert(node, address.addr);
        previous_hint != Some(address.addr)
    }

    /// Whether `set` would store another address or another number of moves.
    pub fn would_change(&self, node: NodeId, address: AdvertisedAddress) -> bool {
        let Some(known) = self.advertised(node) else { return true };
        address.moves >= known.moves && address != known
    }

    /// The address that the manager itself announced last.
    pub fn advertised(&self, node: NodeId) -> Option<AdvertisedAddress> {
        self.announced.get(&node).map(|entry| entry.address)
    }

    /// All addresses to try at once, because either the record or the book may be outdated.
    pub fn candidates(&self, node: NodeId, recorded: SocketAddr) -> Vec<SocketAddr> {
        let announced = self.advertised(node).map(|address| address.addr);
        let mut all = Vec::new();
        for addr in [announced, Some(recorded), self.hints.get(&node).copied()].into_iter().flatten() {
            if !all.contains(&addr) {
                all.push(addr);
            }
        }
        all
    }

    /// Notes that a connection to this manager begins. Until one succeeds, the manager counts as not responding.
    pub fn note_dial(&mut self, node: NodeId, now: Instant) {
        self.unanswered.entry(node).or_insert(Unanswered { since: now, called: None });
    }

    /// Notes that the manager has called this one, so it runs somewhere.
    pub fn note_call(&mut self, node: NodeId, now: Instant) {
        if let Some(unanswered) = self.unanswered.get_mut(&node) {
            unanswered.called = Some(now);
        }
    }

    /// Whether a manager runs but does not respond at its addresses.
    pub fn has_wrong_address(&self, node: NodeId, now: Instant) -> bool {
        let age = |at: Instant| now.saturating_duration_since(at);
        self.unanswered.get(&node).is_some_and(|unanswered| {
            age(unanswered.since) >= WRONG_ADDRESS_AFTER
                && unanswered.called.is_some_and(|at| age(at) < CALL_VALID_FOR)
        })
    }

    /// Notes that the manager responded at this address first. An announced address is dropped if other addresses
    /// respond first `MAX_LOSSES_IN_A_ROW` times in a row.
    pub fn note_answer(&mut self, node: NodeId, at: SocketAddr) {
        self.unanswered.remove(&node);
        let Some(entry) = self.announced.get_mut(&node) else { return };
        entry.losses_in_a_row = if entry.address.addr == at { 0 } else { entry.losses_in_a_row + 1 };
        if entry.losses_in_a_row >= MAX_LOSSES_IN_A_ROW {
            self.announced.remove(&node);
        }
    }

    /// Drops the addresses of nodes that are no longer managers.
    pub fn keep_only(&mut self, is_manager: impl Fn(&NodeId) -> bool) {
        self.announced.retain(|node, _| is_manager(node));
        self.hints.retain(|node, _| is_manager(node));
        self.unanswered.retain(|node, _| is_manager(node));
    }

    pub fn all(&self) -> Vec<(NodeId, AdvertisedAddress)> {
        self.announced.iter().map(|(node, entry)| (*node, entry.address)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn node(n: u8) -> NodeId {
        NodeId::from_random([n; 16])
    }

    fn at(n: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, n], 2377))
    }

    fn address(n: u8, moves: u64) -> AdvertisedAddress {
        AdvertisedAddress { addr: at(n), moves }
    }

    #[test]
    fn announced_address_is_tried_before_the_recorded_one() {
        let mut book = AddressBook::default();
        assert_eq!(book.candidates(node(1), at(1)), [at(1)]);
        assert!(book.set(node(1), address(7, 1)));
        assert!(!book.set(node(1), address(7, 1)));
        assert_eq!(book.candidates(node(1), at(1)), [at(7), at(1)]);
        assert_eq!(book.candidates(node(1), at(7)), [at(7)]);
        assert_eq!(book.candidates(node(2), at(2)), [at(2)]);
    }

    #[test]
    fn address_reported_by_others_is_tried_but_never_trusted() {
        let mut book = AddressBook::default();
        assert!(book.set(node(1), address(7, 1)));
        let most = address(9, u64::MAX);
        assert!(
            book.add_hint(node(1), most)
                && !book.add_hint(node(1), most)
                && !book.add_hint(node(1), address(8, 0))
        );
        assert_eq!(book.candidates(node(1), at(1)), [at(7), at(1), at(9)]);
        assert_eq!(
            (book.advertised(node(1)), book.all()),
            (Some(address(7, 1)), vec![(node(1), address(7, 1))])
        );
        // The manager's own announcement replaces what others reported, even if its `moves` is lower.
        assert!(book.set(node(1), address(9, 2)));
        assert_eq!(book.candidates(node(1), at(9)), [at(9)]);
        assert!(!book.add_hint(node(1), most), "the manager has announced this address itself");
        book.add_hint(node(2), address(2, 0));
        book.keep_only(|_| false);
        assert_eq!(book.candidates(node(2), at(1)), [at(1)]);
    }

    #[test]
    fn announced_address_that_never_answers_first_is_dropped() {
        let mut book = AddressBook::default();
        book.set(node(1), address(7, 1));
        (1..MAX_LOSSES_IN_A_ROW).for_each(|_| book.note_answer(node(1), at(1)));
        book.note_answer(node(1), at(7));
        (1..MAX_LOSSES_IN_A_ROW).for_each(|_| book.note_answer(node(1), at(1)));
        assert_eq!(book.advertised(node(1)), Some(address(7, 1)));
        book.note_answer(node(1), at(1));
        assert_eq!(book.advertised(node(1)), None);
        book.set(node(2), address(2, 0));
        book.keep_only(|id| *id != node(2));
        assert_eq!(book.all(), []);
    }

    #[test]
    fn manager_that_calls_but_does_not_respond_has_a_wrong_address() {
        let (mut book, start) = (AddressBook::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        book.note_dial(node(1), start);
        book.note_dial(node(2), start);
        book.note_call(node(1), after(4));
        book.note_call(node(3), after(4));
        let wrong = |book: &AddressBook, at| {
            let is_wrong = |n: &u8| book.has_wrong_address(node(*n), after(at));
            [1, 2, 3].into_iter().filter(is_wrong).collect::<Vec<u8>>()
        };
        assert_eq!(wrong(&book, 4), [0u8; 0], "manager 1 may just be restarting");
        assert_eq!(
            wrong(&book, 5),
            [1],
            "manager 2 has not called, and manager 3 has never failed to answer"
        );
        assert_eq!(wrong(&book, 14), [0u8; 0], "manager 1 has stopped calling, so it may be down");
        book.note_call(node(1), after(14));
        book.note_answer(node(1), at(1));
        assert_eq!(wrong(&book, 15), [0u8; 0]);
    }

    proptest! {
        /// The newest move wins, in whatever order the addresses arrive.
        #[test]
        fn newest_address_wins_in_any_order(mut announced in prop::collection::vec((0u8..9, 0u64..9), 1..20)) {
            // A manager announces one address for each count of its moves.
            announced.sort_unstable();
            announced.dedup_by_key(|(_, moves)| *moves);
            let latest = announced.iter().max_by_key(|(_, moves)| *moves).copied();
            let mut by_moves: std::collections::BTreeMap<u64, u8> = Default::default();
            announced.iter().for_each(|(n, moves)| { by_moves.insert(*moves, *n); });
            let mut book = AddressBook::default();
            for (n, moves) in announced.iter().rev().chain(&announced) {
                if by_moves[moves] == *n { book.set(node(1), address(*n, *moves)); }
            }
            let (_, moves) = latest.unwrap();
            prop_assert_eq!(book.advertised(node(1)), Some(address(by_moves[&moves], moves)));
        }
    }
}
