//! Describes obstacles and plans to the user.

use crate::cluster::Member;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;

/// A reason to change nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// The host or hosts.
    pub subject: String,
    pub cause: String,
    pub help: String,
}

impl Obstacle {
    pub(crate) fn new(subject: impl Display, cause: impl Into<String>, help: impl Into<String>) -> Self {
        Self { subject: subject.to_string(), cause: cause.into(), help: help.into() }
    }
}

/// A plan in words. Without steps, there is nothing to confirm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outline {
    /// A host's name, and what happens to it.
    pub steps: Vec<(String, String)>,
    pub warnings: Vec<String>,
}

impl Outline {
    pub(crate) fn add(&mut self, host: &str, step: impl Display) {
        self.steps.push((host.into(), step.to_string()));
    }
}

pub(crate) fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

pub(crate) fn lost_volumes_warning(member: &Member) -> Option<String> {
    let volumes = listed(&member.duties.volumes);
    let consequence = "Their tasks wait until you run `swarmctl volume import`, `adopt` or `forget`";
    (!volumes.is_empty())
        .then(|| format!("the cluster loses the volumes of \"{}\": {volumes}. {consequence}", member.name))
}

pub(crate) fn firewall_warning(member: &Member) -> String {
    format!(
        "ssh does not reach the node \"{}\", so its firewall is not updated; to do that later, pass it to `swarmctl host add`",
        member.name
    )
}
