//! Backups: everything a cluster needs to start again, in one file encrypted with a passphrase. May import no other
//! module.
//!
//! The manager encrypts the backup, not `swarmctl`, because the root CA's key may leave the manager only in encrypted
//! form. The file begins with a checksummed header that also proves the passphrase, so a wrong passphrase, a damaged
//! file and a newer version are three different errors. The contents are encrypted in pieces. The authentication tag of
//! each piece also covers the header, which has the length of the contents, so a missing piece is noticed.

mod bundle;
mod contents;
mod header;
mod passphrase;
mod seal;
#[cfg(test)]
mod tests;

pub use bundle::Bundle;
pub use contents::{Contents, summary};
pub use header::BackupError;
pub use passphrase::Passphrase;
pub use seal::{Cost, Sealer, open, size};
