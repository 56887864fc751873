//! Reads what the cluster reports, and to whom.

use crate::State;
use swarm_model::{KeyText, Notifications, Release, ReleaseKey, ReleaseResult};

impl State {
    pub fn notifications(&self) -> &Notifications {
        &self.tables.notifications
    }

    /// `None` while a restored cluster runs no services, because all that it could say is that they are down.
    pub fn active_webhook(&self) -> Option<&KeyText> {
        let Notifications { webhook, is_restored, .. } = self.notifications();
        webhook
            .as_ref()
            .filter(|_| !(*is_restored && self.is_scheduling_paused()))
            .map(|webhook| &webhook.url)
    }

    /// `None` while a restored cluster may be a drill, whose pings would hide the death of the real one.
    pub fn active_monitor(&self) -> Option<&KeyText> {
        let Notifications { monitor, is_restored, .. } = self.notifications();
        monitor.as_ref().filter(|_| !is_restored).map(|monitor| &monitor.url)
    }

    pub fn failed_releases(&self) -> impl Iterator<Item = (ReleaseKey, &Release)> {
        let all = self.histories().flat_map(|history| history.releases.iter().map(move |one| (history, one)));
        all.filter(|(_, release)| matches!(release.result, Some(ReleaseResult::Failed(_)))).map(
            |(history, release)| {
                let Release { number, started_ms, .. } = **release;
                (ReleaseKey { stack: history.stack.clone(), number, started_ms }, &**release)
            },
        )
    }
}
