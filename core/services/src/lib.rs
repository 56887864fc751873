//! Reads services from the documents of Docker's API, describes their containers to a node's engine, and decides when they start,
//! stop and restart.
//!
//! Managers read services with it, nodes run tasks with it. The crate is `no_std`, so it has no I/O, clocks or randomness.
//!
//! Entry points:
//!
//! - `document/`: reads and validates a spec
//! - `container/`: describes a task's container
//! - `work.rs`: the next step of a task on its node
//! - `probe_gate/`: the wait for a routed container's first HTTP response
//! - `data_changes/`: what a deploy does to the data of services
//! - `anonymous/`: the anonymous volumes that a container gets
//! - `schedule/`: cron schedules
#![no_std]

extern crate alloc;

mod anonymous;
mod compare;
mod container;
mod data_changes;
mod data_guard;
mod databases;
mod derived_job;
mod document;
mod engine_errors;
mod engine_run;
mod expand;
mod file_access;
mod first_check;
mod health;
mod links;
mod local_data;
mod local_image;
mod login;
mod manual_start;
mod mesh_endpoint;
mod one_off;
mod output;
mod ownership;
mod placeholders;
mod plain_restart;
mod probe_gate;
mod project_volume;
mod redact;
mod replica_volumes;
mod restart;
mod schedule;
mod secrets_and_configs;
mod start_wait;
mod step_job;
mod stop_delay;
mod stored_data;
#[cfg(test)]
mod testing;
mod unprivileged;
mod work;
mod writers;

pub use anonymous::{
    AnonymousMount, Baseline, Carry, Claimant, FileStamp, FileTree, Handover, SlotPath, SlotVolume,
    SlotVolumes, VolumeClaim, VolumeRole, anonymous_mounts, hidden_volumes, task_after_step,
};
pub use compare::{
    UpdateSettings, has_update_config, is_same_container, same_container_versions, treats_success_differently,
};
pub use container::{
    ContainerFile, ContainerNetwork, ContainerRequest, FetchedContents, FieldError, ForeignVolume, Host,
    LogDefaults, Relabel, RequestError, SecretOrConfigContentsError, StackVolume, container_request,
    file_contents, health_check_calls, task_name,
};
pub use data_changes::{
    DataChanges, LeftBehind, Neighbor, NewWriter, Predecessor, PredecessorKind, Revival, SecondWriter,
    ServiceFate, ServiceTransition, Storage, compare_data,
};
pub use data_guard::{
    DirectoryId, FoundSource, FoundVolume, GuardedBind, GuardedMounts, GuardedVolume, SeenData,
};
pub use databases::is_database;
pub use document::{
    AcceptedService, DocumentError, FoundNetwork, ended_backup_warnings, has_same_route_labels, parse_stored,
    read_service, with_host_ips,
};
pub use engine_errors::EngineErrors;
pub use engine_run::{ENGINE_RUN_LABEL, EngineRun};
pub use expand::{ExpandError, Position};
pub use file_access::{FileAccess, FileOwnerError, IdMap};
pub use first_check::{CheckCommand, FirstCheck};
pub use health::{Health, HealthFacts};
pub use links::{Link, Linkable, declares_site};
pub use local_data::{Fingerprints, LocalData, LocalFiles};
pub use local_image::{
    CompletedPull, ForcedUpdate, ImageUse, LoadedImages, LocalImage, PulledImages, engine_image_name,
    is_replaced,
};
pub use login::{OtherRegistry, check_login, check_task_login, inherit_login, login_for, login_to_check};
pub use manual_start::{is_manual_start_error, manual_start_error};
pub use mesh_endpoint::mesh_endpoint;
pub use one_off::{OneOffJob, OneOffOptions, one_off_job};
pub use output::last_lines;
pub use ownership::{
    ContainerRole, LabeledContainer, NODE_LABEL, SERIAL_LABEL, TASK_LABEL, TASK_NAME_LABEL, TaskContainers,
    free_container_name, previous_container_name, role_by_name,
};
pub use plain_restart::may_skip_hook;
pub use probe_gate::{
    GateCheck, OpenPort, Probe, ProbeFailure, ProbeGate, Rechecks, Unchecked, checks_regressions, is_gated,
};
pub use project_volume::{
    ContainerUser, InitialDirectory, Ownership, PROJECT_VOLUME_LABEL, ProjectVolumeMount,
    project_volume_name, project_volume_path,
};
pub use redact::{SpecView, document_without_labels, is_stack_label, template_without_labels};
pub use replica_volumes::{
    SharedWrites, check_replica_writes, replica_volume_warning, unconfirmed_shared_writes,
};
pub use restart::restarts_after_unknown_exit;
pub use schedule::{can_have_backups, check_backup_volume, next_due_ms, read_backup_policy, read_backups};
pub use secrets_and_configs::{SecretOrConfigError, SecretOrConfigSpec, read_secret_or_config};
pub use start_wait::StartFindings;
pub use step_job::{StepPlace, step_job};
pub use stop_delay::StopDelay;
pub use stored_data::{
    data_left_behind, has_mount_at, has_writable_data, hook_output_warnings, moves_stop_first,
    updates_start_first,
};
pub use swarm_spec::image::canonical as canonical_image;
pub use swarm_spec::{
    BindCopy, DataKind, DataMount, ProjectFiles, RestartCondition, RestartPolicy, TaskTemplate,
    check_canaries, is_built_in_network, is_scratch, is_shared_file_system, may_differ_in_copies, name_in,
};
pub use unprivileged::describe_host_access;
pub use work::{
    Action, Container, ContainerState, ExitCause, RESET_FAILURES_AFTER, StartRules, TaskHistory, refuse_task,
};
pub use writers::{Clash, Harm, Writer};
