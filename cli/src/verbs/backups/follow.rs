//! Shows the progress of restores, which do not depend on this client.

use crate::client::{DEADLINE, Target, within};
use crate::error::{CliError, exit};
use crate::signals::Signals;
use crate::stdio::{print, say};
use crate::verbs::poller::Poller;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_proto::v1::{self, backups_request::Action};

/// How long the manager may be unreachable, for example while it restarts.
const RECONNECT_FOR: Duration = Duration::from_secs(120);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
const CONTINUES: &str = "the restore continues; `swarmctl volume ls` shows it, and `swarmctl volume restore --cancel NAME` ends it";

struct Follower {
    request: v1::FollowRestores,
    last: v1::RestoreProgress,
    kept: BTreeMap<String, String>,
    poller: Poller,
}

/// Returns when the services are up, or false if scheduling is paused.
pub async fn follow(target: &Target, plan: &v1::RestorePlan) -> Result<bool, CliError> {
    let ids = plan.restores.iter().map(|restore| restore.id.clone()).collect();
    let mut follower = Follower {
        request: v1::FollowRestores { ids, services: plan.awaited.clone() },
        last: v1::RestoreProgress::default(),
        kept: BTreeMap::new(),
        poller: Poller::every(RECONNECT_PAUSE),
    };
    let mut signals = Signals::catch()?;
    let result = tokio::select! {
        result = follower.follow(target) => result,
        _ = signals.next() => Err(CliError::Reported(exit::INTERRUPTED)),
    };
    for (copy, name) in &follower.kept {
        print(&format!(
            "The former data of {name} is kept. To delete it, run `swarmctl volume rm {copy}`.\n"
        ))?;
    }
    if result.as_ref().is_err_and(|e| [exit::UNAVAILABLE, exit::INTERRUPTED].contains(&e.exit_code())) {
        say(&format!("note: {CONTINUES}"));
    }
    result.map(|()| !follower.last.is_scheduling_paused)
}

pub fn note_paused() {
    say("note: no task starts until you run `swarmctl update --scheduling resume`");
}

impl Follower {
    async fn follow(&mut self, target: &Target) -> Result<(), CliError> {
        loop {
            match self.follow_one_stream(target).await {
                Err(e) if self.poller.may_retry(&e, RECONNECT_FOR) => self.poller.pause().await,
                result => return result,
            }
        }
    }

    async fn follow_one_stream(&mut self, target: &Target) -> Result<(), CliError> {
        let mut stream = super::open(target, Action::Follow(self.request.clone())).await?;
        while let Some(progress) = within(DEADLINE, stream.rx.message::<v1::RestoreProgress>()).await? {
            if !progress.text.is_empty() && progress.text != self.last.text {
                say(&progress.text);
            }
            self.kept.extend(progress.kept.clone());
            self.last = progress;
            self.poller.note_progress();
        }
        Ok(())
    }
}
