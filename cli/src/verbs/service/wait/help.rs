//! Chooses the next steps for a service that has failed to converge. Each line of a text becomes a `help:` line.

use crate::render::gates::{awaits_hook, is_start_held};
use crate::verbs::service::rollback::has_earlier_container;
use crate::verbs::service::spec_of;
use crate::verbs::service::stopping::Nodes;
use swarm_model::{ImageRef, TaskStatus, stack_name};
use swarm_proto::v1::task_status::MissingData;
use swarm_proto::v1::{self, FailureReason, RolloutCause, RolloutPhase, TaskState};
use swarm_release::unexpected_exits;

/// The next steps after a failed rollout.
pub fn next_step(service: &v1::Service, tasks: &[v1::Task]) -> String {
    let name = &service.name;
    if service.wanted == 0 {
        return "check the nodes with `swarmctl node ls`, and run this command again when they are ready"
            .to_owned();
    }
    let ps = format!("`swarmctl service ps --all {name}`");
    let cause = service.update.as_ref().map(v1::ServiceUpdate::cause);
    let step = match latest_failure(tasks) {
        _ if cause == Some(RolloutCause::NoSuitableNode) => {
            "compare the service's constraints, reservations and ports with the nodes in `swarmctl node ls`".to_owned()
        }
        _ if has_exited_early(service, tasks) => format!(
            "to run it once, set `restart: \"no\"` (`--restart-condition none`) or `deploy.mode: replicated-job`\n\
             to repeat it, set `deploy.restart_policy.delay`\n\
             to leave it out of a stack, give it `profiles`\n\
             if it should keep running, see `swarmctl service logs {name}`"
        ),
        Some(FailureReason::RegistryLogin) => {
            "if the image is private, run `docker login` for its registry, then deploy or update with `--with-registry-auth`".to_owned()
        }
        Some(FailureReason::ImagePull) if spec_of(service).is_ok_and(|spec| ImageRef::is_meant_by(&spec.task.container.image)) => {
            format!("check the image's copies with `swarmctl image ls`, and the nodes' disk space\n{ps} shows each task's error")
        }
        Some(FailureReason::ImagePull) => "check the image's name and tag, and that the nodes can reach its registry and have enough disk space".to_owned(),
        // A container that never started has no logs.
        Some(FailureReason::StartError) => format!("check the service's command, mounts and ports\n{ps} shows each task's error"),
        Some(FailureReason::ExitCode | FailureReason::OutOfMemory | FailureReason::Unhealthy) => {
            format!("see `swarmctl service logs {name}` and {ps}")
        }
        _ => format!("{ps} shows the state and error of each task"),
    };
    match service.update.as_ref().map(v1::ServiceUpdate::rollout_phase) {
        Some(RolloutPhase::Paused) if has_earlier_container(service) => {
            format!("{step}\nto undo the update, run `swarmctl service rollback {name}`")
        }
        _ => step,
    }
}

/// True if a task of the current version restarts after an exit with 0, although it is not periodic.
fn has_exited_early(service: &v1::Service, tasks: &[v1::Task]) -> bool {
    let current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    let mut statuses = current.filter_map(|task| task.status.clone()).map(TaskStatus::from);
    !service.is_good && statuses.any(|status| !status.state.is_final() && unexpected_exits(&status) > 0)
}

/// The next steps after a failed hook. `command` is the start of a command for this cluster.
pub fn after_failed_hook(service: &v1::Service, command: &str) -> String {
    let name = &service.name;
    let serving = if service.running > 0 { " while the old tasks keep serving" } else { "" };
    // A forced update would run the hook of a restored version, and would leave out the stack's services that were skipped.
    let retry =
        match awaits_hook(service) && stack_name(&spec_of(service).unwrap_or_default().labels).is_none() {
            true => format!("run `{command} service update --force {name}`"),
            false => "deploy again, or repeat the update".to_owned(),
        };
    // After a rollback, only the history has the failed version.
    let release = if awaits_hook(service) { "" } else { "[--release NUMBER] " };
    format!(
        "`{command} service logs {name}` has the output\n\
         to run a repair command{serving}, use `{command} service run {release}{name} -- COMMAND`\n\
         to retry, {retry}"
    )
}

/// The next steps for canaries that wait for promotion.
pub fn promote_or_undo(service: &v1::Service, command: &str) -> String {
    let (name, version) = (&service.name, service.version);
    format!(
        "to continue, run `{command} service promote --version {version} {name}`\n\
         to undo the update, run `{command} service rollback {name}`"
    )
}

/// The next steps for a service whose update is paused.
pub fn undo_or_retry(service: &v1::Service) -> String {
    let name = &service.name;
    let retry = match is_start_held(service) {
        true => "to retry the update, deploy its stack again".to_owned(),
        false => format!("to retry the update, run `swarmctl service update --force {name}`"),
    };
    match has_earlier_container(service) {
        true => format!("to undo the update, run `swarmctl service rollback {name}`\n{retry}"),
        false => retry,
    }
}

/// `None` unless a task waits for a volume that its node has lost.
pub fn for_missing_volume(tasks: &[v1::Task], nodes: &Nodes) -> Option<String> {
    let (host, volume) =
        tasks.iter().filter(|task| task.wanted).find_map(|task| missing_volume(task, nodes))?;
    Some(format!(
        "restore it with `swarmctl volume import --node {host} {volume} FILE`\n\
         to start with an empty volume, run `swarmctl volume forget --node {host} {volume}`\n\
         `swarmctl volume ls` shows whether another node has an outdated copy to export"
    ))
}

fn missing_volume<'t>(task: &'t v1::Task, nodes: &Nodes) -> Option<(String, &'t str)> {
    match task.status.as_ref()?.missing_data.as_ref()? {
        MissingData::MissingVolume(volume) => Some((nodes.hostname(&task.node), volume)),
        MissingData::MissingPath(_) => None,
    }
}

/// Tasks of all versions count, because after a rollback the failed task is not of the current one.
fn latest_failure(tasks: &[v1::Task]) -> Option<FailureReason> {
    let has_failed = |status: &v1::TaskStatus| status.state() == TaskState::Failed || status.failures > 0;
    let failed = tasks.iter().filter(|task| task.status.as_ref().is_some_and(has_failed));
    let latest = failed.max_by_key(|task| task.revision)?;
    Some(latest.status.as_ref()?.last_attempt.as_ref()?.failure())
}
