//! What a member asks its caller to do, and what it reports about other members.

use crate::frame::Number;
use alloc::vec::Vec;
use core::net::SocketAddr;

/// This member's opinion of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No suspicion is known.
    Alive,
    Suspect,
    Down,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Seal `message` for `to` and send it as a datagram.
    Send {
        to: Number,
        addr: SocketAddr,
        message: Vec<u8>,
    },
    /// Open a stream to `with`. Both members send a digest of what they know, and then everything if the digests
    /// differ.
    Exchange {
        with: Number,
        addr: SocketAddr,
    },
    Verdict {
        of: Number,
        verdict: Verdict,
    },
    /// The message sent next is a probe of `of`.
    Probe {
        of: Number,
    },
    /// `of` answered the probe directly.
    Answer {
        of: Number,
    },
    /// This member has heard of `of` for the first time, other than from the roster. Until then `of` counts as alive
    /// without evidence.
    FirstNews {
        of: Number,
    },
    /// `of` has restarted since this member last heard of it, or this member hears of `of` for the first time.
    Started {
        of: Number,
    },
    /// A message came from `of` itself. `asks`: it is a probe out of turn, as from [`crate::Gossip::ask`]. `answers`:
    /// it is the response to such a probe.
    Heard {
        of: Number,
        asks: bool,
        answers: bool,
    },
    /// `of` answered a probe out of turn through another member. So it runs, even if its own messages do not arrive.
    Relayed {
        of: Number,
    },
    /// A heartbeat of `of` is overdue. Either `of` has failed, or the path from it has.
    Overdue {
        of: Number,
    },
    /// `of` answered neither this member's probe nor those of the members that this one asked for help. This stays
    /// true until an [`Effect::Verdict`] says that `of` is alive.
    Unanswered {
        of: Number,
    },
    /// Others have heard of a later run of this member than its current one. Either a copy of its files was started,
    /// or another member lies. The others ignore this member until it begins a run later than `run`.
    LaterRun {
        run: u32,
    },
}
