//! The format of a gossip frame, and how a member's own frames are sealed. The ciphers are behind [`Aead`].
//!
//! ```text
//! version  key  sender  boot  counter │ sealed message  tag
//!    1      1     16     4      8     │                 16
//! ```
//!
//! Each frame is sealed with a key derived from one of the cluster's keys, the sender and its boot number. A node
//! never uses a boot number twice, so the counter alone serves as the nonce and no counter has to be kept on disk.
//! The next boot number is taken from the clock, if that is ahead of the number on disk. So a copied or restored
//! state directory does not lead to the same number again.
//!
//! The header and the receiver's number are authenticated too, so a frame captured on the way is useless at any other
//! member. A node that holds the cluster's keys could still seal a frame in another member's name. That is why gossip
//! is only advisory; managers act on what comes through sessions, which are authenticated by certificates.

use alloc::vec::Vec;
use swarm_model::NodeId;

pub const VERSION: u8 = 1;
pub const HEADER_BYTES: usize = 30;
pub const TAG_BYTES: usize = 16;
/// Every IPv6 path carries packets of 1280 bytes, 48 of which are the IPv6 and UDP headers.
pub const MAX_DATAGRAM: usize = 1232;
pub const MAX_MESSAGE: usize = MAX_DATAGRAM - HEADER_BYTES - TAG_BYTES;
/// Holds the states of 2,800 members.
pub const MAX_STREAM_FRAME: usize = 64 * 1024;

/// A node's ID as 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Number(pub [u8; 16]);

impl Number {
    /// `None` for an ID that was not made from 16 bytes.
    pub fn of(node: &NodeId) -> Option<Self> {
        node.to_bytes().map(Self)
    }

    pub fn node(self) -> NodeId {
        NodeId::from_random(self.0)
    }
}

/// The unencrypted beginning of a frame. Anyone can forge it. It is authenticated only when the frame is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The last byte of the key's generation. That is enough to tell the keys apart: at most three are in use.
    pub key: u8,
    pub sender: Number,
    /// The run in which the sender's daemon started. Unlike the run in its messages, this number does not rise when
    /// the sender learns that it was declared dead.
    pub boot: u32,
    pub counter: u64,
}

impl Header {
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let fields =
            [&[VERSION, self.key][..], &self.sender.0, &self.boot.to_be_bytes(), &self.counter.to_be_bytes()];
        bytes.iter_mut().zip(fields.into_iter().flatten()).for_each(|(byte, field)| *byte = *field);
        bytes
    }

    /// Splits a frame into its header and the sealed rest. `None` if it is not a frame of this version.
    pub fn decode(frame: &[u8]) -> Option<(Self, &[u8])> {
        let (&[version, key], rest) = frame.split_first_chunk()?;
        let (sender, rest) = rest.split_first_chunk()?;
        let (boot, rest) = rest.split_first_chunk()?;
        let (counter, sealed) = rest.split_first_chunk()?;
        let (boot, counter) = (u32::from_be_bytes(*boot), u64::from_be_bytes(*counter));
        let header = Self { key, sender: Number(*sender), boot, counter };
        (version == VERSION && sealed.len() >= TAG_BYTES).then_some((header, sealed))
    }

    /// Four zero bytes, then the counter.
    pub fn nonce(&self) -> [u8; 12] {
        let mut nonce = [0; 12];
        nonce.iter_mut().skip(4).zip(self.counter.to_be_bytes()).for_each(|(target, byte)| *target = byte);
        nonce
    }

    /// The AEAD's associated data: the header and the receiver. The receiver is authenticated, but not sent.
    pub fn associated_data(&self, receiver: Number) -> Vec<u8> {
        [&self.encode()[..], &receiver.0].concat()
    }
}

/// The cluster's gossip keys, and the cipher.
pub trait Aead {
    /// The key to seal with; `None` while there is none.
    fn newest(&self) -> Option<u8>;
    fn knows(&self, key: u8) -> bool;
    /// Encrypts `message` in place and appends the tag. `None` if the key is unknown.
    fn seal(&mut self, header: &Header, associated: &[u8], message: &mut Vec<u8>) -> Option<()>;
    /// Decrypts `sealed` in place and removes the tag. `None` if the key is unknown, or if the frame was not sealed
    /// with it.
    fn open(&mut self, header: &Header, associated: &[u8], sealed: &mut Vec<u8>) -> Option<()>;
}

/// Seals the frames that this node sends, and counts them. There must be only one `Outbox` for each boot number: a
/// second one would use the same counters, and so the same nonces, again.
#[derive(Debug)]
pub struct Outbox {
    me: Number,
    boot: u32,
    counter: u64,
}

impl Outbox {
    pub fn new(me: Number, boot: u32) -> Self {
        Self { me, boot, counter: 0 }
    }

    /// `None` while there is no key, and after 2^64 frames.
    pub fn seal(&mut self, aead: &mut impl Aead, receiver: Number, message: &[u8]) -> Option<Vec<u8>> {
        let counter = self.counter.checked_add(1)?;
        let header = Header { key: aead.newest()?, sender: self.me, boot: self.boot, counter };
        self.counter = counter;
        let mut sealed = message.to_vec();
        aead.seal(&header, &header.associated_data(receiver), &mut sealed)?;
        Some([&header.encode()[..], &sealed].concat())
    }
}
