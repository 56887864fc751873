//! Lets a node run a new container's health check itself until it first passes.
//!
//! The engine runs the first check only after a whole `interval`. Its `StartInterval` applies only within a start period, and Docker 20.10
//! lacks it. Failures of the node's own checks count for nothing.

use crate::health::{Health, HealthFacts};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use swarm_model::{AssignedTask, TaskState};

/// The engine's default for `interval` and `timeout`.
const ENGINE_DEFAULT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);

/// The health check of a container, with the settings from its image. Zero stands for a default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckCommand {
    pub command: Vec<String>,
    pub interval: Duration,
    pub start_interval: Duration,
    pub timeout: Duration,
}

impl CheckCommand {
    /// `test` and `shell` are as the engine shows them. Empty without a health check.
    pub fn command_of(test: &[String], shell: &[String]) -> Vec<String> {
        match test.split_first() {
            Some((kind, command)) if kind == "CMD" => command.to_vec(),
            Some((kind, command)) if kind == "CMD-SHELL" && shell.is_empty() => {
                ["/bin/sh".into(), "-c".into()].into_iter().chain(command.iter().cloned()).collect()
            }
            Some((kind, command)) if kind == "CMD-SHELL" => [shell, command].concat(),
            _ => Vec::new(),
        }
    }

    /// False if there is no check, or the engine runs it as often.
    pub fn is_needed(&self) -> bool {
        !self.command.is_empty() && or_default(self.interval) > PAUSE.max(self.start_interval)
    }

    pub fn timeout(&self) -> Duration {
        or_default(self.timeout)
    }

    /// The pause before the next check. The last one `took` this long, and a costly check must leave the CPU to the program.
    pub fn pause(&self, waited: Duration, took: Duration) -> Duration {
        match self.start_interval {
            Duration::ZERO => (waited / 2).clamp(PAUSE / 5, PAUSE).max(took),
            chosen => chosen,
        }
    }
}

fn or_default(duration: Duration) -> Duration {
    if duration.is_zero() { ENGINE_DEFAULT } else { duration }
}

/// The first passing check of a task's last container.
#[derive(Debug, Clone, Default)]
pub struct FirstCheck {
    container: String,
    proof: Proof,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Proof {
    #[default]
    None,
    /// Only the node's check has passed. The number is that of the engine's failures before it, once it is known.
    OfNode(Option<u32>),
    OfEngine,
}

impl FirstCheck {
    /// Call this on each inspection of a running container. Returns its health, as if the engine had run the node's checks too.
    pub fn observe(&mut self, task: &AssignedTask, container: &str, facts: HealthFacts<'_>) -> Health {
        let of_engine = facts.health();
        if self.container != container {
            // The managers' record outlives the daemon.
            let was_running = task.status.state == TaskState::Running && task.status.container == container;
            self.container = container.into();
            self.proof = match of_engine {
                Health::Starting | Health::Interrupted { .. } if was_running => Proof::OfNode(None),
                _ if was_running => Proof::OfEngine,
                _ => Proof::None,
            };
        }
        if of_engine == Health::Healthy || facts.has_passed {
            self.proof = Proof::OfEngine;
        }
        let Proof::OfNode(earlier_failures) = &mut self.proof else { return of_engine };
        let failing_streak =
            facts.failing_streak.saturating_sub(*earlier_failures.get_or_insert(facts.failing_streak));
        HealthFacts { status: "unhealthy", has_passed: true, failing_streak, ..facts }.health()
    }

    pub fn note_pass(&mut self, container: &str) {
        if self.container == container && self.proof == Proof::None {
            self.proof = Proof::OfNode(None);
        }
    }

    pub fn is_due(&self) -> bool {
        self.proof == Proof::None
    }

    /// True while the node knows more than the engine. If that shows the container as unhealthy, it sends no event for further failures.
    pub fn is_ahead_of_engine(&self) -> bool {
        matches!(self.proof, Proof::OfNode(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::task;

    fn facts(status: &str, failing_streak: u32) -> HealthFacts<'_> {
        HealthFacts { status, failing_streak, ..HealthFacts::default() }
    }

    #[test]
    fn pass_of_the_node_counts_until_the_engine_has_failed_its_retries_since() {
        let mut check = FirstCheck::default();
        assert_eq!(check.observe(&task("{}"), "a", facts("unhealthy", 7)), Health::Unhealthy);
        check.note_pass("a");
        let found = [7, 9, 10].map(|streak| check.observe(&task("{}"), "a", facts("unhealthy", streak)));
        assert_eq!(found, [Health::Healthy, Health::Healthy, Health::Unhealthy]);
        assert_eq!(check.observe(&task("{}"), "b", facts("starting", 0)), Health::Starting);
        assert!(check.is_due());
    }

    #[test]
    fn restarted_daemon_keeps_an_early_pass_but_excuses_no_failures() {
        let mut running = task("{}");
        running.status.state = TaskState::Running;
        running.status.container = "a".into();
        let health = |facts| FirstCheck::default().observe(&running, "a", facts);
        assert_eq!(health(facts("starting", 0)), Health::Healthy);
        assert_eq!(health(facts("unhealthy", 5)), Health::Unhealthy);
    }

    #[test]
    fn check_runs_in_the_shell_of_the_image() {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(String::from));
        let command = |test, shell| CheckCommand::command_of(&words(test), &words(shell)).join(" ");
        assert_eq!(command("CMD-SHELL true", ""), "/bin/sh -c true");
        assert_eq!(command("CMD-SHELL true", "bash -ec"), "bash -ec true");
        assert_eq!(command("CMD curl -f", "bash -ec"), "curl -f");
        assert_eq!(command("NONE", ""), "");
    }
}
