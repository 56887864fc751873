//! The whole state as one value with a format version. Encoding, encryption and storage are up to the caller.

use crate::State;
use crate::tables::Tables;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Deserializer, Serialize, de};

/// Version of the snapshot format. Raise it only if older versions would misread a new snapshot, not for a field that they can
/// ignore.
pub const FORMAT: u32 = 1;

/// Cheap to make, because only pointers are copied. A snapshot can be encoded on another thread while the state changes.
///
/// `format` comes first, so a reader sees it before anything it might not understand. Encode as a map with field names
/// (`rmp_serde::to_vec_named`), so that older readers ignore new fields.
#[derive(Clone, Serialize, Deserialize)]
pub struct Snapshot {
    #[serde(deserialize_with = "supported")]
    format: u32,
    tables: Tables,
}

// Never print the tables: they contain the CA's key.
impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").field("format", &self.format).finish_non_exhaustive()
    }
}

fn supported<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    match u32::deserialize(deserializer)? {
        FORMAT => Ok(FORMAT),
        found => Err(de::Error::custom(format_args!(
            "the snapshot has format {found}, but this version only reads format {FORMAT}; run the version that wrote it"
        ))),
    }
}

/// The snapshot can be read, but its content is contradictory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the snapshot is inconsistent ({}) and must not be used; restore another one, or join the cluster again",
    .problems.join("; ")
)]
pub struct SnapshotError {
    pub problems: Vec<String>,
}

impl State {
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { format: FORMAT, tables: self.tables.clone() }
    }

    /// Builds the indices and checks every invariant before the state is used.
    pub fn from_snapshot(snapshot: Snapshot) -> Result<Self, SnapshotError> {
        let state = Self::from_tables(snapshot.tables);
        state.check_tables().map_err(|problems| SnapshotError { problems })?;
        Ok(state)
    }
}
