//! Where the cluster reports its problems, what it has said there, and what it has yet to deliver. `swarm_health::alarms` decides that.

use crate::{KeyText, NodeId};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// While the webhook accepts nothing, the oldest messages beyond this number are dropped.
pub const MAX_WAITING_MESSAGES: usize = 20;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifications {
    pub webhook: Option<Receiver>,
    /// An outside monitor, which is called while nothing is broken.
    pub monitor: Option<Receiver>,
    /// From a restore until scheduling and backups run again. The original cluster may still use both URLs.
    pub is_restored: bool,
    /// Counts the changes of `alarms`, so that a former leader cannot replace a newer record.
    pub version: u64,
    pub alarms: AlarmRecord,
    /// Oldest first.
    pub outbox: Vec<Message>,
    /// The number of the last message that has entered the outbox.
    pub last_number: u64,
    /// How many messages were dropped before the first of `outbox`.
    pub dropped: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// Whoever knows it can post to the chat, or silence the monitor.
    pub url: KeyText,
    /// Why the last calls have failed. It has no part of the URL.
    pub failure: Option<String>,
}

/// What the webhook has been told.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmRecord {
    pub open: Vec<Alarm>,
    /// Those that have ended a short time ago. They show that a problem flaps.
    pub ended: Vec<Alarm>,
    pub failed_releases: BTreeSet<ReleaseKey>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    pub subject: AlarmSubject,
    /// The problem's sentence, for the all-clear.
    pub summary: String,
    pub began_ms: u64,
    /// When the last message about it was written. The alarms of one message share this time.
    pub told_ms: u64,
    /// How often it had come and gone before.
    pub recurrences: u32,
    /// The site accepted connections, and failed its requests. Only a request that succeeds shows that it works again.
    pub needs_request: bool,
}

/// The findings of one outage change as it goes on, so an alarm is about the thing that has them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AlarmSubject {
    pub topic: AlarmTopic,
    /// False for the subject that has all findings of its topic, and true for the one that has only the broken ones.
    pub is_broken: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlarmTopic {
    /// The name of a route that is down.
    Site(String),
    Service(String),
    /// The node, its manager or its session is missing.
    Node(NodeId),
    Other {
        code: String,
        object: String,
        node: Option<NodeId>,
    },
}

/// The time tells apart the releases of a stack that was removed and deployed again.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReleaseKey {
    pub stack: Arc<str>,
    pub number: u32,
    pub started_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// 0 until it enters the outbox.
    pub number: u64,
    pub kind: MessageKind,
    pub written_ms: u64,
    /// Plain text, in lines.
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageKind {
    Test,
    Problem,
    Resolved,
    /// A site that was down has been removed or scaled to zero.
    Closed,
    ReleaseFailed,
}

impl MessageKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Test => "test",
            Self::Problem => "problem",
            Self::Resolved => "resolved",
            Self::Closed => "closed",
            Self::ReleaseFailed => "release-failed",
        }
    }
}

impl Notifications {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
