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
    /// No node can run some of its containers, for this reason.
    Unplaced(String),
    /// The node with its local volume cannot run it.
    VolumeAway(String),
    /// A network has no free address, or the cluster is at a limit.
    NoRoom(String),
    /// The service's rollout is paused.
    RolloutPaused { message: String, has_earlier_version: bool },
    /// A host cannot get its image.
    NoImage { host: String, why: String, has_earlier_version: bool },
    /// The registry wants a login, or another one.
    NoLogin { host: String, why: String },
    /// A container fails again and again, or is not started again.
    Fails { host: String, failures: u32, why: String, has_earlier_version: bool },
}

pub(super) fn ill_service(facts: &ServiceFacts) -> Finding {
    let ServiceFacts { name, wanted, running, trouble } = facts;
    let (code, what, cure) = match trouble {
        ServiceTrouble::Unplaced(reason) => (
            "service-unplaced",
            format!("No node can run more containers of service {name}: {reason}."),
            format!(
                "Change a node so that it can run them, or correct the service's placement rules. For a node that is paused or drained: `{}`",
                activate_node()
            ),
        ),
        ServiceTrouble::VolumeAway(reason) => (
            "service-unplaced",
            format!("Service {name} waits for its data: {reason}."),
            format!("Make the node with the volume available again, or correct the placement rules that exclude it. `{}` shows where each volume is.", list_volumes()),
        ),
        ServiceTrouble::NoRoom(reason) => (
            "service-unplaced",
            format!("Service {name} cannot get more tasks: {reason}."),
            "Scale this service or another one down, or move it to a network with a larger subnet.".to_string(),
        ),
        ServiceTrouble::RolloutPaused { message, has_earlier_version } => (
            SERVICE_UPDATE_PAUSED,
            format!("Service {name} has not got its new version: {message}."),
            format!("Correct the service and deploy it again.{}", way_back(name, *has_earlier_version)),
        ),
        ServiceTrouble::NoLogin { host, why } => (
            "service-login",
            format!("The registry refuses {host} the image of service {name}: {why}."),
            "Log in to the registry again, and deploy the service with the new login. If the image needs none, check its name."
                .to_string(),
        ),
        ServiceTrouble::NoImage { host, why, has_earlier_version } => (
            "service-image",
            format!("{host} cannot get the image of service {name}: {why}."),
            format!(
                "Check the image's name, and that the host reaches the registry.{}",
                way_back(name, *has_earlier_version)
            ),
        ),
        ServiceTrouble::Fails { host, failures, why, has_earlier_version } => {
            let times = if *failures == 1 { "once".to_string() } else { format!("{failures} times") };
            (
                SERVICE_FAILS,
                format!("A container of service {name} has failed {times} on {host}: {why}."),
                format!(
                    "`{}` shows what it has written.{}",
                    show_service_logs(name),
                    way_back(name, *has_earlier_version)
                ),
            )
        }
    };
    let (breaks, severity) = match running {
        0 => ("The service does not run.".to_string(), Severity::Broken),
        _ if running >= wanted => ("Nothing yet: all its tasks are running.".to_string(), Severity::Risk),
        _ => (format!("The service runs with {running} of {wanted} containers."), Severity::Risk),
    };
    Finding { object: name.clone(), what, breaks, cure, ..Finding::new(code, severity) }
}

pub(super) fn scheduling_paused() -> Finding {
    Finding {
        what: "Scheduling is paused.".to_string(),
        breaks: "No task is started or replaced, even if its node fails.".to_string(),
        cure: format!(
            "If no other cluster runs these services, resume scheduling: `{}`",
            resume_scheduling()
        ),
        ..Finding::new("scheduling-paused", Severity::Risk)
    }
}

fn way_back(name: &str, has_earlier_version: bool) -> String {
    match has_earlier_version {
        true => format!(" Its last good version comes back with `{}`", roll_service_back(name)),
        false => String::new(),
    }
}
