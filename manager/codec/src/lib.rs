//! Encodes the log entries, snapshots and backups of managers as MessagePack with field names.
//!
//! Unknown fields are skipped, so an older release can read what a newer one has written. An unknown command is an
//! error, because skipping it would make the replicated states differ. So a command newer than the cluster's feature
//! level must not be proposed.

mod backup;
mod message_pack;

pub use backup::{BackupHeader, decode_backup_header, decode_backup_state, encode_backup};
pub use message_pack::{CodecError, decode, encode};

use swarm_state::{Command, Entry, Reply, Snapshot};

/// Implemented for the types that several crates encode, so that the code for them is compiled only once, in this
/// crate.
pub trait Encoded: Sized {
    /// # Errors
    /// The value cannot be encoded.
    fn encode(&self) -> Result<Vec<u8>, CodecError>;

    /// # Errors
    /// The bytes are not a value of this type, or only a newer release can read it.
    fn decode(bytes: &[u8]) -> Result<Self, CodecError>;
}

macro_rules! encoded {
    ($($type:ty: $what:literal),*) => {
        $(impl Encoded for $type {
            fn encode(&self) -> Result<Vec<u8>, CodecError> {
                encode($what, self)
            }

            fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
                decode($what, bytes)
            }
        })*
    };
}

encoded!(Entry: "a change", Command: "a change", Reply: "a reply", Snapshot: "a snapshot");
