//! A node reports with these types how a task starts, and what it serves. They exist since `SAFE_DEFAULTS_LEVEL`.

use crate::reported_text::one_line;
use crate::zero::is_zero;
use crate::{PublishedPort, SAFE_DEFAULTS_LEVEL, SiteName};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// With this service label set to false, a new task need not serve what its predecessors have served.
pub const REGRESSION_CHECK_LABEL: &str = "swarm.regression-check";

/// A part of the task's status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartStatus {
    /// What any container of the task has been seen to serve.
    #[serde(default, skip_serializing_if = "Serving::is_empty")]
    pub serves: Serving,
    /// Measured once, when a held task gets its image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headroom: Option<Headroom>,
    /// How long after this report the node gives up on a starting container; 0 if it has no limit.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub time_left_s: u32,
    /// The last running container had a health check, perhaps from its image.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub has_health_check: bool,
    /// Only while [`crate::Task::is_rechecked`], and once the node knows what works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recheck: Option<Recheck>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recheck {
    /// The pages that have worked since the recheck began, or just before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<String>,
    /// Those that no longer do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<SiteFailure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteFailure {
    /// Names the probe, as in `shop.example.com` or `port 8080`.
    pub page: String,
    /// `None` without a response.
    pub status: Option<u16>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Serving {
    /// The ports of the routing mesh on whose target the program listens.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<PublishedPort>,
    /// The routes, by host and path, whose probe gets a status below 500.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub routes: BTreeSet<String>,
    /// The program listens on some TCP port that other containers can reach. Only for a task without routes and published ports.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub listens: bool,
    /// The published numbers of those `ports` that respond to HTTP with a status below 500.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub http_ports: BTreeSet<u16>,
    /// The container ports that do so. Only for a task that `listens`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub http_targets: BTreeSet<u16>,
    /// These respond to HTTP over TLS with a status below 500.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub https_sites: BTreeSet<HttpsSite>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HttpsSite {
    /// `None` for what the server shows to a client that names no host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<SiteName>,
    /// A port of the container.
    pub port: u16,
}

/// Says whether a node has the memory to run a task beside its predecessor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Headroom {
    /// Includes free swap, and the memory that other updates will give back.
    pub free_bytes: u64,
    /// The most that a running task of the same service uses there; 0 if there is none.
    pub task_bytes: u64,
}

impl StartStatus {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Within the limits of a record of this feature level.
    pub fn bounded(&self, level: u32) -> Self {
        if level < SAFE_DEFAULTS_LEVEL {
            return Self::default();
        }
        Self { serves: self.serves.bounded(), recheck: self.recheck.as_ref().map(Recheck::bounded), ..*self }
    }
}

impl Recheck {
    pub const MAX_PAGES: usize = 2 * Serving::MAX_ITEMS;

    fn bounded(&self) -> Self {
        let bounded = |failure: &SiteFailure| SiteFailure { page: one_line(&failure.page), ..*failure };
        Self {
            pages: self.pages.iter().take(Self::MAX_PAGES).map(|page| one_line(page)).collect(),
            failures: self.failures.iter().take(Self::MAX_PAGES).map(bounded).collect(),
        }
    }
}

impl fmt::Display for SiteFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            Some(status) => write!(f, "{} responds with status {status}", self.page),
            None => write!(f, "{} does not respond", self.page),
        }
    }
}

impl Serving {
    /// So many ports, and so many routes, are recorded with one task.
    pub const MAX_ITEMS: usize = 16;

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// True if some request has got a status below 500.
    pub fn has_responded(&self) -> bool {
        !self.routes.is_empty()
            || !self.http_ports.is_empty()
            || !self.http_targets.is_empty()
            || !self.https_sites.is_empty()
    }

    pub fn bounded(&self) -> Self {
        Self {
            ports: self.ports.iter().take(Serving::MAX_ITEMS).copied().collect(),
            routes: self.routes.iter().take(Serving::MAX_ITEMS).map(|route| one_line(route)).collect(),
            listens: self.listens,
            http_ports: self.http_ports.iter().take(Serving::MAX_ITEMS).copied().collect(),
            http_targets: self.http_targets.iter().take(Serving::MAX_ITEMS).copied().collect(),
            https_sites: self.https_sites.iter().take(Serving::MAX_ITEMS).cloned().collect(),
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.ports.extend(&other.ports);
        self.routes.extend(other.routes.iter().cloned());
        self.listens |= other.listens;
        self.add_web_ports(other);
    }

    /// Adds what `other` knows about HTTP and HTTPS on ports without a route.
    pub fn add_web_ports(&mut self, other: &Self) {
        self.http_ports.extend(&other.http_ports);
        self.http_targets.extend(&other.http_targets);
        self.https_sites.extend(other.https_sites.iter().cloned());
    }

    /// The target does not count, because a new version may listen elsewhere.
    pub fn has_port(&self, port: &PublishedPort) -> bool {
        self.ports.iter().any(|own| own.host_port() == port.host_port())
    }
}
