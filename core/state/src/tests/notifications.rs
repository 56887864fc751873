//! The outbox of the webhook.

use super::builders::Log;
use crate::NotificationChange::{self, Configure, Delivered, NoteRestore, Record};
use crate::{Command, State};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::{AlarmRecord, KeyText, MAX_WAITING_MESSAGES, Message, MessageKind, SettingsChange};

fn set_urls(url: &str) -> Command {
    Configure { webhook: Some(KeyText(url.into())), monitor: Some(KeyText(url.into())) }.into()
}

fn record(version: u64, count: usize) -> NotificationChange {
    let message = Message { number: 0, kind: MessageKind::Problem, written_ms: 1, text: String::new() };
    Record { version, alarms: AlarmRecord::default(), messages: vec![message; count] }
}

fn waiting(state: &State) -> Vec<u64> {
    state.notifications().outbox.iter().map(|message| message.number).collect()
}

#[test]
fn message_waits_until_it_is_delivered_also_to_another_url() {
    let mut log = Log::new();
    log.ask(set_urls("https://a.test"));
    let version = log.state.notifications().version;
    log.ask(record(version, 2).into());
    // A former leader has decided the same.
    log.ask(record(version, 2).into());
    log.ask(Delivered(1).into());
    log.ask(set_urls("https://b.test"));
    assert_eq!(waiting(&log.state), [2]);
    log.ask(set_urls(""));
    assert!(waiting(&log.state).is_empty() && log.state.active_webhook().is_none());
}

#[test]
fn dead_webhook_costs_only_the_oldest_messages() {
    let mut log = Log::new();
    log.ask(set_urls("https://a.test"));
    log.ask(record(log.state.notifications().version, MAX_WAITING_MESSAGES + 3).into());
    assert_eq!((waiting(&log.state)[0], log.state.notifications().dropped), (4, 3));
}

#[test]
fn restored_cluster_is_silent_until_it_runs_services() {
    let mut log = Log::new();
    let schedule = |is_paused| {
        Command::UpdateSettings(SettingsChange {
            is_scheduling_paused: Some(is_paused),
            ..SettingsChange::default()
        })
    };
    let active =
        |log: &Log| [log.state.active_webhook(), log.state.active_monitor()].map(|url| url.is_some());
    log.ask(set_urls("https://a.test"));
    log.ask(schedule(true));
    assert_eq!(active(&log), [true; 2]);
    log.ask(NoteRestore.into());
    assert_eq!(active(&log), [false; 2]);
    log.ask(schedule(false));
    assert_eq!(active(&log), [true; 2]);
}
