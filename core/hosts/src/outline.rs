//! What a planner tells the user.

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
