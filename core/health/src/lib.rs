//! Finds problems on a node and between nodes, each with its impact and the command that fixes it.
//!
//! Nodes check themselves and each other, and keep what they find on a [`Board`]. A manager collects the findings of
//! all nodes.
//!
//! The crate is `no_std`: `worker` reads the kernel for the checks, and passes the time with each call.
//!
//! Entry points:
//!
//! - `host/`, `sandbox/`: the checks of one node
//! - `data_path/`, `control_ports/`: connectivity between nodes
//! - `tunnels/`: the WireGuard tunnels, and when a switch of encryption may continue
//! - `cluster/`, `merge/`: the cluster's list of problems
//! - `sites/`: routes and their certificates
//! - `alarms/`: when the webhook hears of a problem
//! - `trace/`: the steps of `swarmctl trace`
//! - `traffic.rs`: the request rates and latencies of routes
#![no_std]

extern crate alloc;

pub mod alarms;
mod area;
mod bad_release;
mod board;
mod cluster;
pub mod commands;
mod confirm;
pub mod control_ports;
pub mod cut_off;
pub mod data_path;
pub mod doubted_host;
mod encryption;
mod engine;
pub mod engine_network;
mod examination;
pub mod firewall;
pub mod host;
pub mod host_loss;
pub mod images;
mod interface;
mod lasting;
mod listing;
mod logins;
mod membership;
mod merge;
mod misconfiguration;
mod reboot;
mod receivers;
mod recovery;
mod report;
mod restore_gaps;
pub mod sandbox;
pub mod sites;
mod socket_mount;
mod task_resolvers;
#[cfg(test)]
mod tests;
pub mod trace;
pub mod traffic;
mod tunnel_codes;
pub mod tunnels;
mod two_managers;

pub use area::Area;
pub use bad_release::{BadRelease, lead_with_bad_releases};
pub use board::Board;
pub use cluster::{
    AddressShortage, Answers, BackupFacts, ClusterCheck, ClusterFacts, ClusterReport, JOB_FAILED, JobProblem,
    ManagerFacts, ManagerRoundTrip, NodeFacts, ReleaseFacts, SERVICE_FAILS, SERVICE_HOOK_FAILED,
    SERVICE_UPDATE_PAUSED, ServiceFacts, ServiceTrouble, SharedName, captured_apart_note, is_too_far,
    service_down, shared_writes_note, slow_start_note, unprotected_note, waiting_canaries_note,
};
pub use confirm::Confirmation;
pub use encryption::encrypted_lost;
pub use engine::{EngineTrouble, IN_SWARM_MODE, PausedTask, no_engine_note};
pub use examination::{ATTEMPT_PAUSE_MS, AfterSilence, CHECKS_MS, PRESENCE_MS, Unanswered};
pub use interface::Interface;
pub use lasting::{LastingFindings, PASSING_MS};
pub use listing::name_some;
pub use logins::{LoginChecks, LoginResult, StoredLogin};
pub use membership::{NoSession, certificate_too_old, check_membership};
pub use merge::both_ends::join_both_ends;
pub use merge::cluster_finding::{new_findings, sort_findings};
pub use merge::merge;
pub use merge::unknown::{NotExamined, unfinished};
pub use misconfiguration::{Misconfiguration, MisconfigurationKind};
pub use reboot::{is_reboot_current, paused_for_reboot_note, reboot_note};
pub use recovery::RestartedTask;
pub use report::accept_report;
pub use restore_gaps::RestoreGaps;
pub use socket_mount::outdated_socket_mount;
pub use swarm_model::{ClusterFinding, Finding, NodeRef, Severity};
pub use task_resolvers::TaskResolvers;
pub use two_managers::two_managers;

/// The first feature level at which nodes check themselves, and respond to requests from managers.
pub const QUESTIONS_LEVEL: u32 = 8;
