//! The keys that `--filter` accepts for each list. They give the flag its help and its parser; `verbs/filter.rs` does the matching.
//!
//! A list flattens `ListOutput` and adds `#[command(mut_arg("filters", |arg| filter::NAME.define(arg)))]`.

use super::values;
use clap::Arg;

/// Each key with its valid values. A key without values takes any text.
#[derive(Clone, Copy)]
pub struct Keys(&'static [(&'static str, &'static [&'static str])]);

const ANY: &[&str] = &[];
const NODE_ROLES: &[&str] = &["worker", "manager"];

pub const STACKS: Keys = Keys(&[("name", ANY)]);
pub const RELEASES: Keys = Keys(&[
    ("user", ANY),
    ("result", &["deploying", "awaiting-promotion", "succeeded", "failed", "superseded"]),
]);
pub const SERVICES: Keys = Keys(&[
    ("id", ANY),
    ("name", ANY),
    ("label", ANY),
    ("stack", ANY),
    ("mode", &["replicated", "global", "replicated-job", "global-job"]),
]);
pub const TASKS: Keys = Keys(&[
    ("id", ANY),
    ("name", ANY),
    ("node", ANY),
    ("desired-state", &["running", "complete", "shutdown", "accepted"]),
    ("state", &["pending", "starting", "running", "stopping", "complete", "failed", "shutdown"]),
]);
pub const STATS: Keys = Keys(&[("id", ANY), ("name", ANY), ("node", ANY)]);
pub const SECRETS_AND_CONFIGS: Keys =
    Keys(&[("id", ANY), ("name", ANY), ("names", ANY), ("label", ANY), ("stack", ANY)]);
/// Docker's `dangling` is left out: scripts delete what it lists, and an unused volume may hold the data of a stopped service.
pub const VOLUMES: Keys = Keys(&[
    ("name", ANY),
    ("node", ANY),
    ("service", ANY),
    ("driver", &["local"]),
    (
        "status",
        &[
            "in-use",
            "unused",
            "reserved",
            "node-down",
            "node-gone",
            "moving",
            "outdated",
            "missing",
            "restoring",
        ],
    ),
]);
pub const NETWORKS: Keys = Keys(&[
    ("id", ANY),
    ("name", ANY),
    ("driver", &["overlay", "bridge", "macvlan", "host", "null"]),
    ("scope", &["swarm", "local"]),
    ("label", ANY),
]);
pub const POLICIES: Keys = Keys(&[("name", ANY), ("mode", &["enforce", "audit"])]);
pub const IMAGES: Keys =
    Keys(&[("name", ANY), ("stack", ANY), ("service", ANY), ("kept", &["true", "false"])]);
pub const ROUTES: Keys = Keys(&[("host", ANY), ("service", ANY), ("stack", ANY)]);
pub const CERTIFICATES: Keys =
    Keys(&[("host", ANY), ("stack", ANY), ("state", &["valid", "ordering", "failed", "expired", "unused"])]);
pub const NODES: Keys = Keys(&[
    ("id", ANY),
    ("name", ANY),
    ("role", NODE_ROLES),
    ("label", ANY),
    ("membership", &["accepted", "pending"]),
]);
pub const ENDPOINTS: Keys = Keys(&[("id", ANY), ("name", ANY), ("network", ANY)]);
pub const USERS: Keys = Keys(&[
    ("id", ANY),
    ("name", ANY),
    ("stack", ANY),
    ("role", &["viewer", "operator", "admin", "deployer"]),
    ("state", &["valid", "expired", "old-root"]),
]);
pub const CONTEXTS: Keys = Keys(&[("name", ANY)]);
pub const JOIN_TOKENS: Keys = Keys(&[
    ("id", ANY),
    ("label", ANY),
    ("role", NODE_ROLES),
    ("state", &["valid", "used-up", "expired", "revoked", "old-root"]),
]);
pub const SANDBOXES: Keys = Keys(&[
    ("id", ANY),
    ("name", ANY),
    ("network", ANY),
    ("kind", &["run", "attached", "tap", "container"]),
    ("status", &["created", "running", "exited"]),
]);
pub const EVENTS: Keys = Keys(&[
    (
        "type",
        &[
            "node", "network", "endpoint", "service", "task", "secret", "config", "cluster", "finding",
            "release",
        ],
    ),
    ("event", EVENT_ACTIONS),
    ("id", ANY),
    ("name", ANY),
    ("node", ANY),
    ("network", ANY),
    ("service", ANY),
]);
#[rustfmt::skip]
const EVENT_ACTIONS: &[&str] = &[
    "create", "update", "remove", "rename", "ready", "starting", "unhealthy", "paused", "stopping", "trouble", "trouble-over", "lock",
    "leader", "no-leader", "begin", "end", "fail", "oom", "wait", "resume", "succeed", "supersede",
];

impl Keys {
    /// Makes `--filter` accept these keys only, and list them in its help.
    pub fn define(self, flag: Arg) -> Arg {
        let keys: Vec<String> = self.0.iter().map(|(key, valid)| describe(key, valid)).collect();
        flag.help(format!("Filter by {} (repeatable)", keys.join(", ")))
            .value_parser(move |given: &str| self.parse(given))
    }

    /// Rejects a filter that nothing can match. Otherwise a typo would show an empty list.
    fn parse(self, given: &str) -> Result<(String, String), String> {
        let (key, value) = values::filter(given)?;
        let Some((_, valid)) = self.0.iter().find(|(known, _)| *known == key) else {
            let known: Vec<&str> = self.0.iter().map(|(known, _)| *known).collect();
            return Err(format!("unknown key {key:?}; expected one of {}", known.join(", ")));
        };
        if !valid.is_empty() && !valid.contains(&value.as_str()) {
            return Err(format!("expected `{key}` to be one of {}", valid.join(", ")));
        }
        Ok((key, value))
    }
}

fn describe(key: &str, valid: &[&str]) -> String {
    if valid.is_empty() { key.to_owned() } else { format!("{key} ({})", valid.join(", ")) }
}
