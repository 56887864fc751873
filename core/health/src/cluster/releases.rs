//! Reports stacks whose latest release has failed, waits, or was superseded by another command.
//!
//! Only a stack that is left with a part of a release gets a finding. Otherwise a note is enough: nothing is left to repair after a
//! complete rollback, and a service that still fails has its own finding.

use super::services::{ServiceFacts, ServiceTrouble};
use crate::commands::roll_stack_back;
use crate::{Finding, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

#[derive(Debug, Clone, Default)]
pub struct ReleaseFacts {
    pub stack: String,
    pub number: u32,
    /// As in `release 3 failed`.
    pub verb: &'static str,
    pub reason: String,
    pub failed_service: Option<String>,
    /// A service that runs the version of the release. `None` while the release is open.
    pub updated: Option<String>,
    /// The services that lack their change, and that no operator has changed since.
    pub outdated: Vec<String>,
    pub can_roll_back: bool,
}

impl ReleaseFacts {
    pub(super) fn finding(&self, services: &[ServiceFacts]) -> Option<Finding> {
        let Self { stack, number, verb, reason, .. } = self;
        if self.reported_service(services).is_some() {
            return None;
        }
        let updated = self.updated.as_ref()?;
        let outdated = self.outdated.iter().find(|name| !is_reported(name, services))?;
        let undo = match self.can_roll_back {
            true => format!(" To undo the release, run `{}`", roll_stack_back(stack)),
            false => String::new(),
        };
        Some(Finding {
            object: stack.clone(),
            what: format!("Release {number} of stack \"{stack}\" {verb}: {reason}."),
            breaks: format!(
                "The stack is partly updated: service \"{updated}\" runs this release, but \"{outdated}\" does not."
            ),
            fix: format!("Deploy the stack again.{undo}"),
            ..Finding::new("release-incomplete", Severity::Risk)
        })
    }

    /// `None` if the release has a finding.
    pub fn note(&self, services: &[ServiceFacts]) -> Option<String> {
        let Self { stack, number, verb, reason, .. } = self;
        let reason = match self.reported_service(services) {
            Some(name) => format!("see the problem of service \"{name}\""),
            None => reason.clone(),
        };
        self.finding(services)
            .is_none()
            .then(|| format!("release {number} of stack \"{stack}\" {verb}: {reason}"))
    }

    fn reported_service(&self, services: &[ServiceFacts]) -> Option<&str> {
        self.failed_service.as_deref().filter(|name| is_reported(name, services))
    }
}

/// True if a finding says why the service does not run its current version.
fn is_reported(name: &str, services: &[ServiceFacts]) -> bool {
    services.iter().any(|service| {
        service.name == name && !matches!(service.trouble, ServiceTrouble::VolumeHidden { .. })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn half_done() -> ReleaseFacts {
        ReleaseFacts {
            reason: "exit 3".into(),
            failed_service: Some("api".into()),
            updated: Some("web".into()),
            outdated: ["mail".into()].into(),
            ..ReleaseFacts::default()
        }
    }

    #[test]
    fn only_a_partly_updated_stack_is_a_finding() {
        assert!(half_done().finding(&[]).is_some() && half_done().note(&[]).is_none());
        for uniform in [
            ReleaseFacts { updated: None, ..half_done() },
            ReleaseFacts { outdated: Vec::new(), ..half_done() },
        ] {
            assert_eq!(uniform.finding(&[]), None);
            assert!(uniform.note(&[]).unwrap().ends_with("exit 3"));
        }
    }

    #[test]
    fn finding_of_the_failed_service_is_not_repeated() {
        let trouble = ServiceTrouble::GaveUp("exit 3".into());
        let services = [ServiceFacts { name: "api".into(), wanted: 1, running: 0, trouble }];
        assert_eq!(half_done().finding(&services), None);
        assert!(!half_done().note(&services).unwrap().contains("exit 3"));
    }
}
