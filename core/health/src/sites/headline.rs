//! Begins the finding that explains an outage with what a visitor sees.

use super::problem::is_about_all_sites;
use super::{MAX_NAMED, SiteHealth, SiteState, is_about_service};
use crate::cluster::{MISSING, QUORUM_LOST};
use crate::{ClusterFinding, Finding, Severity, name_some};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Those findings come first. All keep their codes, and their order otherwise.
pub fn with_headlines(findings: &[ClusterFinding], sites: &[SiteHealth]) -> Vec<ClusterFinding> {
    let mut routes: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    for site in sites.iter().filter(|site| site.state == SiteState::Down) {
        if let Some(position) = explanation(findings, site) {
            routes.entry(position).or_default().push(&site.route);
        }
    }
    let mut first = Vec::new();
    let mut others = Vec::new();
    for (position, mut merged) in findings.iter().cloned().enumerate() {
        match routes.get(&position) {
            Some(routes) => {
                merged.finding.what = format!("{} {}", down_sentence(routes), merged.finding.what);
                first.push(merged);
            }
            None => others.push(merged),
        }
    }
    first.append(&mut others);
    first
}

pub(crate) fn down_sentence(routes: &[&str]) -> String {
    let verb = if routes.len() == 1 { "is" } else { "are" };
    format!("{} {verb} down.", name_some(routes.iter().copied(), MAX_NAMED))
}

/// The position of the finding that best explains why the site is down.
pub(crate) fn explanation(findings: &[ClusterFinding], site: &SiteHealth) -> Option<usize> {
    let host = site.route.split('/').next().unwrap_or_default();
    let is_of_site = |finding: &Finding| match is_about_service(&finding.code) {
        true => finding.object == site.service,
        false => is_about_all_sites(&finding.code) || finding.object == host,
    };
    // A task on a dead node has no finding of its own.
    let is_of_host =
        |finding: &Finding| MISSING.contains(&finding.code.as_str()) || finding.code == QUORUM_LOST;
    let position = |explains: &dyn Fn(&Finding) -> bool| {
        findings.iter().position(|one| one.finding.severity == Severity::Broken && explains(&one.finding))
    };
    position(&is_of_site).or_else(|| position(&is_of_host))
}
