//! The findings about services, with their texts.

use super::jobs::{JobProblem, unhealthy_job};
use crate::commands::{
    activate_node, add_subnet, forget_volume, import_volume, list_volumes, promote_service, replace_node,
    restore_volume, resume_scheduling, roll_service_back, show_service_logs,
};
use crate::{Finding, Severity};
use alloc::format;
use alloc::string::{String, ToString};
use swarm_model::duration::approximate_ms;
use swarm_model::{FailureReason, MissingData, SiteFailure, rfc3339};

/// The codes of the findings that the log of a container may explain.
pub const SERVICE_FAILS: &str = "service-fails";
pub const SERVICE_HOOK_FAILED: &str = "service-hook-failed";
pub const SERVICE_UPDATE_PAUSED: &str = "service-update-paused";

pub(crate) const SERVICE_UNPLACED: &str = "service-unplaced";
pub(crate) const VOLUME_HIDDEN: &str = "service-volume-hidden";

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
    /// It is a job, and its runs need attention.
    Job(JobProblem),
    /// A node that could run its tasks is down, paused or drained.
    NodeUnavailable(String),
    /// Its tasks cannot change while the daemon of some node is away.
    AwaitsDaemon(String),
    /// The matching nodes lack CPU, memory or a host port, or are at a limit.
    NodesFull(String),
    /// No node matches its placement rules.
    NoMatchingNode(String),
    /// One of its aliases or published ports belongs to something else.
    NameOrPortTaken(String),
    /// The restart policy allows no further attempt, and the failed task is gone.
    GaveUp(String),
    /// The node with its local volume cannot run it.
    VolumeAway(String),
    /// After a restore, it waits for this service.
    AwaitsService(String),
    /// The node with its local volume is down or gone. `backup_ms` is the time of the last backup.
    VolumeLost { reason: String, host: String, volume: String, backup_ms: Option<u64> },
    /// A task waits, because its node has lost its data. `outdated_on`: a host with a copy from before a move.
    DataMissing { host: String, missing: MissingData, outdated_on: Option<String> },
    /// A `VOLUME` of its image at `target` covers a part of a named volume.
    VolumeHidden { target: String, volume: String },
    /// A network has no free address, or the cluster is at a limit.
    NoRoom(String),
    /// The service's rollout is paused.
    RolloutPaused { message: String, has_earlier_version: bool },
    /// It is paused, and this site has not worked since.
    BreaksSite { site: String, failure: SiteFailure },
    /// A `pre_start` step of its current version has failed.
    HookFailed { error: String, has_earlier_version: bool },
    /// A `pre_start` step has failed on restored data.
    HookFailedAfterRestore(String),
    /// A release has prepared its current version, and has ended without starting it.
    StartHeld { has_earlier_version: bool },
    /// A host cannot pull its image.
    NoImage { host: String, why: String, has_earlier_version: bool },
    /// The registry credentials are missing or invalid.
    NoLogin { host: String, why: String },
    /// A task fails repeatedly, or is no longer restarted.
    Fails {
        host: String,
        failures: u32,
        failure: Option<FailureReason>,
        why: String,
        has_earlier_version: bool,
    },
}

