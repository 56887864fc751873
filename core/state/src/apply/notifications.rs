//! Rules for the webhook, its outbox, and the outside monitor.
//!
//! A message is stored together with the record of what it says, and leaves the outbox only when the webhook has accepted it. So a new
//! leader may repeat a message, but loses none.

use super::Step;
use crate::{NotificationChange, Reply, State};
use alloc::string::String;
use alloc::sync::Arc;
use swarm_model::{AlarmRecord, KeyText, MAX_WAITING_MESSAGES, Message, Notifications, Receiver};

pub fn change(step: &mut Step<'_>, change: &NotificationChange) -> Reply {
    let mut next = step.state.notifications().clone();
    match change {
        NotificationChange::Configure { webhook, monitor } => {
            if let Some(url) = webhook {
                set_webhook(step.state, &mut next, url);
            }
            if let Some(url) = monitor {
                next.monitor = receiver(url);
            }
        }
        NotificationChange::Record { version, alarms, messages } => {
            if *version == next.version && next.webhook.is_some() {
                set_alarms(&mut next, alarms.clone());
                messages.iter().for_each(|message| enqueue(&mut next, message));
            }
        }
        NotificationChange::Adopt(alarms) => {
            let mut record = next.alarms.clone();
            record.open.retain(|open| alarms.iter().all(|new| new.subject != open.subject));
            record.open.extend(alarms.iter().filter(|_| next.webhook.is_some()).cloned());
            set_alarms(&mut next, record);
        }
        NotificationChange::Delivered(number) => {
            next.outbox.retain(|message| message.number > *number);
            next.dropped = 0;
            set_failure(&mut next.webhook, None);
        }
        NotificationChange::NoteWebhookFailure(failure) => set_failure(&mut next.webhook, Some(failure)),
        NotificationChange::NoteMonitorFailure(failure) => set_failure(&mut next.monitor, failure.as_ref()),
        NotificationChange::NoteRestore => {
            next.is_restored = true;
            set_failure(&mut next.webhook, None);
            next.outbox.clear();
        }
    }
    step.state.tables.notifications = Arc::new(next);
    Reply::Done
}

/// An operator who has resumed scheduling and backups has said that this is the real cluster.
pub fn end_restore(state: &mut State) {
    if state.notifications().is_restored
        && !state.is_scheduling_paused()
        && !state.backup_settings().is_paused
    {
        Arc::make_mut(&mut state.tables.notifications).is_restored = false;
    }
}

/// A URL that replaces another gets the messages that wait. The first one gets the current problems, but no earlier releases.
fn set_webhook(state: &State, next: &mut Notifications, url: &KeyText) {
    let former = core::mem::replace(&mut next.webhook, receiver(url));
    if former.is_none() || next.webhook.is_none() {
        let failed = state.failed_releases().map(|(key, _)| key).filter(|_| next.webhook.is_some());
        let alarms = AlarmRecord { failed_releases: failed.collect(), ..AlarmRecord::default() };
        set_alarms(next, alarms);
        next.outbox.clear();
        next.dropped = 0;
    }
}

fn receiver(url: &KeyText) -> Option<Receiver> {
    (!url.0.is_empty()).then(|| Receiver { url: url.clone(), failure: None })
}

fn set_failure(receiver: &mut Option<Receiver>, failure: Option<&String>) {
    if let Some(receiver) = receiver {
        receiver.failure = failure.cloned();
    }
}

fn set_alarms(next: &mut Notifications, alarms: AlarmRecord) {
    next.alarms = alarms;
    next.version = next.version.saturating_add(1);
}

fn enqueue(next: &mut Notifications, message: &Message) {
    if next.outbox.len() >= MAX_WAITING_MESSAGES {
        next.outbox.remove(0);
        next.dropped = next.dropped.saturating_add(1);
    }
    next.last_number = next.last_number.saturating_add(1);
    next.outbox.push(Message { number: next.last_number, ..message.clone() });
}
