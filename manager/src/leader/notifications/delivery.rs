//! The leader's calls to the webhook and to the monitor. Nothing else waits for them.

use super::TICK;
use crate::peers::{Leader, leader_now};
use crate::rpc::{ManagerContext, webhook};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_model::{KeyText, Message, Receiver, doubled};
use swarm_state::{NotificationChange, State};
use tokio::time::{Instant, sleep};

/// Also the longest pause after failures.
const PING_EVERY: Duration = Duration::from_secs(60);
const FIRST_RETRY: Duration = Duration::from_secs(5);
/// Slack accepts one message a second, and Discord thirty a minute.
const MESSAGE_PAUSE: Duration = Duration::from_secs(2);
/// Fewer failures in a row are no problem yet.
const FAILURES_OF_PROBLEM: u32 = 3;

/// Paces the calls to one URL.
#[derive(Default)]
pub(super) struct Retries {
    url: Option<KeyText>,
    failures: u32,
    next: Option<Instant>,
}

impl Retries {
    pub(super) fn is_due(&mut self, url: &KeyText) -> bool {
        if self.url.as_ref() != Some(url) {
            *self = Self { url: Some(url.clone()), ..Self::default() };
        }
        self.next.is_none_or(|next| next <= Instant::now())
    }

    pub(super) fn note(&mut self, result: &Result<(), String>) {
        let pause =
            if result.is_ok() { MESSAGE_PAUSE } else { doubled(FIRST_RETRY, self.failures, PING_EVERY) };
        self.next = Some(Instant::now() + pause);
        self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
        if let Err(error) = result {
            tracing::warn!(%error, "cannot call the webhook or the monitor");
        }
    }

    /// True if the failure has lasted, and the record of this URL does not have one yet.
    fn is_new_problem(&self, receiver: Option<&Receiver>) -> bool {
        self.failures >= FAILURES_OF_PROBLEM
            && receiver
                .is_some_and(|stored| Some(&stored.url) == self.url.as_ref() && stored.failure.is_none())
    }
}

pub(super) async fn deliver_messages(ctx: &ManagerContext) {
    let mut retries = Retries::default();
    // It is not sent again if only the record of its delivery has failed.
    let mut delivered: Option<Message> = None;
    loop {
        sleep(TICK).await;
        let Some((url, message, dropped)) = due_message(ctx, &mut retries).await else { continue };
        let result = match delivered.as_ref() == Some(&message) {
            true => Ok(()),
            false => webhook::post(ctx, &url, &message, dropped).await,
        };
        retries.note(&result);
        let is_new_problem =
            ctx.replica.read(|state| retries.is_new_problem(state.notifications().webhook.as_ref()));
        match result {
            Ok(()) => record(ctx, NotificationChange::Delivered(delivered.insert(message).number)).await,
            Err(error) if is_new_problem => record(ctx, NotificationChange::NoteWebhookFailure(error)).await,
            Err(_) => {}
        }
    }
}

/// With the URL, and the number of messages that were dropped before it.
async fn due_message(ctx: &ManagerContext, retries: &mut Retries) -> Option<(KeyText, Message, u64)> {
    let first = |state: &State| {
        let message = state.notifications().outbox.first()?.clone();
        Some((state.active_webhook()?.clone(), message, state.notifications().dropped))
    };
    let (url, ..) = ctx.replica.read(first)?;
    if !retries.is_due(&url) || !leads(ctx).await {
        return None;
    }
    ctx.replica.read(first)
}

pub(super) async fn ping_monitor(ctx: &ManagerContext, may_ping: &AtomicBool) {
    let mut retries = Retries::default();
    loop {
        sleep(TICK).await;
        let Some(url) = ctx.replica.read(|state| state.active_monitor().cloned()) else { continue };
        if !may_ping.load(Ordering::Relaxed) || !retries.is_due(&url) || !leads(ctx).await {
            continue;
        }
        let began = Instant::now();
        let result = swarm_acme::ping(&url.0).await;
        retries.note(&result);
        if result.is_ok() {
            retries.next = Some(began + PING_EVERY - TICK);
        }
        let monitor = ctx.replica.read(|state| state.notifications().monitor.clone());
        let has_recovered =
            result.is_ok() && monitor.as_ref().is_some_and(|monitor| monitor.failure.is_some());
        if has_recovered || retries.is_new_problem(monitor.as_ref()) {
            record(ctx, NotificationChange::NoteMonitorFailure(result.err())).await;
        }
    }
}

/// A leader that has been cut off does not know it yet.
async fn leads(ctx: &ManagerContext) -> bool {
    leader_now(&ctx.raft) == Leader::Here && ctx.linearizer.barrier().await.is_ok()
}

/// The next round repeats it if it fails.
async fn record(ctx: &ManagerContext, change: NotificationChange) {
    if let Err(error) = ctx.write_own(change.into()).await {
        tracing::debug!(%error, "cannot record the result of a notification yet");
    }
}
