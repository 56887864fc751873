//! Notices when others have heard of a later run of this node, as happens when a copy of its files is started. They
//! then ignore this member until it begins a still later run.

use super::Gossip;
use crate::effect::Effect;
use crate::foca_codec::MemberId;
use crate::foca_output::FocaOutput;
use crate::message::{Kind, Message};
use crate::roster_view::ME;
use alloc::vec::Vec;

impl Gossip {
    /// Reports a later run of this member that others have heard of. Only datagrams count. They are sent to the
    /// address that the managers list for this node, so a copy at another address gets none, and does not begin a
    /// later run in its turn.
    pub(super) fn report_later_run(&mut self, message: &Message) {
        let own_run = self.foca.identity().run;
        let own_updates =
            message.updates.iter().filter(|update| self.roster.slot(&update.member.number) == Some(ME));
        let run_declared_dead = match message.kind {
            Kind::TurnUndead(run) => Some(run),
            _ => None,
        };
        let reported_runs = own_updates.map(|update| update.member.run).chain(run_declared_dead);
        let latest = reported_runs.filter(|run| *run > own_run && self.is_plausible_run(*run)).max();
        self.effects.extend(latest.map(|run| Effect::LaterRun { run }));
    }

    /// Begins a new run, which must be later than any that others have heard of.
    pub fn begin_run(&mut self, now: u64, run: u32) -> Vec<Effect> {
        self.advance_clock(now);
        let mut output = FocaOutput::default();
        // This fails if the member is in that run already.
        let _ = self.foca.change_identity(MemberId { slot: ME, run }, &mut output);
        // foca now considers itself disconnected. Without this call it would probe nobody until a message arrives.
        let _ = self.foca.apply_many(core::iter::empty(), false, &mut output);
        self.reset_incarnation();
        self.apply_foca_output(output)
    }

    /// Each run counts its incarnations from 0.
    pub(super) fn reset_incarnation(&mut self) {
        self.incarnation = 0;
        self.first_uncounted_incarnation = 0;
    }
}
