//! Reads the state of a stopped manager: its newest snapshot and all later entries of its log.

use std::collections::BTreeMap;

use openraft::EntryPayload;

use crate::api::{Member, ReplicatedStateMachine};
use crate::config::RaftConfig;
use crate::error::StartError;
use crate::log::{StoppedLog, run_blocking};
use crate::snapshots::Snapshots;
use crate::types::{LogId, StoredMembership};

/// The state of a stopped manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Export {
    /// Index of the last entry in the manager's log; `last_term` is the term of that entry. The survivor with the
    /// greatest (`last_term`, `index`) knows most.
    pub index: u64,
    pub last_term: u64,
    /// The highest term that the manager has seen. A new group must start with a higher one.
    pub term: u64,
    /// The last entry that the manager knew to be committed. Later entries may be committed too; only the other
    /// managers' logs can show that.
    pub committed: u64,
    /// The members according to its log.
    pub voters: BTreeMap<u64, Member>,
    pub learners: BTreeMap<u64, Member>,
    /// The state after `index`, as [`ReplicatedStateMachine::snapshot`] encodes it.
    pub state: Vec<u8>,
}

/// Reads the directory of a stopped manager. Changes nothing there, except for repairs that a start would make too.
/// Applies all entries of the log, committed or not, because this manager may be the last one that has them.
pub async fn export<M: ReplicatedStateMachine>(config: RaftConfig, machine: M) -> Result<Export, StartError> {
    let dir = config.dir.display().to_string();
    run_blocking(move || read(&config, machine)).await.map_err(|reason| StartError::Store { dir, reason })
}

/// A state machine while the log is applied to it.
struct Replay<M> {
    machine: M,
    last: Option<LogId>,
    members: StoredMembership,
}

fn read<M: ReplicatedStateMachine>(config: &RaftConfig, machine: M) -> Result<Export, String> {
    if !config.log_dir().is_dir() {
        return Err("no manager state found; check the state directory".to_owned());
    }
    let log = StoppedLog::open(config).map_err(|e| e.to_string())?;
    let mut replay = Replay { machine, last: None, members: StoredMembership::default() };
    replay.restore(config)?;
    loop {
        let entries = log.entries_after(replay.last).map_err(|e| e.to_string())?;
        if entries.is_empty() {
            break;
        }
        entries.into_iter().try_for_each(|entry| replay.apply(entry))?;
    }
    let Some(last) = replay.last else {
        return Err("this manager has never belonged to a cluster, so it has no state to recover".to_owned());
    };
    let last_term = last.committed_leader_id().term;
    let vote_term = log.recovered.vote.map_or(0, |vote| vote.leader_id.term);
    let committed = log.recovered.committed.or(log.recovered.purged).map_or(0, |id| id.index);
    let voter_ids: Vec<u64> = replay.members.voter_ids().collect();
    let members = replay.members.nodes().map(|(id, member)| (*id, member.clone()));
    let (voters, learners) = members.partition(|(id, _)| voter_ids.contains(id));
    let encode_state = replay.machine.snapshot();
    Ok(Export {
        index: last.index,
        last_term,
        term: vote_term.max(last_term),
        committed,
        voters,
        learners,
        state: encode_state(),
    })
}

impl<M: ReplicatedStateMachine> Replay<M> {
    fn restore(&mut self, config: &RaftConfig) -> Result<(), String> {
        let snapshots =
            Snapshots::open(config.snapshots_dir(), &config.key, config.snapshot_settings.clone());
        let newest = snapshots.and_then(|snapshots| snapshots.newest()).map_err(|e| e.to_string())?;
        let Some(newest) = newest else { return Ok(()) };
        let index = newest.meta.last_log_id.map_or(0, |id| id.index);
        self.machine
            .restore(index, &newest.snapshot)
            .map_err(|e| format!("cannot restore the snapshot at entry {index}: {e}"))?;
        self.last = newest.meta.last_log_id;
        self.members = newest.meta.last_membership;
        Ok(())
    }

    fn apply(&mut self, entry: crate::types::Entry) -> Result<(), String> {
        let index = entry.log_id.index;
        match entry.payload {
            EntryPayload::Normal(command) => {
                self.machine
                    .apply(index, &command.0)
                    .map_err(|e| format!("cannot apply log entry {index}: {e}"))?;
            }
            EntryPayload::Membership(members) => {
                self.members = StoredMembership::new(Some(entry.log_id), members);
            }
            EntryPayload::Blank => {}
        }
        self.last = Some(entry.log_id);
        Ok(())
    }
}
