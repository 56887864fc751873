//! Encodes and decodes what a backup contains: the replicated state with the root CA's key, and when and by which
//! release it was made.

use super::header::{BackupError, damaged};
use swarm_codec::{BackupHeader, CodecError, decode_backup_header, decode_backup_state, encode_backup};
use swarm_model::FEATURE_LEVEL;
use swarm_proto::v1::BackupSummary;
use swarm_state::{FORMAT, Snapshot, State};
use zeroize::Zeroizing;

pub struct Contents {
    pub made: BackupHeader,
    pub state: State,
}

impl Contents {
    pub fn encode(made: &BackupHeader, state: &Snapshot) -> Result<Zeroizing<Vec<u8>>, BackupError> {
        encode_backup(made, state).map(Zeroizing::new).map_err(|_| BackupError::Seal)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, BackupError> {
        let unreadable = |e: CodecError| damaged(&e.to_string());
        let made = decode_backup_header(bytes).map_err(unreadable)?;
        for (what, found, known) in [
            ("state format", made.state_format, FORMAT),
            ("feature level", made.feature_level, FEATURE_LEVEL),
        ] {
            if found > known {
                return Err(BackupError::Newer { what, found, known });
            }
        }
        let state = decode_backup_state(bytes).map_err(unreadable)?;
        let state = State::from_snapshot(state).map_err(|e| damaged(&e.problems.join("; ")))?;
        Ok(Self { made, state })
    }
}

/// The summary that is shown to people. The file size is not known here.
pub fn summary(made: &BackupHeader, state: &State) -> BackupSummary {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    BackupSummary {
        cluster: state.cluster().map(|cluster| cluster.id.to_string()).unwrap_or_default(),
        made_ms: made.at_ms,
        revision: state.revision(),
        nodes: count(state.nodes().len()),
        networks: count(state.networks().len()),
        endpoints: count(state.endpoints().len()),
        file_bytes: 0,
        images: count(state.images().len()),
    }
}
