//! `volume restore`: begins or cancels the restore of a volume, and shows its progress.

use super::follow::{follow, note_paused, retry_volumes};
use super::{ask, open};
use crate::args::volume::VolumeRestoreArgs;
use crate::client::Target;
use crate::error::CliError;
use crate::render::backup::restore_plan;
use crate::stdio::{print, print_warnings};
use crate::verbs::confirm;
use swarm_os::now_ms;
use swarm_proto::v1::{self, backups_request::Action};

pub async fn run(target: &Target, args: VolumeRestoreArgs) -> Result<(), CliError> {
    let name = args.name;
    if args.cancel {
        open(target, Action::Cancel(v1::CancelRestore { name: name.clone() })).await?.rx.data().await?;
        return print(&format!("Canceled the restore of volume {name}.\n"));
    }
    let asks = !args.yes && args.new_name.is_none() && confirm::is_possible();
    let request = v1::RestoreVolume {
        name,
        node: args.node.unwrap_or_default(),
        at: args.at.unwrap_or_default(),
        new_name: args.new_name.unwrap_or_default(),
        dry_run: args.dry_run || asks,
        skips_migrations: args.no_migrations,
    };
    let mut plan: v1::RestorePlan = ask(target, Action::Restore(request.clone())).await?;
    print(&restore_plan(&plan, now_ms()))?;
    print_warnings(&plan.warnings);
    if args.dry_run {
        return Ok(());
    }
    if let Some(planned) = plan.restores.first().filter(|planned| asks && !planned.has_begun) {
        confirm::to_continue().await?;
        // A newer backup may have been made since the question.
        let at = planned.backup.clone().unwrap_or_default().id;
        plan = ask(target, Action::Restore(v1::RestoreVolume { at, dry_run: false, ..request })).await?;
    }
    if !follow(target, &plan, retry_volumes).await? {
        note_paused();
    }
    let names: Vec<&str> =
        plan.restores.iter().flat_map(|restore| restore.volumes.keys().map(String::as_str)).collect();
    print(&format!("Restored {} on {}.\n", names.join(", "), plan.hostname))
}
