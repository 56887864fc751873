//! Tells the webhook of problems, and calls the outside monitor while nothing is broken. [`swarm_health::alarms`] decides both.

mod delivery;
mod facts;

use crate::peers::{Leader, leader_now};
use crate::rpc::{ManagerContext, webhook};
use delivery::{Retries, deliver_messages, ping_monitor};
use facts::read_facts;
use futures::future::join3;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_health::alarms::{AlarmChange, AlarmFacts, AlarmWatch};
use swarm_model::{Alarm, KeyText, Notifications};
use swarm_state::{NotificationChange, State};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const TICK: Duration = Duration::from_secs(1);

/// Runs until stopped.
pub async fn run_notifications(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let may_ping = AtomicBool::new(false);
    let all = join3(watch_problems(&ctx, &may_ping), deliver_messages(&ctx), ping_monitor(&ctx, &may_ping));
    stop.run_until_cancelled(all).await;
}

async fn watch_problems(ctx: &ManagerContext, may_ping: &AtomicBool) {
    let mut watcher = Watcher::default();
    let started = Instant::now();
    loop {
        sleep(TICK).await;
        let is_used = |state: &State| state.active_webhook().is_some() || state.active_monitor().is_some();
        if !ctx.replica.read(is_used) {
            watcher = Watcher::default();
            may_ping.store(false, Ordering::Relaxed);
            continue;
        }
        watcher.hand_in_posted(ctx).await;
        watcher.look(ctx, started.elapsed(), may_ping).await;
    }
}

#[derive(Default)]
struct Watcher {
    watch: AlarmWatch,
    /// The alarms that this manager has posted without a quorum.
    posted: Vec<Alarm>,
    retries: Retries,
}

impl Watcher {
    async fn look(&mut self, ctx: &ManagerContext, uptime: Duration, may_ping: &AtomicBool) {
        let findings = ctx.health.causes();
        let sites = ctx.replica.read(|state| ctx.health.probes.sites(state));
        let (version, mut record, url) = ctx.replica.read(|state| {
            let Notifications { version, alarms, .. } = state.notifications();
            (*version, alarms.clone(), state.active_webhook().cloned())
        });
        record.open.extend(self.posted.iter().cloned());
        let facts = ctx.replica.read(|state| read_facts(state, uptime, &findings, &sites, &record));
        may_ping.store(facts.may_ping(), Ordering::Relaxed);
        self.watch.observe(&facts);
        let Some(url) = url.filter(|_| self.posted.is_empty()) else { return };
        self.post_lost_quorum(ctx, &facts, &url).await;
        if leader_now(&ctx.raft) == Leader::Here
            && let Some(AlarmChange { alarms, messages }) = self.watch.decide(&facts)
            && let Err(error) =
                ctx.write_own(NotificationChange::Record { version, alarms, messages }.into()).await
        {
            tracing::debug!(%error, "cannot record an alarm yet");
        }
    }

    /// Of the managers that still reach each other, the one with the lowest ID does that.
    async fn post_lost_quorum(&mut self, ctx: &ManagerContext, facts: &AlarmFacts<'_>, url: &KeyText) {
        let me = ctx.me().node;
        let hostname = ctx.replica.read(|state| state.hostname(me));
        let Some((alarms, message)) = self.watch.lost_quorum(facts, &hostname) else { return };
        let managers = ctx.replica.read(State::managers).into_iter().map(|manager| manager.node);
        if managers.filter(|node| !ctx.health.names_dead(*node)).min() != Some(me)
            || !self.retries.is_due(url)
        {
            return;
        }
        let result = webhook::post(ctx, url, &message, 0).await;
        self.retries.note(&result);
        if result.is_ok() {
            self.posted = alarms;
        }
    }

    async fn hand_in_posted(&mut self, ctx: &ManagerContext) {
        if !self.posted.is_empty()
            && leader_now(&ctx.raft) != Leader::Nowhere
            && ctx.write_own(NotificationChange::Adopt(self.posted.clone()).into()).await.is_ok()
        {
            self.posted.clear();
        }
    }
}
