//! `node replace`, and the part of `restore --repository` that puts this host in the place of the lost ones.

use super::ask;
use super::follow::{follow, note_paused, retry_volumes};
use crate::args::node::NodeReplaceArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit};
use crate::render::backup::restore_plan;
use crate::stdio::{print, print_warnings, say};
use crate::verbs::confirm;
use crate::verbs::host::Inventory;
use crate::verbs::node::sites::Sites;
use crate::verbs::poller::Poller;
use std::time::Duration;
use swarm_os::now_ms;
use swarm_proto::v1::{self, backups_request::Action};

const ENGINE_DEADLINE: Duration = Duration::from_secs(60);
const ENGINE_POLL: Duration = Duration::from_millis(200);

pub async fn run(target: &Target, args: NodeReplaceArgs) -> Result<(), CliError> {
    let request = v1::ReplaceNode {
        old: args.old,
        new: args.new,
        dry_run: true,
        skips_migrations: args.no_migrations,
        skips_data: args.no_restore,
        at: args.at,
        leaves_undecided: args.force,
    };
    let plan = show_plan(target, request.clone()).await?;
    check_named_backups_are_used(&plan, &request.at)?;
    if let Some(doubt) = newer_data(&plan).filter(|_| !args.force) {
        return Err(CliError::Failed(doubt).with_help("to restore the backups anyway, pass `--force`"));
    }
    if args.dry_run {
        return Ok(());
    }
    if !args.yes {
        confirm::check_possible()?;
        if !plan.restores.is_empty() {
            say(&format!(
                "The services lose whatever was written on {} after these backups.",
                plan.old_hostname
            ));
        }
        confirm::to_continue().await?;
        if !has_same_effect(&plan, &ask(target, Action::Replace(request.clone())).await?) {
            return Err(CliError::Failed(
                "the plan has changed since the question, so nothing was replaced".into(),
            )
            .with_help("repeat the command to see the new plan"));
        }
    }
    let sites = Sites::of_node(&Client::connect(target).await?, &request.old).await;
    let plan: v1::RestorePlan =
        ask(target, Action::Replace(v1::ReplaceNode { dry_run: false, ..request })).await?;
    sites.iter().for_each(Sites::note_removal);
    if plan.old_hostname != plan.hostname
        && let Err(error) = Inventory::forget_node(target, &plan.old_hostname)
    {
        say(&format!("warning: {} stays in the context: {}", plan.old_hostname, error.without_help()));
    }
    if !follow(target, &plan, retry_volumes).await? {
        note_paused();
    }
    print(&format!("{} has replaced {}.\n", plan.hostname, plan.old_hostname))?;
    if args.no_restore {
        print(&format!(
            "Tasks with volumes wait until you run `swarmctl volume adopt {} --from {}`.\n",
            plan.hostname, plan.old_hostname
        ))?;
    }
    check_nothing_lost(&plan)
}

async fn show_plan(target: &Target, request: v1::ReplaceNode) -> Result<v1::RestorePlan, CliError> {
    let plan: v1::RestorePlan = ask(target, Action::Replace(request)).await?;
    print(&restore_plan(&plan, now_ms()))?;
    print_warnings(&plan.warnings);
    Ok(plan)
}

/// An older manager ignores `--at`.
fn check_named_backups_are_used(plan: &v1::RestorePlan, ids: &[String]) -> Result<(), CliError> {
    let is_used = |id: &&String| {
        plan.restores.iter().flat_map(|restore| &restore.backup).any(|used| used.id.starts_with(*id))
    };
    match ids.iter().find(|id| !is_used(id)) {
        Some(id) => {
            Err(CliError::Failed(format!("the plan does not use backup {id}, so nothing was replaced"))
                .with_help(format!(
                    "name a backup of a volume on {}, and upgrade all managers",
                    plan.old_hostname
                )))
        }
        None => Ok(()),
    }
}

/// Ignores the IDs of the restores, which differ in each plan.
fn has_same_effect(shown: &v1::RestorePlan, current: &v1::RestorePlan) -> bool {
    let mut current = current.clone();
    for (restore, earlier) in current.restores.iter_mut().zip(&shown.restores) {
        restore.id.clone_from(&earlier.id);
    }
    current == *shown
}

