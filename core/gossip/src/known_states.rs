//! A copy of what foca knows of each member, indexed by slot.
//!
//! foca searches its whole member list for each update, and most updates that arrive are already known. A
//! look-up in this copy shows at once whether there is anything new. The copy must order updates exactly as foca does; a
//! debug build compares the two at every tick.

use crate::foca_codec::{MemberId, UNKNOWN_RUN};
use crate::roster::Slot;
use alloc::vec::Vec;
use foca::{Member, State};

/// foca's knowledge of one member. The default is a member that is known only from the roster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct KnownState {
    pub run: u32,
    pub incarnation: u16,
    suspect: bool,
    down: bool,
}

impl KnownState {
    fn from_foca(member: &Member<MemberId>) -> Self {
        Self {
            run: member.id().run,
            incarnation: member.incarnation(),
            suspect: member.state() == State::Suspect,
            down: member.state() == State::Down,
        }
    }

    /// True while the member is known only from the roster.
    pub(crate) fn is_unheard(&self) -> bool {
        self.run == UNKNOWN_RUN
    }

    /// True if foca's state of the member is the same. The incarnation of a dead member does not count: see
    /// `fingerprint`.
    pub(crate) fn matches(&self, member: &Member<MemberId>) -> bool {
        let known = Self::from_foca(member);
        let both_down_in_same_run = self.run == known.run && self.down && known.down;
        *self == known || both_down_in_same_run
    }

    /// A later run wins. Within a run, "down" is final. Otherwise the higher incarnation wins, and in the same
    /// incarnation "suspect" wins over "alive".
    fn supersedes(&self, other: &Self) -> bool {
        if self.run != other.run {
            self.run > other.run
        } else if other.down {
            false
        } else if self.down {
            true
        } else {
            (self.incarnation, self.suspect) > (other.incarnation, other.suspect)
        }
    }

    pub(crate) fn state(&self) -> State {
        if self.down {
            State::Down
        } else if self.suspect {
            State::Suspect
        } else {
            State::Alive
        }
    }

    /// A number for comparing what two members know. It leaves out a dead member's incarnation, because two members
    /// may have learned of the death with different incarnations.
    pub(crate) fn fingerprint(&self) -> u64 {
        let (incarnation, state): (u16, u64) = match self.state() {
            State::Alive => (self.incarnation, 0),
            State::Suspect => (self.incarnation, 1),
            State::Down => (0, 2),
        };
        (u64::from(self.run) << 32) | (u64::from(incarnation) << 8) | state
    }
}

#[derive(Debug, Default)]
pub(crate) struct KnownStates(Vec<KnownState>);

impl KnownStates {
    /// Adds slots about which nothing is known, up to this number.
    pub(crate) fn grow(&mut self, slots: usize) {
        if slots > self.0.len() {
            self.0.resize(slots, KnownState::default());
        }
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<KnownState> {
        self.0.get(usize::try_from(slot).ok()?).copied()
    }

    /// True if foca does not know this yet.
    pub(crate) fn is_newer(&self, member: &Member<MemberId>) -> bool {
        self.get(member.id().slot).is_some_and(|known| KnownState::from_foca(member).supersedes(&known))
    }

    /// Updates the copy with an update that foca also gets, or already has.
    pub(crate) fn record(&mut self, member: &Member<MemberId>) {
        let update = KnownState::from_foca(member);
        let Ok(index) = usize::try_from(member.id().slot) else { return };
        if let Some(known) = self.0.get_mut(index)
            && update.supersedes(known)
        {
            *known = update;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order of SWIM (section 4.2), extended by runs: anything of a later run wins over anything of an earlier
    /// one.
    #[test]
    fn later_update_supersedes_earlier_one() {
        let known = |run, incarnation, state| {
            KnownState::from_foca(&Member::new(MemberId { slot: 0, run }, incarnation, state))
        };
        let rising = [
            known(0, 0, State::Alive),
            known(1, 0, State::Alive),
            known(1, 0, State::Suspect),
            known(1, 1, State::Alive),
            known(1, 1, State::Suspect),
            known(1, 0, State::Down),
            known(2, 0, State::Alive),
        ];
        for (at, later) in rising.iter().enumerate() {
            assert!(rising.iter().take(at).all(|earlier| later.supersedes(earlier)), "{later:?}");
            assert!(rising.iter().skip(at).all(|other| !later.supersedes(other)), "{later:?}");
        }
        let (early, late) = (known(1, 0, State::Down), known(1, 9, State::Down));
        assert!(!early.supersedes(&late) && !late.supersedes(&early));
        assert_eq!(
            early.fingerprint(),
            late.fingerprint(),
            "the incarnation of a dead member must not count"
        );
    }
}
