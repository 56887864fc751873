//! The order of messages in a push-pull exchange over a stream.
//!
//! The member that opened the stream sends a digest of what it knows, and the other answers with its own. If they
//! differ, the first sends all it knows, then the second does.

use crate::effect::Effect;
use crate::frame::{HEADER_BYTES, MAX_STREAM_FRAME, Number, TAG_BYTES};
use crate::message::{Digest, Kind, MAX_FIXED_BYTES, Malformed, Message, UPDATE_BYTES};
use alloc::vec::Vec;

/// The maximum number of member updates that fit into one message.
pub(crate) const MAX_UPDATES: usize =
    (MAX_STREAM_FRAME - HEADER_BYTES - TAG_BYTES - MAX_FIXED_BYTES) / UPDATE_BYTES;
/// The maximum number of messages in which one side may send all it knows. They have space for about 50,000 members.
const MAX_MESSAGES: u32 = 18;

/// The effects of a message that came over a stream, and the response to it.
#[derive(Debug)]
pub struct StreamReply {
    pub effects: Vec<Effect>,
    /// To be sealed and sent on the stream, in this order.
    pub messages: Vec<Vec<u8>>,
    /// The state for the next message. `None`: no more messages are expected; close the stream once `messages` are
    /// sent.
    pub next: Option<Exchange>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchange {
    with: Number,
    own_digest: Digest,
    is_initiator: bool,
    awaited: Awaited,
    /// How many `AllKnown` messages have arrived so far.
    messages: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Digest,
    AllKnown,
    Nothing,
}

/// What this side sends next, apart from its digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ToSend {
    Nothing,
    /// All that this member knows of all members.
    AllKnown,
}

impl Exchange {
    pub(crate) fn initiator(with: Number, own_digest: Digest) -> Self {
        Self { with, own_digest, is_initiator: true, awaited: Awaited::Digest, messages: 0 }
    }

    pub(crate) fn responder(with: Number, own_digest: Digest) -> Self {
        Self { is_initiator: false, ..Self::initiator(with, own_digest) }
    }

    pub(crate) fn own_digest(&self) -> Digest {
        self.own_digest
    }

    pub(crate) fn is_over(&self) -> bool {
        self.awaited == Awaited::Nothing
    }

    /// Advances the exchange by one message of the other side, and returns what this side sends in response.
    ///
    /// # Errors
    /// If the message is not the one expected next, or comes from another member than the ones before.
    pub(crate) fn accept(&mut self, from: Number, message: &Message) -> Result<ToSend, Malformed> {
        // Accusations travel only in datagrams.
        if from != self.with || !message.accusations.is_empty() {
            return Err(Malformed);
        }
        match (&message.kind, self.awaited) {
            (Kind::Digest(peer_digest), Awaited::Digest) if message.updates.is_empty() => {
                let digests_match = *peer_digest == self.own_digest;
                self.awaited = if digests_match { Awaited::Nothing } else { Awaited::AllKnown };
                Ok(if self.is_initiator && !digests_match { ToSend::AllKnown } else { ToSend::Nothing })
            }
            (Kind::AllKnown, Awaited::AllKnown) if self.messages < MAX_MESSAGES => {
                self.messages += 1;
                // A full message means that another one follows.
                if message.updates.len() >= MAX_UPDATES {
                    return Ok(ToSend::Nothing);
                }
                self.awaited = Awaited::Nothing;
                // The initiator has already sent all it knows, after the digests. Now it is the responder's turn.
                Ok(if self.is_initiator { ToSend::Nothing } else { ToSend::AllKnown })
            }
            _ => Err(Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const A: Number = Number([1; 16]);
    const B: Number = Number([2; 16]);

    fn digest(hash: u64) -> Digest {
        Digest { members: 2, hash }
    }

    fn message(kind: Kind) -> Message {
        Message { kind, run: 1, incarnation: 0, updates: vec![], accusations: vec![] }
    }

    #[test]
    fn equal_digests_end_the_exchange() {
        let (mut initiator, mut responder) =
            (Exchange::initiator(B, digest(1)), Exchange::responder(A, digest(1)));
        assert_eq!(responder.accept(A, &message(Kind::Digest(digest(1)))), Ok(ToSend::Nothing));
        assert_eq!(initiator.accept(B, &message(Kind::Digest(digest(1)))), Ok(ToSend::Nothing));
        assert!(initiator.is_over() && responder.is_over());
        assert_eq!(
            initiator.accept(B, &message(Kind::AllKnown)),
            Err(Malformed),
            "no message is expected any more"
        );
    }

    #[test]
    fn on_different_digests_the_initiator_sends_all_first() {
        let (mut initiator, mut responder) =
            (Exchange::initiator(B, digest(1)), Exchange::responder(A, digest(2)));
        assert_eq!(responder.accept(A, &message(Kind::Digest(digest(1)))), Ok(ToSend::Nothing));
        assert_eq!(initiator.accept(B, &message(Kind::Digest(digest(2)))), Ok(ToSend::AllKnown));
        assert_eq!(responder.accept(A, &message(Kind::AllKnown)), Ok(ToSend::AllKnown));
        assert_eq!(initiator.accept(B, &message(Kind::AllKnown)), Ok(ToSend::Nothing));
        assert!(initiator.is_over() && responder.is_over());
    }

    #[test]
    fn unexpected_message_is_refused() {
        let fresh = || Exchange::responder(A, digest(2));
        assert_eq!(
            fresh().accept(B, &message(Kind::Digest(digest(1)))),
            Err(Malformed),
            "a message from another member is refused"
        );
        assert_eq!(
            fresh().accept(A, &message(Kind::AllKnown)),
            Err(Malformed),
            "`AllKnown` is refused before the digest"
        );
        assert_eq!(
            fresh().accept(A, &message(Kind::Gossip)),
            Err(Malformed),
            "a message that belongs in a datagram is refused"
        );
    }

    #[test]
    fn endless_exchange_is_rejected() {
        let mut endless = Exchange::responder(A, digest(2));
        endless.accept(A, &message(Kind::Digest(digest(1)))).unwrap();
        let full = crate::Update {
            member: crate::MemberRun { number: A, run: 1 },
            incarnation: 0,
            state: crate::SwimState::Alive,
        };
        let whole = Message { updates: vec![full; MAX_UPDATES], ..message(Kind::AllKnown) };
        let taken = (0..100).take_while(|_| endless.accept(A, &whole).is_ok()).count();
        assert_eq!(taken, MAX_MESSAGES as usize);
        assert!(whole.encode().len() + HEADER_BYTES + TAG_BYTES <= MAX_STREAM_FRAME);
    }
}
