//! Derives a container's health from what its engine shows.
//!
//! A pause stops the engine's health checks and sets the status to `unhealthy`. The status stays so until a check passes, and in the
//! meantime the engine sends no event and ignores the start period. So `unhealthy` counts only if enough checks have failed in a row.

use core::time::Duration;

/// The engine's default for `retries`.
const DEFAULT_RETRIES: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// A container without a health check counts as healthy too.
    Healthy,
    /// It has not passed a health check yet.
    Starting,
    /// Like `Starting`, but it is or was paused.
    Interrupted {
        start_period: Duration,
    },
    Unhealthy,
}

/// What the engine shows about a running container.
#[derive(Debug, Clone, Copy, Default)]
pub struct HealthFacts<'a> {
    /// Empty or `none` without a health check.
    pub status: &'a str,
    pub is_paused: bool,
    pub failing_streak: u32,
    /// True if one of the last checks has passed.
    pub has_passed: bool,
    /// 0 means the default.
    pub retries: u32,
    pub start_period: Duration,
}

impl HealthFacts<'_> {
    pub fn health(&self) -> Health {
        let retries = if self.retries == 0 { DEFAULT_RETRIES } else { self.retries };
        let has_failed = self.failing_streak >= retries;
        match self.status {
            "starting" => Health::Starting,
            "unhealthy" if !self.has_passed && (self.is_paused || !has_failed) => {
                Health::Interrupted { start_period: self.start_period }
            }
            "unhealthy" if has_failed => Health::Unhealthy,
            _ => Health::Healthy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failed_checks_make_a_container_unhealthy() {
        let interrupted = Health::Interrupted { start_period: Duration::ZERO };
        for (failing_streak, retries, has_passed, [while_paused, afterwards]) in [
            (0, 0, true, [Health::Healthy; 2]),
            (2, 0, true, [Health::Healthy; 2]),
            (3, 0, true, [Health::Unhealthy; 2]),
            (3, 4, true, [Health::Healthy; 2]),
            (1, 1, true, [Health::Unhealthy; 2]),
            (0, 0, false, [interrupted; 2]),
            (3, 0, false, [interrupted, Health::Unhealthy]),
        ] {
            let facts = HealthFacts {
                status: "unhealthy",
                failing_streak,
                retries,
                has_passed,
                ..Default::default()
            };
            let found = [true, false].map(|is_paused| HealthFacts { is_paused, ..facts }.health());
            assert_eq!(found, [while_paused, afterwards], "{facts:?}");
        }
    }
}
