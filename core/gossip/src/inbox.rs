//! Opens frames: checks who sent them and whether they are fresh.
//!
//! The checks are ordered by cost. A frame that fails a check is dropped and counted. It is neither answered nor
//! passed on.

use crate::frame::{Aead, Header, MAX_STREAM_FRAME, Number};
use crate::replay_window::ReplayWindow;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dropped {
    /// Too short, too long or of another version.
    BadFormat,
    /// The sender is not on the roster, or is this member itself.
    UnknownSender,
    /// Sealed with a key that this member does not have.
    UnknownKey,
    /// From an earlier boot of its sender, already accepted, or older than the replay window.
    Replayed,
    /// The boot number lies too far in the future.
    BootInFuture,
    /// Does not open with the key of the sender it names.
    NotAuthentic,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Opened {
    pub sender: Number,
    pub message: Vec<u8>,
}

/// Which frames of one sender were accepted under one key.
#[derive(Debug, Clone, Copy, Default)]
struct SenderFrames {
    /// The sender's current boot number. `window` covers the frames of this boot.
    boot: u32,
    /// The sender's boot numbers before `boot`, latest first; 0 for none.
    earlier: [u32; 3],
    window: ReplayWindow,
}

impl SenderFrames {
    fn with_new_boot(&self, boot: u32) -> Self {
        let [first, second, _] = self.earlier;
        Self { boot, earlier: [self.boot, first, second], window: ReplayWindow::default() }
    }

    /// Goes back to the last boot that is not after `latest`. It is no longer known which frames of that boot were accepted. So its
    /// window is closed, and only frames of a later boot are accepted.
    fn go_back(&mut self, latest: u32) {
        if self.boot > latest {
            let boot = self.earlier.into_iter().find(|boot| *boot <= latest).unwrap_or_default();
            *self = Self { boot, earlier: [0; 3], window: ReplayWindow::closed() };
        }
    }
}

/// The accepted frames of one sender, separately for each key. A node with an old key can seal frames in a member's
/// name. Such frames must not make the member's own frames look old once the member uses the next key.
type ByKey = BTreeMap<u8, SenderFrames>;

/// Remembers which frames of each sender were accepted.
#[derive(Debug)]
pub struct Inbox {
    me: Number,
    senders: BTreeMap<Number, ByKey>,
    latest_boot: u32,
}

impl Inbox {
    pub fn new(me: Number) -> Self {
        Self { me, senders: BTreeMap::new(), latest_boot: u32::MAX }
    }

    /// Sets the latest boot number that is plausible by now. Without this limit, a node that has a key could send one
    /// frame with a very high boot number in a member's name, and that member's own frames would be dropped forever.
    ///
    /// If this node's clock was ahead and goes back, boots that were accepted in the meantime are no longer plausible. Their senders begin
    /// again with lower numbers.
    pub fn set_latest_boot(&mut self, boot: u32) {
        if boot < self.latest_boot {
            for frames in self.senders.values_mut().flat_map(BTreeMap::values_mut) {
                frames.go_back(boot);
            }
        }
        self.latest_boot = boot;
    }

    /// Sets the members whose frames are accepted. Members that stay keep their replay windows.
    pub fn admit(&mut self, members: impl IntoIterator<Item = Number>) {
        let mut known = core::mem::take(&mut self.senders);
        for number in members {
            if number != self.me {
                self.senders.insert(number, known.remove(&number).unwrap_or_default());
            }
        }
    }

    /// # Errors
    /// The reason why the frame is dropped. An error changes nothing.
    pub fn open(&mut self, aead: &mut impl Aead, frame: &[u8]) -> Result<Opened, Dropped> {
        let (header, sealed) = self.check_header(aead, frame)?;
        let mut message = sealed.to_vec();
        aead.open(&header, &header.associated_data(self.me), &mut message).ok_or(Dropped::NotAuthentic)?;
        let by_key = self.senders.get_mut(&header.sender).ok_or(Dropped::UnknownSender)?;
        // When a sender begins to use a new key, forget its frames under keys that this member no longer has.
        if !by_key.contains_key(&header.key) {
            by_key.retain(|key, _| aead.knows(*key));
        }
        let frames = by_key.entry(header.key).or_default();
        if header.boot > frames.boot {
            *frames = frames.with_new_boot(header.boot);
        }
        frames.window.accept(header.counter);
        Ok(Opened { sender: header.sender, message })
    }

    /// All checks that need no cipher.
    fn check_header<'f>(&self, aead: &impl Aead, frame: &'f [u8]) -> Result<(Header, &'f [u8]), Dropped> {
        let (header, sealed) = Header::decode(frame).ok_or(Dropped::BadFormat)?;
        if frame.len() > MAX_STREAM_FRAME {
            return Err(Dropped::BadFormat);
        }
        let by_key = self.senders.get(&header.sender).ok_or(Dropped::UnknownSender)?;
        let frames = by_key.get(&header.key).copied().unwrap_or_default();
        // Counters begin at 1.
        let is_of_later_boot = header.boot > frames.boot && header.counter > 0;
        let is_new_in_this_boot = header.boot == frames.boot && frames.window.is_new(header.counter);
        let is_fresh = is_of_later_boot || is_new_in_this_boot;
        if !aead.knows(header.key) {
            Err(Dropped::UnknownKey)
        } else if !is_fresh {
            Err(Dropped::Replayed)
        } else if header.boot > self.latest_boot {
            Err(Dropped::BootInFuture)
        } else {
            Ok((header, sealed))
        }
    }
}
