//! Shows the progress of restores, which do not depend on this client.

use crate::client::Target;
use crate::error::{CliError, exit};
use crate::stdio::{print, say};
use crate::verbs::progress::{self, Follower};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use swarm_proto::stream::Stream;
use swarm_proto::v1::{self, backups_request::Action};

const CONTINUES: &str = "the restore continues; `swarmctl volume ls` shows it, and `swarmctl volume restore --cancel NAME` ends it";

const STARTING: &str = "the data is restored, and the services are not up yet; `swarmctl doctor` shows why";

#[derive(Default)]
struct Restores {
    request: v1::FollowRestores,
    last: v1::RestoreProgress,
    kept: BTreeMap<String, String>,
}

/// Returns when the services are up, or false if scheduling is paused. `retry` gives the command for a restore's earlier backup.
pub async fn follow(
    target: &Target,
    plan: &v1::RestorePlan,
    retry: impl Fn(&v1::PlannedRestore) -> String,
) -> Result<bool, CliError> {
    let ids = plan.restores.iter().map(|restore| restore.id.clone()).collect();
    let request = v1::FollowRestores { ids, services: plan.awaited.clone() };
    let mut restores = Restores { request, ..Restores::default() };
    let result = progress::follow(target, &mut restores).await;
    for (copy, name) in &restores.kept {
        print(&format!(
            "The former data of {name} is kept. To delete it, run `swarmctl volume rm {copy}`.\n"
        ))?;
    }
    if result.as_ref().is_err_and(|e| [exit::UNAVAILABLE, exit::INTERRUPTED].contains(&e.exit_code())) {
        say(&format!("note: {}", if restores.last.is_complete { STARTING } else { CONTINUES }));
    }
    let failed =
        plan.restores.iter().filter(|one| restores.last.failed.contains(&one.id) && !one.earlier.is_empty());
    let helps = BTreeSet::from_iter(failed.map(|one| retry_help(&retry(one))));
    result.map_err(|error| helps.into_iter().fold(error, CliError::with_help))?;
    Ok(!restores.last.is_scheduling_paused)
}

fn retry_help(command: &str) -> String {
    format!(
        "to try the backup before it, run `{command}`\n\
         if the repository is damaged, `swarmctl doctor` names the newest whole backup in a few minutes"
    )
}

/// The command that restores the volumes from their earlier backup.
pub fn retry_volumes(restore: &v1::PlannedRestore) -> String {
    let v1::PlannedRestore { hostname, earlier, volumes, .. } = restore;
    let (name, source) = volumes.first_key_value().map_or(("", ""), |(name, source)| (name, source));
    let copy = if name == source { String::new() } else { format!(" --as {name}") };
    format!("swarmctl volume restore {source} --at {earlier} --node {hostname}{copy}")
}

pub fn note_paused() {
    say("note: no task starts until you run `swarmctl update --scheduling resume`");
}

impl Follower for Restores {
    type Progress = v1::RestoreProgress;

    async fn open(&self, target: &Target) -> Result<Stream, CliError> {
        super::open(target, Action::Follow(self.request.clone())).await
    }

    fn show(&mut self, progress: v1::RestoreProgress) -> Result<ControlFlow<()>, CliError> {
        if !progress.text.is_empty() && progress.text != self.last.text {
            say(&progress.text);
        }
        self.kept.extend(progress.kept.clone());
        self.last = progress;
        Ok(ControlFlow::Continue(()))
    }

    fn has_begun(&self) -> bool {
        true
    }
}
