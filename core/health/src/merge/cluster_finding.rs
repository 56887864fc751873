//! Compares, orders and words the findings of the whole cluster, which may be about several nodes.

use crate::listing::name_some;
use crate::{ClusterFinding, Finding, NodeRef};
use alloc::format;
use alloc::string::String;

/// A text names at most this many further nodes, and says how many others there are.
const NAMED: usize = 3;

/// The findings in `now` that are not in `before`.
pub fn new_findings<'a>(
    before: &'a [ClusterFinding],
    now: &'a [ClusterFinding],
) -> impl Iterator<Item = &'a ClusterFinding> {
    now.iter().filter(|finding| !before.iter().any(|earlier| finding.continues(earlier)))
}

/// The worst come first, and among them the oldest.
pub fn sort_findings(findings: &mut [ClusterFinding]) {
    findings.sort_by(|a, b| order(&a.finding).cmp(&order(&b.finding)));
}

pub(crate) fn order(finding: &Finding) -> (crate::Severity, u64, &str, &str) {
    (finding.severity, finding.since_ms, &finding.code, &finding.what)
}

/// Adds further nodes to a sentence: "…; also on h2, h3, h4 and 5 more."
pub(crate) fn add_nodes(sentence: &mut String, words: &str, nodes: &[NodeRef]) {
    if nodes.is_empty() {
        return;
    }
    let list = name_some(nodes.iter().map(|node| node.hostname.as_str()), NAMED);
    let begin = sentence.trim_end_matches('.');
    *sentence = format!("{begin}; {words} {list}.");
}
