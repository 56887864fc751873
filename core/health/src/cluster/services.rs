//! The findings about services, with their texts.

use crate::commands::{activate_node, list_volumes, resume_scheduling, roll_service_back, show_service_logs};
use crate::{Finding, Severity};
use alloc::format;
use alloc::string::{String, ToString};

/// The codes of the findings that the log of a container may explain.
pub const SERVICE_FAILS: &str = "service-fails";
pub const SERVICE_UPDATE_PAUSED: &str = "service-update-paused";

/// A service that does not run as it should, and the reason.
#[derive(Debug, Clone)]
pub struct ServiceFacts {
    pub name: String,
    pub wanted: usize,
    pub running: usize,
    pub trouble: ServiceTrouble,
}

#[derive(Debug, Clone)]
pub enum ServiceTrouble {
    /// Some of its tasks cannot be scheduled on any node, for this reason.
    Unplaced(String),
    /// The node with its local volume cannot run it.
    VolumeAway(String),
    /// A network has no free address, or the cluster is at a limit.
    NoRoom(String),
    /// The service's rollout is paused.
    RolloutPaused { message: String, has_earlier_version: bool },
    /// A host cannot pull its image.
    NoImage { host: String, why: String, has_earlier_version: bool },
    /// The registry credentials are missing or invalid.
    NoLogin { host: String, why: String },
    /// A task fails repeatedly, or is no longer restarted.
    Fails { host: String, failures: u32, why: String, has_earlier_version: bool },
}

pub(super) fn unhealthy_service(facts: &ServiceFacts) -> Finding {
    let ServiceFacts { name, wanted, running, trouble } = facts;
    let (code, what, fix) = match trouble {
        ServiceTrouble::Unplaced(reason) => (
            "service-unplaced",
            format!("No node can run more tasks of service \"{name}\": {reason}."),
            format!(
                "Make a suitable node available, or fix the service's placement constraints. To activate a paused or drained node: `{}`",
                activate_node()
            ),
        ),
        ServiceTrouble::VolumeAway(reason) => (
            "service-unplaced",
            format!("Service \"{name}\" is waiting for its volume: {reason}."),
            format!("Make the node with the volume available again, or fix the placement constraints that exclude it. `{}` shows where each \
                volume is.", list_volumes()),
        ),
        ServiceTrouble::NoRoom(reason) => (
            "service-unplaced",
            format!("Cannot create more tasks for service \"{name}\": {reason}."),
            "Scale this service or another one down, or move it to a network with a larger subnet.".to_string(),
        ),
        ServiceTrouble::RolloutPaused { message, has_earlier_version } => (
            SERVICE_UPDATE_PAUSED,
            format!("The rollout of service \"{name}\" did not complete: {message}."),
            format!("Fix the service and deploy it again.{}", rollback_hint(name, *has_earlier_version)),
        ),
        ServiceTrouble::NoLogin { host, why } => (
            "service-login",
            format!("The registry denied {host} access to the image of service \"{name}\": {why}."),
            "Log in to the registry again, and redeploy the service with the new credentials. If the image is public, check its name."
                .to_string(),
        ),
        ServiceTrouble::NoImage { host, why, has_earlier_version } => (
            "service-image",
            format!("{host} cannot pull the image of service \"{name}\": {why}."),
            format!(
                "Check the image name, and that the host can reach the registry.{}",
                rollback_hint(name, *has_earlier_version)
            ),
        ),
        ServiceTrouble::Fails { host, failures, why, has_earlier_version } => {
            let times = if *failures == 1 { "once".to_string() } else { format!("{failures} times") };
            // A task that is running again may have no failure message.
            let why = if why.is_empty() { String::new() } else { format!(": {why}") };
            (
                SERVICE_FAILS,
                format!("A task of service \"{name}\" has failed {times} on {host}{why}."),
                format!(
                    "Check its logs with `{}`.{}",
                    show_service_logs(name),
                    rollback_hint(name, *has_earlier_version)
                ),
            )
        }
    };
    let (breaks, severity) = match running {
        0 => ("The service has no running tasks.".to_string(), Severity::Broken),
        _ if running >= wanted => {
            ("None yet. All tasks of the service are running.".to_string(), Severity::Risk)
        }
        _ => (format!("The service is running only {running} of {wanted} tasks."), Severity::Risk),
    };
    Finding { object: name.clone(), what, breaks, fix, ..Finding::new(code, severity) }
}

pub(super) fn scheduling_paused() -> Finding {
    Finding {
        what: "Scheduling is paused.".to_string(),
        breaks: "No tasks are started or replaced, even if a node fails.".to_string(),
        fix: format!("If no other cluster runs these services, resume scheduling: `{}`", resume_scheduling()),
        ..Finding::new("scheduling-paused", Severity::Risk)
    }
}

fn rollback_hint(name: &str, has_earlier_version: bool) -> String {
    match has_earlier_version {
        true => format!(" To roll back to the last stable version, run `{}`", roll_service_back(name)),
        false => String::new(),
    }
}