pub(super) fn unhealthy_service(facts: &ServiceFacts) -> Finding {
    let ServiceFacts { name, wanted, running, trouble } = facts;
    let unplaced = |reason: &str, fix: &str| {
        (
            SERVICE_UNPLACED,
            format!("No node can run more tasks of service \"{name}\": {reason}."),
            fix.to_string(),
        )
    };
    let (code, what, fix) = match trouble {
        ServiceTrouble::Job(problem) => return unhealthy_job(name, problem),
        ServiceTrouble::VolumeHidden { target, volume } => return hidden_volume(name, target, volume),
        ServiceTrouble::BreaksSite { site, failure } => return broken_site(name, site, failure),
        ServiceTrouble::NodeUnavailable(reason) => unplaced(
            reason,
            &format!("Make a suitable node available. To activate a paused or drained node: `{}`", activate_node()),
        ),
        ServiceTrouble::AwaitsDaemon(reason) => (
            SERVICE_UNPLACED,
            format!("Service \"{name}\" is {reason}."),
            "Start that host, or swarmd on it. If the node will not return, remove it.".into(),
        ),
        ServiceTrouble::NodesFull(reason) => unplaced(
            reason,
            "Add a node, scale a service down, or change this service's reservations, host ports or limit of replicas per node.",
        ),
        ServiceTrouble::NoMatchingNode(reason) => unplaced(
            reason,
            "Change the service's placement constraints or other requirements, or add a node that meets them.",
        ),
        ServiceTrouble::NameOrPortTaken(reason) => {
            unplaced(reason, "Change the service's networks, aliases or published ports, or remove whatever uses them.")
        }
        ServiceTrouble::GaveUp(reason) => unplaced(reason, "Fix the service and deploy it again."),
        ServiceTrouble::VolumeAway(reason) => (
            SERVICE_UNPLACED,
            format!("Service \"{name}\" is waiting for its volume: {reason}."),
            format!("Make the node with the volume available again, move the volume, or fix the placement constraints that exclude it. `{}` shows where each \
                volume is.", list_volumes()),
        ),
        ServiceTrouble::AwaitsService(other) => (
            SERVICE_UNPLACED,
            format!("Service \"{name}\" starts after a restore only once \"{other}\" is up or has completed."),
            "Fix that service, or scale it up.".into(),
        ),
        ServiceTrouble::VolumeLost { reason, host, volume, backup_ms } => (
            SERVICE_UNPLACED,
            format!("Service \"{name}\" is waiting for its volume: {reason}."),
            fix_for_lost_host(host, volume, *backup_ms),
        ),
        ServiceTrouble::DataMissing { host, missing, outdated_on } => {
            let copy = outdated_on.as_ref().map(|other| format!(" {other} still has an outdated copy, which you can export."));
            (
                "service-data-missing",
                format!("A task of service \"{name}\" is waiting on {host}: {missing}.{}", copy.unwrap_or_default()),
                fix_for_missing_data(host, missing),
            )
        }
        ServiceTrouble::NoRoom(reason) => (
            SERVICE_UNPLACED,
            format!("Cannot create more tasks for service \"{name}\": {reason}."),
            format!("Scale this service or another one down. To a full network, add a subnet: `{}`", add_subnet("NETWORK", 24)),
        ),
        ServiceTrouble::RolloutPaused { message, has_earlier_version } => (
            SERVICE_UPDATE_PAUSED,
            format!("The rollout of service \"{name}\" did not complete: {message}."),
            format!("Fix the service and deploy it again.{}", rollback_hint(name, *has_earlier_version)),
        ),
        ServiceTrouble::HookFailed { error, has_earlier_version } => (
            SERVICE_HOOK_FAILED,
            format!("The new version of service \"{name}\" cannot start: {error}."),
            format!(
                "Check the step's output with `{}`, and deploy the service again.{}",
                show_service_logs(name),
                rollback_hint(name, *has_earlier_version)
            ),
        ),
        ServiceTrouble::HookFailedAfterRestore(error) => (
            SERVICE_HOOK_FAILED,
            format!("Service \"{name}\" cannot start after a restore: {error}."),
            format!(
                "Check the step's output with `{}`. Then deploy the service again, or restore another backup.",
                show_service_logs(name)
            ),
        ),
        ServiceTrouble::StartHeld { has_earlier_version } => (
            "service-start-held",
            format!("A release prepared a new version of service \"{name}\", but ended without starting it."),
            format!("Deploy its stack again.{}", rollback_hint(name, *has_earlier_version)),
        ),
        ServiceTrouble::NoLogin { host, why } => (
            "service-login",
            format!("The registry denied {host} access to the image of service \"{name}\": {why}."),
            "Log in to the registry, and deploy the service again with --with-registry-auth. If the image is public, check its name."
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
        ServiceTrouble::Fails { host, failures, failure, why, has_earlier_version } => {
            let times = if *failures == 1 { "once".to_string() } else { format!("{failures} times") };
            // A task that is running again may have no failure message.
            let why = if why.is_empty() { String::new() } else { format!(": {why}") };
            (
                SERVICE_FAILS,
                format!("A task of service \"{name}\" has failed {times} on {host}{why}."),
                format!("{}{}", fix_for_failure(name, host, *failure), rollback_hint(name, *has_earlier_version)),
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

fn broken_site(name: &str, site: &str, failure: &SiteFailure) -> Finding {
    let has_earlier_version = true;
    Finding {
        object: name.to_string(),
        what: format!("The update of service \"{name}\" is paused, because {failure}."),
        breaks: format!("The visitors of service \"{site}\" get errors."),
        fix: format!("Fix the service and deploy it again.{}", rollback_hint(name, has_earlier_version)),
        ..Finding::new(SERVICE_UPDATE_PAUSED, Severity::Broken)
    }
}

fn hidden_volume(name: &str, target: &str, volume: &str) -> Finding {
    Finding {
        object: name.to_string(),
        what: format!(
            "The image of service \"{name}\" declares VOLUME {target}, which hides a part of volume \"{volume}\"."
        ),
        breaks:
            "The files there are in an anonymous volume. Exports and moves of the named volume lack them."
                .to_string(),
        fix: format!(
            "Copy the files into a named volume, and mount that at {target}. If they need not last, add {target} to the service's volumes."
        ),
        ..Finding::new(VOLUME_HIDDEN, Severity::Risk)
    }
}

/// For a service that is down although nothing has failed, as during a volume move. `reason` is what the scheduler waits for.
pub fn service_down(name: &str, reason: Option<&str>) -> Finding {
    Finding {
        object: name.to_string(),
        what: format!("Service \"{name}\" is down: {}.", reason.unwrap_or("its tasks are not ready yet")),
        breaks: "The service has no running tasks.".to_string(),
        fix: format!("This usually ends by itself. If it does not, check `{}`", show_service_logs(name)),
        ..Finding::new("service-down", Severity::Broken)
    }
}

/// Waiting canaries get a note, because a finding would make `doctor` fail.
pub fn waiting_canaries_note(name: &str, waited_ms: u64) -> String {
    format!(
        "the canaries of service \"{name}\" have been waiting for {}; run `{}` or `{}`",
        approximate_ms(waited_ms),
        promote_service(name),
        roll_service_back(name)
    )
}

pub fn shared_writes_note(name: &str, volume: &str, host: &str) -> String {
    format!(
        "several tasks of service \"{name}\" write to volume \"{volume}\" on {host}, which corrupts a database; if the program can share its \
         files, give the service the label swarm.share-volumes=true"
    )
}

/// `explanation` is the node's, and may be empty.
pub fn slow_start_note(name: &str, host: &str, waited_ms: u64, explanation: &str) -> String {
    let why = if explanation.is_empty() { String::new() } else { format!(": {explanation}") };
    format!("a task of service \"{name}\" has been starting on {host} for {}{why}", approximate_ms(waited_ms))
}

pub(super) fn scheduling_paused() -> Finding {
    Finding {
        what: "Scheduling is paused.".to_string(),
        breaks: "No tasks are started or replaced, even if a node fails.".to_string(),
        fix: format!("If no other cluster runs these services, resume scheduling: `{}`", resume_scheduling()),
        ..Finding::new("scheduling-paused", Severity::Risk)
    }
}

fn fix_for_lost_host(host: &str, volume: &str, backup_ms: Option<u64>) -> String {
    let replace = replace_node(host);
    match backup_ms.map(rfc3339) {
        Some(time) => format!(
            "Bring {host} back. If it is lost, restore the backup of {time} on another node: `{replace}`"
        ),
        None => format!(
            "Bring {host} back, because no backup of the volume is known. If it is lost, run `{replace}`. Then import an export, or \
             start with an empty volume: `{}`",
            forget_volume(host, volume)
        ),
    }
}

fn fix_for_missing_data(host: &str, missing: &MissingData) -> String {
    match missing {
        MissingData::Volume(volume) => format!(
            "Check that the disk with the Docker engine's data is mounted on {host}, or restore a backup with `{}` or an export \
             with `{}`. To accept the loss and start with an empty volume, run `{}`",
            restore_volume(host, volume),
            import_volume(host, volume),
            forget_volume(host, volume)
        ),
        MissingData::Path(_) => {
            format!(
                "Mount the disk or the share with that path on {host}. To start without the data, create the directory."
            )
        }
    }
}

fn fix_for_failure(name: &str, host: &str, failure: Option<FailureReason>) -> String {
    let logs = show_service_logs(name);
    match failure {
        Some(FailureReason::StartError) => format!(
            "The container never started, so it has no logs. Check the service's command, and its mounts and host ports on {host}."
        ),
        Some(FailureReason::Unhealthy) => {
            format!(
                "Check that the health check's command exists in the image. If it does, check the logs with `{logs}`."
            )
        }
        Some(FailureReason::NoHttpResponse) => {
            format!(
                "Make the program respond on 0.0.0.0 at its target ports, and to a route's requests without TLS. Check the logs with `{logs}`."
            )
        }
        Some(FailureReason::StartTimeout) => {
            format!(
                "The container keeps running. If it is only slow, raise its start_period. Check the logs with `{logs}`."
            )
        }
        Some(FailureReason::OutOfMemory) => {
            format!("Raise the service's memory limit, or check its logs with `{logs}`.")
        }
        Some(FailureReason::EngineStopped) => format!(
            "Find out what restarts the Docker engine on {host}. With the engine's live-restore setting, containers survive a restart."
        ),
        Some(FailureReason::ContainerRemoved | FailureReason::NetworkLost) => {
            format!("Find out what removes or disconnects containers on {host}.")
        }
        Some(FailureReason::ExitCode | FailureReason::ImagePull | FailureReason::RegistryLogin) | None => {
            format!("Check its logs with `{logs}`.")
        }
    }
}

fn rollback_hint(name: &str, has_earlier_version: bool) -> String {
    match has_earlier_version {
        true => format!(" To roll back to the last stable version, run `{}`", roll_service_back(name)),
        false => String::new(),
    }
}
