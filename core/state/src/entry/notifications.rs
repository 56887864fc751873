//! The changes of [`swarm_model::Notifications`].

use super::Command;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{Alarm, AlarmRecord, KeyText, Message};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotificationChange {
    /// From an operator. `None` keeps a URL, and an empty one removes it.
    Configure {
        webhook: Option<KeyText>,
        monitor: Option<KeyText>,
    },
    /// From the leader. It is ignored unless `version` is that of the current record.
    Record {
        version: u64,
        alarms: AlarmRecord,
        messages: Vec<Message>,
    },
    /// From a manager that has posted an alarm while there was no quorum. The leader gives the all-clear.
    Adopt(Vec<Alarm>),
    /// From the leader: the webhook has accepted the message with this number.
    Delivered(u64),
    NoteWebhookFailure(String),
    /// `None`: the monitor accepts the ping again.
    NoteMonitorFailure(Option<String>),
    NoteRestore,
}

impl From<NotificationChange> for Command {
    fn from(change: NotificationChange) -> Self {
        Self::ChangeNotifications(Box::new(change))
    }
}
