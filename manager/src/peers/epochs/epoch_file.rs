//! Stores what a manager must know about other epochs after a restart. The file is in Raft's directory and is lost
//! with it.

use super::other_epochs::EpochAnswer;
use crate::replica::member_file::write_beside_log;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::Path;
use swarm_codec::{decode, encode};
use swarm_model::{Epoch, Lineage, LineageRelation, NodeId};

const FILE_NAME: &str = "epochs";
/// Maximum number of epochs in `declined_epochs`. A new one evicts the oldest.
const MAX_DECLINED_EPOCHS: usize = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedEpochs {
    /// The later epoch in which the cluster continued without this manager. This manager is about to follow it.
    #[serde(default)]
    pub follows: Option<Lineage>,
    /// Why this manager follows that epoch. `None` if an earlier release wrote the file.
    #[serde(default, rename = "word_of")]
    pub follow_source: Option<FollowSource>,
    /// Later epochs that managers here did not follow, because they had a quorum.
    #[serde(default, rename = "stayed")]
    pub declined_epochs: Vec<Epoch>,
}

/// Why a manager follows a later epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FollowSource {
    /// An operator ordered it. Only another order of an operator changes it.
    Operator,
    Manager(NodeId),
}

impl SavedEpochs {
    /// A damaged file counts as missing, because the other managers will report their epochs again.
    pub fn load(dir: &Path) -> Self {
        let path = dir.join(FILE_NAME);
        Self::read(&path).unwrap_or_else(|reason| {
            tracing::warn!(path = %path.display(), reason, "ignoring an unreadable file");
            Self::default()
        })
    }

    fn read(path: &Path) -> Result<Self, String> {
        match fs::read(path) {
            Ok(bytes) => decode("the epoch file", &bytes).map_err(|e| e.to_string()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error.to_string()),
        }
    }

    pub fn store(&self, dir: &Path) -> io::Result<()> {
        let bytes = encode("the epoch file", self).map_err(io::Error::other)?;
        write_beside_log(dir, FILE_NAME, &bytes)
    }

    pub fn follow(&mut self, later: Lineage, follow_source: FollowSource) {
        self.follows = Some(later);
        self.follow_source = Some(follow_source);
    }

    /// True if the manager that reported this epoch now contradicts it, or is no longer a manager. Also true if an
    /// earlier release wrote the file, and no manager has confirmed the epoch since.
    pub fn is_withdrawn(&self, current_answer: &dyn Fn(NodeId) -> EpochAnswer) -> bool {
        let Some(follows) = &self.follows else { return false };
        match self.follow_source {
            Some(FollowSource::Operator) => false,
            Some(FollowSource::Manager(node)) => match current_answer(node) {
                EpochAnswer::NotAManager => true,
                EpochAnswer::NoAnswer => false,
                EpochAnswer::Epoch(reported) => {
                    !matches!(follows.relation_to(&reported), LineageRelation::Same | LineageRelation::Later)
                }
            },
            None => true,
        }
    }

    pub fn decline(&mut self, epoch: Epoch) {
        if self.declined_epochs.contains(&epoch) {
            return;
        }
        if self.declined_epochs.len() == MAX_DECLINED_EPOCHS {
            self.declined_epochs.remove(0);
        }
        self.declined_epochs.push(epoch);
    }
}

/// The later epoch that the manager with this Raft directory was about to follow.
pub fn followed(dir: &Path) -> Option<Lineage> {
    SavedEpochs::load(dir).follows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_file_is_read_back_and_damage_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(followed(dir.path()), None);
        let kept = SavedEpochs {
            follows: Some(Lineage::default().after_recovery(7)),
            follow_source: Some(FollowSource::Manager(NodeId::from_random([1; 16]))),
            declined_epochs: vec![Epoch::from_u64(1)],
        };
        kept.store(dir.path()).unwrap();
        assert_eq!(SavedEpochs::load(dir.path()), kept);
        assert_eq!(followed(dir.path()), kept.follows);
        fs::write(dir.path().join(FILE_NAME), "garbage").unwrap();
        assert_eq!(SavedEpochs::load(dir.path()), SavedEpochs::default());
    }
}
