//! Turns foca's packets into the messages that are sent to other members.

use super::Gossip;
use super::health::Probe;
use crate::effect::Effect;
use crate::foca_codec;
use crate::frame::MAX_MESSAGE;
use crate::message::{
    ACCUSATION_BYTES, Kind, MAX_FIXED_BYTES, MemberRun, Message, SwimState, UPDATE_BYTES, Update,
};
use crate::roster::{RosterEntry, Slot};
use alloc::vec::Vec;
use foca::Message as FocaMessage;

impl Gossip {
    /// Translates a packet that foca produced into a [`Message`] and sends it.
    ///
    /// foca identifies the receiver by its roster slot; messages and effects identify it by its node number.
    pub(super) fn send_foca_packet(&mut self, packet: &[u8]) {
        let Ok((header, members)) = foca_codec::decode_packet(packet) else { return };
        let slot = header.dst.slot;
        let Some(to) = self.roster.member(slot).copied() else { return };
        let Some(kind) = self.roster.wire_kind(&header.message, &header.dst) else { return };

        self.incarnation = header.src_incarnation;
        if let FocaMessage::Ping(probe_number) = header.message {
            self.probe = Some(Probe { slot, number: probe_number, answered: false });
            self.effects.push(Effect::Probe { of: to.number });
        }

        let mut updates: Vec<Update> =
            members.iter().filter_map(|member| self.roster.wire_update(member)).collect();
        let mentions_receiver = updates.iter().any(|update| update.member.number == to.number);
        if matches!(kind, Kind::Ping(_)) && !mentions_receiver {
            updates.extend(self.suspicion_notice(slot, &to));
        }

        // Accusations fill the space that the updates leave.
        let free_bytes = MAX_MESSAGE.saturating_sub(MAX_FIXED_BYTES + UPDATE_BYTES * updates.len());
        let accusations = self.suspicions.take_accusations(free_bytes / ACCUSATION_BYTES);
        let message =
            Message { kind, run: header.src.run, incarnation: header.src_incarnation, updates, accusations };
        self.effects.push(Effect::Send { to: to.number, addr: to.addr, message: message.encode() });
    }

    /// The update that tells a probed member that it is suspected, so that it can refute that. `None` if it is not suspected.
    fn suspicion_notice(&self, slot: Slot, to: &RosterEntry) -> Option<Update> {
        if self.settings.is_plain_swim() {
            return None;
        }
        let suspect = self.suspicions.by_slot.get(&slot)?;
        let member = MemberRun { number: to.number, run: suspect.run };
        Some(Update { member, incarnation: suspect.incarnation, state: SwimState::Suspect })
    }
}
