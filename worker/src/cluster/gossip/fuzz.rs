//! Fuzz target: any bytes as a frame from the network, and as the message of a frame that a member has sealed.

use super::{GossipKey, KeyRing};
use swarm_gossip::frame::{HEADER_BYTES, Header};
use swarm_gossip::{Dropped, Inbox, Message, Number, Outbox};
use zeroize::Zeroizing;

const MEMBER: Number = Number([1; 16]);
const ME: Number = Number([2; 16]);

fn ring_of(secret: u8) -> KeyRing {
    let key = |generation| GossipKey { generation, secret: Zeroizing::new([secret ^ generation as u8; 32]) };
    KeyRing::new((1..=3).map(key).collect())
}

fn ring() -> KeyRing {
    ring_of(0)
}

/// Keys with which this target never seals a frame. With the keys of `sealed`, the fuzzer could learn valid frames, because it watches
/// comparisons.
fn untouched() -> KeyRing {
    ring_of(0x40)
}

/// # Panics
/// If bytes that nobody has sealed can be opened, if a sealed message is changed by opening it or can be opened twice, or if a message that
/// was read differs when it is written.
pub fn gossip_frame(bytes: &[u8]) {
    let mut inbox = Inbox::new(ME);
    inbox.admit([MEMBER]);
    assert!(inbox.open(&mut untouched(), bytes).is_err(), "a frame was opened that nobody has sealed");
    if let Some((header, _)) = Header::decode(bytes) {
        assert!(
            bytes.starts_with(&header.encode()),
            "the header differs after it was read and written again"
        );
    }
    // Use the first bytes to damage a real frame, and all bytes as the message of a misbehaving member.
    sealed(&mut inbox, bytes);
    if let Ok(message) = Message::decode(bytes) {
        assert_eq!(message.encode(), bytes, "the message differs after it was read and written again");
    }
}

fn sealed(inbox: &mut Inbox, bytes: &[u8]) {
    let (mut ring, mut outbox) = (ring(), Outbox::new(MEMBER, 1));
    let message = bytes.get(..bytes.len().min(1024)).unwrap_or_default();
    let Some(frame) = outbox.seal(&mut ring, ME, message) else { return };
    let mut damaged = frame.clone();
    for (byte, change) in damaged.iter_mut().zip(bytes.iter().take(HEADER_BYTES)) {
        *byte ^= change;
    }
    if damaged != frame {
        assert!(inbox.open(&mut ring, &damaged).is_err(), "a damaged frame was opened");
    }
    let opened = inbox.open(&mut ring, &frame);
    assert!(
        opened.is_ok_and(|opened| opened.sender == MEMBER && opened.message == message),
        "not what was sealed"
    );
    assert_eq!(inbox.open(&mut ring, &frame), Err(Dropped::Replayed), "a frame was opened twice");
}
