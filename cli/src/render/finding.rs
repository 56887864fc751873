//! The printed form of findings, for `doctor`, `info` and `node inspect`.

use super::pretty::Lines;
use super::time::Time;
use super::words::capital;
use super::{Object, View};
use serde::Serialize;
use swarm_proto::v1;

/// `info` and `node inspect` list at most this many findings. `doctor` lists all.
const MAX_LISTED: usize = 5;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct FindingObject {
    /// broken or risk.
    pub severity: String,
    /// The kind of problem, for scripts.
    code: String,
    /// The host name of the node that has the problem or has noticed it; empty for a problem of the whole cluster.
    node: String,
    #[serde(rename = "NodeID")]
    node_id: String,
    /// The other node, if the problem is between two nodes.
    other: String,
    #[serde(rename = "OtherID")]
    other_id: String,
    /// Host names of further nodes with this problem. If the problem is between two nodes, each of these has it with `node`.
    also: Vec<String>,
    /// The sandbox, network or setting that has the problem; may be empty.
    object: String,
    pub what: String,
    breaks: String,
    #[serde(rename = "Cure")]
    fix: String,
    since: Time,
    /// The last log lines of a failed container, or the error of its start. Only `doctor` shows them, to users who may read logs.
    #[serde(skip_serializing_if = "String::is_empty")]
    details: String,
}

impl FindingObject {
    pub fn new(finding: v1::Finding) -> Self {
        let severity = finding.severity();
        let (node, other) = (finding.node.unwrap_or_default(), finding.other.unwrap_or_default());
        Self {
            severity: if severity == v1::Severity::Broken { "broken" } else { "risk" }.to_owned(),
            code: finding.code,
            node: node.hostname,
            node_id: node.id,
            other: other.hostname,
            other_id: other.id,
            also: finding.also.into_iter().map(|node| node.hostname).collect(),
            object: finding.object,
            what: finding.what,
            breaks: finding.breaks,
            fix: finding.cure,
            since: Time(finding.since_ms),
            details: finding.details,
        }
    }

    pub fn all(findings: Vec<v1::Finding>) -> Vec<Self> {
        findings.into_iter().map(Self::new).collect()
    }

    /// The fix, prefixed with the host to apply it on unless it already names one.
    fn fix_with_host(&self) -> String {
        if self.node.is_empty() || self.fix_names_a_host() {
            self.fix.clone()
        } else if self.also.is_empty() {
            format!("On {}: {}", self.node, self.fix)
        } else {
            format!("On each of these hosts: {}", self.fix)
        }
    }

    fn fix_names_a_host(&self) -> bool {
        let is_name_character = |c: char| c.is_alphanumeric() || "-_.".contains(c);
        let words: Vec<&str> =
            self.fix.split(|c| !is_name_character(c)).map(|word| word.trim_matches('.')).collect();
        let mut hosts = [&self.node, &self.other].into_iter().chain(&self.also);
        hosts.any(|host| !host.is_empty() && words.contains(&host.as_str()))
    }
}

impl View for FindingObject {
    fn example() -> Self {
        Self::default()
    }
}

impl Object for FindingObject {
    fn id(&self) -> &str {
        &self.code
    }

    fn pretty(&self) -> String {
        let mut lines = Lines::default();
        lines.put(&capital(&self.severity), &self.what);
        lines.indented(1, "Details", &self.details);
        lines.indented(1, "Impact", &self.breaks).indented(1, "Fix", self.fix_with_host());
        lines.indented(1, "Since", self.since.in_full()).finish()
    }
}

/// What a live view says while the list of problems is empty.
pub fn all_clear(cluster: &v1::GetClusterResponse) -> String {
    if !cluster.deployer_stack.is_empty() {
        return "Your role does not show the cluster's problems.".into();
    }
    match cluster.lists_all_problems {
        true => no_problems("", &cluster.unchecked),
        false => no_problems("", &["sites, certificates and images, because the manager is too old".into()]),
    }
}

/// `scope` follows "No problems found", as in " on 3 nodes".
pub fn no_problems(scope: &str, unchecked: &[String]) -> String {
    match unchecked {
        [] => format!("No problems found{scope}."),
        _ => format!("No problems found{scope}. Not checked: {}.", unchecked.join("; ")),
    }
}

/// Adds a line for each of the first findings, and says how to see more.
pub fn add_findings(lines: &mut Lines, depth: usize, findings: &[FindingObject]) {
    for finding in findings.iter().take(MAX_LISTED) {
        lines.indented(depth, &capital(&finding.severity), &finding.what);
    }
    if findings.is_empty() {
        return;
    }
    let fix = match findings.len().saturating_sub(MAX_LISTED) {
        0 => "see `swarmctl doctor`".to_owned(),
        more => format!("see `swarmctl doctor`, which also shows {more} more"),
    };
    lines.indented(depth, "Fix", fix);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_fix_says_on_which_host_to_run_it() {
        let fix = |fix: &str, also: &[&str]| {
            let also = also.iter().map(|host| (*host).to_owned()).collect();
            FindingObject { node: "h1".into(), fix: fix.into(), also, ..FindingObject::default() }
                .fix_with_host()
        };
        assert_eq!(fix("Let it out: `nft`", &[]), "On h1: Let it out: `nft`");
        assert_eq!(fix("sysctl -w a=1", &["h2"]), "On each of these hosts: sysctl -w a=1");
        assert_eq!(fix("Start the name server on h1.", &[]), "Start the name server on h1.");
        assert_eq!(
            FindingObject { fix: "swarmctl ca".into(), ..FindingObject::default() }.fix_with_host(),
            "swarmctl ca"
        );
    }
}
