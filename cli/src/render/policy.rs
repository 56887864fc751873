//! The printed form of network policies, for `policy ls`.

use super::time::ago;
use super::{Row, View};
use serde::Serialize;
use swarm_proto::v1;

/// The table shows only the most recent ones.
const SHOWN_CALLERS: usize = 3;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PolicyRow {
    name: String,
    /// enforce or audit.
    mode: &'static str,
    rules: Vec<RuleView>,
    denied: u64,
    /// Most recent first.
    denied_callers: Vec<CallerView>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RuleView {
    rule: String,
    allowed: u64,
    matches_nothing: bool,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct CallerView {
    /// Empty if it is no longer known.
    name: String,
    address: String,
    port: String,
    packets: u64,
    seconds_ago: u64,
}

impl PolicyRow {
    pub fn new(policy: v1::NetworkPolicy) -> Self {
        let rule =
            |v1::PolicyRule { rule, allowed, matches_nothing }| RuleView { rule, allowed, matches_nothing };
        let caller = |v1::DeniedCaller { name, address, port, packets, age_ms }| CallerView {
            name,
            address,
            port,
            packets,
            seconds_ago: age_ms / 1_000,
        };
        Self {
            name: policy.name,
            mode: if policy.is_audit { "audit" } else { "enforce" },
            rules: policy.rules.into_iter().map(rule).collect(),
            denied: policy.denied,
            denied_callers: policy.denied_callers.into_iter().map(caller).collect(),
        }
    }
}

impl View for PolicyRow {
    fn example() -> Self {
        Self {
            rules: vec![RuleView::default()],
            denied_callers: vec![CallerView::default()],
            ..Self::default()
        }
    }
}

impl Row for PolicyRow {
    const HEADERS: &'static [&'static str] =
        &["NAME", "MODE", "RULES (ALLOWED)", "DENIED", "RECENTLY DENIED"];

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let rule = |RuleView { rule, allowed, matches_nothing }: &RuleView| {
            if *matches_nothing { format!("{rule} (matches nothing)") } else { format!("{rule} ({allowed})") }
        };
        let caller = |caller: &CallerView| {
            let name = if caller.name.is_empty() { "a removed container" } else { &caller.name };
            format!("{name} to {}, {}", caller.port, ago(caller.seconds_ago * 1_000))
        };
        let rules = if self.rules.is_empty() {
            "none".to_owned()
        } else {
            self.rules.iter().map(rule).collect::<Vec<_>>().join(", ")
        };
        let shown = if no_trunc { usize::MAX } else { SHOWN_CALLERS };
        let callers: Vec<String> = self.denied_callers.iter().take(shown).map(caller).collect();
        vec![self.name.clone(), self.mode.to_owned(), rules, self.denied.to_string(), callers.join("; ")]
    }

    fn id(&self, _: bool) -> &str {
        &self.name
    }
}
