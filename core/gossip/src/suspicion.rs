//! The suspected members, who accuses them, and the accusations waiting to be sent.

use crate::frame::Number;
use crate::message::Accusation;
use crate::roster::Slot;
use crate::timer::TimerKey;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

/// The maximum number of accusations that wait to be sent. This is enough for about 300 suspects, each with as many accusers as can
/// shorten its timeout.
const MAX_QUEUED: usize = 1024;

/// A suspect in one run and incarnation.
#[derive(Debug, Default)]
pub(crate) struct Suspect {
    pub run: u32,
    pub incarnation: u16,
    /// Members that probed the suspect and got no response. This member may be among them.
    pub accusers: BTreeSet<Slot>,
    /// When this member's own probe of the suspect failed.
    pub since: Option<u64>,
    /// The timer after which this member declares the suspect dead. It starts at `since`.
    pub timer: Option<TimerKey>,
}

#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    pub by_slot: BTreeMap<Slot, Suspect>,
    /// Accusations to send, and how many more times to send each.
    queue: Vec<(Accusation, u8)>,
}

impl Suspicions {
    /// Records a suspect, unless it is recorded already. Returns the record of another run or incarnation that this
    /// replaces.
    pub(crate) fn record(&mut self, slot: Slot, run: u32, incarnation: u16) -> Option<Suspect> {
        let is_same = |suspect: &Suspect| suspect.run == run && suspect.incarnation == incarnation;
        if self.by_slot.get(&slot).is_some_and(is_same) {
            return None;
        }
        self.by_slot.insert(slot, Suspect { run, incarnation, ..Suspect::default() })
    }

    /// Queues an accusation to be sent `times` times. If the queue is full, the accusation that was sent most often
    /// is dropped.
    pub(crate) fn queue_accusation(&mut self, accusation: Accusation, times: u8) {
        self.queue.retain(|(queued, _)| *queued != accusation);
        if self.queue.len() >= MAX_QUEUED {
            self.sort_queue();
            self.queue.pop();
        }
        self.queue.push((accusation, times));
    }

    fn sort_queue(&mut self) {
        self.queue.sort_by_key(|(_, sends_left)| core::cmp::Reverse(*sends_left));
    }

    /// Takes up to `limit` accusations for one message. Those sent least often come first.
    pub(crate) fn take_accusations(&mut self, limit: usize) -> Vec<Accusation> {
        self.sort_queue();
        let mut taken = Vec::new();
        for (accusation, sends_left) in self.queue.iter_mut().take(limit) {
            *sends_left = sends_left.saturating_sub(1);
            taken.push(*accusation);
        }
        self.queue.retain(|(_, sends_left)| *sends_left > 0);
        taken
    }

    pub(crate) fn drop_accusations_of(&mut self, target: Number) {
        self.queue.retain(|(accusation, _)| accusation.target.number != target);
    }
}
