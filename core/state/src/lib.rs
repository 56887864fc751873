//! The replicated state machine: the cluster's records, and `apply`, the only function that changes them.
//!
//! It also says which nodes a change concerns. The crate is `no_std`, so it has no I/O, clocks or randomness: times, ids and
//! secrets are chosen before an entry is proposed and travel in it.
//!
//! Entry points:
//!
//! - `state.rs`: the records
//! - `apply/`: validates commands and changes the records
//! - `assigned.rs`: each node's assignment
//! - `query/`: reads
#![no_std]

extern crate alloc;

mod apply;
mod assigned;
mod clock;
mod edge;
mod entry;
mod event;
mod indices;
mod invariants;
mod legacy;
mod limits;
pub mod losses;
mod mount_index;
mod name_conflicts;
mod network_labels;
mod open_transfers;
mod pairs;
mod pool;
mod query;
mod refusal;
mod reply;
mod requests;
mod retired;
mod reversal;
mod rollback_target;
mod size;
mod snapshot;
mod spec_edits;
mod stacks;
mod stage;
mod state;
mod tables;
#[cfg(test)]
mod tests;
mod volume_claims;
mod volume_conflict;
mod wipe;

pub use apply::capacity::check_service_size;
pub use apply::{apply, rehearse, slot_in_endpoint_name};
pub use assigned::AffectedNodes;
pub use entry::access::{AdmitByToken, Confined, CreateToken, CreateUser, UpdateGrants};
pub use entry::backups::{BackupChange, RestoreStep};
pub use entry::encryption::{AdvanceEncryption, NoteTunnel};
pub use entry::gates::{AdvanceHook, HookChange, Promote};
pub use entry::jobs::{ChangeRun, RunChange};
pub use entry::notifications::NotificationChange;
pub use entry::releases::{
    AdvanceRelease, ChangeHistory, CommitRelease, HistoryChange, NewRelease, PlanBasis, ReleasePart, RunStep,
    StageSteps, StagedStep,
};
pub use entry::root::RotateRoot;
pub use entry::secrets_and_configs::{CreateFile, UpdateFile};
pub use entry::services::{
    AnnounceStop, ChangeTasks, CreateService, JudgeVersion, MoveTasks, NewTask, NoteEngine, ReassignVolumes,
    ReportTasks, ServiceChange, TaskChange, UpdateService, Verdict,
};
pub use entry::volumes::{AdvanceMove, BeginMove, MoveStep, NoteImport};
pub use entry::{
    AddKeyGeneration, AddSubnet, AdmitNode, Command, CreateCluster, CreateEndpoints, CreateNetwork, Entry,
    LabelEndpoint, LeaderRecords, NameEndpoint, NewEndpoint, NoteIncarnation, RegisterNode, ReplaceManagers,
    RotateJoinSecret, SetLock, SetReadiness, UpdateNode, Verb,
};
pub use event::Event;
pub use limits::{
    IMAGE_CLAIM_MS, MAX_ENDPOINTS, MAX_ENDPOINTS_PER_COMMAND, MAX_ENDPOINTS_PER_HOST, MAX_FILE_BYTES,
    MAX_HAND_OVERS_PER_COMMAND, MAX_MOVES_PER_COMMAND, MAX_NETWORKS, MAX_NODES, MAX_OBJECT_BYTES,
    MAX_READINESS_PER_COMMAND, MAX_RELEASE_STEPS, MAX_RELEASES_PER_COMMAND, MAX_REMEMBERED,
    MAX_SECRETS_AND_CONFIGS, MAX_SERVICE_BYTES, MAX_SERVICES, MAX_SLOTS, MAX_SPEC_BYTES, MAX_STAGED_BYTES,
    MAX_TASKS, MAX_TASKS_PER_COMMAND, MAX_TOKENS, MAX_USERS, MAX_VOLUMES, MAX_VOLUMES_PER_MOVE, REMEMBER_MS,
    REST_MS, STACK_QUOTA_DIVISOR,
};
pub use name_conflicts::{ConflictCause, Hostname, NameChange, NameConflict, NameKind};
pub use pool::routes_to_avoid;
pub use query::address_usage::AddressUsage;
pub use query::images::ImageUsage;
pub use query::migrations::{MigrationActivity, MigrationMark, Migrations};
pub use query::services::endpoints_of_task;
pub use query::sites::{CertificateSource, Site};
pub use refusal::{EndpointRef, Refusal, RefusalKind};
pub use reply::{Applied, Reply};
pub use reversal::reversal_command;
pub use rollback_target::rollback_target;
pub use snapshot::{FORMAT, Snapshot, SnapshotError};
pub use stage::{Replaced, Stage};
pub use state::State;
pub use tables::{EndpointRow, Session};
pub use volume_conflict::VolumeConflict;
