//! The members of the cluster, as the managers list them.
//!
//! Inside the crate a member is identified by its slot, a small number. foca keeps many copies of that, and a slot
//! takes a tenth of the space of an ID and an address. Members simulated in one process share one roster, so the
//! roster does not say which member is "this" one.

use crate::frame::Number;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::SocketAddr;

pub(crate) type Slot = u32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RosterEntry {
    pub number: Number,
    pub addr: SocketAddr,
}

/// A slot is never reused. Otherwise foca could send an update about a member that has left as one about the member that got its
/// slot.
#[derive(Debug, Default, Clone)]
pub struct Roster {
    slots: Vec<Option<RosterEntry>>,
    by_number: BTreeMap<Number, Slot>,
}

impl Roster {
    /// Returns the roster that lists exactly `members`. A member that was listed before keeps its slot.
    #[must_use]
    pub fn with_members(&self, members: &[(Number, SocketAddr)]) -> Self {
        let mut next = self.clone();
        let wanted: BTreeSet<Number> = members.iter().map(|(number, _)| *number).collect();
        let gone: Vec<Slot> =
            self.numbers().filter(|(number, _)| !wanted.contains(number)).map(|(_, slot)| slot).collect();
        gone.into_iter().for_each(|slot| next.remove(slot));
        members.iter().for_each(|(number, addr)| next.put(RosterEntry { number: *number, addr: *addr }));
        next
    }

    pub(crate) fn slot(&self, number: &Number) -> Option<Slot> {
        self.by_number.get(number).copied()
    }

    pub(crate) fn member(&self, slot: Slot) -> Option<&RosterEntry> {
        self.slots.get(usize::try_from(slot).ok()?)?.as_ref()
    }

    /// Ordered by node number, which is the same order on every node.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = (Number, Slot)> {
        self.by_number.iter().map(|(number, slot)| (*number, *slot))
    }

    pub fn member_count(&self) -> usize {
        self.by_number.len()
    }

    /// The number of slots given out so far, including those of members that have left.
    pub(crate) fn slot_count(&self) -> usize {
        self.slots.len()
    }

    fn put(&mut self, member: RosterEntry) {
        if let Some(slot) = self.slot(&member.number) {
            if let Some(entry) = self.entry_mut(slot) {
                *entry = Some(member);
            }
        } else if let Ok(new_slot) = Slot::try_from(self.slots.len()) {
            self.slots.push(Some(member));
            self.by_number.insert(member.number, new_slot);
        }
    }

    fn entry_mut(&mut self, slot: Slot) -> Option<&mut Option<RosterEntry>> {
        self.slots.get_mut(usize::try_from(slot).ok()?)
    }

    fn remove(&mut self, slot: Slot) {
        if let Some(member) = self.entry_mut(slot).and_then(Option::take) {
            self.by_number.remove(&member.number);
        }
    }
}
