//! `stack backup` and `stack restore`.

use super::follow::{follow, note_paused};
use super::respond;
use crate::args::stack::{StackBackupArgs, StackRestoreArgs};
use crate::client::{Client, Target};
use crate::error::CliError;
use crate::render::backup::restore_plan;
use crate::stdio::{print, print_warnings, say};
use crate::verbs::confirm;
use swarm_model::short_backup_id;
use swarm_os::now_ms;
use swarm_proto::v1;

pub async fn back_up(target: &Target, StackBackupArgs { stack }: StackBackupArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let made =
        respond(client.control().back_up_stack(v1::BackUpStackRequest { stack: stack.clone() })).await?;
    made.backups.iter().try_for_each(super::show_new)?;
    if !made.unprotected.is_empty() {
        say(&format!(
            "warning: these volumes have no `x-backup`, and are left out: {}",
            made.unprotected.join(", ")
        ));
    }
    if !made.failures.is_empty() {
        return Err(CliError::from_message(CliError::Failed, &made.failures.join("; ")));
    }
    let id = made.backups.first().map_or("", |first| short_backup_id(&first.id));
    print(&format!("To return to this point, run `{} stack restore {stack} --at {id}`.\n", client.command()))
}

pub async fn restore(target: &Target, args: StackRestoreArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let stack = &args.stack;
    let request = v1::RestoreStackRequest {
        stack: stack.clone(),
        at: args.at.unwrap_or_default(),
        node: args.node.unwrap_or_default(),
        dry_run: args.dry_run || !args.yes,
        skips_migrations: args.no_migrations,
        confirmed: Vec::new(),
    };
    let mut plan = respond(client.control().restore_stack(request.clone())).await?;
    print(&restore_plan(&plan, now_ms()))?;
    print_warnings(&plan.warnings);
    if args.dry_run {
        return Ok(());
    }
    if !args.yes && !plan.restores.iter().any(|restore| restore.has_begun) {
        confirm::check_possible()?;
        confirm::to_continue().await?;
        // Newer backups may have been made since the question.
        let confirmed =
            plan.restores.iter().filter_map(|restore| Some(restore.backup.as_ref()?.id.clone())).collect();
        let request = v1::RestoreStackRequest { dry_run: false, confirmed, ..request };
        plan = respond(Client::connect(target).await?.control().restore_stack(request)).await?;
    }
    let retry =
        |failed: &v1::PlannedRestore| format!("swarmctl stack restore {stack} --at {}", failed.earlier);
    if !follow(target, &plan, retry).await? {
        note_paused();
    }
    print(&format!("Restored stack {stack}.\n"))
}
