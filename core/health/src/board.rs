//! The findings of one node, by the check that reports them.

use crate::Finding;
use crate::area::Area;
use crate::commands::at_engine;
use crate::merge::consequences::without_consequences;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum number of findings kept for each check, so that a host with a thousand broken sandboxes does not flood the managers.
const MAX_OF_ONE_AREA: usize = 32;

#[derive(Debug, Clone, Default)]
pub struct Board {
    areas: BTreeMap<Area, Vec<Finding>>,
    engine_socket: Option<String>,
}

impl Board {
    /// The commands of fixes will name `engine_socket`.
    pub fn new(engine_socket: Option<String>) -> Self {
        Self { areas: BTreeMap::new(), engine_socket }
    }

    /// Replaces the findings of one check. A finding that was there before keeps its time. Returns true if anything
    /// changed.
    pub fn set(&mut self, area: Area, mut found: Vec<Finding>) -> bool {
        found.sort_by(|a, b| (a.severity, &a.code, &a.object).cmp(&(b.severity, &b.code, &b.object)));
        found.truncate(MAX_OF_ONE_AREA);
        let before = self.areas.entry(area).or_default();
        for finding in &mut found {
            if let Some(socket) = &self.engine_socket {
                finding.fix = at_engine(&finding.fix, socket);
            }
            if let Some(earlier) = before.iter().find(|earlier| earlier.is_same_as(finding)) {
                finding.since_ms = earlier.since_ms;
            }
        }
        let changed = *before != found;
        *before = found;
        changed
    }

    /// The findings of all checks, worst first, except consequences of other findings.
    pub fn findings(&self) -> Vec<Finding> {
        let mut all = without_consequences(self.areas.values().flatten().cloned().collect());
        all.sort_by_key(|finding| (finding.severity, finding.since_ms));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn finding(code: &str, severity: Severity, since_ms: u64) -> Finding {
        Finding { since_ms, ..Finding::new(code, severity) }
    }

    #[test]
    fn finding_keeps_its_first_time_until_it_is_gone() {
        let mut board = Board::default();
        assert!(board.set(Area::Host, [finding("clock", Severity::Risk, 5)].into()));
        assert!(!board.set(Area::Host, [finding("clock", Severity::Risk, 9)].into()));
        assert_eq!(board.findings()[0].since_ms, 5);
        assert!(board.set(Area::Host, Vec::new()));
        assert!(board.set(Area::Host, [finding("clock", Severity::Risk, 12)].into()));
        assert_eq!(board.findings()[0].since_ms, 12);
    }

    #[test]
    fn fix_names_the_configured_engine() {
        let mut board = Board::new(Some("/srv/my engine.sock".into()));
        let fix = crate::commands::show_docker_disk_usage();
        board.set(Area::Host, [Finding { fix, ..finding("disk", Severity::Risk, 1) }].into());
        assert_eq!(board.findings()[0].fix, "docker -H 'unix:///srv/my engine.sock' system df");
    }

    #[test]
    fn worst_findings_come_first_and_are_kept() {
        let mut board = Board::default();
        let mut many: Vec<Finding> = (0..MAX_OF_ONE_AREA as u64)
            .map(|number| Finding {
                object: alloc::format!("s{number}"),
                ..finding("a", Severity::Risk, number)
            })
            .collect();
        many.push(finding("b", Severity::Broken, 99));
        board.set(Area::Sandboxes, many);
        board.set(Area::Host, [finding("c", Severity::Broken, 100)].into());
        let all = board.findings();
        assert_eq!(all.len(), MAX_OF_ONE_AREA + 1);
        assert_eq!((all[0].code.as_str(), all[1].code.as_str()), ("b", "c"));
    }
}