/// Why there may be newer data than that of the backups.
fn newer_data(plan: &v1::RestorePlan) -> Option<String> {
    let is_alive = plan.is_old_alive.then(|| {
        format!("{} still responds to other nodes, so its containers may still run", plan.old_hostname)
    });
    is_alive.or_else(|| (!plan.present.is_empty()).then(|| already_present(plan)))
}

fn already_present(v1::RestorePlan { hostname, old_hostname, present, .. }: &v1::RestorePlan) -> String {
    format!(
        "{hostname} already has files in {}, which a restore sets aside; if they are the current data, run \
         `swarmctl node replace --no-restore {old_hostname} {hostname}` instead",
        present.join(", ")
    )
}

fn check_nothing_lost(plan: &v1::RestorePlan) -> Result<(), CliError> {
    if !plan.left_out.is_empty() {
        let error = CliError::Failed(format!("tasks are still waiting for {}", plan.left_out.join(", ")));
        return Err(error
            .with_help(format!("run `swarmctl node replace {} NODE` with another node", plan.old_hostname)));
    }
    if !plan.undecided.is_empty() {
        let error =
            format!("tasks are still waiting for you to choose a backup of {}", plan.undecided.join(", "));
        let help = format!("run `swarmctl node replace {} {} --at ID`", plan.old_hostname, plan.hostname);
        return Err(CliError::Failed(error).with_help(help));
    }
    let Some(first) = plan.lost.first() else { return Ok(()) };
    Err(CliError::Failed(format!(
        "tasks are still waiting for volumes that have no backup: {}",
        plan.lost.join(", ")
    ))
    .with_help(format!(
        "to use an export, run `swarmctl volume import --node {} {first} FILE`\n\
         to start without the data, run `swarmctl volume forget --node {} {first}`",
        plan.hostname, plan.old_hostname
    )))
}

/// Restores the volumes of these nodes on `own`, the only manager of a cluster that was just restored. A volume that does not return keeps
/// no other from it, and has its error in the list.
pub async fn take_over(target: &Target, own: &str, lost: &[v1::Node]) -> Result<Vec<CliError>, CliError> {
    await_engine(&Client::connect(target).await?, own).await?;
    let mut gaps = Vec::new();
    for node in lost {
        let request = v1::ReplaceNode {
            old: node.id.clone(),
            new: own.to_owned(),
            dry_run: true,
            leaves_undecided: true,
            ..Default::default()
        };
        let plan = show_plan(target, request.clone()).await?;
        if !plan.present.is_empty() {
            return Err(CliError::Failed(already_present(&plan)));
        }
        let plan = ask(target, Action::Replace(v1::ReplaceNode { dry_run: false, ..request })).await?;
        match follow(target, &plan, retry_volumes).await {
            Err(error) if error.exit_code() != exit::FAILED => return Err(error),
            result => gaps.extend(result.err()),
        }
        gaps.extend(check_nothing_lost(&plan).err());
    }
    Ok(gaps)
}

/// Resumes scheduling, and returns when all services are up.
pub async fn start_services(target: &Target) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::UpdateClusterRequest {
        is_scheduling_paused: Some(false),
        request_id: request_id()?,
        ..Default::default()
    };
    call(client.control().update_cluster(request)).await?;
    let awaited = client.services("").await?.into_iter().map(|service| service.name).collect();
    follow(target, &v1::RestorePlan { awaited, ..Default::default() }, retry_volumes).await.map(drop)
}

async fn await_engine(client: &Client, own: &str) -> Result<(), CliError> {
    let poller = Poller::every(ENGINE_POLL);
    while !client.nodes().await?.iter().any(|node| node.id == own && node.engine.is_some()) {
        if poller.waited() > ENGINE_DEADLINE {
            return Err(CliError::Failed("no Docker engine is running on this host".into()));
        }
        poller.pause().await;
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn confirmation_covers_only_the_plan_that_was_shown() {
    fn plan(id: &str, backup: &str) -> v1::RestorePlan {
        let backup = Some(v1::StoredBackup { id: backup.into(), ..Default::default() });
        let restores = vec![v1::PlannedRestore { id: id.into(), backup, ..Default::default() }];
        v1::RestorePlan { restores, ..Default::default() }
    }
    let shown = plan("1", "monday");
    assert!(has_same_effect(&shown, &plan("2", "monday")));
    assert!(!has_same_effect(&shown, &plan("2", "sunday")));
    assert!(!has_same_effect(&shown, &v1::RestorePlan { is_old_alive: true, ..shown.clone() }));
}
