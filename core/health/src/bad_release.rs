//! Puts a site that a new version has taken down, or may have, at the top of the list, with the way back.

use crate::cluster::SERVICE_FAILS;
use crate::commands::{roll_service_back, roll_stack_back, show_service_logs};
use crate::sites::is_fault_of_program;
use crate::{ClusterFinding, Finding, Severity};
use alloc::format;
use alloc::string::String;

/// A site, and the new version that explains its outage.
#[derive(Debug, Clone)]
pub struct BadRelease {
    pub service: String,
    /// The service with the new version: the site, or one behind it.
    pub changed: String,
    /// The stack and the number, if the version is from the latest release and there is an earlier one to return to.
    pub release: Option<(String, u32)>,
    pub has_data: bool,
    /// The version has passed its rollout a short time ago, so it is only a suspect.
    pub has_succeeded: bool,
}

impl BadRelease {
    fn explains(&self, finding: &Finding) -> bool {
        let is_of_program = finding.code == SERVICE_FAILS || is_fault_of_program(&finding.code);
        finding.severity == Severity::Broken
            && finding.object == self.service
            && finding.node.is_none()
            && (is_of_program || !self.has_succeeded)
    }

    fn blame(&self, finding: &mut Finding) {
        let service = &self.service;
        let (cause, command) = match &self.release {
            Some((stack, number)) => {
                (format!("Release {number} of stack \"{stack}\""), roll_stack_back(stack))
            }
            None => ("An update".into(), roll_service_back(service)),
        };
        let caution = if self.has_data {
            " The new version may have migrated the data, or still be doing so."
        } else {
            ""
        };
        finding.what = match self.has_succeeded {
            true => format!(
                "{cause} was deployed recently, and may have broken service \"{service}\". {}",
                finding.what
            ),
            false => format!("{cause} has taken service \"{service}\" down. {}", finding.what),
        };
        finding.fix = format!(
            "To roll back, run `{command}`.{caution} To find the cause, run `{}`",
            show_service_logs(&self.changed)
        );
    }
}

/// The findings keep their codes, and their order otherwise.
pub fn lead_with_bad_releases(findings: &mut [ClusterFinding], releases: &[BadRelease]) {
    for ClusterFinding { finding, .. } in findings.iter_mut() {
        if let Some(release) = releases.iter().find(|release| release.explains(finding)) {
            release.blame(finding);
        }
    }
    findings.sort_by_key(|one| !releases.iter().any(|release| release.explains(&one.finding)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn site_that_a_release_has_taken_down_comes_first_with_the_rollback() {
        let down = |name| ClusterFinding::from(crate::cluster::service_down(name, None));
        let mut findings = [down("db"), down("shop_web")];
        let release = BadRelease {
            service: "shop_web".into(),
            changed: "shop_web".into(),
            release: Some(("shop".into(), 4)),
            has_data: false,
            has_succeeded: false,
        };
        lead_with_bad_releases(&mut findings, &[release]);
        assert!(
            findings[0]
                .finding
                .what
                .starts_with("Release 4 of stack \"shop\" has taken service \"shop_web\" down.")
        );
        assert!(findings[0].finding.fix.starts_with("To roll back, run `swarmctl stack rollback shop`."));
        assert_eq!(findings[1], down("db"));
    }

    #[test]
    fn release_that_has_succeeded_is_a_suspect_only_for_faults_of_the_program() {
        let release = BadRelease {
            service: "web".into(),
            changed: "app".into(),
            release: Some(("shop".into(), 4)),
            has_data: false,
            has_succeeded: true,
        };
        for (code, is_suspect) in [
            ("route-server-errors", true),
            (SERVICE_FAILS, true),
            ("service-unplaced", false),
            ("route-target-silent", false),
        ] {
            let mut findings =
                [Finding { object: "web".into(), ..Finding::new(code, Severity::Broken) }.into()];
            lead_with_bad_releases(&mut findings, core::slice::from_ref(&release));
            assert_eq!(findings[0].finding.what.contains("may have broken"), is_suspect, "{code}");
        }
    }
}
