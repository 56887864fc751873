//! Reports a webhook or a monitor that accepts no calls.

use crate::commands::{set_monitor, set_webhook};
use crate::{Finding, Severity};
use alloc::format;

pub const WEBHOOK_FAILS: &str = "notify-failed";

/// It is broken, so that the monitor misses its ping.
pub fn dead_webhook(failure: &str) -> Finding {
    Finding {
        what: format!("The webhook does not accept the cluster's messages: {failure}."),
        breaks: "Nobody is told of problems. The newest messages are kept until it accepts them.".into(),
        fix: format!("Check that the managers can reach it, or set another one: `{}`", set_webhook()),
        ..Finding::new(WEBHOOK_FAILS, Severity::Broken)
    }
}

/// It is only a risk, or the monitor would never be called again.
pub fn dead_monitor(failure: &str) -> Finding {
    Finding {
        what: format!("The outside monitor does not accept the cluster's ping: {failure}."),
        breaks: "It may raise a false alarm, or none when the cluster dies.".into(),
        fix: format!("Check that the managers can reach it, or set another one: `{}`", set_monitor()),
        ..Finding::new("ping-failed", Severity::Risk)
    }
}
